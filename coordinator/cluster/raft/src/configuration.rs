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

use protobuf::Message as _;
use raft::prelude::{ConfChange, ConfState, Entry, EntryType};

/// Marks a learner in the stored list of members.
const LEARNER_BIT: u64 = 1 << 63;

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
}

impl From<Vec<u64>> for Configuration {
    fn from(voters: Vec<u64>) -> Configuration {
        Configuration { voters, learners: Vec::new() }
    }
}
