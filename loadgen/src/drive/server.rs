//! The NameServer under test: one that runs already, or one that loadgen starts.
//!
//! A server that loadgen starts gets its own process group and temporary folder. The group is
//! killed and the folder deleted when the [`Server`] is dropped or loadgen exits, even by a crash.
//! loadgen never sends a signal to a server that it did not start.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::access::Access;
use crate::console;
use crate::drive::command;
use crate::drive::ports::Ports;
use crate::drive::probe::list_brokers;
use crate::drive::start_log::{Engine, StartLog};
use crate::host;
use crate::options::Restart;

/// The option that names the server in every command but `compare`.
pub(crate) const SERVER_OPTION: &str = "--server";
const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(20);
/// Number of output lines to show when a server fails to start.
const SHOWN_LINES: usize = 10;
/// A shell script that kills the server and deletes its folder, even if loadgen crashes. The script acts when
/// its stdin closes. On each server start, loadgen writes the new process group id to that stdin.
const GUARD: &str = r#"while read next; do last=$next; done; kill -9 -$last 2>&-; rm -rf "$0""#;

#[derive(Debug)]
pub struct Server {
    pub addr: SocketAddr,
    /// The controller's address. `None` unless the server's command has the placeholder `{controller}`.
    pub(crate) controller: Option<SocketAddr>,
    /// `None` unless the server is a namesrv that loadgen has started.
    pub(crate) engine: Option<Engine>,
    /// Known in the same cases as `engine`.
    pub(crate) version: Option<String>,
    /// `None` if loadgen did not start the server.
    process: Option<Process>,
}

#[derive(Debug)]
struct Process {
    child: Child,
    /// Used to restart the server.
    command: Command,
    /// The shell that runs the cleanup script [`GUARD`].
    guard: Child,
    _ports: Ports,
}

