//! A server's statistics, and when it asks the nodes for new ones.
//!
//! Statements cause all refreshes, so a table that nobody joins costs nothing. A table has one refresh at a time. It counts the
//! rows, which nodes do from memory, and samples only columns that are new or outdated. What a silent node last said is kept.
//! Most refreshes of a long hypertable count only its newest chunks, and those of a table with many partitions only the last ones.

use crate::cost::column::ColumnStatistics;
use crate::cost::table::{TableStatistics, kind_of};
use datafusion::common::runtime::SpawnedTask;
use definitions::{ChunkDef, TableChunks, TableDef};
use futures::future::join_all;
use parking_lot::Mutex;
use proto::statistics::{Sample, SampleRequest, ScalarKind};
use proto::{ChunkId, Clock, ColumnId, CommitSeq, NodeName, NodeQueries, ReplicaId, TableId};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

const TABLES_MAX: usize = 1_024;
const COLUMNS_MAX: usize = 32;
/// Of all nodes together.
const SAMPLE_ROWS: f64 = 8_192.0;
/// Columns are sampled again when the table has grown or shrunk by this factor.
const GROWTH_MAX: f64 = 1.5;
/// Updates do not change the size, so a sample also expires: after a second and this time for each row, or after `SAMPLE_AGE_MAX`.
const SAMPLE_AGE_PER_ROW: Duration = Duration::from_micros(200);
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(600);
/// Counts are recent for this time, plus some for each chunk, so that counting takes a bounded share of the time.
const RECENT: Duration = Duration::from_millis(100);
const RECENT_PER_CHUNK: Duration = Duration::from_micros(100);
/// How many chunks of a long hypertable are counted each time.
pub const NEWEST_CHUNKS: usize = 128;
/// The counts of the others last this long for each chunk of the table.
const FULL_AGE_PER_CHUNK: Duration = Duration::from_millis(100);
/// How long a statement waits for first samples altogether, if all nodes have answered so far. A join of large tables that is
/// planned without one may lose more.
const FIRST_SAMPLE_PATIENCE: Duration = Duration::from_secs(2);

/// Gives the node of this name, if it may be asked.
pub type Connect<'a> = dyn Fn(&NodeName) -> Option<Arc<dyn NodeQueries>> + 'a;

#[derive(Clone, Copy, PartialEq)]
pub enum Freshness {
    /// Whatever is known. The statement does not wait, and a refresh serves later ones.
    Known,
    Recent,
    /// They include the statement's snapshot.
    Current,
}

impl Freshness {
    /// How long after the start of a refresh a statement still waits for it.
    fn patience(self) -> Duration {
        match self {
            Freshness::Known => Duration::ZERO,
            Freshness::Recent => Duration::from_millis(200),
            Freshness::Current => Duration::from_secs(3),
        }
    }
}

/// What a statement wants to know about a table.
pub struct Demand {
    pub table: Arc<TableDef>,
    pub chunks: TableChunks,
    pub columns: BTreeSet<ColumnId>,
    pub snapshot: CommitSeq,
    pub freshness: Freshness,
}

pub struct StatisticsCache {
    clock: Arc<dyn Clock>,
    tables: Mutex<HashMap<TableId, Entry>>,
}

/// The last refresh of a table.
struct Entry {
    started: Duration,
    full: FullCount,
    columns: BTreeSet<ColumnId>,
    /// Has the former statistics until the refresh ends, which closes the channel.
    statistics: watch::Receiver<Arc<TableStatistics>>,
    takes_first_sample: Arc<AtomicBool>,
    /// Dropping it cancels the refresh.
    _task: SpawnedTask<()>,
}

/// The last refresh that counted all chunks.
#[derive(Clone, Copy)]
struct FullCount {
    started: Duration,
    snapshot: CommitSeq,
    chunks_count: usize,
}

impl Entry {
    fn is_running(&self) -> bool {
        self.statistics.has_changed().is_ok()
    }

    fn serves(&self, demand: &Demand, now: Duration) -> bool {
        let recent = RECENT + RECENT_PER_CHUNK * demand.chunks.rough_count() as u32;
        let age_max = match demand.freshness {
            Freshness::Known => recent * 10,
            Freshness::Recent => recent,
            Freshness::Current => Duration::ZERO,
        };
        let is_current = self.full.snapshot >= demand.snapshot
            && self.full.chunks_count == demand.chunks.rough_count()
            && self.statistics.borrow().is_complete;
        (is_current || now.saturating_sub(self.started) < age_max) && self.has_columns(demand)
    }

    fn has_columns(&self, demand: &Demand) -> bool {
        self.columns.is_superset(&demand.columns) || self.columns.len() >= COLUMNS_MAX
    }

