//! What happens when a rewrite that only gains speed fails. In production, the statement goes on with the plain plan. Under test it
//! fails, because its right answer would hide the fault.

use datafusion::common::Result;
use datafusion::error::DataFusionError;
use functions::error::{from_datafusion, raise};
use proto::metrics::METRICS;
use proto::{Error, SqlState, test_mode};

/// The classes of SQLSTATE for lacking resources, exceeded limits, and cancel requests or timeouts. No rewrite is at fault for these.
const BLAMELESS_CLASSES: [&str; 3] = ["53", "54", "57"];

/// Counts the failure of a rewrite, after which the caller uses the plain plan.
///
/// # Errors
/// Internal, if the process is under test and the rewrite is at fault.
pub fn give_up(rewrite: &str, error: DataFusionError) -> Result<()> {
    let error = from_datafusion(error);
    tracing::debug!(rewrite, %error, "a rewrite is given up");
    if BLAMELESS_CLASSES.contains(&error.code.class()) {
        return Ok(());
    }
    METRICS.rewrites_failed.add(1);
    if test_mode::is_on() {
        return Err(raise(Error::internal(format!("a rewrite has failed: {rewrite}: {}", error.message))));
    }
    Ok(())
}

/// For a rewrite that may be [`declined`], or meet values that the plain plan never computes. Only an internal error is its fault.
///
/// # Errors
/// As [`give_up`].
pub fn give_up_if_internal(rewrite: &str, error: Error) -> Result<()> {
    if error.code == SqlState::INTERNAL_ERROR {
        return give_up(rewrite, raise(error));
    }
    tracing::debug!(rewrite, %error, "a rewrite does not apply");
    Ok(())
}

/// The error with which a rewrite says that it does not apply to this plan.
pub fn declined(what: &str) -> DataFusionError {
    DataFusionError::NotImplemented(format!("a rewrite of {what}"))
}
