//! The versions of a replica up to a snapshot, as new segments that are cut by ranges of series.
//!
//! A sealed segment has some minutes of every series, so a reader of one series would need every object of a chunk. Here a sample of
//! the first sort column gives bounds, and the rows between two bounds are collected from all runs. Memory holds one segment: a range
//! that turns out too large becomes several. If that column has neither integers nor texts, segments are cut by size alone.

use crate::delta::{integers, is_integer};
use crate::error::Result;
use crate::store::Core;
use crate::store::replica::Import;
use crate::store::replica::gather::Gathered;
use crate::store::replica::history::{ObjectAccess, Run, Versions, versions_of};
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::DataType;
use proto::{ChunkLayout, ColumnId, ColumnPredicate, CommitSeq, PredicateKind, ReplicaId, Scalar, ScalarRef};
use roaring::RoaringBitmap;
use segment::projection::ScanColumn;
use segment::{KeyRange, Place, SegmentRecord, Selection, Shape};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use wal::replication::ExportHead;

/// With so many, a range is rarely off by more than a quarter.
const SAMPLES_PER_RANGE: usize = 64;
/// A prefix of a text is as good a bound, and keeps the sample small.
const BOUND_BYTES_MAX: usize = 512;

/// It is given each segment when its file is written, and says where that stays.
type Deliver<'a> = &'a mut dyn FnMut(&SegmentRecord) -> Result<Place>;

struct Rewrite<'a> {
    output: Import,
    dir: &'a Path,
    deliver: Deliver<'a>,
    layout: ChunkLayout,
    /// Rows that were removed up to here are left out.
    horizon: CommitSeq,
    segment_bytes: usize,
    gathered: Option<Gathered>,
    /// The smallest and the largest key of each gathered batch.
    extremes: Vec<Scalar>,
}

/// Runs with the same columns. Only their rows can share a segment.
struct Group {
    shape: Shape,
    /// The position of the first sort column, if ranges of it can be told.
    key: Option<usize>,
    runs: Vec<Run>,
}

/// The rows of one pass over a group.
#[derive(Clone, Copy)]
enum Pass<'a> {
    All,
    /// Keys above the first bound, up to and with the second.
    Between(Option<&'a Scalar>, Option<&'a Scalar>),
    Nulls,
}

impl Core {
    /// Writes the files into `dir`. Dropping the result removes them.
    pub(super) fn rewrite(
        self: &Arc<Self>,
        id: ReplicaId,
        version: CommitSeq,
        until: CommitSeq,
        dir: &Path,
        deliver: Deliver,
    ) -> Result<Import> {
        let history = self.history_with(ObjectAccess::Uncached, id, None, |segment, _| segment.seq_min <= until.0)?;
        history.check_snapshot(until)?;
        // What this node could still lose must not be found on another.
        self.sync_committed()?;
        let unread = self.state.lock().horizon(self.clock.elapsed(), self.options.snapshot_age_max).min(until);
        let left_out = history.runs.iter().filter_map(|run| run.deletes().last_commit(unread));
        let horizon = left_out.fold(history.horizon, CommitSeq::max);
        let head = ExportHead {
            after: CommitSeq::ZERO,
            until,
            horizon,
            layout: history.layout.clone(),
            tier_version: Some(version),
        };
        let output = Import::new(self, id, head);
        let Some(layout) = history.layout else { return Ok(output) };
        let segment_bytes = self.options.tier_segment_bytes.min(self.options.segment_bytes_max / 2).max(1);
        let groups = groups_of(history.runs, &layout);
        let mut rewrite =
            Rewrite { output, dir, deliver, layout, horizon, segment_bytes, gathered: None, extremes: Vec::new() };
        groups.iter().try_for_each(|group| rewrite.write(group)).inspect_err(|error| self.note_damage(id, error))?;
        Ok(rewrite.output)
    }
}

