//! The Java programs of a RocketMQ release: jars from Maven, JVM options, and a folder to run in.
//!
//! Each release has a folder in the target directory, which is kept between runs. It is created
//! under another name and then renamed, so it is never incomplete. It contains a copy of the text
//! that it was made from, so a changed pom creates it again.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::process::{Process, say};

const POM: &str = include_str!("pom.xml");
/// Options for a fast start. Speed does not matter.
const JVM_FLAGS: [&str; 3] = [
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Xshare:auto",
];

/// Maven may have to download about 100 MB.
const TOOL_LIMIT: Duration = Duration::from_secs(300);

/// The jars of one release on this machine.
#[derive(Clone)]
pub struct Jars {
    directory: PathBuf,
}

impl Jars {
    /// Downloads the jars of a release, unless an earlier run has done that.
    ///
    /// Errors: what is missing, in one line.
    pub fn prepare(number: &str, cache: &Path) -> Result<Self, String> {
        Self::download(POM, number, cache.join(number))
    }

    /// The same for one other artifact of RocketMQ, such as `rocketmq-proxy`.
    pub fn of_artifact(artifact: &str, number: &str, cache: &Path) -> Result<Self, String> {
        let (head, rest) = POM.split_once("<dependencies>").unwrap();
        let (_, tail) = rest.split_once("</dependencies>").unwrap();
        // 4.2.0 names OpenSSL's binding by a property that only its own build sets.
        let pom = format!(
            "{head}<dependencies><dependency><groupId>org.apache.rocketmq</groupId>\
             <artifactId>{artifact}</artifactId><version>{number}</version>\
             <exclusions><exclusion><groupId>io.netty</groupId>\
             <artifactId>netty-tcnative</artifactId></exclusion></exclusions>\
             </dependency></dependencies>{tail}"
        );
        Self::download(&pom, number, cache.join(format!("{artifact}-{number}")))
    }

    fn download(pom: &str, number: &str, directory: PathBuf) -> Result<Self, String> {
        let jars = Self { directory };
        fs::create_dir_all(&jars.directory).map_err(|error| error.to_string())?;
        make_once(&jars.lib(), pom, |new| copy_jars(pom, number, new))?;
        Ok(jars)
    }

    /// The folder with the jars and the files made from them.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The jars themselves.
    pub fn lib(&self) -> PathBuf {
        self.directory.join("lib")
    }

    /// A JVM that runs `main` with the release's jars and classes of ours. `home` takes the files
    /// that the program writes by itself.
    pub fn java(
        &self,
        classes: Option<&Path>,
        main: &str,
        heap_mib: u32,
        home: &Path,
        flags: &[&str],
    ) -> Command {
        let mut command = Command::new("java");
        let mut path = format!("{}/*", self.lib().display());
        if let Some(classes) = classes {
            path = format!("{}:{path}", classes.display());
        }
        command
            .args(JVM_FLAGS)
            .args([format!("-Xms{heap_mib}m"), format!("-Xmx{heap_mib}m")])
            .arg(format!("-Duser.home={}", home.display()))
            .arg(format!(
                "-Drmq.logback.configurationFile={}/logback.xml",
                home.display()
            ))
            .args(flags)
            .arg("-cp")
            .arg(path)
            .arg(main)
            .current_dir(home)
            .env("ROCKETMQ_HOME", home)
            .env_remove("NAMESRV_ADDR");
        command
    }

    /// Makes the directory that a program of this release can run in.
    pub fn make_home(&self, home: &Path) {
        let conf = home.join("conf");
        fs::create_dir_all(&conf).unwrap();
        let log = program_log(home);
        // 4.9 programs do not start without these files.
        let old = logback("ch.qos.logback.core.FileAppender", &log);
        for program in ["namesrv", "broker", "tools"] {
            fs::write(conf.join(format!("logback_{program}.xml")), &old).unwrap();
        }
        // 5.x programs print their own start to stdout unless they are told where to log.
        let shaded = "org.apache.rocketmq.logging.ch.qos.logback.core.FileAppender";
        fs::write(home.join("logback.xml"), logback(shaded, &log)).unwrap();
    }
}

/// The log file of a Java program. Everything else is in its output.
pub fn program_log(home: &Path) -> PathBuf {
    home.join("program.log")
}

/// Whether this program is installed.
pub fn is_installed(program: &str) -> bool {
    let mut command = Command::new(program);
    command
        .arg("-version")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

fn logback(appender: &str, file: &Path) -> String {
    format!(
        "<configuration><appender name=\"F\" class=\"{appender}\"><file>{}</file><encoder>\
         <pattern>%d %p %t - %m%n</pattern></encoder></appender>\
         <root level=\"INFO\"><appender-ref ref=\"F\"/></root></configuration>",
        file.display()
    )
}

/// Creates a folder with `make`, unless it exists and was made from the same text.
///
/// Errors: what went wrong, in one line.
pub fn make_once(
    directory: &Path,
    made_from: &str,
    make: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<(), String> {
    let text = |error: std::io::Error| format!("{}: {error}", directory.display());
    fs::create_dir_all(directory.parent().unwrap()).map_err(text)?;
    // Tests that run side by side need the same folders.
    let lock = fs::File::create(directory.with_extension("lock"));
    let _lock = lock
        .and_then(|file| file.lock().map(|()| file))
        .map_err(text)?;
    let origin = directory.join("made-from");
    if fs::read_to_string(&origin).is_ok_and(|text| text == made_from) {
        return Ok(());
    }
    let new = directory.with_extension(format!("new-{}", std::process::id()));
    remove(&new)?;
    remove(directory)?;
    fs::create_dir_all(&new).map_err(text)?;
    make(&new)?;
    fs::write(new.join("made-from"), made_from).map_err(text)?;
    fs::rename(&new, directory).map_err(text)
}

fn remove(directory: &Path) -> Result<(), String> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("{}: {error}", directory.display()))
        }
        _ => Ok(()),
    }
}

fn copy_jars(pom_text: &str, number: &str, new: &Path) -> Result<(), String> {
    if !is_installed("mvn") {
        return Err("mvn is missing".to_owned());
    }
    say(&format!("   bringing the jars of {}", number));
    let pom = new.join("pom.xml");
    fs::write(&pom, pom_text).map_err(|error| error.to_string())?;
    let mut maven = Command::new("mvn");
    maven
        .args(["-q", "-B", "-f"])
        .arg(&pom)
        .arg(format!("-Drocketmq.version={}", number))
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", new.display()));
    let failure = format!("mvn does not bring release {}", number);
    run_tool(maven, &failure, &new.join("mvn.log"))
}

/// Runs a command to its end. If it fails, the error has the first line of its output that contains
/// an error.
pub fn run_tool(command: Command, failure: &str, log: &Path) -> Result<(), String> {
    let process = Process::start(failure, command, log);
    let Some(status) = process.end_within(TOOL_LIMIT) else {
        return Err(format!("{failure}: nothing after {TOOL_LIMIT:?}"));
    };
    if status.success() {
        return Ok(());
    }
    let text = fs::read(log).map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&text);
    say(&text);
    let error = text
        .lines()
        .find(|line| line.to_lowercase().contains("error"));
    Err(format!(
        "{failure}: {}",
        error.unwrap_or("no reason printed")
    ))
}
