//! The algorithm with everything but its decisions taken out.
//!
//! One round: [`Core::step`] takes what has happened and says what may be sent at once and what must be persisted;
//! [`Core::persisted`] takes the proof that it was, and says what may be sent and applied now. A round that is not
//! finished by `persisted` must be finished by a restart: nothing else may be asked of the core in between.
//!
//! ```text
//! inputs → step → send (a leader's entries may travel while they are being written)
//!                 persist → Disk::write → Durable → persisted → send, apply, decided
//! ```

mod divergence;
mod elections;
mod options;
mod reconfiguration;

pub use divergence::DIVERGENCE_REMEDY;
pub use options::{ELECTION_TICKS, Options};

use crate::configuration::Configuration;
use crate::disk::Durable;
use crate::entries::Entries;
use crate::step::{After, Apply, Decided, Input, Persist, Proposal, Refusal, Role, Step};
use bytes::Bytes;
use divergence::Divergence;
use elections::{Candidacy, Reports, step_down};
use proto::failpoint::Bug;
use proto::peer::{EntryId, LogState};
use raft::prelude::{Config, Entry, Message, MessageType, RawNode, Ready};
use raft::{INVALID_ID, ProgressState, SnapshotStatus, StateRole};
use reconfiguration::Followers;
use std::collections::BTreeMap;

/// Longest entry; its record must fit into the log.
pub const PROPOSAL_BYTES_MAX: usize = 32 << 20;
/// Entries of one message, unless a single one is longer.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Messages with entries on their way to one member: with `MESSAGE_BYTES_MAX`, 64 MiB.
const MESSAGES_IN_FLIGHT_MAX: usize = 64;
/// Entries that are proposed and not committed; more are refused.
const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Entries handed out for application by one round.
const APPLIED_BYTES_MAX: u64 = 16 << 20;

/// After so many appends between two ticks, followers learn of commits from the next append or heartbeat. That halves the messages.
const BUSY_APPENDS: u32 = 3;

/// The algorithm draws election timeouts from the thread's own chance. Ours come from the seed, one for each term and
/// for each change between leading and not, and are put over its own after each input.
struct Timeout {
    seed: u64,
    draws: u64,
    ticks: usize,
    /// The term, and whether we led, when it was drawn.
    drawn_for: (u64, bool),
}

pub struct Core {
    node: RawNode<Entries>,
    options: Options,
    /// The round that `persisted` will finish.
    under_way: Option<Ready>,
    /// Proposals of ours that may still be committed: index → term and id.
    undecided: BTreeMap<u64, (u64, u64)>,
    role: Role,
    timeout: Timeout,
    /// Members a snapshot is on its way to, and for how many ticks.
    snapshots_sent: BTreeMap<u64, u32>,
    /// `None` without `Options::has_reports`.
    reports: Option<Reports>,
    candidacy: Candidacy,
    divergence: Divergence,
    checks_quorum: bool,
    /// Since the last tick.
    appends_count: u32,
    followers: Followers,
}

