//! Tells each node which indexes and which sort order its replicas are to have: when that changes, and when the node has come back.

use crate::sequencer::Sequencer;
use catalog::CatalogState;
use definitions::{ChunkDef, TableDef};
use futures::future::{OptionFuture, join_all};
use parking_lot::Mutex;
use proto::{ColumnId, IndexList, NodeChunks, NodeName, ReplicaId, TableId};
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
                let known = before.remove(link.name());
                let known = known.filter(|(of, seen)| *of == generation && sort_alike(seen, &catalog));
                let is_partial = known.is_some();
                let seen = known.map_or_else(|| Arc::new(CatalogState::new(sequencer.id)), |(_, seen)| seen);
                let keys_of = |table: &TableDef| table.index_keys(None, catalog.default_collation(&table.database));
                let tables = changes_for(&catalog, &seen, link.name(), keys_of);
                let orders = changes_for(&catalog, &seen, link.name(), order_of);
                let is_news = !(is_partial && tables.is_empty() && orders.is_empty());
                let list = is_news.then_some(IndexList { version, tables, orders, is_partial });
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

/// Whether each database of the older catalog has kept its default collation, which its indexes follow.
fn sort_alike(older: &CatalogState, catalog: &CatalogState) -> bool {
    let kept = |name: &str| {
        catalog.database(name).is_err() || older.default_collation(name) == catalog.default_collation(name)
    };
    older.databases().all(|database| kept(&database.name))
}

/// The rows of a plain table stay in the order in which they were sealed.
fn order_of(table: &TableDef) -> Vec<ColumnId> {
    if table.hypertable.is_some() { table.layout().sort } else { Vec::new() }
}

/// The node's replicas that have other keys than in the older catalog, by table. Those that it has lost come first, without keys.
fn changes_for<Key: PartialEq>(
    catalog: &CatalogState,
    older: &CatalogState,
    node: &NodeName,
    keys_of: impl Fn(&TableDef) -> Vec<Key>,
) -> Vec<(Vec<Key>, Vec<ReplicaId>)> {
    let keys = |catalog: &CatalogState, id| catalog.table_by_id(id).map_or_else(Vec::new, |it| keys_of(it.as_ref()));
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
