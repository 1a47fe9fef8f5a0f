//! The work on replicas that nobody asks for, as long as the leadership lasts.

use super::balance::Situation;
use super::catch_up::Lack;
use crate::Sequencer;
use catalog::CatalogChange;
use definitions::Replica;
use proto::{CommitSeq, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Sizes are asked for, and chunks scrubbed, once in so many checks of the nodes.
const SELDOM: u32 = 15;
/// For an hour after a server has joined, it gets its share however little there is.
const NEWCOMER_US: i64 = 3_600_000_000;

impl Sequencer {
    pub(crate) fn keep_replicas(self: &Arc<Self>) {
        let interval = self.options.check_interval;
        for lack in [Lack::LatestCommits, Lack::Everything] {
            self.repeat(interval / 2, move |sequencer| sequencer.catch_up_all(lack));
        }
        let (mut down_since, mut settled) = (BTreeMap::new(), CommitSeq::ZERO);
        self.repeat(interval, move |sequencer| {
            sequencer.note_behind();
            let (now, catalog) = (sequencer.clock.elapsed(), sequencer.catalog());
            let down = catalog.nodes().map(|node| &node.name).filter(|node| !sequencer.node_up(node));
            down_since = down.map(|node| (node.clone(), down_since.get(node).copied().unwrap_or(now))).collect();
            let down_for = down_since.iter().map(|(node, since)| (node.clone(), now - *since)).collect();
            let changes = sequencer
                .decide_on(down_for, std::mem::replace(&mut settled, catalog.seq()), |situation| situation.repairs());
            sequencer.carry_out(changes)
        });
        self.repeat(interval, |sequencer| {
            let changes = sequencer.catalog().overdue_placements();
            sequencer.carry_out(changes)
        });
        if let Some(bytes_max) = self.options.replicas.imbalance_bytes_max {
            self.repeat(interval * SELDOM, move |sequencer| sequencer.rebalance(bytes_max));
        }
        self.repeat(interval, |sequencer| async move {
            let changes = sequencer.excess_hints().await;
            sequencer.carry_out(changes).await;
        });
        let mut scrubbed_us = self.clock.now_us();
        self.repeat(interval * SELDOM, move |sequencer| {
            let now_us = sequencer.clock.now_us();
            sequencer.scrub(std::mem::replace(&mut scrubbed_us, now_us)..now_us)
        });
    }

    async fn rebalance(self: Arc<Self>, imbalance_bytes_max: u64) {
        let catalog = self.catalog();
        let stats = self.nodes.stats(catalog.all_chunks().collect()).await;
        let bytes = stats.into_iter().map(|(id, stats)| (id, stats.disk_bytes)).collect();
        let joined_us = |node: &NodeName| catalog.servers().of_node(node).and_then(|server| server.joined_us);
        let new_from_us = Some(self.clock.now_us() - NEWCOMER_US);
        let changes = self.decide_on(BTreeMap::new(), CommitSeq::ZERO, |situation| {
            situation.rebalancing(&bytes, |to| if joined_us(to) > new_from_us { 0 } else { imbalance_bytes_max })
        });
        self.carry_out(changes).await;
    }

    fn decide_on(
        &self,
        down_for: BTreeMap<NodeName, Duration>,
        settled: CommitSeq,
        decide: impl FnOnce(&Situation<'_>) -> Vec<CatalogChange>,
    ) -> Vec<CatalogChange> {
        let up = self.nodes.all().into_iter().filter(|link| link.is_up());
        let up = up.map(|link| (link.name().clone(), link)).collect::<BTreeMap<_, _>>();
        let down_at_least = |limit: Duration| -> BTreeSet<NodeName> {
            down_for.iter().filter(|(_, time)| **time >= limit).map(|(node, _)| node.clone()).collect()
        };
        decide(&Situation {
            catalog: &self.catalog(),
            up: up.keys().cloned().collect(),
            gone: down_at_least(self.options.replicas.replace_after),
            away: down_at_least(self.options.replicas.replace_behind_after),
            is_damaged: &|replica: &Replica| up.get(&replica.node).is_some_and(|link| link.is_damaged(replica.id)),
            settled,
            new_id: &|| self.new_replica_id(),
        })
    }

    async fn carry_out(self: Arc<Self>, changes: Vec<CatalogChange>) {
        let Some(first) = changes.first() else { return };
        tracing::info!(count = changes.len(), ?first, "changing replicas");
        if let Err(error) = self.change(changes).await {
            proto::mark!("retry: replicas were not changed");
            tracing::warn!(%error, "replicas were not changed; it is tried again");
        }
    }

    pub fn new_replica_id(&self) -> proto::ReplicaId {
        self.new_chunks.replica_id()
    }
}