    /// The chunks to count, if the counts of the others and the samples are still good.
    fn part_to_count(&self, demand: &Demand, now: Duration) -> Option<Vec<Arc<ChunkDef>>> {
        let (known, count) = (self.statistics.borrow(), demand.chunks.rough_count());
        let scheme = demand.table.partition.scheme.as_ref();
        let known_count = if scheme.is_some() { self.full.chunks_count } else { known.chunks.len() };
        let is_enough = demand.freshness != Freshness::Current
            && count > NEWEST_CHUNKS
            && now < self.full.started + FULL_AGE_PER_CHUNK * count as u32
            && known.is_complete
            && known_count.abs_diff(count) < NEWEST_CHUNKS
            && known.columns.values().all(|column| !has_other_size(column, known.rows))
            && self.has_columns(demand);
        is_enough.then(|| match scheme {
            Some(scheme) => {
                Some(demand.chunks.of_partitions(&scheme.last_leaves().take(NEWEST_CHUNKS).collect::<Vec<_>>()))
            }
            None => demand.chunks.newest(NEWEST_CHUNKS),
        })?
    }
}

impl StatisticsCache {
    pub fn new(clock: Arc<dyn Clock>) -> StatisticsCache {
        StatisticsCache { clock, tables: Mutex::default() }
    }

    /// Starts a refresh if one is due. Returns `false` if one is due and another is still running.
    pub fn request(&self, demand: &Demand, connect: &Connect<'_>) -> bool {
        let (mut tables, now) = (self.tables.lock(), self.clock.elapsed());
        let (known, mut columns) = match tables.get(&demand.table.id) {
            Some(entry) if entry.serves(demand, now) => return true,
            Some(entry) if entry.is_running() => return false,
            Some(entry) => (Arc::clone(&entry.statistics.borrow()), entry.columns.clone()),
            None => (Arc::default(), BTreeSet::new()),
        };
        let added = &demand.columns - &columns;
        let room = COLUMNS_MAX - columns.len();
        columns.extend(added.into_iter().take(room));
        let part = tables.get(&demand.table.id).and_then(|entry| Some((entry.part_to_count(demand, now)?, entry.full)));
        let (is_full, chunks_count) = (part.is_none(), demand.chunks.rough_count());
        let (chunks, full) = part.unwrap_or_else(|| {
            (demand.chunks.all(), FullCount { started: now, snapshot: demand.snapshot, chunks_count })
        });
        let names = chunks.iter().map(|chunk| &chunk.preferred().node).collect::<BTreeSet<_>>();
        let sampled = columns.iter().filter_map(|id| Some((*id, kind_of(&demand.table.column_by_id(*id)?.ty)?)));
        let refresh = Refresh {
            nodes: names.into_iter().map(|name| (name.clone(), connect(name))).collect(),
            chunks,
            is_full,
            columns: sampled.collect(),
            takes_first_sample: Arc::default(),
            clock: Arc::clone(&self.clock),
        };
        let takes_first_sample = Arc::clone(&refresh.takes_first_sample);
        let (sender, statistics) = watch::channel(Arc::clone(&known));
        let _task = SpawnedTask::spawn(async move {
            let statistics = refresh.run(TableStatistics::clone(&known)).await;
            sender.send_replace(Arc::new(statistics));
        });
        tables.insert(demand.table.id, Entry { started: now, full, columns, statistics, takes_first_sample, _task });
        if tables.len() > TABLES_MAX {
            let oldest = tables.iter().min_by_key(|(_, entry)| entry.started).map(|(id, _)| *id);
            tables.retain(|id, _| Some(*id) != oldest);
        }
        true
    }

