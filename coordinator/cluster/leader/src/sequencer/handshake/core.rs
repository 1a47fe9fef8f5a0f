//! What a node must be told before it answers readers, decided without I/O: from the status it gave, from what is owed to
//! it and from what runs. One call at a time; `golden/` shows them.
//!
//! ```text
//! Abort what was never decided → Abort one-round commits without an answer (refused: Ask)
//!   → Commit what was decided (refused: Ask) → Up → Abort what it could not be told of
//! ```
//! The last holds rows that nobody reads, and may be thousands after a long absence: the node need not wait for it.
//!
//! Invariants
//! - `Up` is said in the same look at `Owed` that found nothing left to tell.
//! - Only what cannot be decided any more is aborted: of an earlier epoch, or over here, and without a decision.
//!
//! Doubtful cases
//! - A transaction was decided after the node gave its status. `Owed` is consulted again just before each abort.
//! - The node has applied a decision, and lost it in a crash. It has the transaction in doubt, and is told again. That is looked at last,
//!   because the answer of the former process may arrive during the handshake.
//! - A commit in one round may have happened. The node then refuses the abort, and is asked for the outcome.

use crate::sequencer::census::Census;
use crate::sequencer::state::Owed;
use catalog::NodeDef;
use cluster::running::Phase;
use proto::failpoint::Bug;
use proto::{
    ClusterId, CommitSeq, Error, NodeIdentity, NodeName, NodeStatus, Reaction, Result, SqlState, TxnId, TxnOutcome,
};
use std::collections::{BTreeMap, VecDeque};

/// Answers to what `Action` asks for.
#[derive(Debug, Clone)]
pub(crate) enum Input {
    Aborted(Result<()>),
    Outcome(Result<TxnOutcome>),
    Committed(Result<()>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    Abort(TxnId),
    /// Answered by `Outcome`.
    Ask(TxnId),
    /// Answered by `Committed`.
    Commit(TxnId, CommitSeq),
    /// The node is up from here on.
    Up,
    /// It stays down.
    Stay(Error),
}

pub(crate) struct Recovery {
    node: NodeName,
    epoch: u64,
    in_doubt: Vec<TxnId>,
    undecided: VecDeque<TxnId>,
    /// One-round commits whose outcome nobody knows; looked up when it is their turn.
    outcomes: Option<VecDeque<TxnId>>,
    waiting: Waiting,
}

/// For the answer to what.
enum Waiting {
    Nothing,
    AbortUndecided,
    /// Of a commit that may still be on its way, and comes too late then; one that has happened cannot be aborted.
    AbortOpen(TxnId),
    Outcome(TxnId),
    Commit(TxnId, CommitSeq),
    Refused(TxnId, CommitSeq, Error),
}

impl Recovery {
    /// Of the node that gave `status`. `before` is what ran before it was asked.
    pub(crate) fn begin(
        node: &NodeName,
        (cluster, epoch): (ClusterId, u64),
        status: &NodeStatus,
        before: &Census,
    ) -> Recovery {
        Recovery {
            node: node.clone(),
            epoch,
            in_doubt: status.in_doubt.clone(),
            undecided: over(&status.in_doubt, before, cluster, epoch).collect(),
            outcomes: None,
            waiting: Waiting::Nothing,
        }
    }

    /// The first thing to do.
    pub(crate) fn start(&mut self, owed: &mut Owed) -> Action {
        self.next(owed)
    }

    pub(crate) fn step(&mut self, answer: Input, owed: &mut Owed) -> Action {
        match (std::mem::replace(&mut self.waiting, Waiting::Nothing), answer) {
            (Waiting::AbortUndecided, Input::Aborted(Ok(()))) => {}
            (Waiting::AbortOpen(txn), Input::Aborted(Ok(()))) => owed.outcome_asked(&txn),
            (Waiting::AbortOpen(txn), Input::Aborted(Err(error))) if !is_lost(&error) => {
                self.waiting = Waiting::Outcome(txn);
                return Action::Ask(txn);
            }
            (Waiting::Outcome(txn), Input::Outcome(Ok(TxnOutcome::Committed(_) | TxnOutcome::Unknown))) => {
                owed.outcome_asked(&txn)
            }
            (Waiting::Outcome(txn), Input::Outcome(Ok(_))) => {
                let text = format!("transaction {txn} is still open there and cannot be aborted");
                return Action::Stay(Error::new(SqlState::SERIALIZATION_FAILURE, text));
            }
            (Waiting::Commit(txn, _), Input::Committed(Ok(()))) => owed.acknowledged(&txn, &self.node),
            (Waiting::Commit(txn, seq), Input::Committed(Err(error))) => {
                if is_lost(&error) {
                    return Action::Stay(error);
                }
                // The log does not say who has acknowledged, so that after a restart all participants are told again;
                // one that committed long ago may not remember. A vote is never forgotten before it is told how it
                // ended.
                self.waiting = Waiting::Refused(txn, seq, error);
                return Action::Ask(txn);
            }
            (Waiting::Refused(txn, seq, error), Input::Outcome(Ok(outcome))) => match outcome {
                TxnOutcome::Committed(at) if at == seq => owed.acknowledged(&txn, &self.node),
                TxnOutcome::Unknown if txn.epoch < self.epoch => owed.acknowledged(&txn, &self.node),
                // It does not know of the vote it gave: it must not serve readers.
                _ => return Action::Stay(error),
            },
            (_, Input::Aborted(Err(error)) | Input::Outcome(Err(error))) => return Action::Stay(error),
            (_, answer) => unreachable!("nobody asked for {answer:?}"),
        }
        self.next(owed)
    }

