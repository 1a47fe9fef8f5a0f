//! The model: what each aggregate must show, by the table in `docs/tables/continuous-aggregates.md`.
//!
//! It knows no partials, spans or commits. History is a set of hours together with the rows that they had, and every answer is
//! computed from single rows. It does not predict chunks either: a step that depends on them is told which there are.

use super::buckets::{Bucket, Hour, Window};
use super::steps::{Action, Condition, Definition, METERS, Row, Step, Tariff, Total};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Clone)]
pub struct Model {
    pub rows: Vec<Row>,
    tariffs: BTreeMap<i64, Tariff>,
    pub aggregates: BTreeMap<usize, Aggregate>,
    /// Whether the last step must have given a notice with a refresh.
    pub needs_notice: bool,
}

#[derive(Clone)]
pub struct Aggregate {
    pub definition: Definition,
    pub policies: Vec<Window>,
    /// The hours in which the rows of its source no longer count.
    history: BTreeMap<Hour, Cause>,
    /// The rows that its source had in those hours.
    former_rows: Vec<Row>,
    /// What its refreshes have computed, unless it is live.
    pub stored: Vec<Row>,
    /// The rows of the buckets that were imported, by their starts.
    imported: BTreeMap<Hour, Vec<Row>>,
    /// The last bucket that a refresh has stored, even if a `DELETE` has emptied it since. A query computes only later ones.
    watermark: Option<Hour>,
    /// The starts of the buckets whose rows have not changed since their refresh.
    unchanged: BTreeSet<Hour>,
    /// Its own retention has removed the buckets before this time.
    kept_from: Hour,
}

#[derive(Clone, Copy, PartialEq)]
enum Cause {
    Deleted,
    Dropped,
}

/// A query sees the newest buckets of a real-time aggregate, and the refresh of an upper aggregate sees only the stored ones.
#[derive(Clone, Copy, PartialEq)]
enum Reader {
    Query,
    Refresh,
}

impl Aggregate {
    fn new(definition: Definition, policies: Vec<Window>) -> Aggregate {
        let (history, unchanged) = (BTreeMap::new(), BTreeSet::new());
        let (former_rows, stored) = (Vec::new(), Vec::new());
        Aggregate {
            definition,
            policies,
            history,
            former_rows,
            stored,
            imported: BTreeMap::new(),
            watermark: None,
            unchanged,
            kept_from: Hour::MIN,
        }
    }

    fn counts(&self, hour: Hour) -> bool {
        hour >= self.kept_from && !self.history.contains_key(&hour)
    }

    /// An import is refused where it would replace the history of dropped chunks.
    pub fn takes_import(&self, start: Hour) -> bool {
        let has_dropped = self.history.range(self.definition.bucket.around(start)).any(|(_, it)| *it == Cause::Dropped);
        start >= self.kept_from && (!has_dropped || self.imported.contains_key(&start))
    }

    fn is_history(&self, bucket: &Range<Hour>) -> bool {
        bucket.clone().all(|hour| self.history.contains_key(&hour))
    }

    /// A refresh may have stored a bucket as empty, if no row had a partner in the join.
    fn has_stored(&self, bucket: &Range<Hour>) -> bool {
        self.stored.iter().any(|row| row.hour == bucket.start)
            || (self.definition.lower.is_none() && self.unchanged.contains(&bucket.start))
    }

    fn begin_history(&mut self, hours: Range<Hour>, cause: Cause, source: &[Row]) {
        for hour in hours {
            if self.counts(hour) {
                self.history.insert(hour, cause);
                self.former_rows.extend(source.iter().filter(|row| row.hour == hour));
            }
        }
    }

    fn end_history(&mut self, bucket: &Range<Hour>, causes: &[Cause]) {
        let count = self.history.len();
        self.history.retain(|hour, cause| !(bucket.contains(hour) && causes.contains(cause)));
        self.former_rows.retain(|row| self.history.contains_key(&row.hour));
        if self.history.len() < count {
            self.unchanged.remove(&bucket.start);
        }
    }
}

impl Model {
    pub fn new() -> Model {
        let tariffs = (0..METERS).map(|meter| (meter, Tariff { customer: meter % 2, price: 1 })).collect();
        Model { rows: Vec::new(), tariffs, aggregates: BTreeMap::new(), needs_notice: false }
    }

