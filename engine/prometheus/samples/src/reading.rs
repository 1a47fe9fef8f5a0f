//! Runs the scans of one call, and merges what they return.
//!
//! A selector reads the table of samples and any number of measurements, one after another. If two of them have a metric of the same
//! name, a series may have samples in both. The nodes then compute nothing, and the samples are united here.
//!
//! Where the placement of a table's series changes, the steps before and after that border are read by scans of their own. So only the
//! steps whose windows cross it need samples here.
//!
//! A selector starts again in two cases. If it meets a key that remote write did not make, series are identified by their metric and
//! labels instead. If its samples do not fit into memory, the series are read in shares, one after another.

use crate::account::Account;
use crate::collector::Collector;
use crate::measurements::Measurement;
use crate::measurements::choice::{Choice, candidates};
use crate::parts::{Part, PartWriter, read_parts};
use crate::scan::{SampleTable, Scan};
use crate::selection::{Compiled, Selection, Share};
use crate::task::{Goal, Identity, Listing, Task};
use datafusion::common::ScalarValue;
use datafusion::execution::TaskContext;
use definitions::measurement::{Measurements, SCHEMA};
use foldhash::HashSet;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use promql::{Answer, Budget, Labels, Leaf, Matcher, NAME, Partial, Query};
use proto::{Error, Result, SqlState};
use resources::interrupt;
use resources::workers::{Rows, move_to_workers};
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use tree::RelationName;

/// How many selectors of a query are read at a time.
const SCANS_AT_ONCE: usize = 4;
/// The number of shares grows by this factor, up to the maximum.
const SHARES_FACTOR: u64 = 4;
const SHARES_MAX: u64 = 256;
/// Each border adds two scans. With more borders than this, all steps are read at once.
const BORDERS_MAX: usize = 32;
/// Evaluating more than this takes milliseconds, during which the thread's other tasks move elsewhere.
const QUICK_BYTES_MAX: usize = 4 << 20;
/// A selector with larger results is merged on the query threads.
const IN_PLACE_BYTES_MAX: usize = 128 << 10;
/// More measurements than this are chosen and read on the query threads.
const IN_PLACE_TABLES_MAX: usize = 4;

/// The tables that one statement may read.
pub trait Tables: Send + Sync {
    /// `None` until the first samples are written.
    ///
    /// # Errors
    /// `42501` if the role may not read them.
    fn samples(&self) -> Result<Option<&SampleTable>>;

    /// `None` where there is no session.
    fn measurements(&self) -> Option<&dyn Measurements>;

    /// The times, within this range of microseconds, from which some series of the table lie on another node. They decide no result.
    fn borders_us(&self, table: &RelationName, times_us: RangeInclusive<i64>) -> Vec<i64>;

    /// Plans a scan. It starts when its first batch is asked for.
    fn scan(&self, scan: Scan, params: Vec<ScalarValue>) -> BoxFuture<'_, Result<Rows>>;
}

pub struct Reading {
    pub tables: Box<dyn Tables>,
    pub context: Arc<TaskContext>,
}

/// What one selector reads.
#[derive(Default)]
struct Sources<'a> {
    measurements: Vec<Measurement>,
    /// It is read last, so its samples replace others of the same series and time.
    samples: Option<&'a SampleTable>,
    /// Two of the tables have a metric of the same name.
    overlap: bool,
    /// See [`Choice::refusal`].
    refusal: Option<Error>,
    /// The scans find the matchers compiled for as long as they are held here.
    _compiled: Option<Arc<Compiled>>,
}

/// The merged results of a selector.
struct Merged {
    partial: Option<Partial>,
    /// The results of a listing or of remote read, which have no partial.
    items: Collector,
    account: Account,
}

/// Why a selector's results are not complete.
enum Stop {
    OpaqueKey,
    /// Fewer series at a time might help.
    Scan(Error),
    Merge(Error),
}

impl Reading {
    /// The account holds the memory of the answer.
    pub(crate) async fn evaluate(&self, query: &Query) -> Result<(Answer, Account)> {
        let mut scans: Vec<BoxFuture<'_, Result<Merged>>> = Vec::new();
        for leaf in query.leaves() {
            scans.push(self.leaf(leaf).boxed());
        }
        let merged = in_turn(scans).await?;
        let partials = merged.into_iter().filter_map(|merged| merged.partial).collect::<Vec<_>>();
        let (account, bytes) = (Account::new(&self.context), partials.iter().map(Partial::bytes).sum::<usize>());
        // An operator copies a histogram for each series that it is matched with, so the size of the partials says little.
        let has_histograms = partials.iter().any(Partial::has_histograms);
        if has_histograms || !query.is_quickly_evaluated(bytes) {
            move_to_workers().await;
        }
        let evaluate = || query.evaluate(partials, &account);
        let answer = if bytes <= QUICK_BYTES_MAX { evaluate() } else { interrupt::blocking(evaluate) }?;
        Ok((answer, account))
    }

