//! The program `loadgen`.

/// mimalloc is faster than the system allocator for the small buffers that thousands of connections keep
/// allocating and freeing.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    // mimalloc is built for the server, so it has switched huge pages off. The servers that loadgen starts
    // would inherit that, and a JVM would be slower for it.
    let _ = rustix::thread::disable_transparent_huge_pages(false);
    std::process::exit(loadgen::cli::run());
}