    /// What `SELECT` from the aggregate returns, in order.
    pub fn shown(&self, view: usize) -> Vec<Row> {
        self.read(view, Reader::Query)
    }

    /// What the aggregate's query returns if it is run by itself.
    pub fn plain_query(&self, view: usize) -> Vec<Row> {
        self.evaluate(self.aggregates[&view].definition, &self.source(view, Reader::Query))
    }

    /// `chunks` are those that the hypertable has before the step, or those of the aggregate if the step drops them.
    pub fn apply(&mut self, step: &Step, chunks: &[Range<Hour>]) {
        self.needs_notice = false;
        match step {
            Step::Insert(rows) => {
                self.rows.extend(rows);
                self.note_changes(rows);
            }
            Step::Update(condition, hours) => {
                let old = self.take_rows(*condition);
                let new = old.iter().map(|row| Row { hour: row.hour + hours, total: row.total + row.count, ..*row });
                let new = new.collect::<Vec<_>>();
                self.rows.extend(&new);
                self.note_changes(&[old, new].concat());
            }
            Step::Delete(condition) | Step::MergeDelete(condition) => self.delete(*condition),
            Step::Cascade(meter) => self.delete(Condition { key: Some(*meter), ..Condition::default() }),
            Step::Truncate => {
                self.delete(Condition::default());
                // It need not look at the rows, so it cannot tell whether some lay in a period that was history.
                self.needs_notice = false;
            }
            Step::DropChunks(window) => self.drop_chunks(*window, chunks),
            Step::Retention(end) => self.drop_chunks(Window { start: None, end: Some(*end) }, chunks),
            Step::Reprice(meter, tariff) => {
                self.tariffs.remove(meter);
                self.tariffs.extend(tariff.map(|tariff| (*meter, tariff)));
            }
            Step::On(view, action) => self.act(*view, action, chunks),
            Step::Compress | Step::Begin | Step::Commit | Step::Rollback | Step::Event(_) => {}
        }
    }

    fn act(&mut self, view: usize, action: &Action, chunks: &[Range<Hour>]) {
        match action {
            Action::Create { definition, with_data } => {
                self.aggregates.insert(view, Aggregate::new(*definition, Vec::new()));
                if *with_data {
                    self.refresh(view, Window::default());
                }
            }
            Action::Refresh { window, force } => self.refresh_by_hand(view, *window, *force, chunks),
            Action::Schedule(windows) => self.aggregate(view).policies.clone_from(windows),
            Action::RunPolicies => {
                for window in self.aggregates[&view].policies.clone() {
                    self.refresh(view, window);
                }
            }
            Action::Delete { condition, .. } => {
                let mut aggregate = self.aggregates[&view].clone();
                let definition = aggregate.definition;
                let matches = |row: &Row| self.evaluate(definition, &[*row]).iter().any(|it| condition.holds_for(it));
                aggregate.former_rows.retain(|row| !matches(row));
                aggregate.stored.retain(|row| !condition.holds_for(row));
                aggregate.imported.values_mut().for_each(|rows| rows.retain(|row| !condition.holds_for(row)));
                self.aggregates.insert(view, aggregate);
            }
            Action::Import(row) => {
                let aggregate = self.aggregate(view);
                let bucket = aggregate.definition.bucket.around(row.hour);
                aggregate.stored.retain(|stored| stored.hour != row.hour);
                aggregate.former_rows.retain(|former| !bucket.contains(&former.hour));
                aggregate.history.extend(bucket.map(|hour| (hour, Cause::Dropped)));
                aggregate.imported.insert(row.hour, vec![*row]);
            }
            Action::Truncate => {
                let aggregate = self.aggregate(view);
                *aggregate = Aggregate::new(aggregate.definition, aggregate.policies.clone());
            }
            Action::DropChunks(before) => {
                let Some(end) = chunks.iter().map(|chunk| chunk.end).filter(|end| end <= before).max() else { return };
                let aggregate = &self.aggregates[&view];
                let kept_from = aggregate.definition.bucket.around(end - 1).end.max(aggregate.kept_from);
                // No bucket begins before the first month does.
                let going = aggregate.kept_from.max(Bucket::BerlinMonth.around(0).start)..kept_from;
                self.keep_as_history(Some(view), &[going]);
                let aggregate = self.aggregate(view);
                aggregate.kept_from = kept_from;
                aggregate.stored.retain(|row| row.hour >= kept_from);
                aggregate.history.retain(|hour, _| *hour >= kept_from);
                aggregate.imported.retain(|start, _| *start >= kept_from);
                aggregate.former_rows.retain(|row| row.hour >= kept_from);
            }
        }
    }

