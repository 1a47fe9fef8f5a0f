//! The leader's half of a commit, with everything but the decisions taken out: no I/O, no clock, no lock. The same inputs
//! give the same outputs; `golden/` shows them.
//!
//! ```text
//! two phases                                one phase                                refused
//! Decide → Placed → Sync → Recorded         TakeSequence → Placed → OweOutcome       Abort… → Aborted…
//!   → Owe → Publish → Commit… → Told…         → Commit → Committed                     → End → Unlock
//!   → Close → End → Await → Visible           (lost: Ask → Outcome, until TimeUp)      → Answer
//!   → Unlock → Answer                         → Close → End → Await → Visible
//!                                             → Unlock → Answer
//!                                             (Declined, NeedsVotes: HandBack)
//! ```
//! Invariants
//! - Outputs are carried out in their order; those that are answered may then be under way together.
//! - `Answer` or `HandBack` is the last output. Inputs that the state does not wait for change nothing.
//! - No input comes from a gateway, so none can keep a sequence open.
//! - Nobody is told `Commit` of a decision before `Recorded`, and nobody `Abort` behind `Decide`, unless `Placed` says no.
//! - No sequence is closed while a participant that is up may still be undecided.
//! - A transaction that may have committed keeps its locks until snapshots include its sequence, so that the next
//!   holder of a lock sees what the previous one wrote.

use cluster::errors::{not_decided, unknown_outcome};
use cluster::leader::{Protocol, Verdict};
use proto::failpoint::Bug;
use proto::{CommitMode, CommitSeq, Error, NodeName, Reaction, Result, SqlState, TxnOutcome};
use std::collections::BTreeSet;

#[derive(Debug, Clone)]
pub(crate) enum Input {
    /// Instead of `Placed`: replicas must be marked, which one phase cannot do.
    NeedsVotes,
    /// Before `Placed`: it goes on without this participant, all of whose rows others have too.
    LeftOut(NodeName),
    /// The transaction has its place in the order of commits. An error: nothing was appended.
    Placed(Result<CommitSeq>),
    /// The record is durable. An error: that is not known.
    Recorded(Result<()>),
    /// A participant of a decision has it, or could not be told.
    Told(NodeName, Result<()>),
    /// Instead of `Told`: its readers see the commit, and its server has the record on disk. Its own log is not synced.
    Applied(NodeName),
    /// What the only participant answered.
    Committed {
        outcome: Result<()>,
        /// Whether the node still counts as up.
        node_up: bool,
    },
    /// The only participant took neither the rows that came with its commit nor the commit.
    Declined,
    /// What the only participant says now.
    Outcome(Result<TxnOutcome>),
    Aborted(NodeName, Result<()>),
    /// The time is over in which an outcome is asked for.
    TimeUp,
    /// Snapshots show the commit.
    Visible,
    /// This coordinator commits nothing any more: others decide what was left open.
    LeadershipLost,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Output {
    /// Answered by `Aborted`.
    Abort(NodeName),
    /// Check the changes against the newest catalog, take a sequence, append the record. Answered by `Placed`.
    Decide,
    /// Check, and take a sequence: there will be no record. Answered by `Placed`.
    TakeSequence,
    /// Answered by `Recorded`.
    Sync,
    /// The participants must be told of the decision, now or when they come up.
    Owe(CommitSeq),
    /// Show the catalog the transaction made.
    Publish,
    /// Answered by `Told` or `Applied`, or by `Committed` or `Declined` unless the mode is `Prepared`.
    Commit(NodeName, CommitSeq, CommitMode),
    /// The node was told, and owes nothing any more.
    Acknowledged(NodeName),
    /// The node must be told again if it restarts before its next fsync.
    Applied(NodeName),
    /// The node must not serve readers: it holds the transaction undecided.
    TakeDown(NodeName, Error),
    /// The node may commit on its own, and must be asked how that ended before it is up again.
    OweOutcome(NodeName),
    /// How it ended is known, …
    OutcomeKnown,
    /// … or left to the node's next handshake.
    OutcomeLeft,
    /// Answered by `Outcome`; not at once if it is `later`.
    Ask {
        node: NodeName,
        later: bool,
    },
    /// Begin the time that `TimeUp` ends.
    LimitAsking,
    /// Take the node's abort as still to be told.
    OweAbort(NodeName),
    /// The log is not to be trusted any more.
    LogFailed(Error),
    /// Snapshots may show the sequence, or will never have it.
    Close(CommitSeq),
    /// Nothing is left to tell its participants.
    End,
    /// Answered by `Visible`.
    Await(CommitSeq),
    /// Release its locks, and wake the transactions that wait for its rows.
    Unlock,
    Answer(Result<CommitSeq>),
    /// Nothing has happened, and the transaction belongs to its gateway again.
    HandBack(Verdict),
}

pub(crate) struct Deciding {
    participants: Vec<NodeName>,
    protocol: Protocol,
    state: State,
}

enum State {
    Placing,
    Recording(CommitSeq),
    Telling {
        seq: CommitSeq,
        waiting: BTreeSet<NodeName>,
    },
    /// In one round, by its only participant.
    Committing(CommitSeq),
    Resolving {
        seq: CommitSeq,
        cause: Error,
    },
    /// The client gets this answer once snapshots include the sequence.
    Showing(Result<CommitSeq>),
    Aborting {
        waiting: BTreeSet<NodeName>,
        cause: Error,
    },
    Over,
}

impl Deciding {
    /// Each participant is named once. Returns the first output as well.
    pub(crate) fn begin(participants: Vec<NodeName>, protocol: Protocol) -> (Deciding, Output) {
        let first = if protocol == Protocol::TwoPhase { Output::Decide } else { Output::TakeSequence };
        (Deciding { participants, protocol, state: State::Placing }, first)
    }

