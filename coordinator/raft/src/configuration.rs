//! Who votes, who only gets the log, and how that changes.
//!
//! ```text
//!            Learn              Promote
//! outside ──────────▶ learner ──────────▶ voter
//!         ◀──────────         ◀──────────
//!            Dismiss             Learn
//! ```
//! One entry moves one member by one step, so the majorities before and after it overlap. It counts when it is applied, and the
//! next is proposed only then. The entry holds the whole new configuration, because a newcomer does not know the former one.
//! Every member takes a snapshot after a change: the algorithm ignores a snapshot that does not list its receiver.

use super::core::ELECTION_TICKS;
use super::entries::Entries;
use super::injected::InjectedBug;
use protobuf::Message as _;
use raft::prelude::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, RawNode};
use raft::{INVALID_ID, Raft, StateRole};
use std::collections::BTreeMap;

/// Marks a learner in the stored list of members.
const LEARNER_BIT: u64 = 1 << 63;
/// A member that lacks no more committed entries than this has caught up.
const LAG_ENTRIES_MAX: u64 = 256;

/// Both lists ascend.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Configuration {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
}

/// The leader ignores a change while another is under way, if it concerns the leader itself, or if the new voters would have
/// no majority that keeps up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberChange {
    /// A newcomer or a voter becomes a learner.
    Learn(u64),
    /// A learner that has caught up becomes a voter.
    Promote(u64),
    /// A learner gets the log no more.
    Dismiss(u64),
}

impl Configuration {
    pub fn members(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub fn contains(&self, member: u64) -> bool {
        self.members().any(|other| other == member)
    }

    /// `None` if the member is not where the change begins.
    pub fn after(&self, change: MemberChange) -> Option<Configuration> {
        let (MemberChange::Learn(member) | MemberChange::Promote(member) | MemberChange::Dismiss(member)) = change;
        let mut next = self.clone();
        next.voters.retain(|other| *other != member);
        next.learners.retain(|other| *other != member);
        match (change, self.learners.contains(&member)) {
            (MemberChange::Learn(_), false) => next.learners.push(member),
            (MemberChange::Promote(_), true) => next.voters.push(member),
            (MemberChange::Dismiss(_), true) => {}
            _ => return None,
        }
        Some(next.sorted())
    }

    /// One little-endian u64 for each member.
    pub(super) fn encode(&self) -> Vec<u8> {
        let learners = self.learners.iter().map(|learner| learner | LEARNER_BIT);
        self.voters.iter().copied().chain(learners).flat_map(u64::to_le_bytes).collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> Configuration {
        let words = bytes.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word));
        let (voters, marked): (Vec<u64>, Vec<u64>) = words.partition(|word| word & LEARNER_BIT == 0);
        Configuration { voters, learners: marked.iter().map(|word| word & !LEARNER_BIT).collect() }
    }

    /// `None` for an entry of the state machine.
    pub(super) fn of_entry(entry: &Entry) -> Option<Configuration> {
        (entry.get_entry_type() == EntryType::EntryConfChange).then(|| {
            let change = ConfChange::parse_from_bytes(&entry.data).expect("the leader has parsed it too");
            Configuration::decode(&change.context)
        })
    }

    pub(super) fn of_state(state: &ConfState) -> Configuration {
        Configuration { voters: state.voters.clone(), learners: state.learners.clone() }.sorted()
    }

    pub(super) fn to_state(&self) -> ConfState {
        ConfState { voters: self.voters.clone(), learners: self.learners.clone(), ..ConfState::default() }
    }

    fn sorted(mut self) -> Configuration {
        self.voters.sort_unstable();
        self.learners.sort_unstable();
        self
    }

    /// Makes this the algorithm's configuration.
    pub(super) fn apply(self, node: &mut RawNode<Entries>) {
        let former = std::mem::replace(&mut node.raft.mut_store().configuration, self.clone());
        let voters = self.voters.iter().map(|member| (*member, ConfChangeType::AddNode));
        let learners = self.learners.iter().map(|member| (*member, ConfChangeType::AddLearnerNode));
        let gone = former.members().filter(|member| !self.contains(*member));
        for (node_id, kind) in voters.chain(learners).chain(gone.map(|member| (member, ConfChangeType::RemoveNode))) {
            let mut change = ConfChange { node_id, ..ConfChange::default() };
            change.set_change_type(kind);
            node.apply_conf_change(&change).expect("at most one voter comes or goes, and one stays");
        }
        // A member may have been elected with an entry that takes its own vote away.
        let (member, term) = (node.raft.id, node.raft.term);
        if !self.voters.contains(&member) && node.raft.state != StateRole::Follower {
            node.raft.become_follower(term, INVALID_ID);
        }
    }
}

impl From<Vec<u64>> for Configuration {
    fn from(voters: Vec<u64>) -> Configuration {
        Configuration { voters, learners: Vec::new() }
    }
}

/// The members that have answered this one as their leader within the election timeout, and how many ticks ago.
#[derive(Default)]
pub(super) struct Followers(BTreeMap<u64, u32>);

impl Followers {
    pub(super) fn note(&mut self, message: &Message) {
        if matches!(message.get_msg_type(), MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse) {
            self.0.insert(message.from, 0);
        }
    }

    pub(super) fn tick(&mut self) {
        self.0.values_mut().for_each(|ticks| *ticks += 1);
        self.0.retain(|_, ticks| *ticks < ELECTION_TICKS);
    }

    /// Does nothing unless this member leads and the change can be made now.
    pub(super) fn propose(&self, node: &mut RawNode<Entries>, change: MemberChange) {
        let (raft, entries) = (&node.raft, node.store());
        let Some(mut next) = entries.configuration.after(change) else { return };
        let keeping_up = next.voters.iter().filter(|voter| self.keeps_up(raft, **voter)).count();
        let is_early = matches!(change, MemberChange::Promote(member) if !self.keeps_up(raft, member));
        let may_propose = raft.state == StateRole::Leader && !raft.has_pending_conf() && next.voters.contains(&raft.id);
        if !may_propose || is_early || 2 * keeping_up <= next.voters.len() {
            return;
        }
        if entries.bugs.has(InjectedBug::ChangeManyVoters) && next.voters.len() < entries.voters().len() {
            next = Configuration::from(vec![raft.id]);
        }
        // A refusal is not reported: the caller asks until it sees the result.
        drop(
            node.propose_conf_change(Vec::new(), ConfChange { context: next.encode().into(), ..ConfChange::default() }),
        );
    }

    /// The state of its progress says nothing: after a snapshot, the algorithm keeps probing until there is a new entry.
    fn keeps_up(&self, raft: &Raft<Entries>, member: u64) -> bool {
        let has_log = raft.prs().get(member).is_some_and(|progress| {
            progress.matched > 0 && progress.matched + LAG_ENTRIES_MAX >= raft.raft_log.committed
        });
        member == raft.id || (has_log && self.0.contains_key(&member))
    }
}
