//! The chunks of a table as one statement reads them. Those of a hypertable stay in the catalog's index, so that a statement pays only
//! for the chunks that it has not excluded.

use crate::{ChunkDef, ChunkIndex};
use parking_lot::Mutex;
use proto::{ChunkId, TimeRanges};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the chunk such that it prefers the replica to read.
type Choice = dyn Fn(&Arc<ChunkDef>) -> Arc<ChunkDef> + Send + Sync;

#[derive(Clone)]
pub enum TableChunks {
    Listed(Arc<Vec<Arc<ChunkDef>>>),
    Indexed(Arc<ChunkIndex>, Arc<Choice>),
}

impl TableChunks {
    pub fn indexed(index: &Arc<ChunkIndex>) -> TableChunks {
        TableChunks::Indexed(Arc::clone(index), Arc::new(Arc::clone))
    }

    /// With the replicas that `choose` prefers. It is asked at most once for each chunk, so that all scans read the same replica.
    pub fn choosing(&self, choose: impl Fn(&Arc<ChunkDef>) -> Arc<ChunkDef> + Send + Sync + 'static) -> TableChunks {
        match self {
            TableChunks::Listed(chunks) => chunks.iter().map(choose).collect(),
            TableChunks::Indexed(index, _) => {
                let chosen = Mutex::new(BTreeMap::new());
                let once = move |chunk: &Arc<ChunkDef>| {
                    Arc::clone(chosen.lock().entry(chunk.id).or_insert_with(|| choose(chunk)))
                };
                TableChunks::Indexed(Arc::clone(index), Arc::new(once))
            }
        }
    }

    pub fn count(&self) -> usize {
        match self {
            TableChunks::Listed(chunks) => chunks.len(),
            TableChunks::Indexed(index, _) => index.len(),
        }
    }

    pub fn times(&self) -> TimeRanges {
        match self {
            TableChunks::Listed(chunks) => chunks.iter().map(|chunk| chunk.time).collect(),
            TableChunks::Indexed(index, _) => index.times().clone(),
        }
    }

    pub fn all(&self) -> Vec<Arc<ChunkDef>> {
        self.matching(&[], |_| true)
    }

    /// The wanted chunks that have a time in each of the `bounds`.
    pub fn matching(&self, bounds: &[TimeRanges], is_wanted: impl Fn(&ChunkDef) -> bool) -> Vec<Arc<ChunkDef>> {
        let matches = |chunk: &&Arc<ChunkDef>| {
            bounds.iter().all(|times| times.has_any_of(chunk.time.start(), chunk.time.end() - 1)) && is_wanted(chunk)
        };
        match self {
            TableChunks::Listed(chunks) => chunks.iter().filter(matches).cloned().collect(),
            TableChunks::Indexed(index, choose) => {
                let span = bounds.iter().try_fold((i64::MIN, i64::MAX), |(min, max), times| {
                    Some((min.max(times.iter().next()?.start()), max.min(times.iter().next_back()?.end())))
                });
                let near = span.into_iter().flat_map(|(min, max)| index.between(min, max));
                near.filter(matches).map(&**choose).collect()
            }
        }
    }

    /// Those that have one of these ids.
    pub fn only(&self, ids: &BTreeSet<ChunkId>) -> TableChunks {
        match self {
            TableChunks::Listed(chunks) => chunks.iter().filter(|chunk| ids.contains(&chunk.id)).cloned().collect(),
            TableChunks::Indexed(index, choose) => index.only(ids).into_iter().map(&**choose).collect(),
        }
    }
}

impl FromIterator<Arc<ChunkDef>> for TableChunks {
    fn from_iter<I: IntoIterator<Item = Arc<ChunkDef>>>(chunks: I) -> TableChunks {
        TableChunks::Listed(Arc::new(Vec::from_iter(chunks)))
    }
}