    pub(crate) fn step(&mut self, input: Input) -> Vec<Output> {
        if let Input::LeadershipLost = input {
            return self.leadership_lost();
        }
        match (std::mem::replace(&mut self.state, State::Over), input) {
            (State::Placing, Input::NeedsVotes) => vec![Output::HandBack(Verdict::NeedsVotes)],
            (State::Placing, Input::LeftOut(node)) => {
                self.participants.retain(|participant| *participant != node);
                self.state = State::Placing;
                Vec::new()
            }
            (State::Placing, Input::Placed(Err(error))) => self.abort(error),
            (State::Placing, Input::Placed(Ok(seq))) => self.placed(seq),
            (State::Recording(seq), Input::Recorded(Ok(()))) => self.recorded(seq),
            (State::Recording(_), Input::Recorded(Err(error))) => self.record_lost(error),
            (State::Telling { seq, waiting }, Input::Told(node, told)) => {
                self.on_told(seq, waiting, node.clone(), told.map(|()| Output::Acknowledged(node)))
            }
            (State::Telling { seq, waiting }, Input::Applied(node)) => {
                let note = if Bug::AppliedCountsAsDurable.is_on() { Output::Acknowledged } else { Output::Applied };
                self.on_told(seq, waiting, node.clone(), Ok(note(node)))
            }
            (State::Committing(seq), Input::Committed { outcome, node_up }) => self.committed(seq, outcome, node_up),
            (State::Committing(seq), Input::Declined) => {
                vec![Output::Close(seq), Output::OutcomeKnown, Output::HandBack(Verdict::Declined)]
            }
            (State::Resolving { seq, cause }, input) => self.resolve(seq, cause, input),
            (State::Showing(answer), Input::Visible) => vec![Output::Unlock, Output::Answer(answer)],
            (State::Aborting { waiting, cause }, Input::Aborted(node, told)) => {
                self.aborted(waiting, cause, node, told)
            }
            (state, _) => {
                self.state = state;
                Vec::new()
            }
        }
    }

    fn answer(&mut self, answer: Result<CommitSeq>) -> Vec<Output> {
        self.state = State::Over;
        vec![Output::Answer(answer)]
    }

    // ------------------------------------------------------------------------------------------------------------
    // Several participants, or a change of the catalog

