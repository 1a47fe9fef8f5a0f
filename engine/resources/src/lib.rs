//! What keeps one query from hurting the others: the memory that all of a process share (`memory`, `unread` for rows that wait
//! for their reader), the files they spill to (`spill`), who computes next (`admission`), joins that can be stopped in
//! their middle (`cooperative`), planning that can (`interrupt`), and threads of their own (`workers`, `stack`).

pub(crate) mod abandon;
pub(crate) mod admission;
pub(crate) mod cooperative;
pub mod interrupt;
pub(crate) mod memory;
pub(crate) mod spill;
pub(crate) mod stack;
pub(crate) mod unread;
pub(crate) mod workers;

pub use admission::{Admission, AdmissionControl};
pub use spill::Spill;
pub use stack::roomy_future;
pub use unread::{Unread, bytes_of};
pub use workers::{Task, Workers};
