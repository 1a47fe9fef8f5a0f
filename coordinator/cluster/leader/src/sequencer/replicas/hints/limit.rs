//! The bound on the hints that one node keeps.

use crate::sequencer::Sequencer;
use catalog::{CatalogChange, Hints};
use proto::{NodeChunks, NodeName};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

impl Sequencer {
    /// Measures all hints. The changes end the largest ones of each node that has too many.
    pub(crate) async fn excess_hints(&self) -> Vec<CatalogChange> {
        self.replication.hints.proposed.lock().retain(|_, place| place.strong_count() > 0);
        let (catalog, mut by_node) = (self.catalog(), BTreeMap::<NodeName, Vec<Hints>>::new());
        for hints in catalog.all_hints() {
            by_node.entry(hints.place.node.clone()).or_default().push(hints.clone());
        }
        let (mut changes, mut total_bytes) = (Vec::new(), 0);
        for (node, mut all) in by_node {
            let ids = all.iter().flat_map(|hints| hints.place.chunks.ids()).collect::<Vec<_>>();
            let Ok(link) = self.nodes.link(&node) else { continue };
            let Ok(stats) = link.chunk_stats(ids).await else { continue };
            let sizes = stats
                .iter()
                .map(|stats| (stats.chunk, stats.disk_bytes + stats.delta_bytes))
                .collect::<BTreeMap<_, _>>();
            let size_of = |hints: &Hints| hints.place.chunks.ids().iter().filter_map(|id| sizes.get(id)).sum::<u64>();
            let mut bytes = sizes.values().sum::<u64>();
            total_bytes += bytes;
            // Without a replica in sync they do not grow, and may be the last copy.
            all.retain(|hints| catalog.chunk(hints.chunk).is_some_and(|chunk| self.nodes.is_sound(chunk.preferred())));
            all.sort_by_key(size_of);
            while bytes > self.options.replicas.hint_bytes_max
                && let Some(largest) = all.pop()
            {
                proto::mark!("recovery: hints exceed their limit");
                tracing::warn!(%node, chunk = %largest.chunk.id, "hints exceed --hints-mib, so new rows are on one disk only");
                bytes -= size_of(&largest);
                changes.push(largest.end());
            }
        }
        self.replication.hints.bytes.store(total_bytes, Ordering::Relaxed);
        changes
    }
}
