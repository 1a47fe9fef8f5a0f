//! A hyperfunction gives a value, NULL or an error. `?` passes the last two on.

use functions::raise;
use proto::{Error, SqlState};

/// Why a function has no value.
#[derive(Debug)]
pub enum Stop {
    Null,
    Failed(Error),
}

pub type Outcome<T> = Result<T, Stop>;

pub fn invalid(text: impl Into<String>) -> Stop {
    Stop::Failed(Error::new(SqlState::INVALID_PARAMETER_VALUE, text))
}

pub fn known<T>(value: Option<T>) -> Outcome<T> {
    value.ok_or(Stop::Null)
}

/// Of an argument that may be NULL or left out.
pub fn optional<T>(value: Outcome<T>) -> Outcome<Option<T>> {
    value.map(Some).or_else(|stop| if matches!(stop, Stop::Null) { Ok(None) } else { Err(stop) })
}

pub fn value_or_null<T>(value: Outcome<T>) -> datafusion::common::Result<Option<T>> {
    match value {
        Ok(value) => Ok(Some(value)),
        Err(Stop::Null) => Ok(None),
        Err(Stop::Failed(error)) => Err(raise(error)),
    }
}

pub fn unlike() -> Stop {
    invalid("summaries of different kinds, or with different parameters, cannot be combined")
}

/// What would be divided by zero is NULL.
pub fn nonzero(divisor: f64) -> Outcome<f64> {
    known((divisor != 0.0).then_some(divisor))
}
