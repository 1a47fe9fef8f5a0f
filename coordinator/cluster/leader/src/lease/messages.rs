//! What is in the frames of a lease.
//!
//! ```text
//! leader    an `Offer` in JSON, which every release can read
//! gateway   an empty frame, which accepts it
//! leader    a `Welcome`
//! gateway   any number of `ToLeader`                     again and again,
//! leader    an `Update` and any number of `ToGateway`    independently
//! ```
//!
//! After the offer, everything is in postcard's format, and an empty frame is only a sign of life. That format has no names.
//! So a release may append variants, to be used once its upgrade is finalized, but may not change the existing ones.

use cluster::leader::{Answer, Notice, Request};
use proto::{Error, Result, SqlState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// An error says why there is no lease to be had here.
pub(crate) type Offer = Result<()>;

#[derive(Serialize, Deserialize)]
pub(crate) enum ToLeader {
    Sync,
    Call {
        id: u64,
        request: Request,
    },
    Notice(Notice),
    /// The caller has gone, or a call that has an `undo` has failed. If the call has succeeded, the leader applies `undo`. It
    /// does so at this place in the stream, so a later request for the same lock is not affected.
    Cancel {
        id: u64,
        undo: Option<Notice>,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ToGateway {
    Synced,
    Answer { id: u64, answer: Box<Result<Answer>> },
}

/// Appends a message to a frame.
pub(crate) fn append(frame: Vec<u8>, message: &impl Serialize) -> Result<Vec<u8>> {
    postcard::to_extend(message, frame).map_err(malformed)
}

/// Takes a message from the front of a frame.
pub(crate) fn take<T: DeserializeOwned>(frame: &mut &[u8]) -> Result<T> {
    let (message, rest) = postcard::take_from_bytes(frame).map_err(malformed)?;
    *frame = rest;
    Ok(message)
}

pub(crate) fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, format!("invalid message between a gateway and the leader: {cause}"))
}