    /// The buckets of rows that are removed before the start of every policy become history.
    fn delete(&mut self, condition: Condition) {
        let before = self.clone();
        let removed = self.take_rows(condition);
        for &view in before.aggregates.keys() {
            let aggregate = &before.aggregates[&view];
            // A policy without a start is the least of all.
            let Some(start) = aggregate.policies.iter().map(|policy| policy.start).min().flatten() else { continue };
            let source = before.source(view, Reader::Query);
            for row in removed.iter().filter(|row| row.hour < start && aggregate.counts(row.hour)) {
                let bucket = aggregate.definition.bucket.around(row.hour);
                if self.reaches(view, row.hour) && (aggregate.definition.is_live() || aggregate.has_stored(&bucket)) {
                    self.aggregate(view).begin_history(bucket, Cause::Deleted, &source);
                    self.needs_notice = true;
                }
            }
        }
        self.note_changes(&removed);
    }

    /// Whether a change of the hypertable at this time shows at once in the aggregate's source.
    fn reaches(&self, view: usize, hour: Hour) -> bool {
        self.aggregates[&view].definition.lower.is_none_or(|lower| {
            let aggregate = &self.aggregates[&lower];
            aggregate.definition.is_live() && aggregate.counts(hour) && self.reaches(lower, hour)
        })
    }

    fn take_rows(&mut self, condition: Condition) -> Vec<Row> {
        self.rows.extract_if(.., |row| condition.holds_for(row)).collect()
    }

    fn note_changes(&mut self, rows: &[Row]) {
        for aggregate in self.aggregates.values_mut().filter(|it| it.definition.lower.is_none()) {
            for row in rows {
                if aggregate.history.contains_key(&row.hour) {
                    self.needs_notice = true;
                } else {
                    aggregate.unchanged.remove(&aggregate.definition.bucket.around(row.hour).start);
                }
            }
        }
    }

    fn drop_chunks(&mut self, window: Window, chunks: &[Range<Hour>]) {
        let going = chunks.iter().filter(|chunk| window.covers(chunk)).cloned().collect::<Vec<_>>();
        self.keep_as_history(None, &going);
        self.rows.retain(|row| !going.iter().any(|chunk| chunk.contains(&row.hour)));
    }

    /// The hypertable, or the aggregate `lower`, is about to drop these periods.
    fn keep_as_history(&mut self, lower: Option<usize>, periods: &[Range<Hour>]) {
        let readers = self.aggregates.iter().filter(|(_, it)| it.definition.lower == lower).map(|(view, _)| *view);
        for view in readers.collect::<Vec<_>>() {
            let definition = self.aggregates[&view].definition;
            let source = self.source(view, if definition.is_live() { Reader::Query } else { Reader::Refresh });
            for bucket in definition.bucket.all() {
                let going = bucket.clone().filter(|hour| periods.iter().any(|period| period.contains(hour)));
                let (going, aggregate) = (going.collect::<Vec<_>>(), &self.aggregates[&view]);
                let was_deleted = going.iter().any(|hour| aggregate.history.get(hour) == Some(&Cause::Deleted));
                if !was_deleted && !going.iter().any(|hour| aggregate.counts(*hour)) {
                    continue;
                }
                if !aggregate.has_stored(&bucket) || aggregate.policies.iter().any(|policy| policy.covers(&bucket)) {
                    self.refresh(view, Window::of(&bucket));
                }
                let aggregate = self.aggregate(view);
                if was_deleted {
                    aggregate.history.extend(bucket.map(|hour| (hour, Cause::Dropped)));
                } else if definition.total == Total::RatedValues {
                    // Without partials, nothing can be added to what is stored.
                    aggregate.begin_history(bucket, Cause::Dropped, &source);
                } else {
                    for hour in going {
                        aggregate.begin_history(hour..hour + 1, Cause::Dropped, &source);
                    }
                }
            }
        }
    }

