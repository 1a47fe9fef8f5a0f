//! Reading a chunk at a snapshot.

pub(super) mod last_points;
pub(super) mod page_reach;
pub(super) mod scan;
pub(super) mod visible;
