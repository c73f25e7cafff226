//! Runs one world under callgrind and reads what it counted.
//!
//! Callgrind collects only inside [`crate::counted`] and writes a file each time that function
//! returns; the world prints the gates' names in the same order.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::WORLD_FLAG;

/// The function, as callgrind prints it. No pattern: with one, callgrind 3.19 obeys only the last
/// of its options.
const MEASURED: &str = "icount::counted";
/// Where callgrind writes its files.
const FOLDER: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/icount");
/// The name of this program in the folder of each world.
const PROGRAM: &str = "./icount";
/// The C library's functions that allocate.
const ALLOCATING: [&str; 4] = ["malloc", "calloc", "realloc", "posix_memalign"];

/// Instructions of one gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) gate: String,
    pub(crate) instructions: u64,
    /// Atomic read-modify-write instructions. Every lock needs one.
    pub(crate) atomics: u64,
    pub(crate) allocates: bool,
}

/// Counts the gates of a world, in their order.
pub(crate) fn count(world: &str) -> Result<Vec<Count>, String> {
    let folder = Path::new(FOLDER).join(world);
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let program = std::env::current_exe().map_err(|e| e.to_string())?;
    // The program copies its arguments to the heap, so the length of its path would change the alignment
    // of every later allocation.
    symlink(program, folder.join(PROGRAM)).map_err(|e| format!("{}: {e}", folder.display()))?;
    let file = folder.join("out");
    // Environment variables change the position of the stack, and can make the C library choose
    // other code.
    let run = Command::new("valgrind")
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default())
        .args(["--tool=callgrind", "-q", "--collect-atstart=no"])
        .args(["--collect-bus=yes", "--compress-strings=no"])
        .arg(format!("--toggle-collect={MEASURED}"))
        .arg(format!("--dump-after={MEASURED}"))
        .arg(format!("--callgrind-out-file={}", file.display()))
        .current_dir(&folder)
        .arg(PROGRAM)
        .args([WORLD_FLAG, world])
        .output()
        .map_err(|e| format!("valgrind (of Debian's package of that name): {e}"))?;
    if !run.status.success() {
        let said = String::from_utf8_lossy(&run.stderr);
        return Err(format!("world {world}: {}\n{said}", run.status));
    }
    let names = String::from_utf8_lossy(&run.stdout);
    let numbered = names.lines().zip(1..);
    numbered
        .map(|(gate, number)| {
            let file = folder.join(format!("out.{number}"));
            let text = fs::read_to_string(&file).map_err(|e| format!("gate {gate}: {e}"))?;
            let (instructions, atomics) = totals(&text)
                .ok_or_else(|| format!("gate {gate}: the output of callgrind has no total"))?;
            Ok(Count {
                gate: gate.to_owned(),
                instructions: instructions - allocator_internals(&text),
                atomics,
                allocates: text.lines().any(is_allocator),
            })
        })
        .collect()
}

/// Instructions and atomic ones of all functions, from the last line of a file. `None` for no
/// instructions, because then callgrind did not find the function.
fn totals(text: &str) -> Option<(u64, u64)> {
    let line = text.lines().find_map(|line| line.strip_prefix("totals:"))?;
    let mut counts = line.split_whitespace().map_while(|word| word.parse().ok());
    let instructions = counts.next().filter(|count| *count > 0)?;
    Some((instructions, counts.next().unwrap_or(0)))
}

/// Whether a line begins the costs of one of the C library's functions that allocate.
fn is_allocator(line: &str) -> bool {
    let function = line.strip_prefix("fn=").unwrap_or_default();
    ALLOCATING.contains(&function)
}

/// The allocator's instructions except those of `malloc` itself, which stand for the cost of an allocation.
/// They differ between versions of glibc by up to 6 % of a gate, and the server has another allocator anyway.
fn allocator_internals(text: &str) -> u64 {
    // A line of costs is `POSITION INSTRUCTIONS ATOMICS`, and omits zeros at its end.
    let cost = |line: &str| line.split(' ').nth(1).and_then(|word| word.parse().ok());
    let (mut in_allocator, mut in_malloc): (u64, u64) = (0, 0);
    let (mut object, mut function, mut lines) = ("", "", text.lines());
    while let Some(line) = lines.next() {
        match line.split_once('=') {
            Some(("ob", name)) => object = name,
            Some(("fn", name)) => function = name,
            // The line `calls=` follows, and then the inclusive costs of these calls.
            Some(("cfn", name)) => {
                let inclusive = lines.nth(1).and_then(cost).unwrap_or(0);
                if !object.contains("/libc.so") && (name == "free" || ALLOCATING.contains(&name)) {
                    in_allocator += inclusive;
                }
            }
            None if function == "malloc" && !line.contains(':') => {
                in_malloc += cost(line).unwrap_or(0)
            }
            _ => {}
        }
    }
    in_allocator.saturating_sub(in_malloc)
}
