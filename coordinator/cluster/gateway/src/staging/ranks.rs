//! The order in which nodes get the blocks of a statement.
//!
//! A writer that waits for a key asks the primaries first, and then each further rank of replicas. Otherwise two writers could each win
//! on one replica, and wait for each other. All nodes are called side by side if the rows have no keys, or if their writer waits for
//! nobody. So a first attempt does not wait. The first blocks of a last statement go with the requests to vote, which do not wait either.

use super::{Staging, Waiter, are_few, is_plain, may_stay_unsent};
use crate::ingest::Block;
use cluster::Link;
use proto::{Result, Shortcut, SubTxn, WriteKind};
use std::collections::{BTreeSet, VecDeque};

/// They are sorted by rank.
type Blocks = Vec<(Link, Block)>;

impl Staging {
    pub(crate) async fn send_ranked(&mut self, blocks: Blocks) -> Result<()> {
        let are_kept = self.may_keep_for_votes(&blocks);
        let needs_no_order = blocks.len() > 1 && !are_kept && (!self.waiter.waits || are_plain(&blocks));
        if self.shortcuts.takes(Shortcut::CombinedWrites, needs_no_order) {
            return self.send_side_by_side(blocks, &self.waiter.clone()).await;
        }
        let (mut rank, mut judges) = (0, VecDeque::new());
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

    /// Whether these new rows with keys should go to all nodes at once first. The later blocks of a long load should not, because they
    /// travel while the client goes on.
    pub(crate) fn may_try_at_once(&self, blocks: &Blocks) -> bool {
        let writes = || blocks.iter().flat_map(|(_, block)| &block.writes);
        let is_new = |(_, block): &(Link, Block)| self.lanes.get(&block.node).is_none_or(|lane| !lane.started);
        self.shortcuts.allows(Shortcut::CombinedWrites)
            && self.waiter.waits
            && blocks.iter().any(|(_, block)| block.node != blocks[0].1.node)
            && !are_plain(blocks)
            && writes().all(|write| matches!(write.kind, WriteKind::Insert | WriteKind::Upsert))
            && !self.may_keep_for_votes(blocks)
            && (blocks.iter().any(is_new) || are_few(writes()))
    }

    /// Sends the blocks side by side, and waits until they have arrived. If another transaction holds one of their keys, it takes them
    /// back, and returns the sub-transaction that they were in.
    pub(crate) async fn try_at_once(&mut self, blocks: Blocks) -> Result<Option<SubTxn>> {
        self.flush().await?;
        let (sub, mut waiter) = (self.open_sub()?, self.waiter.clone());
        waiter.waits = false;
        match self.send_side_by_side(blocks, &waiter).await.and(self.arrived().await) {
            Err(error) if error.blocked_by().is_some() => self.discard(sub).await.map(|()| Some(sub)),
            sent => sent.map(|()| None),
        }
    }

    /// Each node gets one call, as far as a block holds its rows. On return, all nodes that were called have begun the transaction.
    async fn send_side_by_side(&mut self, blocks: Blocks, waiter: &Waiter) -> Result<()> {
        self.ask_judges().await?;
        let (mut firsts, mut others) = (Blocks::new(), Blocks::new());
        for (link, block) in blocks {
            match firsts.iter_mut().find(|(_, first)| first.node == block.node) {
                None => firsts.push((link, block)),
                Some((_, first)) if first.has_room_for(&block.writes) => {
                    first.is_replicated &= block.is_replicated;
                    first.writes.extend(block.writes);
                }
                Some(_) => others.push((link, block)),
            }
        }
        // The rows of an attempt must not be left for a later call, which would wait for keys.
        let may_keep = others.is_empty() && are_plain(&firsts);
        let go_with_votes = others.is_empty()
            && !self.waiter.waits
            && self.commits_next_block()
            && firsts.iter().all(|(_, block)| block.is_replicated);
        for round in [firsts, others] {
            self.send_unsent(|node| round.iter().any(|(_, block)| block.node == *node)).await?;
            for (link, block) in round {
                let may_stay = go_with_votes || may_keep && may_stay_unsent(&block.writes, self.is_last_statement);
                self.enqueue(link, block, may_stay, waiter).await?;
            }
            self.wait_firsts().await?;
        }
        Ok(())
    }

    fn may_keep_for_votes(&self, blocks: &Blocks) -> bool {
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

fn are_plain(blocks: &Blocks) -> bool {
    blocks.iter().all(|(_, block)| block.writes.iter().all(is_plain))
}
