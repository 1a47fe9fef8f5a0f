//! What happens when a rewrite that only gains speed fails. In production, the statement goes on with the plain plan. Under test it
//! fails, because its right answer would hide the fault.

use datafusion::common::Result;
use datafusion::error::DataFusionError;
use functions::error::{from_datafusion, raise};
use proto::metrics::METRICS;
use proto::{Error, test_mode};

const FAILED: &str = "a rewrite has failed";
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
        return Err(raise(Error::internal(format!("{FAILED}: {rewrite}: {}", error.message))));
    }
    Ok(())
}

/// Whether [`give_up`] has raised the error. Whoever tries another plan after errors must pass this one on.
pub fn is_failure(error: &Error) -> bool {
    error.message.starts_with(FAILED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::SqlState;

    #[test]
    fn a_failed_rewrite_is_counted_and_fails_a_test() {
        let before = METRICS.rewrites_failed.value();
        let error = from_datafusion(give_up("ordering", raise(Error::internal("a column is missing"))).unwrap_err());
        assert!(is_failure(&error) && error.code == SqlState::INTERNAL_ERROR, "{error}");
        assert!(METRICS.rewrites_failed.value() > before);
    }

    #[test]
    fn a_cancel_request_or_a_limit_is_no_failure() {
        for code in [SqlState::QUERY_CANCELED, SqlState::OUT_OF_MEMORY, SqlState::STATEMENT_TOO_COMPLEX] {
            assert!(give_up("ordering", raise(Error::new(code, "it was stopped"))).is_ok(), "{code}");
        }
    }
}
