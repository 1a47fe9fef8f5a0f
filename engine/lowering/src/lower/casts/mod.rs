//! Converts lowered values. `cast` dispatches by type, and `rows` and `objects` call it again for their parts.

pub(super) mod cast;
pub(super) mod common_type;
pub(super) mod objects;
pub(super) mod rows;
