//! The gateway's half of a commit, with everything but the decisions taken out: no I/O, no clock, no lock.
//!
//! ```text
//! Flush → Flushed → Prepare… → Voted… → Send → Answered → Answer
//!          (one node and no record: no votes)   (handed back: Flush again)
//! given up before Send: Abort… → Aborted… → End → Answer
//! ```
//! Invariants
//! - After `Send`, nobody is told to abort from here, unless the leader hands the transaction back.
//! - After `Send`, the end of the lease never counts as an abort.
//! - `Answer` or `AskOutcome` is the last output. Inputs that the state does not wait for change nothing.

use cluster::errors::{not_decided, unanswered};
use cluster::leader::{Protocol, Verdict};
use proto::failpoint::Bug;
use proto::{CommitSeq, Error, NodeName, Result, SqlState};
use std::collections::BTreeMap;

#[derive(Debug, Clone)]
pub enum Input {
    /// All rows are on these nodes, or go there with the next call. An error: they could not be brought there.
    Flushed {
        participants: Vec<NodeName>,
        needs_record: Result<bool>,
    },
    Voted(NodeName, Result<()>),
    /// Instead of its vote: it goes on without this participant, all of whose rows others have too.
    LeftOut(NodeName),
    Answered(Verdict),
    Aborted(NodeName, Result<()>),
    LeaseEnded,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Bring all rows to all replicas that can have them. Answered by `Flushed`.
    Flush,
    /// Answered by `Voted` or `LeftOut`.
    Prepare(NodeName),
    /// Answered by `Aborted`.
    Abort(NodeName),
    /// Send the commit request to the leader. Answered by `Answered` or `LeaseEnded`.
    Send(Protocol),
    /// Tell the leader that it was aborted, and which nodes do not know that yet.
    End(Vec<NodeName>),
    Answer(Result<CommitSeq>),
    /// Ask under the next lease how it has ended. This error is the answer if nobody can tell.
    AskOutcome(Error),
}

pub struct Voting {
    participants: Vec<NodeName>,
    /// What it uses if it has one participant and needs no record.
    alone: Protocol,
    state: State,
}

enum State {
    Flushing,
    Voting(BTreeMap<NodeName, Result<()>>),
    Sent(Protocol),
    /// The participants that remain have not answered yet.
    Aborting {
        untold: Vec<NodeName>,
        cause: Error,
    },
    Over,
}

impl Voting {
    /// Waits for `Flushed`.
    pub fn begin(asynchronous: bool) -> Voting {
        let alone = if asynchronous { Protocol::Asynchronous } else { Protocol::OnePhase };
        Voting { participants: Vec::new(), alone, state: State::Flushing }
    }

    pub fn step(&mut self, input: Input) -> Vec<Output> {
        match (std::mem::replace(&mut self.state, State::Over), input) {
            (State::Flushing, Input::Flushed { participants, needs_record }) => {
                self.participants = participants;
                match needs_record {
                    Ok(needs_record) => self.ask_for_votes(needs_record),
                    Err(error) => self.abort(error),
                }
            }
            (State::Voting(mut votes), Input::Voted(node, vote)) => {
                let is_lost = vote.as_ref().is_err_and(|error| error.code == SqlState::CONNECTION_FAILURE);
                let is_blocked = vote.as_ref().is_err_and(|error| error.blocked_by().is_some());
                let is_ignored =
                    is_lost && Bug::CommitWithoutVote.is_on() || is_blocked && Bug::ConflictCountsAsVote.is_on();
                votes.insert(node, if is_ignored { Ok(()) } else { vote });
                self.count(votes)
            }
            (State::Voting(votes), Input::LeftOut(node)) => {
                self.participants.retain(|participant| *participant != node);
                self.count(votes)
            }
            (State::Sent(protocol), Input::Answered(verdict)) => self.answered(protocol, verdict),
            (State::Sent(protocol), Input::LeaseEnded) => self.answered(protocol, Verdict::Ended(Err(unanswered()))),
            (State::Aborting { mut untold, cause }, Input::Aborted(node, told)) => {
                self.participants.retain(|participant| *participant != node);
                untold.extend(told.is_err().then_some(node));
                self.await_aborts(untold, cause)
            }
            // The sweep removes what it leaves on the nodes.
            (State::Flushing | State::Voting(_), Input::LeaseEnded) => vec![Output::Answer(Err(not_decided()))],
            (State::Aborting { cause, .. }, Input::LeaseEnded) => vec![Output::Answer(Err(cause))],
            (state, _) => {
                self.state = state;
                Vec::new()
            }
        }
    }

    fn ask_for_votes(&mut self, needs_record: bool) -> Vec<Output> {
        if self.participants.len() == 1 && !needs_record && self.alone != Protocol::TwoPhase {
            return self.send(self.alone);
        }
        let mut outputs = self.participants.iter().cloned().map(Output::Prepare).collect::<Vec<_>>();
        outputs.extend(self.count(BTreeMap::new()));
        outputs
    }

    /// All votes are waited for: a node that is being asked cannot be told to abort.
    fn count(&mut self, votes: BTreeMap<NodeName, Result<()>>) -> Vec<Output> {
        if votes.len() < self.participants.len() {
            self.state = State::Voting(votes);
            return Vec::new();
        }
        assert!(self.participants.iter().all(|node| votes.contains_key(node)), "every participant has voted");
        match votes.into_values().find_map(Result::err) {
            None => self.send(Protocol::TwoPhase),
            Some(no) => self.abort(no),
        }
    }

    fn send(&mut self, protocol: Protocol) -> Vec<Output> {
        self.state = State::Sent(protocol);
        vec![Output::Send(protocol)]
    }

    fn answered(&mut self, protocol: Protocol, verdict: Verdict) -> Vec<Output> {
        let log_can_tell =
            |error: &Error| protocol == Protocol::TwoPhase && error.code == SqlState::TRANSACTION_RESOLUTION_UNKNOWN;
        match verdict {
            Verdict::Ended(Err(error)) if log_can_tell(&error) => return vec![Output::AskOutcome(error)],
            Verdict::Ended(outcome) => return vec![Output::Answer(outcome)],
            Verdict::Repeated(former) => return vec![Output::Answer(Ok(former))],
            Verdict::NeedsVotes => self.alone = Protocol::TwoPhase,
            Verdict::Declined => {}
        }
        self.state = State::Flushing;
        vec![Output::Flush]
    }

    fn abort(&mut self, cause: Error) -> Vec<Output> {
        let mut outputs = self.participants.iter().cloned().map(Output::Abort).collect::<Vec<_>>();
        outputs.extend(self.await_aborts(Vec::new(), cause));
        outputs
    }

    fn await_aborts(&mut self, untold: Vec<NodeName>, cause: Error) -> Vec<Output> {
        if self.participants.is_empty() {
            return vec![Output::End(untold), Output::Answer(Err(cause))];
        }
        self.state = State::Aborting { untold, cause };
        Vec::new()
    }
}
