//! When a leader proposes a change of the members, and how the algorithm takes it over.

use super::options::ELECTION_TICKS;
use crate::configuration::{Configuration, MemberChange};
use crate::entries::Entries;
use proto::failpoint::Bug;
use raft::prelude::{ConfChange, ConfChangeType, Message, MessageType, RawNode};
use raft::{INVALID_ID, Raft, StateRole};
use std::collections::BTreeMap;

/// A member that lacks no more committed entries than this has caught up.
const LAG_ENTRIES_MAX: u64 = 256;

impl Configuration {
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
        if Bug::ChangeManyVoters.is_on() && next.voters.len() < entries.voters().len() {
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
