//! Tells each node which indexes its replicas are to have: when that changes, and when the node has come back.

use crate::sequencer::Sequencer;
use catalog::CatalogState;
use definitions::ChunkDef;
use futures::future::{OptionFuture, join_all};
use parking_lot::Mutex;
use proto::{IndexKey, IndexList, NodeChunks, NodeName, ReplicaId, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a node has acknowledged: in which generation of its link, and as of which catalog.
type Told = BTreeMap<NodeName, (u64, Arc<CatalogState>)>;

impl Sequencer {
    pub(crate) fn announce_indexes(self: &Arc<Self>) {
        let (told, mut round) = (Arc::new(Mutex::new(Told::new())), 0u64);
        self.repeat(self.options.horizon_interval, move |sequencer| {
            round += 1;
            let (catalog, version, mut calls) = (sequencer.catalog(), (sequencer.epoch, round), Vec::new());
            let mut before = std::mem::take(&mut *told.lock());
            for link in sequencer.nodes.all() {
                let Some(generation) = link.generation() else { continue };
                let known = before.remove(link.name()).filter(|(of, _)| *of == generation);
                let list = match known.map(|(_, seen)| changes_for(&catalog, &seen, link.name())) {
                    Some(tables) if tables.is_empty() => None,
                    Some(tables) => Some(IndexList { version, tables, is_partial: true }),
                    _ => {
                        let tables = changes_for(&catalog, &CatalogState::new(sequencer.id), link.name());
                        Some(IndexList { version, tables, is_partial: false })
                    }
                };
                let (told, catalog) = (Arc::clone(&told), Arc::clone(&catalog));
                calls.push(async move {
                    if OptionFuture::from(list.map(|list| link.set_indexes(list))).await.transpose().is_ok() {
                        told.lock().insert(link.name().clone(), (generation, catalog));
                    }
                });
            }
            async move { drop(join_all(calls).await) }
        });
    }
}

/// The node's replicas that have other keys than in the older catalog, by table. Those that it has lost come first, without keys.
fn changes_for(catalog: &CatalogState, older: &CatalogState, node: &NodeName) -> Vec<(Vec<IndexKey>, Vec<ReplicaId>)> {
    let keys = |catalog: &CatalogState, id| catalog.table_by_id(id).map(|it| it.index_keys(None)).unwrap_or_default();
    let place = |chunk: &Arc<ChunkDef>| Some((chunk.table, chunk.replica_on(node)?.id));
    let (mut tables, mut lost) = (BTreeMap::<TableId, Vec<ReplicaId>>::new(), Vec::new());
    for (old, new) in catalog.changed_chunks(older) {
        let (old, new) = (old.as_ref().and_then(place), new.as_ref().and_then(place));
        if old != new {
            lost.extend(old.filter(|(table, _)| !keys(older, *table).is_empty()).map(|(_, id)| id));
            new.into_iter().for_each(|(table, id)| tables.entry(table).or_default().push(id));
        }
    }
    tables.retain(|id, _| !keys(catalog, *id).is_empty());
    for id in catalog.changed_tables(older).into_iter().filter(|id| keys(catalog, *id) != keys(older, *id)) {
        tables.insert(id, catalog.chunks(id).iter().filter_map(place).map(|(_, id)| id).collect());
    }
    let tables = tables.into_iter().map(|(id, ids)| (keys(catalog, id), ids));
    std::iter::once((Vec::new(), lost)).chain(tables).filter(|(_, ids)| !ids.is_empty()).collect()
}
