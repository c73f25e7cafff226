//! The memory that the control groups of this process allow, and the part of it that the process uses.

use std::fs;
use std::path::{Path, PathBuf};

const MOUNT: &str = "/sys/fs/cgroup";

/// How much memory the control groups of this process allow, if they limit it.
#[must_use]
pub fn memory_limit_bytes() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_memory_limit(&groups, Path::new(MOUNT))
}

/// The memory limit, and the memory of socket buffers that counts against it.
#[cfg(feature = "server")]
pub(crate) struct MemoryGroup {
    pub(crate) limit_bytes: Option<usize>,
    /// `None` under cgroup v1, which does not charge them to the limit.
    pub(crate) sockets: Option<SocketMemory>,
}

/// The file `memory.stat` of a group.
#[cfg(feature = "server")]
pub(crate) struct SocketMemory(fs::File);

#[cfg(feature = "server")]
impl SocketMemory {
    /// Only version 2 has the line `sock`, and only in groups that have the memory controller.
    fn open(groups: &str, mount: &Path) -> Option<Self> {
        let unified = groups.lines().find(|line| line.starts_with("0::"))?;
        let open = |folder: PathBuf| fs::File::open(folder.join("memory.stat")).ok();
        folders(unified, mount).into_iter().find_map(open).map(Self)
    }

    pub(crate) fn bytes(&self) -> Option<usize> {
        let mut text = [0; 1024];
        let mut lines = read_start(&self.0, &mut text)?.lines();
        lines
            .find_map(|line| line.strip_prefix("sock "))?
            .parse()
            .ok()
    }
}

#[cfg(feature = "server")]
fn read_start<'a>(file: &fs::File, text: &'a mut [u8]) -> Option<&'a str> {
    let length = std::os::unix::fs::FileExt::read_at(file, text, 0).ok()?;
    str::from_utf8(&text[..length]).ok()
}

/// `None` if `/proc` cannot be read.
#[cfg(feature = "server")]
pub(crate) fn memory_group() -> Option<MemoryGroup> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    // Version 1 writes a number near 2^63 for "no limit".
    let limit = lowest_memory_limit(&groups, Path::new(MOUNT)).filter(|bytes| *bytes < 1 << 60);
    Some(MemoryGroup {
        limit_bytes: limit.map(|bytes| bytes as usize),
        sockets: limit.and_then(|_| SocketMemory::open(&groups, Path::new(MOUNT))),
    })
}

/// The resident pages of this process that no file backs, so that the kernel cannot reclaim them. This takes
/// a few microseconds, and neither allocates nor waits.
#[cfg(feature = "server")]
pub(crate) fn heap_bytes() -> Option<usize> {
    use std::sync::LazyLock;

    static PAGES: LazyLock<Option<fs::File>> =
        LazyLock::new(|| fs::File::open("/proc/self/statm").ok());
    let mut text = [0; 128];
    let numbers = read_start(PAGES.as_ref()?, &mut text)?.split(' ');
    let mut pages = numbers.skip(1).map(str::parse::<usize>);
    let (resident, of_files) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(of_files) * super::kernel::page_bytes())
}

/// The folders of the groups that can limit the memory, the innermost first. `groups` has lines like
/// `0::/a/b`, or `4:memory:/a/b` with the first version of control groups. A limit of `/a` holds for `/a/b` too.
fn folders(groups: &str, mount: &Path) -> Vec<PathBuf> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let root = matches!(controllers, "" | "memory").then(|| mount.join(controllers))?;
        let lowest = root.join(group.trim_start_matches('/'));
        let folders = lowest.ancestors().take_while(|it| it.starts_with(&root));
        Some(Vec::from_iter(folders.map(Path::to_owned)))
    };
    groups.lines().filter_map(of_line).flatten().collect()
}

fn lowest_memory_limit(groups: &str, mount: &Path) -> Option<u64> {
    // Above `memory.high`, the kernel slows the process until it is useless.
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let folders = folders(groups, mount).into_iter();
    let paths = folders.flat_map(|folder| files.map(|file| folder.join(file)));
    let limit = |path| fs::read_to_string(path).ok()?.trim().parse().ok();
    paths.filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    #[test]
    fn lowest_memory_limit_on_the_way_up_counts() {
        let folder = tempfile::tempdir().unwrap();
        let mount = folder.path();
        let write = |file: &str, text: &str| {
            let path = mount.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("pod/memory.max", "1000\n");
        write("pod/server/memory.max", "max\n");
        write("pod/server/memory.high", "max\n");
        write("pod/throttled/memory.max", "900\n");
        write("pod/throttled/memory.high", "800\n");
        write("memory/old/memory.limit_in_bytes", "3000\n");
        write("memory/memory.limit_in_bytes", "9223372036854771712\n");
        let limit = |groups| lowest_memory_limit(groups, mount);
        assert_eq!(limit("0::/pod/server\n"), Some(1000));
        assert_eq!(limit("0::/pod/throttled/server\n"), Some(800));
        assert_eq!(limit("0::/elsewhere\n"), None);
        assert_eq!(limit("9:cpu:/pod\n4:memory:/old/er\n0::/\n"), Some(3000));

        #[cfg(feature = "server")]
        {
            write("pod/memory.stat", "anon 1\nsock 4096\nsock_throttled 2\n");
            let socket_bytes = |groups| SocketMemory::open(groups, mount)?.bytes();
            assert_eq!(socket_bytes("0::/pod/server\n"), Some(4096));
            assert_eq!(socket_bytes("4:memory:/old\n0::/\n"), None);
        }
    }
}
