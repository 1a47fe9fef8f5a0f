//! The chunks of a table as one statement reads them. Those of a hypertable or of partitions stay in the catalog, so that a statement
//! pays only for the chunks that it has not excluded.

use crate::{ChunkDef, ChunkIndex, Slice};
use parking_lot::Mutex;
use proto::{ChunkId, TableId, TimeRanges};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the chunk such that it prefers the replica to read.
type Choice = dyn Fn(&Arc<ChunkDef>) -> Arc<ChunkDef> + Send + Sync;
/// Returns the chunks of these partitions, or of all.
type Lookup = dyn Fn(Option<&[TableId]>) -> Vec<Arc<ChunkDef>> + Send + Sync;

/// The time slices at one end of a hypertable, or such range partitions. Those without a wanted chunk do not count.
#[derive(Debug, Clone, Copy)]
pub struct Slices {
    pub count: usize,
    pub are_newest: bool,
}

#[derive(Clone)]
pub enum TableChunks {
    Listed(Arc<Vec<Arc<ChunkDef>>>),
    Indexed(Arc<ChunkIndex>, Arc<Choice>),
    /// With the number of partitions directly below the table.
    Partitioned(usize, Arc<Lookup>),
}

impl TableChunks {
    pub fn indexed(index: &Arc<ChunkIndex>) -> TableChunks {
        TableChunks::Indexed(Arc::clone(index), Arc::new(Arc::clone))
    }

    /// With the replicas that `choose` prefers. It is asked at most once for each chunk, so that all scans read the same replica.
    pub fn choosing(&self, choose: impl Fn(&Arc<ChunkDef>) -> Arc<ChunkDef> + Send + Sync + 'static) -> TableChunks {
        match self {
            TableChunks::Listed(chunks) => chunks.iter().map(choose).collect(),
            TableChunks::Indexed(index, _) => TableChunks::Indexed(Arc::clone(index), remembering(choose)),
            TableChunks::Partitioned(count, lookup) => {
                let (lookup, choose) = (Arc::clone(lookup), remembering(choose));
                TableChunks::Partitioned(*count, Arc::new(move |only| lookup(only).iter().map(&*choose).collect()))
            }
        }
    }

    pub fn count(&self) -> usize {
        if let TableChunks::Partitioned(_, lookup) = self { lookup(None).len() } else { self.rough_count() }
    }

    /// It looks at no partition, and takes each for one chunk.
    pub fn rough_count(&self) -> usize {
        match self {
            TableChunks::Listed(chunks) => chunks.len(),
            TableChunks::Indexed(index, _) => index.len(),
            TableChunks::Partitioned(count, _) => *count,
        }
    }

    /// `None` unless they are a hypertable's.
    pub fn slices_count(&self) -> Option<usize> {
        if let TableChunks::Indexed(index, _) = self { Some(index.slices_count()) } else { None }
    }

    pub fn times(&self) -> TimeRanges {
        match self {
            TableChunks::Indexed(index, _) => index.times().clone(),
            _ => self.all().iter().map(|chunk| chunk.time).collect(),
        }
    }

    pub fn all(&self) -> Vec<Arc<ChunkDef>> {
        self.matching(&[], |_| true)
    }

    /// The wanted chunks that have a time in each of the `bounds`.
    pub fn matching(&self, bounds: &[TimeRanges], is_wanted: impl Fn(&ChunkDef) -> bool) -> Vec<Arc<ChunkDef>> {
        self.matching_in(None, bounds, is_wanted)
    }

    /// The same, but a hypertable's only as far as they are in `slices`.
    pub fn matching_in(
        &self,
        slices: Option<Slices>,
        bounds: &[TimeRanges],
        is_wanted: impl Fn(&ChunkDef) -> bool,
    ) -> Vec<Arc<ChunkDef>> {
        let matches = |chunk: &&Arc<ChunkDef>| {
            bounds.iter().all(|times| times.has_any_of(chunk.time.start(), chunk.time.end() - 1)) && is_wanted(chunk)
        };
        match self {
            TableChunks::Listed(chunks) => chunks.iter().filter(matches).cloned().collect(),
            TableChunks::Partitioned(_, lookup) => lookup(None).iter().filter(matches).cloned().collect(),
            TableChunks::Indexed(index, choose) => {
                let span = bounds.iter().try_fold((i64::MIN, i64::MAX), |(min, max), times| {
                    Some((min.max(times.iter().next()?.start()), max.min(times.iter().next_back()?.end())))
                });
                let Some((min, max)) = span else { return Vec::new() };
                let counts = |slice: &&Slice| slice.chunks.iter().any(|chunk| matches(&chunk));
                let (min, max) = match slices {
                    None => (min, max),
                    Some(Slices { count, are_newest: true }) => {
                        let last = index.slices_backwards(min, max).filter(counts).take(count).last();
                        (last.map_or(min, |last| last.time.start()), max)
                    }
                    Some(Slices { count, are_newest: false }) => {
                        let last = index.slices_between(min, max).filter(counts).take(count).last();
                        (min, last.map_or(max, |last| last.time.start()))
                    }
                };
                index.between(min, max).filter(matches).map(&**choose).collect()
            }
        }
    }

    pub fn of_partitions(&self, partitions: &[TableId]) -> Vec<Arc<ChunkDef>> {
        if let TableChunks::Partitioned(_, lookup) = self {
            return lookup(Some(partitions));
        }
        let partitions = BTreeSet::from_iter(partitions);
        self.matching(&[], |chunk| partitions.contains(&chunk.table))
    }

    /// Those that were created last. `None` unless they are a hypertable's.
    pub fn newest(&self, count: usize) -> Option<Vec<Arc<ChunkDef>>> {
        let TableChunks::Indexed(index, choose) = self else { return None };
        Some(index.newest().take(count).map(&**choose).collect())
    }

    /// Those that have one of these ids.
    pub fn only(&self, ids: &BTreeSet<ChunkId>) -> TableChunks {
        match self {
            TableChunks::Indexed(index, choose) => index.only(ids).into_iter().map(&**choose).collect(),
            _ => TableChunks::Listed(Arc::new(self.matching(&[], |chunk| ids.contains(&chunk.id)))),
        }
    }
}

impl FromIterator<Arc<ChunkDef>> for TableChunks {
    fn from_iter<I: IntoIterator<Item = Arc<ChunkDef>>>(chunks: I) -> TableChunks {
        TableChunks::Listed(Arc::new(Vec::from_iter(chunks)))
    }
}

fn remembering(choose: impl Fn(&Arc<ChunkDef>) -> Arc<ChunkDef> + Send + Sync + 'static) -> Arc<Choice> {
    let chosen = Mutex::new(BTreeMap::new());
    Arc::new(move |chunk: &Arc<ChunkDef>| Arc::clone(chosen.lock().entry(chunk.id).or_insert_with(|| choose(chunk))))
}
