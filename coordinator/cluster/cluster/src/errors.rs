//! The errors that both a gateway and the leader give or recognize.

use proto::{Error, Reaction, SqlState};

/// The message of the `40001` that a client gets when its transaction has lost its lease.
pub const LEASE_LOST: &str = "the transaction was rolled back because the leader has changed or cannot be reached";

/// How often a read is repeated on other replicas. Each time finds at least one more node down, or one more replica damaged or dropped.
pub const FAILOVERS_MAX: usize = 4;

/// Whether a read may succeed on other replicas. A query that has filled the room for spilled rows would do so again.
pub fn may_fail_over(error: &Error) -> bool {
    (is_node_failure(error) && error.code != SqlState::DISK_FULL) || error.code == SqlState::ADMIN_SHUTDOWN
}

/// Whether the error is about the node and not about the rows: another replica may well take them.
pub fn is_node_failure(error: &Error) -> bool {
    let codes = [
        SqlState::CONNECTION_FAILURE,
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::DISK_FULL,
        SqlState::IO_ERROR,
        SqlState::DATA_CORRUPTED,
    ];
    (codes.contains(&error.code) && !proto::bucket::is_bucket_failure(error)) || error.reaction == Reaction::GiveUp
}

pub fn replicas_changed() -> Error {
    let text = "could not serialize access due to a concurrent change of replicas";
    Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort)
}

/// For a transaction whose lease has ended, and that can never commit.
pub fn not_decided() -> Error {
    let text = "the leader was lost before the transaction was decided";
    Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort)
}

/// For a commit that the leader may have taken.
pub fn unanswered() -> Error {
    let text = "the leader was lost during the commit: whether the transaction was committed is not known";
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text).reaction(Reaction::Resolve)
}

/// For a commit that has ended in a panic.
pub fn cut_short() -> Error {
    unknown_outcome(&Error::internal("the commit was cut short"))
}

/// What a session is told when the log ended under its commit.
pub fn unknown_outcome(error: &Error) -> Error {
    let text = "the coordinator's log ended while the transaction was committed: its outcome is not known";
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text).detail(error.message.clone()).reaction(Reaction::GiveUp)
}

/// The error for an answer of another kind than its request names.
pub fn wrong_answer() -> Error {
    Error::internal("the leader's answer does not fit the request")
}

pub fn lease_ended() -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, "this server's lease with the leader has ended")
}

/// `55000`: the cluster is not in a state that allows the request.
pub fn refused(text: impl Into<String>) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text.into())
}
