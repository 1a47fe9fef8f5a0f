//! What happens when a rewrite fails.

use datafusion::error::DataFusionError;
use functions::error::{from_datafusion, raise};
use optimizer::rewrites::fallback::{declined, give_up, give_up_if_internal};
use proto::metrics::METRICS;
use proto::{Error, SqlState};

#[test]
fn a_failed_rewrite_is_counted_and_fails_a_test() {
    let before = METRICS.rewrites_failed.value();
    let error = from_datafusion(give_up("ordering", raise(Error::internal("a column is missing"))).unwrap_err());
    assert_eq!(error.code, SqlState::INTERNAL_ERROR, "{error}");
    assert!(METRICS.rewrites_failed.value() > before);
}

#[test]
fn only_an_internal_error_is_the_fault_of_a_rewrite_that_may_decline() {
    let fails = |error| give_up_if_internal("batches", from_datafusion(error)).is_err();
    assert!(fails(DataFusionError::Plan("a column is missing".to_owned())));
    assert!(!fails(declined("this join")));
    assert!(!fails(raise(Error::new(SqlState::DIVISION_BY_ZERO, "division by zero"))));
}

#[test]
fn a_cancel_request_or_a_limit_is_no_failure() {
    for code in [SqlState::QUERY_CANCELED, SqlState::OUT_OF_MEMORY, SqlState::STATEMENT_TOO_COMPLEX] {
        assert!(give_up("ordering", raise(Error::new(code, "it was stopped"))).is_ok(), "{code}");
    }
}
