//! Our errors through DataFusion's, and back out unchanged.

mod translation;

pub use translation::to_error;

use datafusion::error::DataFusionError;
use proto::{Error, SqlState};

/// The error a client sees: ours if one of ours is at the root, else the translation of DataFusion's.
pub fn from_datafusion(error: DataFusionError) -> Error {
    let mut source: Option<&(dyn std::error::Error + 'static)> = Some(&error);
    while let Some(current) = source {
        if let Some(ours) = current.downcast_ref::<Error>() {
            return ours.clone();
        }
        source = match current.downcast_ref::<DataFusionError>() {
            Some(DataFusionError::External(inner)) => Some(inner.as_ref()),
            Some(DataFusionError::Shared(inner)) => Some(inner.as_ref()),
            _ => current.source(),
        };
    }
    to_error(error)
}

/// An error of ours inside DataFusion; `to_error` brings it out unchanged.
pub fn raise(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// 22023: an argument has a value that the function does not take.
pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::sync::Arc;

    #[test]
    fn our_error_survives_every_wrapping() {
        let ours = Error::new(SqlState::DISK_FULL, "no space");
        let wrapped = DataFusionError::Shared(Arc::new(raise(ours.clone()).context("while scanning")));
        assert_eq!(from_datafusion(DataFusionError::Context("join".into(), Box::new(wrapped))), ours);
    }
}
