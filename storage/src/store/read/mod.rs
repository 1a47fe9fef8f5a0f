//! Reading a chunk at a snapshot.

pub(super) mod best_first;
mod ctids;
pub(super) mod last_points;
pub(super) mod scan;
pub(super) mod visible;
