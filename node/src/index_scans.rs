//! Counts the scans that each index of a replica has served, for `pg_stat_user_indexes`. The counts end with the process.

use exec::{ChunkRequest, serving_keys};
use parking_lot::Mutex;
use proto::{IndexKey, IndexSize, KeyPart, QueryId, ReplicaId};
use std::collections::BTreeMap;
use storage::Store;

/// From so many replicas on, those that were dropped are forgotten whenever their number has doubled.
const SWEPT_MIN: usize = 1024;
/// A replica forgets the keys of dropped indexes when it has counts for so many.
const KEYS_MAX: usize = 128;

#[derive(Default)]
pub(crate) struct IndexScans(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    by_replica: BTreeMap<ReplicaId, Vec<Count>>,
    /// How many replicas the last sweep has left.
    swept_count: usize,
}

struct Count {
    parts: Vec<KeyPart>,
    scans: u64,
    /// A query counts once even if its node starts over, as after a pipeline that was given up.
    last_query: Option<QueryId>,
}

impl IndexScans {
    pub fn note(&self, store: &Store, request: &ChunkRequest) {
        let order = request.bound.as_ref().map(|bound| &bound.part);
        if request.predicates.is_empty() && order.is_none() {
            return;
        }
        let (sort, time) = store.sort_and_time(request.chunk).unwrap_or_default();
        let served = serving_keys(store.index_keys(request.chunk), (&sort, time), &request.predicates, order);
        // A write by key is no query, and has no id.
        let query = Some(request.query).filter(|query| *query != QueryId(0));
        let mut counts = self.0.lock();
        for parts in served {
            let own = counts.by_replica.entry(request.chunk).or_default();
            if let Some(known) = own.iter_mut().find(|known| known.parts == parts) {
                known.scans += u64::from(query.is_none() || known.last_query != query);
                known.last_query = query;
                continue;
            }
            if own.len() >= KEYS_MAX {
                let keys = store.index_keys(request.chunk);
                own.retain(|known| keys.iter().any(|key| key.parts == known.parts));
            }
            own.push(Count { parts, scans: 1, last_query: query });
        }
        if counts.by_replica.len() >= SWEPT_MIN.max(2 * counts.swept_count) {
            counts.by_replica.retain(|replica, _| !store.is_dropped(*replica));
            counts.swept_count = counts.by_replica.len();
        }
    }

    /// The counts of these replicas, without any bytes.
    pub fn of(&self, replicas: &[ReplicaId]) -> Vec<IndexSize> {
        let counts = self.0.lock();
        let each = replicas.iter().flat_map(|replica| {
            counts.by_replica.get(replica).into_iter().flatten().map(move |count| IndexSize {
                replica: *replica,
                key: IndexKey { parts: count.parts.clone(), is_probed: false },
                bytes: 0,
                scans: count.scans,
            })
        });
        each.collect()
    }
}