    /// Plans the scans of a query without running them.
    pub(crate) async fn plan(&self, query: &Query) -> Result<()> {
        for leaf in query.leaves() {
            let sources = self.sources(&task_of(leaf).selection).await?;
            for part in self.runs_of_steps(leaf, &sources).into_iter().map(|steps| leaf.with_steps(steps)) {
                let (task, times_ms) = (task_of(&part), part.times_ms());
                for measurement in &sources.measurements {
                    drop(self.scan_points(measurement, &task, &times_ms).await?);
                }
                drop(self.scan_samples(sources.samples, &task, sources.identity(&leaf.matchers), &times_ms).await?);
            }
        }
        Ok(())
    }

    pub(crate) async fn list(
        &self,
        listing: Listing,
        selectors: Vec<Vec<Matcher>>,
        times_ms: RangeInclusive<i64>,
    ) -> Result<(Collector, Account)> {
        let (mut items, account) = (Collector::default(), Account::new(&self.context));
        for matchers in selectors {
            let task = listing_task(listing.clone(), matchers);
            let mut sources = self.sources(&task.selection).await?;
            for measurement in std::mem::take(&mut sources.measurements) {
                if !matches!(&listing, Listing::Values(name) if !measurement.may_have_label(name)) {
                    self.list_points(measurement, &task, &times_ms, &mut items).await?;
                    account.resize(items.bytes())?;
                }
            }
            items.merge(self.merged(&sources, task, &times_ms).await?.items);
            account.resize(items.bytes())?;
        }
        Ok((items, account))
    }

    /// Remote read returns every row whose metric and labels match, whoever wrote it.
    pub(crate) async fn read(&self, matchers: Vec<Matcher>, times_ms: RangeInclusive<i64>) -> Result<Rows> {
        let task = Task { selection: Selection::of(matchers), goal: Goal::Samples };
        let sources = self.compared_sources(&task.selection, &times_ms).await?;
        if sources.measurements.is_empty() {
            return self.scan_samples(sources.samples, &task, Identity::MetricAndLabels, &times_ms).await;
        }
        let Merged { mut items, account, .. } =
            self.merged(&sources, Task { goal: Goal::Series, ..task }, &times_ms).await?;
        items.thin(1).await;
        Ok(holding(stream::iter(PartWriter(items.into_parts()).map(Ok)).boxed(), account))
    }

    async fn leaf(&self, leaf: &Leaf) -> Result<Merged> {
        let (task, times_ms) = (task_of(leaf), leaf.times_ms());
        let sources = self.compared_sources(&task.selection, &times_ms).await?;
        let runs = self.runs_of_steps(leaf, &sources);
        if runs.len() == 1 {
            return self.merged(&sources, task, &times_ms).await;
        }
        let (mut whole, account) = (Partial::new(leaf), Account::new(&self.context));
        for steps in runs {
            let part = leaf.with_steps(steps.clone());
            let merged = self.merged(&sources, task_of(&part), &part.times_ms()).await?;
            whole.insert_steps(steps.start, merged.partial.expect("the task is a leaf"))?;
            account.resize(whole.bytes())?;
        }
        Ok(Merged { partial: Some(whole), items: Collector::default(), account })
    }

    /// The steps of a leaf, cut where the placement of its series changes.
    fn runs_of_steps(&self, leaf: &Leaf, sources: &Sources<'_>) -> Vec<Range<usize>> {
        if leaf.grid.count == 1 || sources.overlap {
            return leaf.cut_at(&[]);
        }
        let measurements = sources.measurements.iter().map(|it| RelationName::written(Some(SCHEMA), &it.table));
        let tables = measurements.chain(sources.samples.map(|table| table.name.clone()));
        let [first_us, last_us] = [*leaf.times_ms().start(), *leaf.times_ms().end()].map(|ms| ms.saturating_mul(1000));
        let borders_us = tables.flat_map(|table| self.tables.borders_us(&table, first_us..=last_us));
        let borders_ms = Vec::from_iter(borders_us.map(|us| us.div_euclid(1000)).collect::<BTreeSet<_>>());
        leaf.cut_at(if borders_ms.len() <= BORDERS_MAX { &borders_ms } else { &[] })
    }