impl Core {
    /// Begins as a follower. Committed entries behind the snapshot come out of the first rounds.
    pub fn new(options: Options, mut entries: Entries) -> Core {
        if Bug::QuorumOfOne.is_on() {
            entries.configuration = vec![options.member].into();
        }
        let config = Config {
            id: options.member,
            election_tick: options.election_ticks,
            heartbeat_tick: options.heartbeat_ticks,
            applied: entries.snapshot_index(),
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
            max_committed_size_per_ready: APPLIED_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            // Stays off: an append without entries takes up any that come later, whether or not they follow its index.
            batch_append: Bug::BatchAppend.is_on(),
            ..Config::default()
        };
        let others = entries.voters().iter().copied().filter(|voter| *voter != options.member).collect();
        let reports = options.has_reports.then(|| Reports::new(others, entries.log_state()));
        let silent = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&config, entries, &silent).expect("the configuration is constant, the entries checked");
        let mut core = Core {
            role: Role::Follower { term: node.raft.term, leader: None },
            // Another term than any, so that the first is drawn now.
            timeout: Timeout { seed: options.seed, draws: 0, ticks: 0, drawn_for: (u64::MAX, false) },
            node,
            options,
            under_way: None,
            undecided: BTreeMap::new(),
            snapshots_sent: BTreeMap::new(),
            reports,
            candidacy: Candidacy::default(),
            divergence: Divergence::default(),
            checks_quorum: true,
            appends_count: 0,
            followers: Followers::default(),
        };
        core.hold_timeout();
        core
    }

    pub fn role(&self) -> Role {
        self.role
    }

    pub fn entries(&self) -> &Entries {
        self.node.store()
    }

    /// For each member that has reported, whether its log contradicts this one.
    pub(super) fn divergence(&self) -> BTreeMap<u64, bool> {
        self.divergence.verdicts()
    }

    /// Whether it steps down when no majority has answered within an election timeout.
    pub(super) fn check_quorum_as_leader(&mut self, checks_quorum: bool) {
        self.checks_quorum = checks_quorum;
    }

    /// For a leader: the last of its entries that each member has on its disk.
    pub(super) fn stored(&self) -> impl Iterator<Item = (u64, u64)> {
        self.node.raft.prs().iter().map(|(member, progress)| (*member, progress.matched))
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        self.entries().voters() == [self.options.member]
    }

    /// Whether a step without inputs would yield something.
    pub fn has_work(&self) -> bool {
        self.node.has_ready()
    }

    /// Takes in what has happened. Many inputs make one record and one fsync.
    pub fn step(&mut self, inputs: impl IntoIterator<Item = Input>) -> Step {
        assert!(self.under_way.is_none(), "a step comes after the one before it was persisted");
        let mut refused = Vec::new();
        let mut proposals = Vec::new();
        for input in inputs {
            match input {
                Input::Propose(proposal) => proposals.push(proposal),
                other => {
                    self.propose(std::mem::take(&mut proposals), &mut refused);
                    self.take_in(other);
                }
            }
        }
        self.propose(proposals, &mut refused);
        let mut ready = self.node.ready();
        let mut send = ready.take_messages();
        if Bug::SendBeforePersist.is_on() {
            send.extend(ready.take_persisted_messages());
        }
        let snapshot = (!ready.snapshot().is_empty()).then(|| ready.snapshot().clone());
        let persist = Persist {
            number: ready.number(),
            state: ready.hs().cloned().unwrap_or_else(|| self.node.raft.hard_state()),
            entries: ready.entries().clone(),
            changed: ready.hs().is_some() || !ready.entries().is_empty() || snapshot.is_some(),
            must_sync: ready.must_sync(),
            snapshot,
        };
        self.under_way = Some(ready);
        send.retain(|message| !self.divergence.has_diverged(message.to));
        self.note_snapshots(&send);
        Step { refused, send, persist }
    }

    /// Ends the round.
    pub fn persisted(&mut self, durable: Durable) -> After {
        let mut ready = self.under_way.take().expect("a step comes first");
        assert_eq!(durable.number(), ready.number(), "each step is persisted for itself");
        let mut after = After { send: ready.take_persisted_messages(), ..After::default() };
        let store = self.node.raft.mut_store();
        if !ready.snapshot().is_empty() {
            let snapshot = ready.snapshot().clone();
            let (index, state) = (snapshot.get_metadata().index, snapshot.data.clone());
            store.install(snapshot);
            after.apply.push(Apply::Restore { index, state });
        }
        let early = match Bug::ApplyBeforeCommit.is_on() {
            true => ready.entries().clone(),
            false => Vec::new(),
        };
        ready.take_entries().into_iter().for_each(|entry| store.push(entry));
        if let Some(state) = ready.hs() {
            store.state = state.clone();
        }
        let mut committed = ready.take_committed_entries();
        let mut light = self.node.advance(ready);
        if let Some(commit) = light.commit_index() {
            self.node.raft.mut_store().state.commit = commit;
        }
        committed.extend(light.take_committed_entries());
        after.send.extend(light.take_messages());
        self.node.advance_apply();
        if Bug::ApplyBeforeCommit.is_on() {
            committed = early;
        }
        self.hand_out(committed, &mut after);
        self.follow_role(&mut after);
        self.hold_timeout();
        self.compare_reports();
        after.send.retain(|message| !self.divergence.has_diverged(message.to));
        self.note_snapshots(&after.send);
        after
    }

    /// The state machine's state at `index`, which was applied, is durable as a snapshot.
    pub fn compact(&mut self, index: u64, state: Bytes) {
        self.node.raft.mut_store().compact(index, state);
    }

    fn take_in(&mut self, input: Input) {
        match input {
            Input::Propose(_) => unreachable!("proposals are taken in together"),
            Input::Configure(change) => self.followers.propose(&mut self.node, change),
            Input::Tick => {
                self.count_appends(0);
                self.followers.tick();
                self.reports.iter_mut().for_each(Reports::tick);
                self.candidacy.tick(self.node.raft.leader_id != INVALID_ID);
                if !self.checks_quorum && self.node.raft.state == StateRole::Leader {
                    self.node.raft.election_elapsed = 0;
                }
                self.node.tick();
                self.give_up_snapshots();
            }
            Input::Message(message) if self.divergence.has_diverged(message.from) => {}
            // The algorithm answers a message it cannot use with an error and forgets it.
            Input::Message(mut message) if self.accepts(&message) && self.allows_election(&message) => {
                self.limit_commit(&mut message);
                self.followers.note(&message);
                drop(self.node.step(message));
            }
            Input::Message(_) => {}
            Input::Report(member, log) => self.take_report(member, log),
            Input::StandBack(stands_back) => self.candidacy.stands_back = stands_back,
            Input::Campaign => drop(self.node.campaign()),
            Input::StepDown(term) => step_down(&mut self.node.raft, term, &[]),
            Input::HandOver(term, successors) => step_down(&mut self.node.raft, term, &successors),
        }
        self.hold_timeout();
    }

    fn count_appends(&mut self, count: u32) {
        self.appends_count = count;
        self.node.skip_bcast_commit(count > BUSY_APPENDS);
    }

    /// All at once, so that they travel in one message.
    fn propose(&mut self, mut proposals: Vec<Proposal>, refused: &mut Vec<(u64, Refusal)>) {
        let too_long = |proposal: &Proposal| proposal.data.len() > PROPOSAL_BYTES_MAX;
        refused.extend(proposals.extract_if(.., |p| too_long(p)).map(|proposal| (proposal.id, Refusal::TooLong)));
        if proposals.is_empty() {
            return;
        }
        self.count_appends(self.appends_count.saturating_add(1));
        let raft = &self.node.raft;
        let refusal = match raft.state == StateRole::Leader {
            true => {
                let entry = |proposal: &Proposal| {
                    assert!(!proposal.data.is_empty(), "an empty entry is a new leader's");
                    Entry { data: proposal.data.clone(), ..Entry::default() }
                };
                let mut message = Message { from: self.options.member, ..Message::default() };
                message.set_msg_type(MessageType::MsgPropose);
                message.set_entries(proposals.iter().map(entry).collect::<Vec<_>>().into());
                self.node.step(message).err().map(|_| Refusal::Busy)
            }
            false => Some(Refusal::NotLeader { leader: Some(raft.leader_id).filter(|leader| *leader != 0) }),
        };
        let ids = proposals.iter().map(|proposal| proposal.id);
        match refusal {
            Some(refusal) => refused.extend(ids.map(|id| (id, refusal))),
            None => {
                let raft = &self.node.raft;
                let first = raft.raft_log.last_index() + 1 - proposals.len() as u64;
                self.undecided.extend((first..).zip(ids.map(|id| (raft.term, id))));
            }
        }
    }

    /// To us, and of a kind members send: no proposals, no request for the leadership, nothing local. The sender may have joined
    /// by an entry that has not arrived here.
    fn accepts(&self, message: &Message) -> bool {
        use MessageType::*;
        let known = matches!(
            message.get_msg_type(),
            MsgAppend
                | MsgAppendResponse
                | MsgRequestVote
                | MsgRequestVoteResponse
                | MsgRequestPreVote
                | MsgRequestPreVoteResponse
                | MsgSnapshot
                | MsgHeartbeat
                | MsgHeartbeatResponse
                | MsgTimeoutNow
        );
        let member = self.options.member;
        known && message.to == member && message.from != member
    }

    /// Whether the message does not help to elect a member that must not lead. A member campaigns in vain if it ignores
    /// the votes that it gets, and because it asks for a pre-vote first, that disturbs nobody.
    fn allows_election(&self, message: &Message) -> bool {
        use MessageType::*;
        let may_elect = |last: EntryId| self.reports.as_ref().is_none_or(|reports| reports.may_elect(last));
        match message.get_msg_type() {
            MsgRequestVote | MsgRequestPreVote => may_elect(EntryId { term: message.log_term, index: message.index }),
            MsgRequestVoteResponse | MsgRequestPreVoteResponse if !message.reject => {
                self.candidacy.is_willing() && may_elect(self.entries().log_state().last)
            }
            _ => true,
        }
    }

    /// A heartbeat commits up to where the leader believes that this member's log equals its own. After a restart from
    /// an old copy there may be no entry there, or another one. Only an entry of the leader's own term proves that the
    /// logs are equal.
    fn limit_commit(&self, message: &mut Message) {
        let log = &self.node.raft.raft_log;
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        if self.reports.is_some() && is_heartbeat && !log.match_term(message.commit, message.term) {
            message.commit = message.commit.min(log.committed);
        }
    }

    fn compare_reports(&mut self) {
        let raft = &self.node.raft;
        let leading_term = (raft.state == StateRole::Leader).then_some(raft.term);
        self.divergence.compare(self.node.store(), leading_term);
    }

    fn take_report(&mut self, member: u64, log: LogState) {
        self.divergence.note(member, log);
        self.compare_reports();
        if self.divergence.has_diverged(member) {
            return;
        }
        let Some(reports) = &mut self.reports else { return };
        let raft = &mut self.node.raft;
        if reports.note(member, log) && log.term >= raft.term {
            // This member may have voted in that term and forgotten it. A vote for itself keeps it from voting again.
            if log.term > raft.term {
                raft.become_follower(log.term, INVALID_ID);
            }
            if raft.vote == INVALID_ID {
                raft.vote = self.options.member;
            }
        }
        // What the member acknowledged before it connected may be gone: find out again where its log ends.
        let (leads, next) = (raft.state == StateRole::Leader, raft.raft_log.last_index() + 1);
        if let Some(progress) = raft.mut_prs().get_mut(member).filter(|_| leads) {
            if log.last.index < progress.matched {
                let (has, acknowledged) = (log.last.index, progress.matched);
                proto::mark!("recovery: a member has a shorter log than it acknowledged");
                tracing::warn!(member, has, acknowledged, "a member's log is shorter than what it had acknowledged");
            }
            progress.become_probe();
            (progress.matched, progress.next_idx) = (0, next);
        }
    }

    /// Committed entries, and what they say of proposals.
    fn hand_out(&mut self, committed: Vec<Entry>, after: &mut After) {
        for mut entry in committed {
            if let Some(configuration) = Configuration::of_entry(&entry) {
                configuration.apply(&mut self.node);
                entry.data.clear();
            }
            if let Some((term, id)) = self.undecided.remove(&entry.index) {
                let decided = match term == entry.term {
                    true => Decided::Committed { index: entry.index },
                    // A later leader's entry has its place.
                    false => Decided::Unknown,
                };
                after.decided.push((id, decided));
            }
            after.apply.push(Apply::Entry { index: entry.index, term: entry.term, data: entry.data });
        }
        if Bug::AcknowledgeBeforeCommit.is_on() {
            let last = self.entries().last();
            let early = self.undecided.iter().filter(|(index, _)| **index <= last);
            let early = early.map(|(index, (_, id))| (*id, Decided::Committed { index: *index })).collect::<Vec<_>>();
            self.undecided.retain(|index, _| *index > last);
            after.decided.extend(early);
        }
    }

    fn follow_role(&mut self, after: &mut After) {
        let raft = &self.node.raft;
        let term = raft.term;
        let role = match raft.state {
            StateRole::Leader => Role::Leader { term },
            StateRole::Follower => Role::Follower { term, leader: Some(raft.leader_id).filter(|leader| *leader != 0) },
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate { term },
        };
        if role == self.role {
            return;
        }
        self.role = role;
        after.role = Some(role);
        self.snapshots_sent.clear();
        let undecided = std::mem::take(&mut self.undecided);
        after.decided.extend(undecided.into_values().map(|(_, id)| (id, Decided::Unknown)));
    }

    fn hold_timeout(&mut self) {
        let raft = &self.node.raft;
        let drawn_for = (raft.term, raft.state == StateRole::Leader);
        if self.timeout.drawn_for != drawn_for {
            self.timeout.drawn_for = drawn_for;
            self.timeout.ticks = self.options.election_ticks + self.timeout.draw(self.options.election_ticks);
        }
        self.node.raft.set_randomized_election_timeout(self.timeout.ticks);
    }

    fn note_snapshots(&mut self, sent: &[Message]) {
        let snapshots = sent.iter().filter(|message| message.get_msg_type() == MessageType::MsgSnapshot);
        self.snapshots_sent.extend(snapshots.map(|message| (message.to, 0)));
    }

    /// A member that was sent a snapshot gets nothing else until it answers; a lost one must be noticed.
    fn give_up_snapshots(&mut self) {
        let limit = self.options.snapshot_ticks;
        let mut lost = Vec::new();
        self.snapshots_sent.retain(|member, ticks| {
            *ticks += 1;
            if *ticks >= limit {
                lost.push(*member);
            }
            *ticks < limit
        });
        for member in lost {
            let progress = self.node.raft.prs().get(member);
            if progress.is_some_and(|progress| progress.state == ProgressState::Snapshot) {
                self.node.report_snapshot(member, SnapshotStatus::Failure);
            }
        }
    }
}

impl Timeout {
    /// Below `bound`; the finalizer of splitmix64.
    fn draw(&mut self, bound: usize) -> usize {
        self.draws += 1;
        let mut z = self.seed.wrapping_add(self.draws.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }
}
