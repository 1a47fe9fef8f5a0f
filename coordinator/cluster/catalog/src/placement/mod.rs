//! Which nodes store the rows of a table, and how that changes when servers come, go or are lost.

mod hints;
mod late_tables;
mod loss;
mod replicas;
mod servers;
mod spreading;
mod tier;
mod zones;

pub use loss::{Loss, VACANT};
pub use replicas::{Placement, is_second_copy};
pub(crate) use servers::refused;
pub use zones::{RingPlace, crowding};
