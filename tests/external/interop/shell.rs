//! Runs `java/Shell.java` in a JVM, sends it commands, and reads the answers. A command is one
//! line. An answer begins with `ok` or `failed` and the number of the lines that follow.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use crate::interop::peers::Peers;
use testkit::java::program_log;
use testkit::process::Process;

const HEAP_MIB: u32 = 192;

/// A JVM that answers commands.
pub(crate) struct Shell {
    name: String,
    stdin: ChildStdin,
    answers: Receiver<Answer>,
    /// Its drop ends the JVM, and prints its log if the test has failed.
    _process: Process,
}

struct Answer {
    /// Whether the command ended without an exception.
    ok: bool,
    lines: Vec<String>,
}

impl Shell {
    pub(crate) fn start(peers: &Peers, name: &str, home: &Path, flags: &[&str]) -> Self {
        Self::start_program(peers, "Shell", name, home, flags)
    }

    /// Starts another class or source file that takes commands in the same way.
    pub(crate) fn start_program(
        peers: &Peers,
        main: &str,
        name: &str,
        home: &Path,
        flags: &[&str],
    ) -> Self {
        peers.make_home(home);
        Self::start_command(peers.java(main, HEAP_MIB, home, flags), name, home)
    }

    pub(crate) fn start_command(command: Command, name: &str, home: &Path) -> Self {
        let log = home.join("stderr.log");
        let (mut process, stdin, stdout) = Process::start_piped(name, command, &log);
        process.also_log(program_log(home));
        let (sender, answers) = mpsc::channel();
        // The thread ends when the process ends, because that closes the pipe.
        thread::spawn(move || read_answers(stdout, &sender));
        Self {
            name: name.to_owned(),
            stdin,
            answers,
            _process: process,
        }
    }

    /// Runs a command and returns the lines of its answer. The test fails if the command throws an
    /// exception, or does not answer in time.
    pub(crate) fn ask(&mut self, command: &str, limit: Duration) -> Vec<String> {
        let answer = self.try_ask(command, limit);
        answer.unwrap_or_else(|lines| panic!("{}: `{command}`: {lines:?}", self.name))
    }

    /// Runs a command and returns the lines of its answer, or those of its exception. The test
    /// fails if the command does not answer in time.
    pub(crate) fn try_ask(
        &mut self,
        command: &str,
        limit: Duration,
    ) -> Result<Vec<String>, Vec<String>> {
        writeln!(self.stdin, "{command}").unwrap();
        let answer = self
            .answers
            .recv_timeout(limit)
            .unwrap_or_else(|error| panic!("{}: `{command}`: {error}", self.name));
        if answer.ok {
            Ok(answer.lines)
        } else {
            Err(answer.lines)
        }
    }
}

fn read_answers(stdout: ChildStdout, answers: &Sender<Answer>) {
    let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
    while let Some(head) = lines.next() {
        let Some((state, count)) = head.split_once(' ') else {
            return;
        };
        let Ok(count) = count.parse() else {
            return;
        };
        let answer = Answer {
            ok: state == "ok",
            lines: lines.by_ref().take(count).collect(),
        };
        if answer.lines.len() < count || answers.send(answer).is_err() {
            return;
        }
    }
}
