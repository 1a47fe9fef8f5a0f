//! Transparent huge pages, only while queries hold much memory.
//!
//! They save large joins, aggregates and sorts about a fifth of their time. Writes and small queries gain next to nothing, and
//! their scattered buffers each make 2 MiB resident. Linux has one switch for the process, which applies to later page faults.

use parking_lot::Mutex;

/// A pool wants huge pages from the first size on, until it falls below the second.
const START_BYTES: usize = 4 << 20;
const END_BYTES: usize = 1 << 20;

/// How many pools want huge pages. `None`: the switch is left alone.
static DEMANDS: Mutex<Option<usize>> = Mutex::new(None);

/// Turns huge pages off until they are wanted. If they are off already, they stay off. Call it before the first query.
pub fn use_on_demand() {
    if allow(false) {
        *DEMANDS.lock() = Some(0);
    }
}

/// Whether one pool wants huge pages. A pool is empty before it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Demand(bool);

impl Demand {
    pub(crate) fn follow(&mut self, used_bytes: usize) {
        let wants = used_bytes >= if self.0 { END_BYTES } else { START_BYTES };
        if std::mem::replace(&mut self.0, wants) != wants
            && let Some(count) = DEMANDS.lock().as_mut()
        {
            *count = if wants { *count + 1 } else { count.saturating_sub(1) };
            allow(*count > 0);
        }
    }
}

/// Returns whether the switch has changed.
#[cfg(target_os = "linux")]
fn allow(is_allowed: bool) -> bool {
    use nix::sys::prctl::{get_thp_disable, set_thp_disable};
    get_thp_disable() == Ok(is_allowed) && set_thp_disable(!is_allowed).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn allow(_: bool) -> bool {
    false
}
