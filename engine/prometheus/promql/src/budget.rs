//! What bounds an evaluation: memory, cancellation and the number of samples.

use proto::{Error, Result, SqlState};

/// How many values a query may hold at a time. Prometheus has the same default.
pub const SAMPLES_MAX: usize = 50_000_000;

/// The caller's memory account and cancellation flag. An error from either ends the evaluation.
pub trait Budget {
    /// Announces that the evaluation holds `bytes` in all, or is about to.
    fn resize(&self, bytes: usize) -> Result<()>;

    /// Fails if the query is cancelled. It is called about once for each series, so it must be cheap.
    fn check(&self) -> Result<()>;
}

pub(crate) fn check_samples(count: usize) -> Result<()> {
    if count <= SAMPLES_MAX {
        return Ok(());
    }
    let message = "query processing would load too many samples into memory in query execution";
    Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .hint("Select fewer series, aggregate them, or use a longer step."))
}
