//! The join by equal keys. Its result is in the order of the searching rows, and the matches of each are in the order of the held ones.
//!
//! Unlike DataFusion's, it finds dates, sparse integers and several integers without hashing, keeps texts dictionary-encoded, and
//! does not copy a batch in which each row has one match.

use crate::columns::dictionary::{is_coded, is_same, texts};
use crate::joins::NONE;
use crate::joins::definition::{JoinDef, LEFT, values};
use crate::joins::held::{Held, batch_of, in_type, passing};
use crate::joins::keys::{Entries, Keys, rows_by_key};
use crate::joins::table::positions;
use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, RecordBatch};
use arrow::compute::concat;
use arrow::datatypes::{SchemaRef, UInt32Type};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::metrics::Time;
use futures::{StreamExt, TryStreamExt, future, stream};
use resources::blocks::{Batches, listed};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Results are gathered until they have one part in so many of a batch, or are so many. Each may keep dictionaries in memory.
const GATHERED_PART: usize = 8;
const GATHERED_MAX: usize = 32;

pub struct HashJoin {
    held: Arc<Held>,
    /// `None` if no row can match.
    keys: Option<Keys>,
    /// As `rows_by_key` gives them. `None` if the first row of each key is all that is needed.
    repeats: Option<(Vec<u32>, Vec<u32>)>,
}

/// One stream of the searching side.
struct Probe {
    of: Arc<HashJoin>,
    /// `None` after its end.
    rows: Option<SendableRecordBatchStream>,
    entries: Option<Entries>,
    unfinished: Option<Search>,
    batch_rows: usize,
    /// Without one, it waits for no more rows than it has already given, because its reader may need only the first ones.
    limit: Option<usize>,
    given_count: usize,
    busy: Time,
}

/// A batch whose matches are found a bounded number at a time.
struct Search {
    batch: RecordBatch,
    /// The key of each row.
    firsts: Vec<u32>,
    /// The next row, how many of its candidates have been tried, and whether one of these has matched.
    row: usize,
    tried_count: usize,
    has_match: bool,
}

/// Pairs of rows, in the order of the searching ones.
#[derive(Default)]
struct Matches {
    held: Vec<u32>,
    searching: Vec<u32>,
}

impl HashJoin {
    /// `join` must have keys. The other side will come in `streams_count` streams. `schema` is that of the result.
    pub fn new(
        join: JoinDef,
        held_side: usize,
        rows: Vec<RecordBatch>,
        streams_count: usize,
        schema: SchemaRef,
    ) -> Result<Arc<HashJoin>> {
        let mut held = Held::new(join, held_side, rows, streams_count)?;
        held.schema = schema;
        let (join, mut keys, mut repeats) = (&held.join, None, None);
        if held.rows.num_rows() > 0 {
            let (all, firsts) = Keys::new(&values(&join.keys[held_side], &held.rows)?, join.null_equality)?;
            let needs_each = join.gives_pairs() || join.filter.is_some() || join.tracks(held_side);
            let has_repeats = || firsts.iter().zip(0..).any(|(first, row)| *first < row);
            repeats = (needs_each && has_repeats()).then(|| rows_by_key(&firsts));
            keys = firsts.iter().any(|first| *first != NONE).then_some(all);
        }
        Ok(Arc::new(HashJoin { held: Arc::new(held), keys, repeats }))
    }

    /// The result for one stream of the other side, whose texts may be dictionary-encoded. It waits for no more rows than `limit`.
    pub fn joined(
        self: Arc<Self>,
        rows: SendableRecordBatchStream,
        batch_rows: usize,
        limit: Option<usize>,
        busy: Time,
    ) -> Batches {
        if self.held.gives_nothing() {
            return listed(Vec::new());
        }
        let ending = Arc::clone(&self.held).ending(batch_rows).try_filter(|rows| future::ready(rows.num_rows() > 0));
        let rows = (self.keys.is_some() || self.held.join.gives_alone(1 - self.held.side, false)).then_some(rows);
        let probe = Probe { of: self, rows, entries: None, unfinished: None, batch_rows, limit, given_count: 0, busy };
        stream::try_unfold(probe, Probe::next).chain(ending).boxed()
    }