    fn placed(&mut self, seq: CommitSeq) -> Vec<Output> {
        if self.protocol != Protocol::TwoPhase {
            let only = self.participants[0].clone();
            self.state = State::Committing(seq);
            let mode =
                if self.protocol == Protocol::Asynchronous { CommitMode::Asynchronous } else { CommitMode::OnePhase };
            return vec![Output::OweOutcome(only.clone()), Output::Commit(only, seq, mode)];
        }
        if Bug::AnswerBeforeDurable.is_on() {
            return self.answer(Ok(seq));
        }
        if Bug::TellBeforeDurable.is_on() {
            return self.recorded(seq);
        }
        self.state = State::Recording(seq);
        vec![Output::Sync]
    }

    /// Owed before any node is looked at (see `handshake`), shown before the sequence is closed.
    fn recorded(&mut self, seq: CommitSeq) -> Vec<Output> {
        let mut outputs = Vec::new();
        if !self.participants.is_empty() {
            outputs.push(Output::Owe(seq));
        }
        outputs.push(Output::Publish);
        outputs.extend(self.participants.iter().map(|node| Output::Commit(node.clone(), seq, CommitMode::Prepared)));
        if self.participants.is_empty() || Bug::ShowBeforeTold.is_on() {
            outputs.extend(self.show(seq));
            return outputs;
        }
        self.state = State::Telling { seq, waiting: self.participants.iter().cloned().collect() };
        outputs
    }

    /// Neither commit nor abort may be told: what the log says later, here or elsewhere, is how it ended. Until then the
    /// transaction stays taken, so that nobody aborts it.
    fn record_lost(&mut self, error: Error) -> Vec<Output> {
        if Bug::AbortUndecided.is_on() {
            return self.abort(error);
        }
        let answer = Err(unknown_outcome(&error));
        self.state = State::Over;
        vec![Output::LogFailed(error), Output::Answer(answer)]
    }

    /// One that does not acknowledge is down, so that no reader meets it undecided, and is told before it is up.
    fn on_told(
        &mut self,
        seq: CommitSeq,
        mut waiting: BTreeSet<NodeName>,
        node: NodeName,
        told: Result<Output>,
    ) -> Vec<Output> {
        let known = waiting.remove(&node);
        let mut outputs = match told {
            _ if !known => Vec::new(),
            Ok(note) => vec![note],
            Err(_) if Bug::ForgetDecision.is_on() => vec![Output::Acknowledged(node)],
            Err(error) => vec![Output::TakeDown(node, error)],
        };
        match waiting.is_empty() {
            true => outputs.extend(self.show(seq)),
            false => self.state = State::Telling { seq, waiting },
        }
        outputs
    }

    fn show(&mut self, seq: CommitSeq) -> Vec<Output> {
        [vec![Output::Close(seq)], self.await_visible(seq, Ok(seq))].concat()
    }

    /// An earlier sequence may still be open, and hides this one from snapshots until it is closed.
    fn await_visible(&mut self, seq: CommitSeq, answer: Result<CommitSeq>) -> Vec<Output> {
        self.state = State::Showing(answer);
        match Bug::UnlockBeforeVisible.is_on() {
            true => vec![Output::End, Output::Unlock, Output::Await(seq)],
            false => vec![Output::End, Output::Await(seq)],
        }
    }

    // ------------------------------------------------------------------------------------------------------------
    // One participant

    fn committed(&mut self, seq: CommitSeq, outcome: Result<()>, node_up: bool) -> Vec<Output> {
        let Err(cause) = outcome else { return self.happened(seq) };
        if Bug::LostIsNo.is_on() {
            return self.did_not_happen(seq, cause);
        }
        let mut outputs = Vec::new();
        // A node that is down answers readers only after a handshake, which settles this transaction first.
        if !node_up {
            outputs.push(Output::Close(seq));
        }
        outputs.push(Output::LimitAsking);
        outputs.extend(self.ask(seq, cause, false));
        outputs
    }