impl Server {
    /// Returns the server that `target` names. `host:port` names a server that is already running.
    /// Any other `target` must be a namesrv binary, or a command that contains `{port}` or
    /// `{addr}`. This function starts such a server on `cpus`, and waits until it responds.
    ///
    /// A server that was started here is killed when it is dropped, or when this process ends.
    /// `option` is where the user has given `target`, such as `--b`.
    pub fn find(
        option: &str,
        target: &str,
        has_controller: bool,
        cpus: &[usize],
        access: &Access,
    ) -> Result<Self, Box<dyn Error>> {
        if let (Ok(Some(addr)), false) = (host::resolve(target), has_controller) {
            return Ok(Self {
                addr,
                controller: None,
                engine: None,
                version: None,
                process: None,
            });
        }
        let mut words = command::parse(option, target, has_controller)?;
        let ports = Ports::reserve()?;
        let (addr, controller) = (ports.name_server, ports.controller);
        let folder = TempDir::with_prefix("loadgen-")?.keep();
        if option != SERVER_OPTION {
            use_fresh_copy(&mut words, &folder);
        }
        let fill = |word: &String| {
            let word = word.replace("{controller}", &controller.to_string());
            let word = word.replace("{port}", &addr.port().to_string());
            let word = word.replace("{addr}", &addr.to_string());
            word.replace("{dir}", &folder.display().to_string())
        };
        let log = folder.join("output.log");
        let output = File::create(&log)?;
        let cpus: Vec<String> = cpus.iter().map(ToString::to_string).collect();
        let mut command = Command::new("taskset");
        command
            .args(["-c", &cpus.join(",")])
            .args(words.iter().map(fill))
            .env("HOME", &folder)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0);
        let mut guard = Command::new("sh");
        guard.args(["-c", GUARD]).arg(&folder).stdin(Stdio::piped());
        let mut guard = guard.process_group(0).spawn()?;
        let began = SystemTime::now();
        let process = Process {
            child: start(&mut command, &mut guard)?,
            command,
            guard,
            _ports: ports,
        };
        let mut server = Self {
            addr,
            controller: command::names_controller(&words).then_some(controller),
            engine: None,
            version: None,
            process: Some(process),
        };
        server.wait_until_ready(access).map_err(|why| {
            let text = fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let last = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            format!("{} {why}:\n{last}", words[0])
        })?;
        let pid = host::listener(addr);
        let start_log = StartLog::read(&log, pid, began);
        start_log.print_warnings(option, |text| {
            let text = text.replace(&folder.display().to_string(), "{dir}");
            let text = text.replace(&controller.to_string(), "{controller}");
            text.replace(&addr.port().to_string(), "{port}")
        });
        server.engine = start_log.engine();
        let program = pid
            .filter(|_| server.engine.is_some())
            .map(|pid| format!("/proc/{pid}/exe"));
        server.version = program.and_then(|program| version_of(program.as_ref()));
        if host::listening_socket(addr)
            .is_some_and(|socket| socket.local_address.ip().is_unspecified())
        {
            console::log(
                "other machines can reach the started server: add bindAddress=127.0.0.1 to its command",
            );
        }
        Ok(server)
    }

    fn wait_until_ready(&mut self, access: &Access) -> Result<(), String> {
        let began = Instant::now();
        while let Err(problem) = list_brokers(self.addr, access) {
            if problem.kind() == io::ErrorKind::PermissionDenied {
                return Err(format!("cannot be tested ({problem})"));
            }
            if let Some(status) = self.await_exit(Duration::ZERO) {
                return Err(format!("ended ({status})"));
            }
            if began.elapsed() > START_TIMEOUT {
                return Err(format!("does not respond ({problem})"));
            }
            thread::sleep(POLL);
        }
        Ok(())
    }

    /// Returns how a server that loadgen started has ended, unless it still runs after `timeout`.
    pub(crate) fn await_exit(&mut self, timeout: Duration) -> Option<ExitStatus> {
        await_exit(&mut self.process.as_mut()?.child, timeout)
    }

    /// Whether loadgen started this server.
    pub(crate) const fn is_ours(&self) -> bool {
        self.process.is_some()
    }

    /// The process group of a server that loadgen started.
    pub(crate) fn group(&self) -> Option<i32> {
        self.process
            .as_ref()
            .map(|process| process.child.id() as i32)
    }

    /// Restarts the server with the same address and files, and returns its new process id without
    /// waiting for readiness. If loadgen did not start the server, does nothing and returns `None`.
    ///
    /// # Errors
    /// The new process cannot be started.
    pub(crate) fn restart(&mut self, how: Restart) -> io::Result<Option<i32>> {
        let Some(process) = &mut self.process else {
            return Ok(None);
        };
        end(&mut process.child, how);
        process.child = start(&mut process.command, &mut process.guard)?;
        Ok(Some(process.child.id() as i32))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            // `wait` closes the stdin of the cleanup script (`GUARD`), and the script then kills the server.
            let _ = process.guard.wait();
            let _ = process.child.wait();
        }
    }
}

/// Chooses the server to test when `--server` is not given. Returns `addr` if something listens
/// there, and otherwise the `namesrv` binary in loadgen's folder or on the PATH.
///
/// # Errors
/// Nothing listens at `addr`, and no binary was found.
pub fn default_target(addr: &str) -> Result<String, String> {
    if TcpStream::connect(addr).is_ok() {
        return Ok(addr.to_owned());
    }
    own_target().map_err(|why| format!("nothing listens at {addr}, and {why}"))
}

/// Returns the shell-quoted path of the `namesrv` binary in loadgen's folder or on the PATH.
pub(crate) fn own_target() -> Result<String, &'static str> {
    let beside = std::env::current_exe().map(|own| own.with_file_name("namesrv"));
    let on_path = which::which_all_global("namesrv").into_iter().flatten();
    let mut candidates =
        (beside.into_iter()).chain(on_path.filter(|program| program.is_absolute()));
    let found = candidates.find(|program| program.is_file());
    let quoted =
        found.and_then(|program| Some(shlex::try_quote(program.to_str()?).ok()?.into_owned()));
    quoted.ok_or(
        "there is no namesrv beside loadgen or on the PATH. Build it (cargo build --release), \
         or name a server with --server",
    )
}

