//! Reading a chunk at a snapshot.

mod ahead;
pub(super) mod best_first;
mod ctids;
mod last_points;
mod listed_series;
mod ordered;
pub(super) mod scan;
pub(super) mod visible;
