//! What a continuous aggregate stores, and the functions that its plans call. `definitions::continuous` explains the terms.
//!
//! `buckets` finds the bucket of a call, and `times` reads time values as numbers. `states` says which states a call stores and
//! how they merge. `state_functions` and `scalar_functions` are what plans call for that.

mod buckets;
mod scalar_functions;
mod state_functions;
mod states;
mod times;

pub use buckets::{bucket_in_session, bucket_of, bucket_of_truncation};
pub use scalar_functions::{
    PartialsScalar, in_ranges, labels_in, ranges_of, span_start, time_in_bucket, time_of_label,
};
pub use state_functions::StateAggregate;
pub use states::{States, rows_count};
pub use times::{compared_times, time_of};
