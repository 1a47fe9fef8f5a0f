//! A call of `NodeTransactions::change`. Only its answer tells whether the node takes part in the transaction.

use super::{Lane, Staging, is_unanswered};
use cluster::Link;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::{Changed, ChunkWrite, NodeTransactions, Result};

/// It is kept until it has ended, so that a cancelled statement leaves it to be waited for.
pub(super) struct ChangeCall {
    /// For a node that has none yet.
    lane: Lane,
    answer: BoxFuture<'static, Result<Option<Changed>>>,
}

impl Staging {
    /// Whether a first block would wait for the commit, which comes next.
    pub(crate) fn commits_next_block(&self) -> bool {
        self.is_last_statement && self.is_empty()
    }

    /// `None`: nothing was staged, because the node declined, was left out, or has another transaction in the way.
    ///
    /// # Errors
    /// As `flush`.
    pub(crate) async fn change(
        &mut self,
        link: Link,
        write: ChunkWrite,
        is_replicated: bool,
    ) -> Result<Option<Changed>> {
        self.flush().await?;
        if self.left_out.contains_key(link.name()) {
            return Ok(None);
        }
        let (txn, sub, write) = (self.txn, self.sub, ChunkWrite { shortcuts: self.shortcuts, ..write });
        let continues = self.lanes.get(link.name()).is_some_and(|lane| lane.started);
        let lane = Lane { is_replicated, ..Lane::new(link.clone()) };
        let answer = async move { link.change(txn, sub, continues, write).await }.boxed();
        self.change = Some(Box::new(ChangeCall { lane, answer }));
        let changed = self.finish_change().await?;
        if let Some(changed) = &changed {
            self.waiter.await_visible(changed.predecessor).await?;
        }
        Ok(changed)
    }

    pub(super) async fn finish_change(&mut self) -> Result<Option<Changed>> {
        let Some(call) = &mut self.change else { return Ok(None) };
        let answer = (&mut call.answer).await;
        let new = self.change.take().expect("it was there a moment ago").lane;
        if answer.as_ref().is_ok_and(|changed| changed.as_ref().is_none_or(|changed| changed.writes.is_empty())) {
            return answer;
        }
        let (node, is_replicated, sub) = (new.link.name().clone(), new.is_replicated, self.sub);
        let lane = self.lanes.entry(node.clone()).or_insert(new);
        lane.is_replicated &= is_replicated;
        lane.subs = Some((lane.subs.map_or(sub, |(first, _)| first), sub));
        lane.started |= answer.is_ok();
        match answer {
            // The statement's query finds the same row, and waits for its turn there.
            Err(error) if error.blocked_by().is_some() => Ok(None),
            Err(error) => {
                lane.lost |= is_unanswered(&error);
                self.tolerate(&node, Err(error)).map(|()| None)
            }
            answer => answer,
        }
    }
}
