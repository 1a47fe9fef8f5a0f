//! `Error` as a tonic status and back. The whole of it travels in the status details, which HTTP/2 carries as a header.

use super::convert::{txn_from, txn_to};
use super::v1;
use prost::Message;
use proto::error::Obstacle;
use proto::{Error, MESSAGE_BYTES_MAX, Reaction, SqlState};
use tonic::{Code, Status};

/// Each text of an error is cut at this length. Errors quote values, and PostgreSQL quotes them whole.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// What a client must take of headers: four such texts in base64. Beyond its limit HTTP/2 drops the error, and far beyond it
/// the connection, with everybody's calls.
pub(super) const HEADER_BYTES_MAX: u32 = 6 << 20;

const REACTIONS: [Reaction; 5] =
    [Reaction::Report, Reaction::Retry, Reaction::Abort, Reaction::Resolve, Reaction::GiveUp];

pub(super) fn to_status(error: Error) -> Status {
    Status::with_details(Code::Unknown, "", to_failure(error).encode_to_vec().into())
}

pub(super) fn to_failure(error: Error) -> v1::Failure {
    let reaction = REACTIONS.iter().position(|r| *r == error.reaction).unwrap_or_default() as u32;
    let (has_moved_row, has_old_address) = (error.has_moved_row(), error.has_old_address());
    let (blocker, constraint) = match error.obstacle.map(|obstacle| *obstacle) {
        Some(Obstacle::Transaction(txn)) => (Some(txn_to(txn)), None),
        Some(Obstacle::Constraint(name)) => (None, Some(cut(name))),
        Some(Obstacle::MovedRow | Obstacle::OldAddress) | None => (None, None),
    };
    v1::Failure {
        code: error.code.as_str().to_owned(),
        message: cut(error.message),
        detail: error.detail.map(cut),
        hint: error.hint.map(cut),
        context: error.context.map(|text| cut(text.into())),
        position: error.position,
        reaction,
        blocker,
        constraint,
        has_moved_row,
        has_old_address,
        names_node: error.names_node,
    }
}

pub(super) fn from_failure(failure: v1::Failure) -> Error {
    let blocker = failure.blocker.and_then(|txn| txn_from(Some(txn)).ok()).map(Obstacle::Transaction);
    let moved_row = failure.has_moved_row.then_some(Obstacle::MovedRow);
    let moved = moved_row.or(failure.has_old_address.then_some(Obstacle::OldAddress));
    Error {
        code: SqlState::parse(&failure.code),
        message: failure.message,
        detail: failure.detail,
        hint: failure.hint,
        context: failure.context.map(Into::into),
        position: failure.position,
        location: None,
        reaction: REACTIONS.get(failure.reaction as usize).copied().unwrap_or(Reaction::Report),
        obstacle: blocker.or(failure.constraint.map(Obstacle::Constraint)).or(moved).map(Box::new),
        place: None,
        names_node: failure.names_node,
    }
}

fn cut(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        let mark = "…";
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX - mark.len()));
        text.push_str(mark);
    }
    text
}

/// An error of the transport says little; what is behind it says why.
pub(super) fn causes(error: &dyn std::error::Error) -> String {
    let mut text = String::new();
    for cause in std::iter::successors(Some(error), |error| error.source()).map(ToString::to_string) {
        // Some repeat what is behind them.
        if !text.contains(&cause) {
            text = if text.is_empty() { cause } else { format!("{text}: {cause}") };
        }
    }
    text
}

/// `on_break` says what a call without an answer means.
pub(super) fn from_status(status: Status, on_break: Reaction) -> Error {
    if !status.details().is_empty()
        && let Ok(failure) = v1::Failure::decode(status.details())
    {
        return from_failure(failure);
    }
    match status.code() {
        // Both ends say it when a message is longer than they may send or take.
        Code::OutOfRange => {
            let text = format!("a message of a data node is too large, maximum {MESSAGE_BYTES_MAX} bytes");
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).detail(status.message().to_owned())
        }
        Code::InvalidArgument => Error::internal(status.message()),
        Code::Unimplemented => Error::new(SqlState::DATA_NODE_INVALID_CONFIG, "the node does not know this call"),
        Code::PermissionDenied => Error::new(SqlState::DATA_NODE_INVALID_CONFIG, status.message()),
        _ => Error::new(SqlState::CONNECTION_FAILURE, "connection to data node was lost")
            .detail(match std::error::Error::source(&status) {
                Some(cause) => causes(cause),
                None => status.message().to_owned(),
            })
            .reaction(on_break),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{ClusterId, TxnId};

    fn error(text: &str) -> Error {
        Error::new(SqlState::DISK_FULL, text)
            .detail(format!("d{text}"))
            .hint(format!("h{text}"))
            .context(format!("c{text}"))
            .position(7)
            .reaction(Reaction::GiveUp)
            .blocker(Some(TxnId { cluster: ClusterId([7; 16]), epoch: 3, number: 9 }))
    }

    #[test]
    fn an_error_keeps_every_part_on_the_wire() {
        let violated = Error::new(SqlState::UNIQUE_VIOLATION, "twice").constraint("t_pkey");
        for error in [violated, error("no space"), error(""), Error::new(SqlState::DISK_FULL, "")] {
            assert_eq!(from_status(to_status(error.clone()), Reaction::Retry), error);
        }
    }

    #[test]
    fn the_longest_error_fits_into_the_headers_a_client_takes() {
        let sent = to_status(error(&"ü".repeat(TEXT_BYTES_MAX)));
        let headers = sent.details().len().div_ceil(3) * 4;
        assert!((headers + 1024) < HEADER_BYTES_MAX as usize, "{headers} bytes");
        let arrived = from_status(sent, Reaction::Retry);
        assert_eq!((arrived.code, arrived.reaction), (SqlState::DISK_FULL, Reaction::GiveUp));
        for text in
            [Some(arrived.message), arrived.detail, arrived.hint, arrived.context.map(String::from)].map(Option::unwrap)
        {
            assert!(text.len() <= TEXT_BYTES_MAX && text.ends_with("ü…"), "{} bytes", text.len());
        }
    }

    #[test]
    fn a_broken_connection_says_what_the_caller_must_do() {
        let error = from_status(Status::unavailable("reset"), Reaction::Resolve);
        assert_eq!((error.code, error.reaction), (SqlState::CONNECTION_FAILURE, Reaction::Resolve));
    }

    #[test]
    fn a_message_that_is_too_large_is_no_broken_connection() {
        let error = from_status(Status::out_of_range("found 70000000 bytes"), Reaction::Resolve);
        assert_eq!((error.code, error.reaction), (SqlState::PROGRAM_LIMIT_EXCEEDED, Reaction::Report));
    }
}
