//! Tells each node which indexes its replicas are to have: when that changes, and when the node has come back.

use crate::Sequencer;
use catalog::CatalogState;
use futures::future::join_all;
use parking_lot::Mutex;
use proto::{IndexList, NodeChunks, NodeName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a node has acknowledged: in which generation of its link, and as of which catalog.
type Told = BTreeMap<NodeName, (u64, Arc<CatalogState>, IndexList)>;

impl Sequencer {
    pub(crate) fn announce_indexes(self: &Arc<Self>) {
        let (told, mut round) = (Arc::new(Mutex::new(Told::new())), 0u64);
        self.repeat(self.options.horizon_interval, move |sequencer| {
            round += 1;
            let (catalog, version, mut calls) = (sequencer.catalog(), (sequencer.epoch, round), Vec::new());
            let mut before = std::mem::take(&mut *told.lock());
            for link in sequencer.nodes.all() {
                let Some(generation) = link.generation() else { continue };
                let (is_known, list) = match before.remove(link.name()).filter(|(of, ..)| *of == generation) {
                    Some((_, seen, list)) if Arc::ptr_eq(&seen, &catalog) => (true, list),
                    known => {
                        let list = list_for(&catalog, link.name());
                        (known.is_some_and(|(.., known)| known == list), list)
                    }
                };
                let (told, catalog) = (Arc::clone(&told), Arc::clone(&catalog));
                calls.push(async move {
                    if is_known || link.set_indexes(IndexList { version, tables: list.tables.clone() }).await.is_ok() {
                        told.lock().insert(link.name().clone(), (generation, catalog, list));
                    }
                });
            }
            async move { drop(join_all(calls).await) }
        });
    }
}

fn list_for(catalog: &CatalogState, node: &NodeName) -> IndexList {
    let tables = catalog.tables().filter_map(|table| {
        let keys = Some(table.index_keys(None)).filter(|keys| !keys.is_empty())?;
        let replicas = catalog.chunks(table.id).iter().flat_map(|chunk| &chunk.replicas);
        Some((keys, replicas.filter(|replica| replica.node == *node).map(|replica| replica.id).collect::<Vec<_>>()))
    });
    IndexList { tables: tables.collect(), ..IndexList::default() }
}
