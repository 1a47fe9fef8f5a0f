//! Errors as Flight clients take them: a gRPC code that tells what to do, and a text that ends in the SQLSTATE.

use arrow_flight::error::FlightError;
use proto::{Error, SqlState};
use std::fmt;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// The text travels as a header, and clients take few kilobytes of these.
const TEXT_BYTES_MAX: usize = 2 << 10;

/// Never `UNAVAILABLE`: clients send such a call again by themselves, and it may have changed something.
fn code(state: SqlState) -> Code {
    match state {
        SqlState::INSUFFICIENT_PRIVILEGE => Code::PermissionDenied,
        SqlState::QUERY_CANCELED => Code::Cancelled,
        SqlState::FEATURE_NOT_SUPPORTED => Code::Unimplemented,
        SqlState::UNIQUE_VIOLATION
        | SqlState::DUPLICATE_TABLE
        | SqlState::DUPLICATE_SCHEMA
        | SqlState::DUPLICATE_OBJECT => Code::AlreadyExists,
        SqlState::UNDEFINED_TABLE
        | SqlState::INVALID_CATALOG_NAME
        | SqlState::INVALID_SCHEMA_NAME
        | SqlState::NO_DATA => Code::NotFound,
        SqlState::SERIALIZATION_FAILURE | SqlState::DEADLOCK_DETECTED => Code::Aborted,
        state => match state.class() {
            "28" => Code::Unauthenticated,
            "53" | "54" => Code::ResourceExhausted,
            "08" | "57" | "58" | "XX" => Code::Internal,
            _ => Code::InvalidArgument,
        },
    }
}

pub(super) fn to_status(error: Error) -> Status {
    let mut text = error.message;
    for (label, more) in [("DETAIL", error.detail), ("HINT", error.hint)] {
        text.extend(more.map(|more| format!("\n{label}: {more}")));
    }
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
    }
    let state = error.code.as_str();
    let mut metadata = MetadataMap::new();
    metadata.insert("sqlstate", state.parse().expect("five letters and digits"));
    Status::with_metadata(code(error.code), format!("{text} [{state}]"), metadata)
}

pub(super) fn invalid(error: impl fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}

/// What went wrong with the client's own stream.
pub(super) fn from_client(error: FlightError) -> Error {
    match error {
        FlightError::Tonic(status) if status.code() == Code::OutOfRange => {
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a message is too large").detail(status.message().to_owned())
        }
        FlightError::Tonic(status) => {
            let own = std::error::Error::source(&*status).and_then(|source| source.downcast_ref::<Error>());
            own.cloned().unwrap_or_else(|| {
                Error::new(SqlState::CONNECTION_FAILURE, format!("the client's rows ended: {}", status.message()))
            })
        }
        FlightError::ExternalError(other) => match other.downcast::<Error>() {
            Ok(own) => *own,
            Err(other) => Error::internal(other.to_string()),
        },
        other => Error::new(SqlState::PROTOCOL_VIOLATION, format!("unreadable record batch: {other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_tells_the_client_what_to_do() {
        let of = |state: &'static str| to_status(Error::new(SqlState::parse(state), "text").hint("do it")).code();
        assert_eq!(of("28P01"), Code::Unauthenticated);
        assert_eq!(of("40001"), Code::Aborted);
        assert_eq!(of("42601"), Code::InvalidArgument);
        assert_eq!(of("08006"), Code::Internal, "an UNAVAILABLE would be sent again");
        let status = to_status(Error::new(SqlState::SYNTAX_ERROR, "ü".repeat(5000)));
        assert!(status.message().len() < 3000 && status.message().ends_with("… [42601]"));
    }
}