    /// Goes by the catalog alone. A role needs no privilege on the table of samples to read a measurement.
    async fn sources(&self, selection: &Selection) -> Result<Sources<'_>> {
        let (compiled, mut choice) = (Compiled::of(&selection.encode())?, Choice::default());
        if let Some(all) = self.tables.measurements() {
            let tables = candidates(all, &selection.matchers, &compiled);
            if tables.len() > IN_PLACE_TABLES_MAX {
                move_to_workers().await;
            }
            choice = Choice::among(&tables, all, &compiled);
        }
        let Choice { measurements, has_readable, refusal } = choice;
        let samples = match self.tables.samples() {
            Ok(samples) => samples,
            Err(_) if has_readable => None,
            Err(error) => return Err(refusal.unwrap_or(error)),
        };
        Ok(Sources { measurements, samples, overlap: false, refusal, _compiled: Some(compiled) })
    }

    /// If a measurement matches, this also asks the table of samples which of the names it has.
    async fn compared_sources(&self, selection: &Selection, times_ms: &RangeInclusive<i64>) -> Result<Sources<'_>> {
        let mut sources = self.sources(selection).await?;
        if let Some(refusal) = sources.refusal.take() {
            let of_name = selection.matchers.iter().filter(|matcher| matcher.name == NAME).cloned().collect();
            if self.metrics(sources.samples, of_name, times_ms).await?.is_empty() {
                return Err(refusal);
            }
        } else if !sources.measurements.is_empty() {
            let mut metrics = self.metrics(sources.samples, selection.matchers.clone(), times_ms).await?;
            sources.samples.take_if(|_| metrics.is_empty());
            let mut fields = sources.measurements.iter().flat_map(|measurement| &measurement.fields);
            sources.overlap = fields.any(|field| !metrics.insert(field.metric.clone()));
        }
        Ok(sources)
    }

    /// The names of the matching series in the table of samples.
    async fn metrics(
        &self,
        samples: Option<&SampleTable>,
        matchers: Vec<Matcher>,
        times_ms: &RangeInclusive<i64>,
    ) -> Result<HashSet<String>> {
        let task = listing_task(Listing::Values(NAME.to_owned()), matchers);
        Ok(self.merged(&Sources { samples, ..Sources::default() }, task, times_ms).await?.items.items)
    }

    /// Mostly the last row of each series has all fields, and no other row needs to be read.
    async fn list_points(
        &self,
        mut measurement: Measurement,
        task: &Task,
        times_ms: &RangeInclusive<i64>,
        listed: &mut Collector,
    ) -> Result<()> {
        let is_of_metrics = task.selection.listing.as_ref().is_some_and(Listing::is_of_metrics);
        for is_newest_only in [true, false] {
            measurement.is_newest_only = is_newest_only;
            measurement.fields.retain(|field| !(is_of_metrics && listed.items.contains(&field.metric)));
            if !measurement.fields.is_empty() {
                let sources = Sources { measurements: vec![measurement.clone()], ..Sources::default() };
                listed.merge(self.merged(&sources, task.clone(), times_ms).await?.items);
            }
            if !std::mem::take(&mut listed.has_gap) {
                break;
            }
        }
        Ok(())
    }

    async fn merged(&self, sources: &Sources<'_>, mut task: Task, times_ms: &RangeInclusive<i64>) -> Result<Merged> {
        let (mut identity, mut count) = (sources.identity(&task.selection.matchers), 1);
        let own_goal = sources.overlap.then(|| std::mem::replace(&mut task.goal, Goal::Series));
        'again: loop {
            let goal = own_goal.as_ref().unwrap_or(&task.goal);
            let partial = if let Goal::Leaf(leaf) = goal { Some(Partial::new(leaf)) } else { None };
            let mut merged = Merged { partial, items: Collector::default(), account: Account::new(&self.context) };
            for share in (0..count).map(move |number| Share { number, count }) {
                task.selection.share = (count > 1).then_some(share);
                match self.add_share(&mut merged, sources, &task, identity, times_ms).await {
                    Ok(()) => continue,
                    Err(Stop::OpaqueKey) => identity = Identity::MetricAndLabels,
                    Err(Stop::Scan(error)) if error.code == SqlState::OUT_OF_MEMORY && count < SHARES_MAX => {
                        count *= SHARES_FACTOR;
                        // Only its labels put a series into the same share in all tables.
                        if sources.overlap {
                            identity = Identity::MetricAndLabels;
                        }
                    }
                    Err(Stop::Scan(error) | Stop::Merge(error)) => return Err(error),
                }
                continue 'again;
            }
            return Ok(merged);
        }
    }

    async fn add_share(
        &self,
        merged: &mut Merged,
        sources: &Sources<'_>,
        task: &Task,
        identity: Identity,
        times_ms: &RangeInclusive<i64>,
    ) -> Result<(), Stop> {
        let (mut series, for_samples) = (Collector::default(), Account::new(&self.context));
        for measurement in &sources.measurements {
            let parts = self.scan_points(measurement, task, times_ms).await.map_err(Stop::Merge)?;
            merged.add(parts, &mut series, &for_samples).await?;
            // The scan of a table without chunks never waits.
            tokio::task::yield_now().await;
        }
        let parts = self.scan_samples(sources.samples, task, identity, times_ms).await.map_err(Stop::Merge)?;
        merged.add(parts, &mut series, &for_samples).await?;
        match &mut merged.partial {
            Some(partial) => series.compute(partial, &merged.account).await.map_err(Stop::Scan),
            None => Ok(()),
        }
    }

    async fn scan_samples(
        &self,
        table: Option<&SampleTable>,
        task: &Task,
        identity: Identity,
        times_ms: &RangeInclusive<i64>,
    ) -> Result<Rows> {
        let Some(table) = table else { return Ok(stream::empty().boxed()) };
        let compiled = Compiled::of(&task.selection.encode())?;
        let (scan, params) = Scan::of_samples(table, identity, task, &compiled, times_ms);
        Ok(holding(self.tables.scan(scan, params).await?, compiled))
    }

    async fn scan_points(
        &self,
        measurement: &Measurement,
        task: &Task,
        times_ms: &RangeInclusive<i64>,
    ) -> Result<Rows> {
        let mut task = task.clone();
        task.selection.matchers.retain(|matcher| matcher.name != NAME);
        task.selection.measurement = Some(measurement.clone());
        let (scan, params) = Scan::of_points(measurement, &task, times_ms);
        let parts = self.tables.scan(scan, params).await?;
        self.tables.measurements().map_or(Ok(()), |all| all.check_new_reads())?;
        Ok(parts)
    }
}

