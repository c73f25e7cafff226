//! Chromium, driven over WebDriver. Needs `chromedriver` on the `PATH` (Debian: package
//! `chromium-driver`).

use std::fs;
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value, json};

use testkit::harness::{Home, TEST_TIMEOUT, wait_until};
use testkit::ports::free_ports;
use testkit::process::poll;

pub(crate) const DESKTOP: (u32, u32) = (1280, 860);
pub(crate) const PHONE: (u32, u32) = (375, 812);

/// The key of an element's id in WebDriver's answers.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

pub(crate) struct Browser {
    driver: Child,
    /// The URL of the session.
    url: String,
    _profile: Home,
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.driver), Signal::KILL);
        let _ = self.driver.wait();
    }
}

impl Browser {
    pub(crate) fn start() -> Self {
        let (profile, [port]) = (Home::new(), free_ports());
        let mut args = vec![
            format!("--user-data-dir={}", profile.path("profile").display()),
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1".to_owned(),
        ];
        let flags = "--headless --disable-gpu --disable-quic --no-first-run --no-proxy-server \
            --disable-background-networking --disable-component-update --disable-sync \
            --disable-dev-shm-usage --hide-scrollbars";
        args.extend(flags.split(' ').map(str::to_owned));
        // Chromium's sandbox does not work for root.
        args.extend(geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let driver = Command::new("chromedriver")
            .arg(format!("--port={port}"))
            .process_group(0)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("chromedriver is installed");
        let mut browser = Self {
            driver,
            url: format!("http://127.0.0.1:{port}/session"),
            _profile: profile,
        };
        wait_until("chromedriver listens", TEST_TIMEOUT, || {
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        let options = json!({
            "goog:chromeOptions": {"args": args},
            "goog:loggingPrefs": {"browser": "SEVERE"},
        });
        let session = browser.call("", &json!({"capabilities": {"alwaysMatch": options}}));
        browser.url += &format!("/{}", session["sessionId"].as_str().unwrap());
        browser.resize(DESKTOP);
        browser
    }

    fn try_call(&self, path: &str, body: &Value) -> Result<Value, Value> {
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_secs(90)))
            .http_status_as_error(false)
            .proxy(None)
            .build();
        let request = ureq::Agent::from(config).post(format!("{}{path}", self.url));
        let mut response = request.send(body.to_string()).unwrap();
        let text = response.body_mut().read_to_string().unwrap();
        let value = serde_json::from_str::<Value>(&text).unwrap()["value"].take();
        if response.status() == 200 {
            Ok(value)
        } else {
            Err(value)
        }
    }

    fn call(&self, path: &str, body: &Value) -> Value {
        let result = self.try_call(path, body);
        result.unwrap_or_else(|error| panic!("{path} {body}: {}", error["message"]))
    }

    fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.call(
            "/goog/cdp/execute",
            &json!({"cmd": command, "params": parameters}),
        )
    }

    pub(crate) fn resize(&self, (width, height): (u32, u32)) {
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.devtools("Emulation.setDeviceMetricsOverride", &size);
    }

    pub(crate) fn set_time_zone(&self, zone: &str) {
        self.devtools(
            "Emulation.setTimezoneOverride",
            &json!({"timezoneId": zone}),
        );
    }

    pub(crate) fn back(&self) {
        self.call("/back", &json!({}));
    }

    pub(crate) fn open(&self, url: &str) {
        self.call("/url", &json!({"url": url}));
    }

    pub(crate) fn reload(&self) {
        self.call("/refresh", &json!({}));
    }

    /// The value of a JavaScript expression, which may use `arguments[0]`.
    pub(crate) fn evaluate(&self, expression: &str, argument: &str) -> Value {
        let script = json!({"script": format!("return {expression}"), "args": [argument]});
        self.call("/execute/sync", &script)
    }

    /// Waits until the visible text of an element has all `parts`, and returns it.
    #[track_caller]
    pub(crate) fn wait_for(&self, selector: &str, parts: &[&str]) -> String {
        let text = || {
            let text = self.evaluate("document.querySelector(arguments[0])?.innerText", selector);
            text.as_str().unwrap_or_default().to_owned()
        };
        let has_all = |text: &String| parts.iter().all(|part| text.contains(part));
        match poll(TEST_TIMEOUT, || Some(text()).filter(has_all)) {
            Some(text) => text,
            None => panic!(
                "{selector} lacks one of {parts:?}: {}\n{:?}",
                text(),
                self.errors()
            ),
        }
    }

    /// Waits until a JavaScript expression has this value.
    #[track_caller]
    pub(crate) fn wait_for_value(&self, expression: &str, wanted: impl Into<Value>) {
        let (wanted, value) = (wanted.into(), || self.evaluate(expression, ""));
        let found = poll(TEST_TIMEOUT, || (value() == wanted).then_some(()));
        assert!(found.is_some(), "{expression} is {}, not {wanted}", value());
    }

    /// Clicks the first link or button that has exactly this text, inside `selector`.
    pub(crate) fn click(&self, selector: &str, text: &str) {
        let find = format!(
            "[...document.querySelectorAll(':is({selector}) :is(a, button)')]\
             .find(element => element.textContent === arguments[0])"
        );
        self.act(&find, text, "click", &json!({}));
    }

    pub(crate) fn search(&self, text: &str) {
        self.type_into("#search", text);
    }

    pub(crate) fn type_into(&self, selector: &str, text: &str) {
        let field = "document.querySelector(arguments[0])";
        self.act(field, selector, "value", &json!({"text": text}));
    }

    pub(crate) fn double_click(&self, selector: &str) {
        let element = self.evaluate("document.querySelector(arguments[0])", selector);
        let [down, up] = ["pointerDown", "pointerUp"].map(|it| json!({"type": it, "button": 0}));
        let point = json!({"type": "pointerMove", "origin": element, "x": 0, "y": 0});
        let mouse =
            json!({"type": "pointer", "id": "mouse", "actions": [point, down, up, down, up]});
        self.call("/actions", &json!({"actions": [mouse]}));
    }

    /// Tries again if a refresh has replaced the element.
    fn act(&self, find: &str, argument: &str, action: &str, body: &Value) {
        wait_until(&format!("{action} on {argument}"), TEST_TIMEOUT, || {
            let element = self.evaluate(find, argument);
            let act = |id| {
                self.try_call(&format!("/element/{id}/{action}"), body)
                    .is_ok()
            };
            element[ELEMENT].as_str().is_some_and(act)
        });
    }

    /// Exceptions, failed requests and violations of the page's policy since the last call.
    pub(crate) fn errors(&self) -> Vec<Value> {
        serde_json::from_value(self.call("/se/log", &json!({"type": "browser"}))).unwrap()
    }

    pub(crate) fn screenshot(&self, path: &Path) {
        let image = self.devtools("Page.captureScreenshot", &json!({}));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(
            path,
            STANDARD.decode(image["data"].as_str().unwrap()).unwrap(),
        )
        .unwrap();
    }
}