    fn refresh_by_hand(&mut self, view: usize, window: Window, force: bool, chunks: &[Range<Hour>]) {
        let source = self.source(view, Reader::Refresh);
        let aggregate = self.aggregate(view);
        for bucket in aggregate.definition.bucket.all().iter().filter(|bucket| window.covers(bucket)) {
            let has_rows = source.iter().any(|row| bucket.contains(&row.hour));
            if force && (window.start.is_some() || (has_rows && !aggregate.imported.contains_key(&bucket.start))) {
                aggregate.imported.remove(&bucket.start);
                aggregate.end_history(bucket, &[Cause::Deleted, Cause::Dropped]);
                aggregate.unchanged.remove(&bucket.start);
            } else if chunks.iter().any(|chunk| chunk.start < bucket.end && bucket.start < chunk.end) {
                aggregate.end_history(bucket, &[Cause::Deleted]);
            }
        }
        self.refresh(view, window);
    }

    /// Stores the changed buckets of the window that are not history. An upper aggregate reads no prices, so it does no harm to
    /// take all its buckets for changed.
    fn refresh(&mut self, view: usize, window: Window) {
        if self.aggregates[&view].definition.is_live() {
            return;
        }
        let computed = self.compute(view, Reader::Refresh);
        let aggregate = self.aggregate(view);
        for bucket in aggregate.definition.bucket.all().iter().filter(|bucket| window.covers(bucket)) {
            if !aggregate.is_history(bucket)
                && (aggregate.unchanged.insert(bucket.start) || aggregate.definition.lower.is_some())
            {
                aggregate.stored.retain(|row| row.hour != bucket.start);
                aggregate.stored.extend(computed.iter().filter(|row| row.hour == bucket.start));
                aggregate.watermark.take_if(|last| *last == bucket.start);
            }
        }
        aggregate.watermark = aggregate.watermark.max(aggregate.stored.iter().map(|row| row.hour).max());
    }

    fn read(&self, view: usize, reader: Reader) -> Vec<Row> {
        let aggregate = &self.aggregates[&view];
        let (definition, mut rows) = (aggregate.definition, aggregate.stored.clone());
        if definition.is_live() {
            rows = self.compute(view, reader);
        } else if reader == Reader::Query && !definition.materialized_only {
            let last = aggregate.watermark;
            let is_new =
                |row: &Row| Some(row.hour) > last && !aggregate.is_history(&definition.bucket.around(row.hour));
            rows.extend(self.compute(view, reader).into_iter().filter(is_new));
        }
        rows.extend(aggregate.imported.values().flatten());
        rows.sort_unstable();
        rows
    }

    /// The aggregate's query over the rows that count, and the rows of its history.
    fn compute(&self, view: usize, reader: Reader) -> Vec<Row> {
        let (aggregate, mut rows) = (&self.aggregates[&view], self.source(view, reader));
        rows.retain(|row| aggregate.counts(row.hour));
        rows.extend(&aggregate.former_rows);
        self.evaluate(aggregate.definition, &rows)
    }

    fn source(&self, view: usize, reader: Reader) -> Vec<Row> {
        self.aggregates[&view].definition.lower.map_or_else(|| self.rows.clone(), |lower| self.read(lower, reader))
    }

    pub fn evaluate(&self, definition: Definition, rows: &[Row]) -> Vec<Row> {
        let rate = self.tariffs.values().map(|tariff| tariff.price).sum::<i64>();
        let mut groups = BTreeMap::new();
        for row in rows {
            let (key, factor) = match (definition.total, self.tariffs.get(&row.key)) {
                (Total::Sum, _) => (row.key, 1),
                (Total::RatedSum | Total::RatedValues, _) => (row.key, rate),
                (Total::Joined, Some(tariff)) => (tariff.customer, tariff.price),
                (Total::Joined, None) => continue,
            };
            let hour = definition.bucket.around(row.hour).start;
            let group = groups.entry((hour, key)).or_insert(Row { hour, key, count: 0, total: 0 });
            group.count += row.count;
            group.total += row.total * factor;
        }
        groups.into_values().collect()
    }

    fn aggregate(&mut self, view: usize) -> &mut Aggregate {
        self.aggregates.get_mut(&view).expect("a step on a missing aggregate is passed over")
    }
}
