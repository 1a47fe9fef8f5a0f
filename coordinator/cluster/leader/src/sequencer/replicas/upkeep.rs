//! The work on replicas that nobody asks for, as long as the leadership lasts.

use super::balance::Situation;
use super::catch_up::Lack;
use super::rebalance::{Rebalancing, Sizes};
use crate::sequencer::Sequencer;
use catalog::CatalogChange;
use cluster::Link;
use proto::{CommitSeq, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Once in so many checks of the nodes, some chunks are scrubbed, and those that have changed are measured.
const SELDOM: u32 = 15;
/// The moves that begin together take about so long at the full copy budget.
const PLAN_SECONDS: u64 = 30;
/// For an hour after a server has joined, it gets its share however little there is.
const NEWCOMER_US: i64 = 3_600_000_000;

/// How things were when the sizes last called for no move.
struct Level {
    /// The nodes that were up, and `Inventory::placements_changed`.
    places: (BTreeSet<NodeName>, CommitSeq),
    sizes: Sizes,
    checks_count: u32,
}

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
            let changes = sequencer.decide_on(down_for, std::mem::replace(&mut settled, catalog.seq()), |situation| {
                sequencer.replication.replaced.lock().extend(situation.replaced_nodes().cloned());
                situation.repairs()
            });
            sequencer.carry_out(changes)
        });
        self.repeat(interval, |sequencer| {
            let changes = {
                let inventory = sequencer.inventory();
                let tables = inventory.overdue.iter().filter_map(|id| inventory.catalog.table_by_id(*id));
                tables.flat_map(|table| inventory.catalog.overdue_placement(table)).collect()
            };
            sequencer.carry_out(changes)
        });
        if let Some(imbalance_bytes_max) = self.options.replicas.imbalance_bytes_max {
            let plan_bytes_max = self.options.replicas.copy_bytes_per_second.saturating_mul(PLAN_SECONDS);
            let (newcomers, filling) = Default::default();
            let rebalancing = Rebalancing { imbalance_bytes_max, plan_bytes_max, newcomers, filling };
            let state = Arc::new(tokio::sync::Mutex::new((rebalancing, None::<Level>)));
            self.repeat(interval, move |sequencer| {
                let state = Arc::clone(&state);
                async move {
                    let (rebalancing, level) = &mut *state.lock().await;
                    sequencer.rebalance(rebalancing, level).await;
                }
            });
        }
        let (mut snapshot, mut checks_count) = (CommitSeq::ZERO, 0_u64);
        self.repeat(interval, move |sequencer| {
            // Hints grow only with commits, so without those they are measured less and less often.
            let is_idle = std::mem::replace(&mut snapshot, sequencer.snapshot()) == snapshot;
            checks_count = if is_idle { checks_count + 1 } else { 1 };
            async move {
                if checks_count.is_power_of_two() {
                    let changes = sequencer.excess_hints().await;
                    sequencer.carry_out(changes).await;
                }
            }
        });
        let mut scrubbed_us = self.clock.now_us();
        self.repeat(interval * SELDOM, move |sequencer| {
            let now_us = sequencer.clock.now_us();
            sequencer.scrub(std::mem::replace(&mut scrubbed_us, now_us)..now_us)
        });
    }

    /// One plan follows the other until the nodes are level.
    async fn rebalance(self: Arc<Self>, rebalancing: &mut Rebalancing, level: &mut Option<Level>) {
        // The sizes mean nothing yet, and a move could take away the only replica that is being filled.
        if self.catalog().is_restoring() {
            return;
        }
        let places = self.decide_on(BTreeMap::new(), CommitSeq::ZERO, |now| {
            now.is_calm().then(|| (now.up.clone(), now.inventory.placements_changed))
        });
        if let Some(level) = level.as_mut().filter(|level| places.as_ref() == Some(&level.places)) {
            level.checks_count = (level.checks_count + 1) % SELDOM;
            if level.checks_count > 0 || !self.has_drifted(&mut level.sizes).await {
                return;
            }
        }
        *level = None;
        self.change_maps.write().take_resized();
        let Some(places) = places else { return };
        let catalog = self.catalog();
        let chunks = catalog.all_chunks().collect::<Vec<_>>();
        let generations = || self.nodes.all().iter().map(Link::generation).collect::<Vec<_>>();
        let (before, stats) = (generations(), self.nodes.stats(chunks).await);
        // A node that has not answered would look empty.
        if generations() != before {
            return;
        }
        let new_from_us = Some(self.clock.now_us() - NEWCOMER_US);
        let new = catalog.servers().all().filter(|server| server.joined_us > new_from_us);
        rebalancing.newcomers = new.flat_map(|server| &server.nodes).cloned().collect();
        rebalancing.newcomers.extend(self.replication.replaced.lock().iter().cloned());
        let planned = self
            .decide_on(BTreeMap::new(), CommitSeq::ZERO, |now| now.is_calm().then(|| rebalancing.plan(now, &stats)));
        let Some(changes) = planned else { return };
        self.replication.replaced.lock().retain(|node| !changes.is_empty() || !places.0.contains(node));
        *level = changes.is_empty().then(|| Level { places, sizes: Sizes::new(&catalog, &stats), checks_count: 0 });
        self.carry_out(changes).await;
    }

    /// Measures only the chunks that have changed.
    async fn has_drifted(&self, sizes: &mut Sizes) -> bool {
        let ids = self.change_maps.write().take_resized();
        if ids.is_empty() {
            return false;
        }
        self.wait_visible(self.unused_sequence()).await;
        let catalog = self.catalog();
        let chunks = ids.iter().filter_map(|id| catalog.chunk_by_id(*id)).collect();
        let stats = self.nodes.stats(chunks).await;
        sizes.update(&ids, &catalog, &stats)
    }

    fn decide_on<T>(
        &self,
        down_for: BTreeMap<NodeName, Duration>,
        settled: CommitSeq,
        decide: impl FnOnce(&Situation<'_>) -> T,
    ) -> T {
        let up = self.nodes.all().into_iter().filter(Link::is_up);
        let down_at_least = |limit: Duration| -> BTreeSet<NodeName> {
            down_for.iter().filter(|(_, time)| **time >= limit).map(|(node, _)| node.clone()).collect()
        };
        decide(&Situation {
            inventory: &self.inventory(),
            up: up.map(|link| link.name().clone()).collect(),
            gone: down_at_least(self.options.replicas.replace_after),
            away: down_at_least(self.options.replicas.replace_behind_after),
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
