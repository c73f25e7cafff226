//! Chooses the CPUs of the serving cores and the writer, and the threads to pin.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::path::Path;
use std::{fs, thread};

use crate::collect::CollectTree as _;
use crate::rt;
use crate::server::health::memory;
use crate::settings::Settings;
use crate::settings::limits::memory::affordable_cores;
use crate::settings::values::{Cores, WriterCore};

/// Largest number of cores with `namesrv.cores=auto`. One core is enough for 5,000 brokers and
/// their clients.
const ENOUGH_CORES: usize = 8;
/// With at least this many CPUs, the writer gets a CPU of its own.
const CPUS_FOR_A_WRITER: usize = 8;

struct Host {
    /// One CPU of each physical core comes first, and their SMT siblings follow.
    usable: Vec<usize>,
    /// The scheduler moves no thread to or from these CPUs.
    isolated: Vec<usize>,
    /// The number of CPUs that the quota of the control group allows.
    quota: usize,
}

impl Host {
    fn read(sysfs: &Path, mut usable: Vec<usize>, quota: usize) -> Self {
        let list =
            |path: &str| parse_list(&fs::read_to_string(sysfs.join(path)).unwrap_or_default());
        let all = usable.clone();
        usable.sort_by_cached_key(|cpu| {
            let siblings = list(&format!(
                "devices/system/cpu/cpu{cpu}/topology/thread_siblings_list"
            ));
            siblings
                .iter()
                .filter(|it| *it < cpu && all.contains(it))
                .count()
        });
        let isolated = [
            "devices/system/cpu/isolated",
            "fs/cgroup/cpuset.cpus.isolated",
        ]
        .map(list)
        .concat();
        Self {
            usable,
            isolated,
            quota,
        }
    }
}

/// Parses the kernel's `0-3,5`.
fn parse_list(text: &str) -> Vec<usize> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    text.trim().split(',').filter_map(range).flatten().collect()
}

/// `0,1,5`
pub(super) fn cpu_list(cpus: &[usize]) -> String {
    let numbers: Vec<_> = cpus.iter().map(usize::to_string).collect();
    numbers.join(",")
}

