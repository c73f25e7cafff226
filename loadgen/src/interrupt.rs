//! Lets SIGINT and SIGTERM end a single run early, so that it still writes its result and cleans up.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, LazyLock, OnceLock};
use std::thread;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::{flag, low_level};

use crate::host;
use crate::units::{MILLISECOND, Nanos};

/// Signals within this time count as one, because `timeout` signals both its child and the child's group.
const REPEAT_WINDOW: Nanos = 200 * MILLISECOND;

static IS_RECEIVED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static NOTICED_AT: OnceLock<Nanos> = OnceLock::new();

/// From now on, the first signal only sets [`at`]. A second one ends the process.
pub(crate) fn catch() -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    for signal in [SIGINT, SIGTERM] {
        flag::register(signal, Arc::clone(&IS_RECEIVED))?;
    }
    let watch = move || {
        for signal in &mut signals {
            if at().is_some_and(|first| host::now() > first + REPEAT_WINDOW) {
                let _ = low_level::emulate_default_handler(signal);
            }
        }
    };
    let thread = thread::Builder::new().name("signals".to_owned());
    thread.spawn(watch).map(drop)
}

/// When the process was interrupted. Always `None` without [`catch`].
pub(crate) fn at() -> Option<Nanos> {
    is_received().then(|| *NOTICED_AT.get_or_init(host::now))
}

pub(crate) fn is_received() -> bool {
    IS_RECEIVED.load(SeqCst)
}
