//! Independent processes with one core each. They share nothing but the machine, so they show the most
//! that more cores can gain on it.

use std::io::{self, BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use crate::in_memory::Tables;
use crate::measure::Window;

/// Has its own tables and writer, and ends when its input closes.
pub(crate) struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub(crate) fn start(cpu: usize) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.arg(format!("--child={cpu}"));
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(output.next().unwrap().unwrap(), "ready");
        Self { child, output }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}

/// Returns the reads per second of all processes together.
pub(crate) fn measure(processes: &mut [Process], window: Window) -> f64 {
    let (from_us, length_us) = (window.from.as_micros(), window.length.as_micros());
    for process in &mut *processes {
        writeln!(
            process.child.stdin.as_ref().unwrap(),
            "{from_us} {length_us}"
        )
        .unwrap();
    }
    let rate = |process: &mut Process| process.output.next().unwrap().unwrap().parse::<f64>();
    processes.iter_mut().map(|one| rate(one).unwrap()).sum()
}

/// The child's side of [`measure`].
pub(crate) fn serve(cpu: usize) {
    let mut tables = Tables::new();
    println!("ready");
    for line in io::stdin().lines() {
        let line = line.unwrap();
        let times: [&str; 2] = line.split_once(' ').unwrap().into();
        let [from, length] = times.map(|us| Duration::from_micros(us.parse().unwrap()));
        println!(
            "{}",
            tables.measure(&[cpu], Window { from, length }).reads_per_s
        );
    }
}