impl Rewrite<'_> {
    fn write(&mut self, group: &Group) -> Result<()> {
        let bounds = group.bounds(self.segment_bytes)?;
        let ranges = (0..=bounds.len()).map(|at| Pass::Between(bounds[..at].last(), bounds.get(at)));
        let passes = if bounds.is_empty() { vec![Pass::All] } else { ranges.chain([Pass::Nulls]).collect() };
        let mut unread = group.runs.iter().map(|run| i64::from(run.rows_count())).collect::<Vec<_>>();
        for pass in passes {
            for (run, unread) in group.runs.iter().zip(&mut unread).filter(|(_, unread)| **unread > 0) {
                *unread -= self.read(group, run, pass)? as i64;
            }
            self.flush()?;
        }
        assert!(unread.iter().all(|rows| *rows == 0), "each row belongs to exactly one pass");
        Ok(())
    }

    /// Returns how many rows of the run belong to the pass, including those that are left out.
    fn read(&mut self, group: &Group, run: &Run, pass: Pass) -> Result<u64> {
        let predicates = Vec::from_iter(group.key.and_then(|key| pass.predicate(group.shape[key].0)));
        if matches!(run, Run::Segment(_, segment, _) if !segment.record.may_match(&predicates)) {
            return Ok(0);
        }
        let (until, gone, mut count) = (self.output.head.until, run.deletes().hidden(self.horizon), 0);
        for versions in run.matching(&predicates)? {
            self.output.core.check()?;
            let versions = versions?;
            let keys = group.keys(&versions);
            let inside = versions.positions.iter().zip(keys).filter(|(_, key)| pass.has(*key));
            let inside = inside.map(|(position, _)| *position).collect::<RoaringBitmap>();
            count += inside.len();
            let kept = inside - &*gone;
            let versions = versions.filtered(|seq, position| seq <= until && kept.contains(position))?;
            let (removed, mut removed_by) = (kept & run.deletes().all(), HashMap::new());
            for (seq, rows) in run.deletes().within(self.horizon..=until).take_while(|_| !removed.is_empty()) {
                removed_by.extend((&removed & rows.as_ref()).into_iter().map(|position| (position, seq.0 as i64)));
            }
            if !versions.positions.is_empty() {
                self.gather(group, versions, &removed_by)?;
            }
        }
        Ok(count)
    }

    fn gather(&mut self, group: &Group, versions: Versions, removed_by: &HashMap<u32, i64>) -> Result<()> {
        let keys = group.keys(&versions).into_iter().flatten();
        let extremes = keys.clone().min_by(order).into_iter().chain(keys.max_by(order));
        self.extremes.extend(extremes.map(|key| owned(key, usize::MAX)));
        let added = Int64Array::from_iter_values(versions.seqs.iter().map(|seq| seq.0 as i64));
        let removed = versions.positions.iter().map(|position| removed_by.get(position).copied().unwrap_or(0));
        let gathered = self.gathered.get_or_insert_with(|| Gathered::new(group.shape.clone(), self.layout.time));
        gathered.add(versions.batch, added, &removed.collect::<Vec<_>>())?;
        if gathered.bytes > 2 * self.segment_bytes { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let Some(gathered) = self.gathered.take() else { return Ok(()) };
        let extremes = std::mem::take(&mut self.extremes).into_iter();
        let range = extremes.clone().min_by(order).zip(extremes.max_by(order));
        let record = self.output.write_segment(gathered, self.dir)?;
        record.keys = range.and_then(|(min, max)| KeyRange::new(min, max));
        record.place = (self.deliver)(record)?;
        Ok(())
    }
}

fn groups_of(runs: Vec<Run>, layout: &ChunkLayout) -> Vec<Group> {
    let mut groups = Vec::<Group>::new();
    for run in runs {
        let shape = match &run {
            Run::Segment(_, segment, _) => segment.shape(),
            Run::Block(block) => {
                let types = block.rows.schema.fields().iter().map(|field| field.data_type().clone());
                block.rows.ids.iter().copied().zip(types).collect()
            }
        };
        if let Some(group) = groups.iter_mut().find(|group| group.shape == shape) {
            group.runs.push(run);
            continue;
        }
        // Rows that lack a sort column are not sorted at all.
        let sort = layout.sort.iter().map(|id| shape.iter().position(|(other, _)| other == id));
        let key = sort.collect::<Option<Vec<_>>>().and_then(|sort| sort.first().copied());
        let key = key.filter(|at| is_integer(&shape[*at].1) || shape[*at].1 == DataType::Utf8);
        groups.push(Group { shape, key, runs: vec![run] });
    }
    groups
}