    /// The next rows of the result.
    fn advance(&self, search: &mut Search, pairs_max: usize) -> Result<RecordBatch> {
        let (held, join, own) = (&self.held, &self.held.join, 1 - self.held.side);
        let is_given = [false, true].map(|has_match| join.gives_alone(own, has_match));
        let is_given = [is_given[0], is_given[1] || join.gives_pairs()];
        let found = if self.repeats.is_none() && join.filter.is_none() {
            self.note(&search.firsts);
            search.all_at_once(is_given)
        } else {
            let start = search.row;
            let mut found = self.candidates(search, pairs_max);
            if let Some(filter) = join.filter.as_ref().filter(|_| !found.held.is_empty()) {
                let pairs = self.by_side(found.held.clone(), found.searching.clone());
                let passed = passing(filter, filter.expression(), self.by_side(&held.rows, &search.batch), pairs)?;
                let kept = |rows: &[u32]| passed.set_indices().map(|at| rows[at]).collect();
                found = Matches { held: kept(&found.held), searching: kept(&found.searching) };
            }
            self.note(&found.held);
            match join.tracks(own) {
                true => search.with_single_rows(&found, start, join, own),
                false if join.gives_pairs() => found,
                false => Matches::default(),
            }
        };
        held.result(self.by_side(&held.rows, &search.batch), self.by_side(found.held, found.searching))
    }

    /// The next pairs with equal keys.
    fn candidates(&self, search: &mut Search, pairs_max: usize) -> Matches {
        let Some((starts, rows)) = &self.repeats else { return search.all_at_once([false, true]) };
        let (join, mut found) = (&self.held.join, Matches::default());
        let only_notes = !join.gives_pairs() && join.filter.is_none();
        while found.held.len() < pairs_max
            && let Some(&first) = search.firsts.get(search.row)
        {
            if first != NONE {
                let all = &rows[starts[first as usize] as usize..starts[first as usize + 1] as usize];
                if !only_notes {
                    let left = &all[search.tried_count..];
                    let count = left.len().min(pairs_max - found.held.len());
                    for row in &left[..count] {
                        found.push(*row, search.row);
                    }
                    if count < left.len() {
                        search.tried_count += count;
                        break;
                    }
                } else if !self.held.matched[first as usize].load(Ordering::Relaxed) {
                    self.note(all);
                }
            }
            (search.row, search.tried_count) = (search.row + 1, 0);
        }
        found
    }

    /// These held rows have a match. A flag is written only once, so that the streams can share it in their caches.
    fn note(&self, rows: &[u32]) {
        if !self.held.matched.is_empty() {
            let flags = rows.iter().filter_map(|row| self.held.matched.get(*row as usize));
            flags.filter(|flag| !flag.load(Ordering::Relaxed)).for_each(|flag| flag.store(true, Ordering::Relaxed));
        }
    }

    fn by_side<T>(&self, held: T, searching: T) -> [T; 2] {
        if self.held.side == LEFT { [held, searching] } else { [searching, held] }
    }
}

impl Probe {
    async fn next(mut self) -> Result<Option<(RecordBatch, Probe)>> {
        let (mut parts, mut rows_count) = (Vec::new(), 0);
        let rows_min = (self.batch_rows / GATHERED_PART).min(self.limit.unwrap_or(self.given_count)).max(1);
        while rows_count < rows_min && parts.len() < GATHERED_MAX {
            let Some(mut search) = self.search().await? else { break };
            let _busy = self.busy.timer();
            let part = self.of.advance(&mut search, self.batch_rows)?;
            self.unfinished = (search.row < search.batch.num_rows()).then_some(search);
            rows_count += part.num_rows();
            parts.extend((part.num_rows() > 0).then_some(part));
        }
        if parts.len() > 1 {
            let schema = &self.of.held.schema;
            parts = vec![batch_of(schema, (0..schema.fields().len()).map(|at| united(&parts, at)), rows_count)?];
        }
        self.given_count += rows_count;
        Ok(parts.pop().map(|batch| (batch, self)))
    }