    /// Waits for the table's refresh, unless that has been running for too long. It notes in `since` when the statement first waited.
    pub async fn wait(&self, demand: &Demand, since: &mut Option<Duration>) {
        let since = *since.get_or_insert_with(|| self.clock.elapsed());
        let parts = |entry: &Entry| (entry.started, entry.statistics.clone(), Arc::clone(&entry.takes_first_sample));
        let last = self.tables.lock().get(&demand.table.id).map(parts);
        let Some((started, mut statistics, takes_first_sample)) = last else { return };
        for end in [started + demand.freshness.patience(), started.min(since) + FIRST_SAMPLE_PATIENCE] {
            let left = end.saturating_sub(self.clock.elapsed());
            if !left.is_zero() {
                tokio::time::timeout(left, async { while statistics.changed().await.is_ok() {} }).await.ok();
            }
            if demand.freshness == Freshness::Known || !takes_first_sample.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    pub fn known(&self, table: TableId) -> Option<Arc<TableStatistics>> {
        self.tables.lock().get(&table).map(|entry| Arc::clone(&entry.statistics.borrow()))
    }

    /// For tests: says whether the table's refresh has begun to take the first sample of a column.
    #[doc(hidden)]
    pub fn pose_as_first_sample(&self, table: TableId, is_first: bool) {
        self.tables.lock()[&table].takes_first_sample.store(is_first, Ordering::Relaxed);
    }
}

struct Refresh {
    nodes: Vec<(NodeName, Option<Arc<dyn NodeQueries>>)>,
    chunks: Vec<Arc<ChunkDef>>,
    /// Whether those are all that the table has.
    is_full: bool,
    columns: Vec<(ColumnId, ScalarKind)>,
    takes_first_sample: Arc<AtomicBool>,
    clock: Arc<dyn Clock>,
}

impl Refresh {
    async fn run(self, mut table: TableStatistics) -> TableStatistics {
        let counts = self.ask(&[], &vec![0.0; self.nodes.len()]).await;
        let rows_by_node = self.note_counts(counts, &mut table);
        let (rows, now) = (rows_by_node.iter().sum::<f64>(), self.clock.elapsed());
        let age_max = (Duration::from_secs(1) + SAMPLE_AGE_PER_ROW * rows as u32).min(SAMPLE_AGE_MAX);
        let mut due = self.columns.clone();
        due.retain(|(id, _)| {
            table.columns.get(id).is_none_or(|known| has_other_size(known, rows) || now > known.sampled + age_max)
        });
        if !self.is_full || due.is_empty() || rows == 0.0 {
            return table;
        }
        let is_first = due.iter().any(|(id, _)| !table.columns.contains_key(id));
        self.takes_first_sample.store(is_first && table.is_complete, Ordering::Relaxed);
        let shares = rows_by_node.iter().map(|own| own / rows).collect::<Vec<_>>();
        let samples = self.ask(&due, &shares).await;
        let samples = samples.into_iter().zip(shares).filter_map(|(sample, share)| (share > 0.0).then_some(sample));
        let Some(samples) = samples.collect::<Option<Vec<_>>>() else {
            return TableStatistics { is_complete: false, ..table };
        };
        // All rows are in the bucket. An empty sample would say that each column has one value.
        if samples.iter().all(|sample| sample.population_rows == 0) {
            return table;
        }
        for (at, (id, _)) in due.iter().enumerate() {
            table.columns.insert(*id, Arc::new(ColumnStatistics::of(&samples, at, rows, now)));
        }
        table
    }

    /// Each node's answer, with its share of the sample. `None` for a node that gives none.
    async fn ask(&self, columns: &[(ColumnId, ScalarKind)], shares: &[f64]) -> Vec<Option<Sample>> {
        let mut calls = Vec::new();
        for ((name, node), share) in self.nodes.iter().zip(shares) {
            let (chunks, rows_count) =
                (self.chunks_on(name).into_keys().collect(), (share * SAMPLE_ROWS).ceil() as u32);
            calls.push(sample(node.clone(), SampleRequest { chunks, columns: columns.to_vec(), rows_count }));
        }
        join_all(calls).await
    }

    fn chunks_on(&self, node: &NodeName) -> BTreeMap<ReplicaId, ChunkId> {
        let own = self.chunks.iter().filter(|chunk| chunk.preferred().node == *node);
        own.map(|chunk| (chunk.preferred().id, chunk.id)).collect()
    }

    /// Returns the rows of each node.
    fn note_counts(&self, counts: Vec<Option<Sample>>, table: &mut TableStatistics) -> Vec<f64> {
        if self.is_full {
            table.chunks =
                self.chunks.iter().filter_map(|chunk| Some((chunk.id, *table.chunks.get(&chunk.id)?))).collect();
            table.rows = table.chunks.values().map(|extent| extent.rows as f64).sum();
        }
        (table.is_complete, table.counted_us) = (!counts.contains(&None), self.clock.now_us());
        let mut rows_by_node = Vec::new();
        for ((name, _), counted) in self.nodes.iter().zip(counts) {
            let (ids, counted) = (self.chunks_on(name), counted.unwrap_or_default().chunks);
            for (id, extent) in counted.iter().filter_map(|(replica, extent)| Some((*ids.get(replica)?, *extent))) {
                table.rows +=
                    extent.rows as f64 - table.chunks.insert(id, extent).map_or(0.0, |former| former.rows as f64);
            }
            rows_by_node.push(counted.iter().map(|(_, extent)| extent.rows as f64).sum::<f64>());
        }
        rows_by_node
    }
}

fn has_other_size(sampled: &ColumnStatistics, rows: f64) -> bool {
    rows.max(sampled.rows) > GROWTH_MAX * rows.min(sampled.rows)
}

async fn sample(node: Option<Arc<dyn NodeQueries>>, request: SampleRequest) -> Option<Sample> {
    node?.sample(request).await.inspect_err(|error| tracing::debug!(%error, "a node gives no statistics")).ok()
}