impl Group {
    /// Ascending keys with about so many bytes of rows between them.
    fn bounds(&self, segment_bytes: usize) -> Result<Vec<Scalar>> {
        let rows = self.runs.iter().map(|run| run.rows_count() as usize).sum::<usize>();
        let bytes = self.runs.iter().map(|run| match run {
            Run::Segment(_, segment, _) => segment.record.raw_bytes as usize,
            Run::Block(block) => block.rows.plain_bytes,
        });
        let count = (bytes.sum::<usize>() + rows * size_of::<CommitSeq>()).div_ceil(segment_bytes);
        let Some(key) = self.key.filter(|_| count > 1) else { return Ok(Vec::new()) };
        let (step, mut keys) = ((rows / (count * SAMPLES_PER_RANGE)).max(1) as u64, Vec::new());
        for (run, seed) in self.runs.iter().zip(0..) {
            // Runs are alike, so even steps would meet the same series in each.
            let within = |start: u64| start + xxhash_rust::xxh3::xxh3_64_with_seed(&start.to_le_bytes(), seed) % step;
            let end = u64::from(run.rows_count());
            let positions = (0..end).step_by(step as usize).map(within).filter(|position| *position < end);
            for values in values_at(run, self.shape[key].0, positions.map(|position| position as u32).collect())? {
                keys.extend(keys_in(&values).into_iter().flatten().map(|key| owned(key, BOUND_BYTES_MAX)));
            }
        }
        keys.sort_by(order);
        let mut bounds = (1..count).filter_map(|at| keys.get(at * keys.len() / count).cloned()).collect::<Vec<_>>();
        bounds.dedup();
        Ok(bounds)
    }

    /// One for each row.
    fn keys<'a>(&self, versions: &'a Versions) -> Vec<Option<ScalarRef<'a>>> {
        self.key.map_or_else(|| vec![None; versions.seqs.len()], |key| keys_in(versions.batch.column(key)))
    }
}

impl Pass<'_> {
    fn has(self, key: Option<ScalarRef>) -> bool {
        match self {
            Pass::All => true,
            Pass::Between(low, high) => key.is_some_and(|key| {
                low.is_none_or(|low| low.borrowed() < key) && high.is_none_or(|high| key <= high.borrowed())
            }),
            Pass::Nulls => key.is_none(),
        }
    }

    /// At least its rows satisfy it.
    fn predicate(self, column: ColumnId) -> Option<ColumnPredicate> {
        let Pass::Between(low, high) = self else { return None };
        Some(ColumnPredicate { column, kind: PredicateKind::Range { min: low.cloned(), max: high.cloned() } })
    }
}

fn values_at(run: &Run, id: ColumnId, positions: Vec<u32>) -> Result<Vec<ArrayRef>> {
    match run {
        _ if positions.is_empty() => Ok(Vec::new()),
        Run::Block(block) => Ok(Vec::from_iter(block.rows.values_at(id, &positions))),
        Run::Segment(replica, segment, _) => {
            let column = ScanColumn { id, field: segment.field(id).expect("it is in its shape"), missing: None };
            let batches = versions_of(
                *replica,
                segment,
                vec![column],
                &[],
                Selection::at(positions.into_iter()),
                Arc::default(),
            )?;
            batches.map(|versions| Ok(Arc::clone(versions?.batch.column(0)))).collect()
        }
    }
}

fn keys_in(values: &ArrayRef) -> Vec<Option<ScalarRef<'_>>> {
    match integers(values) {
        Some(integers) => integers.iter().map(|value| value.map(ScalarRef::Int)).collect(),
        None => values.as_string::<i32>().iter().map(|text| Some(ScalarRef::Bytes(text?.as_bytes()))).collect(),
    }
}

fn owned(key: ScalarRef, bytes_max: usize) -> Scalar {
    match key {
        ScalarRef::Int(value) => Scalar::Int(value),
        ScalarRef::Float(value) => Scalar::Float(value),
        ScalarRef::Bytes(text) => {
            Scalar::Text(String::from_utf8_lossy(&text[..text.len().min(bytes_max)]).into_owned())
        }
    }
}

fn order<T: PartialOrd>(a: &T, b: &T) -> Ordering {
    a.partial_cmp(b).expect("keys are all integers or all texts")
}