    async fn search(&mut self) -> Result<Option<Search>> {
        if self.unfinished.is_some() {
            // The condition may refuse candidates for a long time.
            if self.of.held.join.filter.is_some() {
                tokio::task::yield_now().await;
            }
            return Ok(self.unfinished.take());
        }
        let Some(rows) = &mut self.rows else { return Ok(None) };
        let Some(batch) = rows.try_next().await? else {
            self.rows = None;
            return Ok(None);
        };
        let (_busy, held) = (self.busy.timer(), &self.of.held);
        let firsts = match &self.of.keys {
            Some(keys) => keys.find_by_entries(&values(&held.join.keys[1 - held.side], &batch)?, &mut self.entries)?,
            None => vec![NONE; batch.num_rows()],
        };
        Ok(Some(Search { batch, firsts, row: 0, tried_count: 0, has_match: false }))
    }
}

impl Search {
    /// Pairs the rows with the first rows of their keys. `is_given` says whether those without a key are wanted, and those with one.
    fn all_at_once(&mut self, is_given: [bool; 2]) -> Matches {
        let firsts = std::mem::take(&mut self.firsts);
        self.row = firsts.len();
        if is_given[1] && (is_given[0] || !firsts.contains(&NONE)) {
            return Matches { searching: (0..firsts.len() as u32).collect(), held: firsts };
        }
        if is_given == [false; 2] {
            return Matches::default();
        }
        let searching = positions(&firsts, |first| (first != NONE) == is_given[1]);
        Matches { held: searching.iter().map(|row| firsts[*row as usize]).collect(), searching }
    }

    /// The result for the rows from `start` on, which have `found` these matches. A row is given by itself when it has no candidate left.
    fn with_single_rows(&mut self, found: &Matches, start: usize, join: &JoinDef, side: usize) -> Matches {
        let is_given = [false, true].map(|has_match| join.gives_alone(side, has_match));
        let (mut result, mut at, gives_pairs) = (Matches::default(), 0, join.gives_pairs());
        for row in start..=self.row {
            while found.searching.get(at) == Some(&(row as u32)) {
                if gives_pairs {
                    result.push(found.held[at], row);
                }
                (at, self.has_match) = (at + 1, true);
            }
            if row < self.row {
                if is_given[usize::from(self.has_match)] {
                    result.push(if self.has_match { 0 } else { NONE }, row);
                }
                self.has_match = false;
            }
        }
        result
    }
}

impl Matches {
    fn push(&mut self, held: u32, searching: usize) {
        self.held.push(held);
        self.searching.push(searching as u32);
    }
}

/// One column of all `parts`. Arrow would copy or merge their dictionaries.
fn united(parts: &[RecordBatch], at: usize) -> Result<ArrayRef> {
    let (columns, ty) = (parts.iter().map(|part| part.column(at)), parts[0].column(at).data_type());
    if !is_coded(ty) {
        return Ok(concat(&columns.map(|column| &**column).collect::<Vec<_>>())?);
    }
    let coded = columns.clone().map(|column| column.as_dictionary::<UInt32Type>()).collect::<Vec<_>>();
    if coded.iter().all(|part| is_same(part.values(), coded[0].values())) {
        let codes = concat(&coded.iter().map(|part| part.keys() as &dyn Array).collect::<Vec<_>>())?;
        let codes = codes.as_primitive::<UInt32Type>().clone();
        return Ok(Arc::new(DictionaryArray::try_new(codes, Arc::clone(coded[0].values()))?));
    }
    let decoded = columns.map(texts).collect::<Result<Vec<_>>>()?;
    in_type(&concat(&decoded.iter().map(|column| &**column).collect::<Vec<_>>())?, ty)
}