impl Sources<'_> {
    fn identity(&self, matchers: &[Matcher]) -> Identity {
        // In a key, the name ends at the first brace.
        let has_brace = matchers.iter().any(|matcher| matcher.name == NAME && matcher.value.contains('{'));
        self.samples.filter(|_| !has_brace).map_or(Identity::MetricAndLabels, |table| table.identity)
    }
}

impl Merged {
    /// Adds the parts of one scan. The `series` that no node could compute alone are held by `for_samples`.
    async fn add(&mut self, mut parts: Rows, series: &mut Collector, for_samples: &Account) -> Result<(), Stop> {
        while let Some(batch) = parts.try_next().await.map_err(Stop::Scan)? {
            for part in read_parts(&batch).map_err(Stop::Merge)? {
                if matches!(part, Part::OpaqueKey) {
                    return Err(Stop::OpaqueKey);
                }
                self.take(part, series).map_err(Stop::Merge)?;
            }
            for_samples.resize(series.bytes()).map_err(Stop::Scan)?;
            let bytes = self.items.bytes() + self.partial.as_ref().map_or(0, Partial::bytes);
            self.account.resize(bytes).map_err(Stop::Merge)?;
            if bytes > IN_PLACE_BYTES_MAX || series.bytes() > 0 {
                move_to_workers().await;
            }
        }
        Ok(())
    }

    fn take(&mut self, part: Part, series: &mut Collector) -> Result<()> {
        let series = if self.partial.is_some() { series } else { &mut self.items };
        match (part, &mut self.partial) {
            (Part::State { labels, state }, Some(partial)) => partial.merge(Labels::from_encoded(&labels)?, &state)?,
            (Part::Samples { labels, times_us, values }, _) => {
                series.add_samples(Labels::from_encoded(&labels)?, &times_us, &values);
            }
            (Part::HistogramState { labels, steps }, Some(partial)) => {
                partial.merge_histograms(&Labels::from_encoded(&labels)?, steps)?;
            }
            (Part::Annotations(annotations), Some(partial)) => partial.merge_annotations(annotations),
            (Part::Histograms { labels, samples }, _) => {
                series.add_histograms(Labels::from_encoded(&labels)?, samples);
            }
            (Part::Item(item), None) => series.list(&item),
            (Part::Gap, None) => series.has_gap = true,
            _ => return Err(Error::internal("a scan of samples has answered another task")),
        }
        Ok(())
    }
}

fn task_of(leaf: &Leaf) -> Task {
    Task { selection: Selection::of(leaf.matchers.clone()), goal: Goal::Leaf(leaf.clone()) }
}

fn listing_task(listing: Listing, matchers: Vec<Matcher>) -> Task {
    Task {
        selection: Selection { listing: Some(listing.clone()), ..Selection::of(matchers) },
        goal: Goal::List(listing),
    }
}

fn in_turn<'a>(scans: Vec<BoxFuture<'a, Result<Merged>>>) -> BoxFuture<'a, Result<Vec<Merged>>> {
    stream::iter(scans).buffered(SCANS_AT_ONCE).try_collect::<Vec<_>>().boxed()
}

/// Keeps `held` until the rows are dropped.
pub(crate) fn holding(rows: Rows, held: impl Send + 'static) -> Rows {
    let rows = rows.inspect(move |_| {
        let _kept = &held;
    });
    rows.boxed()
}
