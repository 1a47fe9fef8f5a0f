//! A leader at work: what `Cluster` has, without tasks and locks. It begins when the leader's own first entry is applied,
//! from the machine alone, and ends with its leadership or its process; nothing is taken along. `calls` reaches its nodes,
//! `visits` looks after them.

use super::app::{Happening, Transactions};
use super::calls::{Call, CallSteps, Link, Purpose};
use super::client::{ClientSteps, Open, Read};
use super::node::Request;
use super::waits::Waits;
use crate::ingest::NewChunks;
use crate::txn::commit::added_chunks;
use crate::txn::commit::core::{Input, Output};
use crate::txn::injected::InSimulation;
use crate::txn::locks::core::{Core as Locks, Ticket};
use crate::txn::owed::{Owed, Running};
use crate::txn::record::{Machine, Record};
use crate::txn::sequence::Sequence;
use catalog::CatalogState;
use consensus::simulation::world::World;
use consensus::{Input as RaftInput, Proposal};
use proto::{CommitMode, CommitSeq, NodeName, Result, TxnId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const ASK_AGAIN_MS: u64 = 50;
const RESOLVE_MS_MAX: u64 = 2_000;

pub(super) struct Leader {
    pub(super) epoch: u64,
    pub(super) tip: Machine,
    /// What is durable, hence shown.
    pub(super) catalog: Arc<CatalogState>,
    pub(super) sequence: Sequence,
    /// The last one given.
    pub(super) last: CommitSeq,
    pub(super) running: Running,
    pub(super) owed: Owed,
    pub(super) new_chunks: NewChunks,
    pub(super) open: BTreeMap<TxnId, Open>,
    pub(super) locks: Locks,
    /// Who waits for the end of a transaction, and with a block for which node.
    pub(super) asleep: BTreeMap<Ticket, (TxnId, NodeName)>,
    pub(super) reads: BTreeMap<u64, Read>,
    pub(super) links: BTreeMap<NodeName, Link>,
    pub(super) calls: BTreeMap<u64, Call>,
    /// By proposal.
    proposed: BTreeMap<u64, TxnId>,
}

/// `World` belongs to another crate, so this file's steps are a trait.
pub(super) trait LeaderSteps {
    fn begin_leadership(&mut self, member: usize, epoch: u64);

    /// `alive`: its process lives, and tells its clients what it knows. Else they hear nothing.
    fn end_leadership(&mut self, member: usize, alive: bool);

    fn leader(&mut self, member: usize) -> Option<&mut Leader>;

    fn feed(&mut self, member: usize, txn: TxnId, input: Input);

    /// Answers that are there at once.
    fn carry_out(&mut self, member: usize, txn: TxnId, outputs: Vec<Output>) -> Vec<Input>;

    fn perform(&mut self, member: usize, txn: TxnId, output: Output) -> Option<Input>;

    fn ask(&mut self, member: usize, txn: TxnId);

    /// As `Cluster::decide`.
    fn decide(&mut self, member: usize, txn: TxnId) -> Result<CommitSeq>;

    fn propose(&mut self, member: usize, record: &Record) -> u64;

    fn recorded(&mut self, member: usize, proposal: u64, recorded: Result<()>);

    fn finish_commits(&mut self, member: usize);
}

impl LeaderSteps for World<Transactions> {
    // ------------------------------------------------------------------------------------------------------------
    // Its beginning and end

    fn begin_leadership(&mut self, member: usize, epoch: u64) {
        if self.app.leaders[member].as_ref().is_some_and(|leader| leader.epoch == epoch) {
            return;
        }
        self.app.counts.count("leader begun");
        let machine = self.process(member).state.clone();
        let mut owed = Owed::default();
        if !self.app.injected(InSimulation::ForgetUndone) {
            for (txn, decision) in &machine.undone {
                self.app.counts.count("decision inherited");
                owed.owe_commit(*txn, decision.seq, decision.participants.iter().cloned());
            }
        }
        let sequence = match self.app.injected(InSimulation::ReuseSequences) {
            true => Sequence::new(0),
            false => Sequence::new(epoch),
        };
        sequence.raise_to(machine.seq);
        self.note(format_args!("{member} leaders in epoch {epoch}, owes {:?}", machine.undone.keys()));
        let catalog = Arc::clone(&machine.catalog);
        self.app.leaders[member] = Some(Leader {
            epoch,
            last: sequence.snapshot(),
            sequence,
            new_chunks: NewChunks::new(&catalog),
            tip: machine,
            catalog,
            running: Running::default(),
            owed,
            open: BTreeMap::new(),
            locks: Locks::default(),
            asleep: BTreeMap::new(),
            reads: BTreeMap::new(),
            links: BTreeMap::new(),
            calls: BTreeMap::new(),
            proposed: BTreeMap::new(),
        });
        self.after_app(0, Happening::Watch { member, epoch });
    }

    fn end_leadership(&mut self, member: usize, alive: bool) {
        let Some(leader) = &mut self.app.leaders[member] else { return };
        let open = leader.open.keys().copied().collect::<Vec<_>>();
        let reads = std::mem::take(&mut leader.reads);
        for txn in open {
            match alive {
                true => self.feed(member, txn, Input::LeadershipLost),
                false => self.connection_lost(member, txn),
            }
        }
        reads.into_values().for_each(|read| self.free(read.client));
        self.app.leaders[member] = None;
    }

    fn leader(&mut self, member: usize) -> Option<&mut Leader> {
        self.app.leaders[member].as_mut()
    }

    // ------------------------------------------------------------------------------------------------------------
    // The core of a commit, and what it wants done

    fn feed(&mut self, member: usize, txn: TxnId, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let Some(open) = self.leader(member).and_then(|leader| leader.open.get_mut(&txn)) else { return };
            let outputs = open.commit.step(input);
            inputs.extend(self.carry_out(member, txn, outputs));
        }
    }

    fn carry_out(&mut self, member: usize, txn: TxnId, outputs: Vec<Output>) -> Vec<Input> {
        outputs.into_iter().filter_map(|output| self.perform(member, txn, output)).collect()
    }

    fn perform(&mut self, member: usize, txn: TxnId, output: Output) -> Option<Input> {
        self.note(format_args!("{txn} at {member}: {output:?}"));
        let leader = self.app.leaders[member].as_mut()?;
        let open = leader.open.get_mut(&txn)?;
        match output {
            Output::SendRows => self.send_rows(member, txn),
            Output::Prepare(node) => {
                let request = match self.unsent(member, txn, &node) {
                    Some(writes) => Request::StageAndPrepare { txn, writes },
                    None => Request::Prepare(txn),
                };
                self.call(member, &node, true, request, Purpose::Vote(txn));
            }
            Output::Abort(node) => self.call(member, &node, true, Request::Abort(txn), Purpose::Aborted(txn)),
            Output::Decide => return Some(Input::Placed(self.decide(member, txn))),
            Output::TakeSequence => {
                let placed =
                    open.claims().check(&leader.tip.catalog, &leader.new_chunks).map(|()| leader.sequence.open());
                if let Ok(seq) = placed {
                    leader.last = seq;
                    self.app.history.placed(txn, seq);
                }
                return Some(Input::Placed(placed));
            }
            // `recorded` is told when it is.
            Output::Sync => {}
            Output::Owe(seq) => leader.owed.owe_commit(txn, seq, open.participants.iter().cloned()),
            Output::Publish => {
                let made = open.made.take().expect("it was decided");
                if made.seq() > leader.catalog.seq() {
                    leader.catalog = made;
                }
            }
            Output::Commit(node, seq, mode) => {
                let purpose = if mode == CommitMode::Prepared { Purpose::Told(txn) } else { Purpose::Committed(txn) };
                let unsent = if mode == CommitMode::Prepared { None } else { self.unsent(member, txn, &node) };
                let request = match unsent {
                    Some(writes) => Request::StageAndCommit { txn, writes, seq, mode },
                    None => Request::Commit(txn, seq, mode),
                };
                self.call(member, &node, true, request, purpose);
            }
            Output::Acknowledged(node) => leader.owed.acknowledged(&txn, &node),
            Output::TakeDown(node, _) => leader.links.entry(node).or_default().up = false,
            Output::OweOutcome(node) => leader.owed.owe_outcome(txn, node),
            Output::OutcomeKnown => leader.owed.outcome_known(&txn),
            Output::OutcomeLeft => leader.owed.outcome_left(&txn),
            Output::Ask { later: true, .. } => self.after_app(ASK_AGAIN_MS, Happening::Ask { member, txn }),
            Output::Ask { node, later: false } => {
                self.app.counts.count("one-round commit asked after");
                self.call(member, &node, true, Request::Outcome(txn), Purpose::Outcome(txn));
            }
            Output::LimitAsking => self.after_app(RESOLVE_MS_MAX, Happening::TimeUp { member, txn }),
            Output::OweAbort(node) => {
                leader.owed.owe_abort(node, txn);
                self.app.counts.count("abort owed");
            }
            Output::LogFailed(_) => {}
            Output::Close(seq) => {
                leader.sequence.close(seq);
                let snapshot = leader.sequence.snapshot();
                let waiting = leader.open.iter().filter(|(_, open)| open.awaits.is_some_and(|seq| seq <= snapshot));
                let waiting = waiting.map(|(txn, _)| *txn).collect::<Vec<_>>();
                waiting.into_iter().for_each(|txn| self.feed(member, txn, Input::Visible));
            }
            Output::End => {
                leader.running.open.remove(&txn.number);
                let shared = std::mem::take(&mut open.shared).into_iter().collect::<Vec<_>>();
                leader.new_chunks.release(&shared);
                self.finish_commits(member);
            }
            Output::Unlock => {
                self.app.history.unlocked(txn, leader.sequence.snapshot());
                let awake = leader.locks.end(txn.number);
                self.wake(member, awake);
            }
            Output::Await(seq) if leader.sequence.snapshot() >= seq => return Some(Input::Visible),
            Output::Await(seq) => {
                self.app.counts.count("commit waited for earlier ones");
                open.awaits = Some(seq);
            }
            Output::Answer(answer) => self.answered(member, txn, answer),
        }
        None
    }

    fn ask(&mut self, member: usize, txn: TxnId) {
        let Some(open) = self.leader(member).and_then(|leader| leader.open.get(&txn)) else { return };
        let node = open.participants.first().expect("it has one participant").clone();
        self.call(member, &node, true, Request::Outcome(txn), Purpose::Outcome(txn));
    }

    fn decide(&mut self, member: usize, txn: TxnId) -> Result<CommitSeq> {
        let leader = self.app.leaders[member].as_mut().expect("it decides");
        let open = leader.open.get_mut(&txn).expect("it is being decided");
        open.claims().check(&leader.tip.catalog, &leader.new_chunks)?;
        let seq = leader.sequence.open();
        leader.last = seq;
        let participants = open.participants.iter().cloned().collect();
        let record = Record::Commit { txn, seq, participants, changes: open.changes.clone(), key: None };
        leader.tip.apply(&record).inspect_err(|_| leader.sequence.close(seq))?;
        open.made = Some(Arc::clone(&leader.tip.catalog));
        leader.new_chunks.published(added_chunks(&open.changes));
        self.app.history.placed(txn, seq);
        let id = self.propose(member, &record);
        self.leader(member).expect("it decides").proposed.insert(id, txn);
        Ok(seq)
    }

    fn propose(&mut self, member: usize, record: &Record) -> u64 {
        self.app.proposals_count += 1;
        let id = self.app.proposals_count;
        let data = record.encode().expect("records can be written").into();
        self.members[member].receive(RaftInput::Propose(Proposal { id, data }));
        self.after_app(0, Happening::Work(member));
        id
    }

    fn recorded(&mut self, member: usize, proposal: u64, recorded: Result<()>) {
        let Some(txn) = self.leader(member).and_then(|leader| leader.proposed.remove(&proposal)) else { return };
        if recorded.is_err() {
            self.app.counts.count("record with unknown fate");
        }
        self.feed(member, txn, Input::Recorded(recorded));
    }

    fn finish_commits(&mut self, member: usize) {
        let Some(leader) = self.leader(member) else { return };
        for txn in leader.owed.told_everybody() {
            let record = Record::Done { txn };
            let Some(leader) = self.leader(member) else { return };
            leader.tip.apply(&record).expect("Done is never refused");
            leader.owed.finished(&txn);
            self.propose(member, &record);
        }
    }
}
