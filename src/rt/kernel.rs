//! Finds out from the kernel's version which parts of its io_uring can be trusted.
//!
//! Before commit 539bcb57da2f ("io_uring: fix tw losing poll events"), a poll request that was woken
//! twice in a row reported only the events of the first wake. If a peer sends its last bytes and
//! closes, the end of the stream is then lost: the core takes a short read for an empty socket, and
//! waits for an event that never comes. The brokers of that connection would stay in their routes.
//!
//! No feature flag shows the fix. Distributions that hide the patch level (`5.15.0-91-generic`)
//! count as unfixed, because epoll is as good a choice.

use rustix::system::uname;

/// The first release with a fix, and the first ones of the older series that have it too.
struct Fix {
    release: [u32; 3],
    backports: &'static [[u32; 3]],
}

const POLLS: Fix = Fix {
    release: [6, 1, 0],
    backports: &[[5, 15, 82], [5, 10, 162]],
};

/// Before commit a37ee9e117ef, a multishot accept that found the completion queue full could report
/// a wrong descriptor.
const ACCEPTS: Fix = Fix {
    release: [6, 8, 0],
    backports: &[[6, 1, 79]],
};

/// Whether the poll requests of the running kernel are known to report every event.
pub(super) fn has_reliable_polls() -> bool {
    POLLS.is_in(&uname().release().to_string_lossy())
}

/// Whether its multishot accepts are known to survive a full completion queue.
pub(super) fn has_reliable_accepts() -> bool {
    ACCEPTS.is_in(&uname().release().to_string_lossy())
}

impl Fix {
    /// `release` is the output of `uname -r`.
    fn is_in(&self, release: &str) -> bool {
        let numbers = release
            .split(|c: char| c != '.' && !c.is_ascii_digit())
            .next();
        let mut numbers = numbers.unwrap_or_default().split('.');
        let version = [(); 3].map(|()| numbers.next().and_then(|n| n.parse().ok()).unwrap_or(0));
        let has_backport = |first: &[u32; 3]| version[..2] == first[..2] && version >= *first;
        version >= self.release || self.backports.iter().any(has_backport)
    }
}

#[cfg(feature = "server")]
pub(super) fn page_bytes() -> usize {
    // SAFETY: this only reads a number.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multishot_accepts_need_linux_6_8_or_its_backport() {
        for release in ["6.8.0-31-generic", "6.1.79", "7.0"] {
            assert!(ACCEPTS.is_in(release), "{release}");
        }
        for release in ["6.7.0", "6.5.0-41-generic", "6.1.78", "6.1.0-18-amd64"] {
            assert!(!ACCEPTS.is_in(release), "{release}");
        }
    }

    #[test]
    fn only_releases_that_are_known_to_have_the_fix_count() {
        for release in [
            "6.1.0-18-amd64",
            "6.12.9+",
            "7.0",
            "10.0.0",
            "5.15.82",
            "5.15.153.1-microsoft-standard-WSL2",
            "5.10.162",
            "5.10.205-195.807.amzn2.x86_64",
        ] {
            assert!(POLLS.is_in(release), "{release}");
        }
        for release in [
            "6.0.9",
            "5.19.17",
            "5.15.81",
            "5.15.0-91-generic",
            "5.15-91",
            "5.14.0-362.8.1.el9_3.x86_64",
            "5.10.161",
            "5.4.200",
            "",
        ] {
            assert!(!POLLS.is_in(release), "{release}");
        }
    }
}
