//! The server must respect the limits of its container. Otherwise the kernel would kill it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use namesrv::rt::usable_cpus;

use crate::memory::send_16_mib_at_once;
use crate::secure::{Authority, SecurePeer};
use crate::tls::HELLO;
use testkit::harness::{Home, Server, need_descriptors};
use testkit::requests::{no_route, route};

/// Control groups of one test, with one CPU and little memory.
pub(crate) struct Groups(Vec<PathBuf>);

impl Groups {
    pub(crate) fn new(memory_bytes: u64) -> io::Result<Self> {
        let mount = Path::new("/sys/fs/cgroup");
        let memory = memory_bytes.to_string();
        static MADE: AtomicUsize = AtomicUsize::new(0);
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let name = format!("namesrv-test-{}-{number}", std::process::id());
        let limits = if mount.join("memory").exists() {
            vec![
                ("cpu", "cpu.cfs_quota_us", "100000"),
                ("memory", "memory.limit_in_bytes", &memory),
            ]
        } else {
            vec![
                ("", "cpu.max", "100000 100000"),
                ("", "memory.max", &memory),
            ]
        };
        let mut groups = Self(Vec::new());
        for (controller, file, value) in limits {
            let group = mount.join(controller).join(&name);
            fs::create_dir_all(&group)?;
            groups.0.push(group.clone());
            fs::write(group.join(file), value)?;
        }
        Ok(groups)
    }

    /// A file of the group that limits the memory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0[1].join(name)
    }

    pub(crate) fn resize(&self, memory_bytes: u64) {
        let files = ["memory.limit_in_bytes", "memory.max"].map(|name| self.file(name));
        let file = files.iter().find(|file| file.exists()).unwrap();
        fs::write(file, memory_bytes.to_string()).unwrap();
    }

    /// Starts a server in these groups.
    pub(crate) fn serve(&self, home: Home) -> Server {
        Server::in_shell(home, &self.entry())
    }

    /// A line of shell that runs `"$0" "$@"` in these groups.
    pub(crate) fn entry(&self) -> String {
        let enter = self.0.iter();
        let enter = enter.map(|group| format!("echo $$ > {}/cgroup.procs; ", group.display()));
        enter.collect::<String>() + "exec \"$0\" \"$@\""
    }
}

impl Drop for Groups {
    fn drop(&mut self) {
        for group in &self.0 {
            // Under cgroup v2 both paths are equal, so the second removal fails.
            let _ = fs::remove_dir(group);
        }
    }
}

#[test]
#[ignore = "root: makes control groups"]
fn limits_of_a_container_are_followed() {
    let groups = Groups::new(300 << 20).expect("no control group can be made");
    let home = Home::new();
    home.write_settings(&[("namesrv.cores", "auto")]);
    let server = groups.serve(home);
    let cpus = server.thread_cpus();
    assert!(!cpus.contains_key("namesrv-1"), "{cpus:?}");
    let is_free = cpus["namesrv-0"] != "0" || usable_cpus().unwrap().len() == 1;
    assert!(is_free, "{cpus:?}");
    send_16_mib_at_once(&server, 40);
}

#[test]
#[ignore = "root: makes control groups"]
fn strangers_cannot_use_up_the_memory_with_tls() {
    need_descriptors(6000);
    let groups = Groups::new(32 << 20).expect("no control group can be made");
    let (authority, home) = (Authority::new(), Home::new());
    let settings = [("namesrv.cores", "1")];
    authority.sign().write_settings(&home, &settings);
    let server = groups.serve(home);
    // Together, their handshakes would need more than the limit.
    let mut silent: Vec<_> = (0..2500).map(|_| server.connect()).collect();
    silent.iter_mut().for_each(|peer| peer.offer(&HELLO));
    server.wait_for_log(&["sheds load", "no room for more connections"]);
    let client = authority.client(None);
    // The connections of the strangers are idle after a second.
    std::thread::sleep(std::time::Duration::from_secs(2));
    let mut peer = SecurePeer::connect(&server, &client);
    assert_eq!(peer.ask(&route("t")), no_route("t"));
}