/// A warning if `cores` asks for more cores than `auto` would start under this memory limit.
pub(super) fn memory_warning(cores: &Cores, limit_bytes: usize) -> Option<String> {
    let count = match cores {
        Cores::Auto => return None,
        Cores::All => rt::usable_cpus().ok()?.len(),
        Cores::Count(count) => usize::from(*count),
        Cores::List(cpus) => cpus.len(),
    };
    let affordable = affordable_cores(Some(limit_bytes));
    (count > affordable).then(|| {
        format!(
            "namesrv.cores asks for {count} cores, but the memory limit of {} MiB affords {affordable}. Each core \
             takes memory from the tables and connections, and too many cause an OOM kill; set namesrv.cores=auto, \
             or raise the limit",
            limit_bytes >> 20
        )
    })
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cpus {
    /// One CPU for each serving core.
    pub(super) serving: Vec<usize>,
    /// `None`: the writer is a task of the first serving core.
    pub(super) writer: Option<usize>,
    /// The threads of these CPUs are pinned. The kernel places the others.
    pub(super) pinned: BTreeSet<usize>,
}

impl Cpus {
    /// `pins` is `namesrv.pinThreads`, unless that is `auto`.
    pub(super) fn choose(
        settings: &Settings,
        pins: Option<bool>,
        problems: &mut Vec<String>,
    ) -> Self {
        let usable = rt::usable_cpus().unwrap_or_else(|error| {
            problems.push(format!("cannot find out which CPUs are usable: {error}"));
            Vec::new()
        });
        let quota = thread::available_parallelism().map_or(1, NonZero::get);
        Self::choose_on(
            &Host::read(Path::new("/sys"), usable, quota),
            settings,
            pins,
            problems,
        )
    }

    fn choose_on(
        host: &Host,
        settings: &Settings,
        pins: Option<bool>,
        problems: &mut Vec<String>,
    ) -> Self {
        let usable = &host.usable;
        let first = |count| usable.iter().copied().take(count).collect();
        let wanted = match &settings.cores {
            Cores::Auto => first(
                host.quota
                    .min(ENOUGH_CORES)
                    .min(affordable_cores(memory::limit_bytes())),
            ),
            Cores::All => usable.clone(),
            Cores::Count(count) => {
                if usize::from(*count) > usable.len() {
                    problems.push(format!(
                        "namesrv.cores asks for {count} cores, but only {} are usable here: {usable:?}",
                        usable.len()
                    ));
                }
                first(usize::from(*count))
            }
            Cores::List(cpus) => cpus.iter().map(|cpu| usize::from(*cpu)).collect(),
        };
        let mut cpus = Self::assign(wanted, settings.writer_core);
        let chosen: BTreeSet<_> = cpus
            .serving
            .iter()
            .copied()
            .chain(cpus.writer)
            .collect_tree();
        for cpu in chosen.iter().filter(|cpu| !usable.contains(cpu)) {
            problems.push(format!(
                "CPU {cpu} is not usable here; this process may run on {usable:?}"
            ));
        }
        let are_named = matches!(settings.cores, Cores::List(_));
        let named_writer = cpus
            .writer
            .filter(|_| settings.writer_core != WriterCore::Auto);
        // A thread that is pinned to a shared CPU waits for other processes even while another CPU is idle.
        let should_pin = |cpu: &usize| match pins {
            Some(pins) => pins && (are_named || host.quota >= usable.len()),
            None => are_named || named_writer == Some(*cpu) || host.isolated.contains(cpu),
        };
        cpus.pinned = chosen.into_iter().filter(should_pin).collect_tree();
        cpus
    }

    /// The writer's CPU serves no connections, unless there is no other.
    fn assign(cpus: Vec<usize>, writer: WriterCore) -> Self {
        let writer = match writer {
            WriterCore::Cpu(cpu) => Some(usize::from(cpu)),
            WriterCore::Auto => {
                let different: BTreeSet<_> = cpus.iter().collect_tree();
                (different.len() >= CPUS_FOR_A_WRITER).then(|| cpus[0])
            }
        };
        let others = cpus.iter().copied().filter(|cpu| Some(*cpu) != writer);
        let others: Vec<_> = others.collect();
        let serving = if others.is_empty() { cpus } else { others };
        Self {
            serving,
            writer,
            pinned: BTreeSet::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn cpus(serving: &[usize], writer: Option<usize>) -> Cpus {
        let serving = serving.to_vec();
        Cpus {
            pinned: BTreeSet::new(),
            serving,
            writer,
        }
    }

    #[test]
    fn from_eight_cpus_on_the_first_is_the_writers() {
        let assign = |cpus: &[usize]| Cpus::assign(cpus.to_vec(), WriterCore::Auto);
        assert_eq!(
            assign(&[0, 1, 2, 3, 4, 5, 6]),
            cpus(&[0, 1, 2, 3, 4, 5, 6], None)
        );
        let eight = [0, 1, 2, 3, 4, 5, 6, 7];
        assert_eq!(assign(&eight), cpus(&eight[1..], Some(0)));
        // Many cores on few CPUs are still few CPUs.
        assert_eq!(assign(&[0, 1].repeat(8)), cpus(&[0, 1].repeat(8), None));
    }

    #[test]
    fn the_writer_shares_a_cpu_only_if_there_is_no_other() {
        let assign = |cpus: &[usize]| Cpus::assign(cpus.to_vec(), WriterCore::Cpu(2));
        assert_eq!(assign(&[1, 2, 3, 2]), cpus(&[1, 3], Some(2)));
        assert_eq!(assign(&[0, 1]), cpus(&[0, 1], Some(2)));
        assert_eq!(assign(&[2, 2]), cpus(&[2, 2], Some(2)));
    }

    #[test]
    fn only_named_or_isolated_cpus_are_pinned_by_default_and_physical_cores_come_first() {
        let sysfs = tempfile::tempdir().unwrap();
        let folder = sysfs.path().join("devices/system/cpu");
        for cpu in 0..8 {
            let topology = folder.join(format!("cpu{cpu}/topology"));
            fs::create_dir_all(&topology).unwrap();
            fs::write(
                topology.join("thread_siblings_list"),
                format!("{}-{}\n", cpu & !1, cpu | 1),
            )
            .unwrap();
        }
        for (cores, writer, pins, isolated, quota, expected) in [
            ("auto", "auto", None, "\n", 7, ""),
            ("all", "auto", None, "\n", 7, ""),
            ("2-3", "auto", None, "\n", 1, "2,3"),
            ("2", "7", None, "\n", 7, "7"),
            ("4", "auto", None, "2,4-7\n", 7, "2,4,6"),
            ("4", "auto", Some(true), "\n", 7, "1,2,4,6"),
            ("4", "auto", Some(true), "\n", 4, ""),
            ("2-3", "7", Some(false), "0-7\n", 7, ""),
        ] {
            fs::write(folder.join("isolated"), isolated).unwrap();
            let host = Host::read(sysfs.path(), (1..8).collect(), quota);
            let settings = Settings {
                cores: cores.parse().unwrap(),
                writer_core: writer.parse().unwrap(),
                ..Settings::default()
            };
            let cpus = Cpus::choose_on(&host, &settings, pins, &mut Vec::new());
            assert_eq!(
                cpu_list(&Vec::from_iter(cpus.pinned)),
                expected,
                "{cores} {pins:?}"
            );
        }
    }
}
