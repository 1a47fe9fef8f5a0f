//! The leader's work for data nodes: `adding` one, remembering what each has `acknowledged`, watching their `disks`, and
//! telling them their `indexes`.

mod acknowledged;
mod adding;
mod disks;
mod indexes;

pub use disks::{ANSWER_TIMEOUT, RECOVERED_AFTER};