    fn ask(&mut self, seq: CommitSeq, cause: Error, later: bool) -> Vec<Output> {
        self.state = State::Resolving { seq, cause };
        vec![Output::Ask { node: self.participants[0].clone(), later }]
    }

    /// One that is still open, or was not heard of, is aborted, so that a request that is still on its way comes too late.
    fn resolve(&mut self, seq: CommitSeq, cause: Error, input: Input) -> Vec<Output> {
        match input {
            Input::Outcome(Ok(TxnOutcome::Committed(_))) => self.happened(seq),
            Input::Outcome(Ok(_)) => {
                self.state = State::Resolving { seq, cause };
                vec![Output::Abort(self.participants[0].clone())]
            }
            Input::Aborted(_, Ok(())) => self.did_not_happen(seq, cause),
            Input::Outcome(Err(_)) | Input::Aborted(_, Err(_)) => self.ask(seq, cause, true),
            Input::TimeUp => {
                let answer = Err(unknown(&self.participants[0]));
                [vec![Output::Close(seq), Output::OutcomeLeft], self.await_visible(seq, answer)].concat()
            }
            _ => {
                self.state = State::Resolving { seq, cause };
                Vec::new()
            }
        }
    }

    fn happened(&mut self, seq: CommitSeq) -> Vec<Output> {
        [vec![Output::Close(seq), Output::OutcomeKnown], self.await_visible(seq, Ok(seq))].concat()
    }

    fn did_not_happen(&mut self, seq: CommitSeq, cause: Error) -> Vec<Output> {
        [vec![Output::Close(seq), Output::OutcomeKnown, Output::End, Output::Unlock], self.answer(Err(cause))].concat()
    }

    // ------------------------------------------------------------------------------------------------------------
    // What does not happen

    fn abort(&mut self, cause: Error) -> Vec<Output> {
        let waiting = self.participants.iter().cloned().collect::<BTreeSet<_>>();
        if waiting.is_empty() {
            self.state = State::Over;
            return vec![Output::End, Output::Unlock, Output::Answer(Err(cause))];
        }
        self.state = State::Aborting { waiting, cause };
        self.participants.iter().cloned().map(Output::Abort).collect()
    }

    /// One that cannot be told now is told when it comes up.
    fn aborted(
        &mut self,
        mut waiting: BTreeSet<NodeName>,
        cause: Error,
        node: NodeName,
        told: Result<()>,
    ) -> Vec<Output> {
        let known = waiting.remove(&node);
        let mut outputs = Vec::new();
        if known && told.is_err() {
            outputs.push(Output::OweAbort(node));
        }
        if waiting.is_empty() {
            outputs.extend([Output::End, Output::Unlock, Output::Answer(Err(cause))]);
        } else {
            self.state = State::Aborting { waiting, cause };
        }
        outputs
    }

    /// Others find out what they do not know, and tell who must be told; the client hears what is certain.
    fn leadership_lost(&mut self) -> Vec<Output> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Over => Vec::new(),
            State::Placing => self.answer(Err(not_decided())),
            State::Recording(_) => {
                let text = "another coordinator leads";
                self.answer(Err(unknown_outcome(&Error::new(SqlState::CONNECTION_FAILURE, text))))
            }
            State::Telling { seq, .. } => self.answer(Ok(seq)),
            State::Showing(answer) => self.answer(answer),
            State::Committing(_) | State::Resolving { .. } => self.answer(Err(leadership_lost_meanwhile())),
            State::Aborting { cause, .. } => self.answer(Err(cause)),
        }
    }
}

/// What a session is told of a one-round commit that its node did not answer for.
pub(super) fn unknown(node: &NodeName) -> Error {
    let text = format!("connection to data node \"{node}\" was lost while it committed");
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text)
        .detail("Whether the transaction was committed is not known.")
        .reaction(Reaction::Resolve)
}

/// The same, when the node was no longer waited for.
fn leadership_lost_meanwhile() -> Error {
    let text = "this coordinator does not lead any more: whether the transaction was committed is not known";
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text).reaction(Reaction::Resolve)
}
