//! Lowers the priority of threads whose work can wait: those of the store's maintenance, and those of long queries.

use thread_priority::{ThreadPriority, ThreadPriorityValue};

/// Gives the calling thread a nice value of up to 18. Only Linux has one for each thread, so it does nothing elsewhere.
pub fn set_nice(nice: u8) {
    // The library maps 99 to 0 onto the nice values from -20 to 19, and rounds down. This is the middle of the wanted step.
    let value = (37_u16.saturating_sub(2 * u16::from(nice)) * 99 / 78) as u8;
    if cfg!(target_os = "linux")
        && let Ok(priority) = ThreadPriorityValue::try_from(value)
        && let Err(error) = ThreadPriority::Crossplatform(priority).set_for_current()
    {
        tracing::debug!(%error, "a thread keeps its priority");
    }
}