    fn next(&mut self, owed: &mut Owed) -> Action {
        while let Some(txn) = self.undecided.pop_front() {
            if Bug::PresumeCommit.is_on() && !owed.is_decided(&txn) {
                let seq = CommitSeq((txn.epoch << 40) + txn.number);
                self.waiting = Waiting::Commit(txn, seq);
                return Action::Commit(txn, seq);
            }
            if !owed.is_decided(&txn) || Bug::AbortDecided.is_on() {
                self.waiting = Waiting::AbortUndecided;
                return Action::Abort(txn);
            }
        }
        let outcomes = self.outcomes.get_or_insert_with(|| owed.outcomes_of(&self.node).into());
        if let Some(txn) = outcomes.pop_front() {
            self.waiting = Waiting::AbortOpen(txn);
            return Action::Abort(txn);
        }
        owed.tell_again(&self.node, &self.in_doubt);
        match owed.commits_of(&self.node).first().filter(|_| !Bug::UpBeforeTold.is_on()) {
            Some((txn, seq)) => {
                self.waiting = Waiting::Commit(*txn, *seq);
                Action::Commit(*txn, *seq)
            }
            None => Action::Up,
        }
    }
}

/// Whether the node did not answer.
fn is_lost(error: &Error) -> bool {
    error.reaction == Reaction::Resolve || error.code == SqlState::CONNECTION_FAILURE
}

/// The sweep: what a node that is up holds, prepared or only staged, although nobody will ever decide it.
pub(crate) fn never_decided(
    status: &NodeStatus,
    before: &Census,
    (cluster, epoch): (ClusterId, u64),
    owed: &Owed,
) -> Vec<TxnId> {
    let staged: &[TxnId] = if Bug::SweepPreparedOnly.is_on() { &[] } else { &status.staged };
    let over = [&status.in_doubt[..], staged].into_iter().flat_map(|held| over(held, before, cluster, epoch));
    over.filter(|txn| !owed.is_decided(txn) || Bug::AbortDecided.is_on()).collect()
}

/// Of the decisions owed to a node that is up, those that nobody is telling it now. `deciding` is looked at after them.
pub(crate) fn overdue(
    mut owed: Vec<(TxnId, CommitSeq)>,
    epoch: u64,
    deciding: &BTreeMap<u64, Phase>,
) -> Vec<(TxnId, CommitSeq)> {
    owed.retain(|(txn, _)| txn.epoch != epoch || !deciding.contains_key(&txn.number));
    owed
}

fn over(held: &[TxnId], before: &Census, cluster: ClusterId, epoch: u64) -> impl Iterator<Item = TxnId> {
    let is_over = move |txn: &&TxnId| before.is_over(cluster, epoch, txn) || Bug::AbortRunning.is_on();
    held.iter().filter(is_over).copied()
}

/// # Errors
/// TS174: it is not the node the catalog knows, or was fenced by a later coordinator.
pub(crate) fn check_identity(def: &NodeDef, status: &NodeStatus, (cluster, epoch): (ClusterId, u64)) -> Result<()> {
    let refuse = |text: String| Err(Error::new(SqlState::DATA_NODE_INVALID_CONFIG, text).reaction(Reaction::GiveUp));
    let wrong_directory = |text: String| {
        refuse(text).map_err(|error: Error| {
            error.hint(format!(
                "Check its address, and that the right disk is mounted. If its directory is lost or was replaced, start it \
                 with an empty one. If it then stays down, call seriatim.restore_stale_node('{}').",
                def.name
            ))
        })
    };
    let expected = NodeIdentity { cluster, name: def.name.clone() };
    match &status.identity {
        Some(identity) if *identity == expected => {}
        Some(other) => {
            return wrong_directory(format!(
                "{} belongs to cluster {} as \"{}\"",
                def.address(),
                other.cluster,
                other.name
            ));
        }
        None => return wrong_directory(format!("{} has an empty data directory", def.address())),
    }
    if status.incarnation != def.incarnation {
        return wrong_directory(format!("{} has another data directory than the one that was added", def.address()));
    }
    if status.epoch_max > epoch {
        return refuse(format!("{} follows a newer coordinator", def.address()));
    }
    Ok(())
}

pub(crate) fn check_protocol(name: &NodeName, status: &NodeStatus, cluster_version: u32) -> Result<()> {
    proto::version::check(&format!("data node \"{name}\""), status.protocol, Some(cluster_version)).map_err(
        |mut error| {
            error.code = SqlState::DATA_NODE_INVALID_CONFIG;
            error
        },
    )
}
