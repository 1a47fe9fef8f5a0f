//! The order in which replicas judge new keys. The primary comes first, so that two writers do not each win on one replica and
//! wait for each other. The few rows of a last statement go to all replicas with the requests to vote, which wait for nobody.

use super::{Staging, may_stay_unsent};
use crate::ingest::Block;
use cluster::Link;
use proto::{Result, WriteKind};
use std::collections::{BTreeSet, VecDeque};

impl Staging {
    /// The blocks are sorted by rank.
    pub(crate) async fn send_ranked(&mut self, blocks: Vec<(Link, Block)>) -> Result<()> {
        let (are_kept, mut rank, mut judges) = (self.may_keep_for_votes(&blocks), 0, VecDeque::new());
        for (link, block) in blocks {
            if are_kept {
                judges.push_back(block.node.clone());
            } else if std::mem::replace(&mut rank, block.rank) < block.rank {
                self.flush().await?;
            }
            self.send(link, block).await?;
        }
        self.judges.extend(judges);
        Ok(())
    }

    /// Whether replicas could be asked side by side, and again in their order. A node's first block is always awaited.
    pub(crate) fn may_ask_at_once(&self) -> bool {
        self.waiter.waits && self.lanes.values().filter(|lane| lane.started && lane.is_replicated).count() > 1
    }

    fn may_keep_for_votes(&self, blocks: &[(Link, Block)]) -> bool {
        let mut nodes = BTreeSet::new();
        self.commits_next_block()
            && blocks.iter().all(|(link, Block { node, writes, .. })| {
                let inserts = writes.iter().all(|write| write.kind == WriteKind::Insert);
                inserts && may_stay_unsent(writes, true) && link.is_up() && nodes.insert(node)
            })
    }

    /// Sends the rows that were kept for the votes after all, because something else comes first.
    pub(super) async fn ask_judges(&mut self) -> Result<()> {
        while let Some(node) = self.judges.pop_front() {
            if let Some(lane) = self.lanes.get_mut(&node) {
                let sent = lane.send_unsent(self.txn, &self.waiter).await;
                self.tolerate(&node, sent)?;
            }
        }
        Ok(())
    }
}