/// Replaces a namesrv binary in a command by a copy in `folder`. Two files with the same bytes differ in speed by up to
/// 3 % for as long as they stay in the page cache, so only fresh copies average that out.
///
/// Other programs may depend on their folder, and stay. So does a namesrv whose copy cannot run.
fn use_fresh_copy(words: &mut [String], folder: &Path) -> Option<()> {
    let first_setting = words.iter().position(|word| word.starts_with("-D"))?;
    let word = words.get_mut(first_setting.checked_sub(1)?)?;
    let (program, mut magic) = (which::which(&word).ok()?, [0; 4]);
    File::open(&program).ok()?.read_exact(&mut magic).ok()?;
    (magic == *b"\x7fELF").then_some(())?;
    // The names of the file and of its folder tell loadgen about the process.
    let parent = folder
        .join("copy")
        .join(program.parent()?.file_name().unwrap_or_default());
    let copy = parent.join(program.file_name()?);
    fs::create_dir_all(parent).ok()?;
    fs::copy(program, &copy).ok()?;
    version_of(&copy)?;
    *word = copy.into_os_string().into_string().ok()?;
    Some(())
}

/// Returns `None` unless the program is a namesrv. Its responses only name the release of RocketMQ.
fn version_of(program: &Path) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let (version, _) = text.strip_prefix("namesrv ")?.split_once([',', '\n'])?;
    Some(version.to_owned())
}

/// Starts the server, and sends its process group id to the cleanup script `guard`.
fn start(command: &mut Command, guard: &mut Child) -> io::Result<Child> {
    let child = command.spawn().map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("cannot run taskset (from util-linux): {error}"),
        )
    })?;
    let mut input = guard.stdin.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
    writeln!(input, "{}", child.id())?;
    Ok(child)
}

fn await_exit(child: &mut Child, timeout: Duration) -> Option<ExitStatus> {
    let began = Instant::now();
    while matches!(child.try_wait(), Ok(None)) && began.elapsed() < timeout {
        thread::sleep(POLL);
    }
    child.try_wait().ok()?
}

fn end(child: &mut Child, how: Restart) {
    let group = Pid::from_raw(child.id() as i32);
    if how == Restart::Stop {
        let _ = killpg(group, Signal::SIGTERM);
        await_exit(child, STOP_TIMEOUT);
    }
    // Send SIGKILL even after a clean stop, because the server may have left child processes behind.
    let _ = killpg(group, Signal::SIGKILL);
    let _ = child.wait();
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    /// Returns the error of a command that starts no server.
    fn start(command: &str) -> String {
        let found = Server::find(SERVER_OPTION, command, false, &[0], &Access::default());
        found.unwrap_err().to_string()
    }

    #[test]
    fn a_started_server_has_no_ephemeral_port() {
        for placeholder in ["{addr}", "{controller}"] {
            let command = format!("sh -c 'echo {placeholder}' {{port}}");
            let output = start(&command);
            let addr: SocketAddr = output.lines().last().unwrap().parse().unwrap();
            assert!(addr.port() < 32_768, "{addr}");
        }
    }

    #[test]
    fn a_server_that_does_not_start_says_why() {
        let gone = start("/nowhere/namesrv");
        assert!(gone.contains("/nowhere/namesrv"), "{gone}");
        let ended = start("sh -c 'echo the port is taken; exit 3' {port}");
        assert!(ended.contains("ended (exit status: 3)"), "{ended}");
        assert!(ended.ends_with("\nthe port is taken"), "{ended}");
        for (host, spelling) in [("localhost", "localhost:9876"), ("::1", "[::1]:9876")] {
            assert!(start(host).contains(spelling), "{host}");
        }
        for wrong in ["java Start", "a 'b {port}"] {
            assert!(start(wrong).starts_with("--server: "), "{wrong}");
        }
    }
}
