//! What a call has cost on its node travels with the answer, and is charged to the caller's account (`proto::cost`).

use super::v1;
use proto::cost::{self, Cost};

/// `None` for no cost at all.
pub(super) fn cost_to(cost: Cost) -> Option<v1::Cost> {
    let Cost { cpu_ns, rows_read, bytes_read } = cost;
    (cost != Cost::default()).then_some(v1::Cost { cpu_ns, rows_read, bytes_read })
}

/// A node of the previous release reports nothing.
pub(super) fn pay(reported: Option<v1::Cost>) {
    if let Some(v1::Cost { cpu_ns, rows_read, bytes_read }) = reported {
        cost::add(Cost { cpu_ns, rows_read, bytes_read });
    }
}
