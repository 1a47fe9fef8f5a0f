//! Unsealed writes of which every row has been removed, and which only reads of the past still need. They are kept apart from the
//! delta, so that a row that is updated all the time costs its readers and writers no more than any other.
//!
//! They are kept in groups. A group stands for its removals too, and is sealed or forgotten as a whole.

use super::{Delta, DeltaBlock};
use proto::CommitSeq;
use wal::Lsn;

#[derive(Default)]
pub struct Retired {
    groups: Vec<Group>,
}

struct Group {
    rows: Delta,
    deletes_bytes: usize,
    /// The log is needed from here on.
    first_lsn: Lsn,
    /// Where the first commit that added rows is in the log, and the last one that removed some.
    commits: (Lsn, Lsn),
    /// The last commit that had removed rows when the group began, and the last one of all.
    removed_by: (CommitSeq, CommitSeq),
}

impl Retired {
    /// `removals` says where each transaction that removed rows begins and commits in the log.
    /// A group that the `horizon` has reached takes no more, so that it can expire.
    pub fn add(&mut self, blocks: Vec<DeltaBlock>, removals: Vec<(Lsn, Lsn)>, horizon: CommitSeq) {
        let Some(last) = blocks.iter().filter_map(|block| block.deletes().last_commit(CommitSeq::MAX)).max() else {
            return;
        };
        if self.groups.last().is_none_or(|group| group.removed_by.0 <= horizon) {
            let (rows, first_lsn) = (Delta::default(), Lsn(u64::MAX));
            self.groups.push(Group {
                rows,
                deletes_bytes: 0,
                first_lsn,
                commits: (first_lsn, Lsn(0)),
                removed_by: (last, last),
            });
        }
        let group = self.groups.last_mut().expect("there is one now");
        group.removed_by.1 = group.removed_by.1.max(last);
        let writes = blocks.iter().flat_map(DeltaBlock::writes).map(|write| (write.first_lsn, write.commit_lsn));
        for (first, commit) in writes.chain(removals) {
            group.first_lsn = group.first_lsn.min(first);
            group.commits = (group.commits.0.min(commit), group.commits.1.max(commit));
        }
        for block in blocks {
            group.deletes_bytes += block.deletes().bytes();
            group.rows.push(block);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.groups.iter().map(|group| group.rows.bytes() + group.deletes_bytes).sum()
    }

    pub fn last_commit(&self) -> Option<CommitSeq> {
        self.groups.iter().map(|group| group.removed_by.1).max()
    }

    /// The lowest horizon at which a group expires.
    pub fn first_expiry(&self) -> Option<CommitSeq> {
        self.groups.iter().map(|group| group.removed_by.1).min()
    }

    /// At least the blocks with a row that was removed after this commit.
    pub fn removed_after(&self, seq: CommitSeq) -> impl Iterator<Item = &DeltaBlock> {
        self.groups.iter().filter(move |group| group.removed_by.1 > seq).flat_map(|group| group.rows.blocks())
    }

    /// Where each group's first commit is in the log, and from where on the group needs the log.
    pub fn log_positions(&self) -> impl Iterator<Item = (Lsn, Lsn)> {
        self.groups.iter().map(|group| (group.commits.0, group.first_lsn))
    }

    /// This position of the log, or the beginning of a group that it would divide.
    pub fn boundary(&self, before: Lsn) -> Lsn {
        self.groups.iter().filter(|group| group.commits.1 >= before).map(|group| group.commits.0).fold(before, Lsn::min)
    }

    /// What was committed before a position that divides no group.
    pub fn before(&self, before: Lsn) -> Vec<DeltaBlock> {
        self.groups
            .iter()
            .filter(|group| group.commits.1 < before)
            .flat_map(|group| group.rows.blocks())
            .cloned()
            .collect()
    }

    pub fn forget_before(&mut self, before: Lsn) {
        self.groups.retain(|group| group.commits.1 >= before);
    }

    /// Forgets the groups that no snapshot from `horizon` on shows. Returns their last commit.
    pub fn expire(&mut self, horizon: CommitSeq) -> Option<CommitSeq> {
        self.groups.extract_if(.., |group| group.removed_by.1 <= horizon).map(|group| group.removed_by.1).max()
    }
}
