//! Alternates between applying the stream and copying the slices that are stale.

use super::super::contents::Comparison;
use super::super::source::SourceDatabase;
use super::super::target::Target;
use super::super::{printable, rows, writes};
use super::applier::Applier;
use super::lag::Lag;
use super::layout::{Layout, Slice};
use super::ledger::{Entry, Ledger};
use super::lock;
use super::slot::{Slot, Snapshot};
use super::tables::{self, Types};
use crate::import::connection::Connection;
use crate::import::say;
use anyhow::{Context, bail};
use proto::{Clock, SystemClock};
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The source gets a rest after a copy, and after a reading of its layout, of so many times their duration.
const COPY_REST_FACTOR: u32 = 3;
const LAYOUT_REST_FACTOR: u32 = 20;
const REST_MAX: Duration = Duration::from_secs(60);

/// Which slices of a table are copied again.
#[derive(PartialEq)]
enum Extent {
    Differing,
    All,
}

pub struct Follower<'a> {
    source: &'a SourceDatabase,
    pub target: Target,
    slot: &'a Slot,
    skip: &'a [String],
    ledger: Ledger,
    layout: Layout,
    types: Types,
    applier: Applier,
    /// The source's layout is no longer `layout`.
    is_outdated: bool,
    lag: Lag,
    clock: SystemClock,
    next_report: Duration,
    next_copy: Duration,
}

impl<'a> Follower<'a> {
    pub async fn open(
        source: &'a SourceDatabase,
        target: Target,
        slot: &'a Slot,
        skip: &'a [String],
        ledger: Ledger,
    ) -> anyhow::Result<Follower<'a>> {
        Ok(Follower {
            applier: Applier::open(source, slot, &ledger).await?,
            source,
            target,
            slot,
            skip,
            ledger,
            layout: Layout::default(),
            types: Types::new(),
            is_outdated: false,
            lag: Lag::default(),
            clock: SystemClock::new(),
            next_report: REPORT_INTERVAL,
            next_copy: Duration::ZERO,
        })
    }

    /// Ends only with an error.
    pub async fn follow(&mut self) -> anyhow::Result<()> {
        loop {
            self.catch_up().await?;
            let copied = self.copy_stale().await;
            // DDL after the snapshot can make a copy fail, which the next one then makes up for.
            if copied.is_err() && !self.has_new_layout().await.unwrap_or(false) {
                return copied;
            }
            if copied.is_err() {
                self.target.recover().await?;
            }
            self.source.end().await?;
            let mut next_look = self.clock.elapsed() + REPORT_INTERVAL;
            while self.applier.is_within_commit || !self.needs_copy() || self.clock.elapsed() < self.next_copy {
                self.advance(None).await?;
                let now = self.clock.elapsed();
                if now >= next_look && !self.is_outdated {
                    self.is_outdated = self.has_new_layout().await?;
                    next_look = self.after_rest(now, LAYOUT_REST_FACTOR);
                }
            }
        }
    }

    /// Brings the last changes, and records all rows as complete. The source's session is left at a snapshot with the same rows.
    ///
    /// # Errors
    /// If rows or definitions differ, or the source is still being written to. It can then be followed further.
    pub async fn complete(&mut self) -> anyhow::Result<()> {
        self.catch_up().await?;
        tables::check_definitions(self.source, &mut self.target, &self.ledger).await?;
        for relation in self.layout.relations.values().filter(|relation| !relation.is_logged) {
            self.ledger.set(Entry::Slice(relation.slice.clone()), None);
        }
        self.copy_stale().await?;
        self.check_still().await?;
        let mut sums = Vec::new();
        for table in rows::tables(self.source).await? {
            if self.layout.tables.contains_key(&table.name) {
                sums.push((rows::all_of(&table.name), self.prove(&table).await?));
            }
        }
        self.check_still().await?;
        (&self.target.client).run("BEGIN").await?;
        for (what, sum) in sums {
            self.target.note(&what, Some(sum)).await?;
        }
        self.ledger.set(Entry::Finished, None);
        self.ledger.commit(&self.target).await?;
        self.target.read_notes().await
    }

    /// Compares a table with the source, copies what differs, and returns the sum of its digest.
    async fn prove(&mut self, table: &rows::Table) -> anyhow::Result<u64> {
        let name = printable(&table.name);
        // The slices that differ are copied first. If that does not help, all are, because rows here may lie in none of them.
        for extent in [Some(Extent::Differing), Some(Extent::All), None] {
            let comparison = Comparison::new(self.source, &self.target, table).await?;
            let [theirs, ours] = comparison.digests("true").await?;
            if theirs == ours {
                say(&format!("{name}: {} rows\n", ours.rows_count));
                return Ok(ours.sum);
            }
            let Some(extent) = extent else { break };
            say(&format!("{name}: its {} rows differ from the {} at the source\n", ours.rows_count, theirs.rows_count));
            for slice in self.layout.versions.keys().filter(|slice| slice.table == table.name) {
                if extent == Extent::All || comparison.digests(&slice.condition).await.map(|[a, b]| a != b)? {
                    self.ledger.set(Entry::Slice(slice.clone()), None);
                }
            }
            self.copy_stale().await?;
            self.check_still().await?;
        }
        let why = Comparison::new(self.source, &self.target, table).await?.explain("true").await?;
        bail!("{name}: {}", printable(&why))
    }

    /// Goes on at a new snapshot, up to which the stream has nothing to apply.
    async fn check_still(&mut self) -> anyhow::Result<()> {
        match self.later_write().await? {
            Some(table) => bail!("{table} is still being written to at the source; stop its writers first"),
            None => Ok(()),
        }
    }

    /// Takes a new snapshot, and names a table that has changed since the last one. It applies nothing.
    pub async fn later_write(&mut self) -> anyhow::Result<Option<String>> {
        let snapshot = Snapshot::take(self.source).await?;
        while !self.applier.has_reached(&snapshot) {
            self.applier.gather(&self.layout, &mut self.ledger, Some(&snapshot)).await?;
            if let Some(name) = self.applier.changed_relation() {
                return Ok(Some(printable(&self.layout.relations[name].slice.table)));
            }
        }
        let layout = Layout::read(self.source, self.skip).await?;
        Ok(layout.difference(&self.layout).map(|name| printable(name)))
    }

    /// Takes a new snapshot, adopts its layout, and applies the stream up to it.
    async fn catch_up(&mut self) -> anyhow::Result<()> {
        let snapshot = Snapshot::take(self.source).await?;
        let layout = Layout::read(self.source, self.skip).await?;
        if layout.tables != self.layout.tables || layout.tables.is_empty() {
            self.types = tables::prepare(self.source, &mut self.target, &layout, &mut self.ledger).await?;
        }
        writes::prepare(self.source, &mut self.target).await?;
        tables::check_enums(self.source, &self.target).await?;
        self.source.recover().await?;
        self.ledger.mark_stale(|slice, version| layout.versions.get(slice) != Some(&version));
        for entry in layout.versions.keys().cloned().map(Entry::Slice) {
            if !self.ledger.has(&entry) {
                self.ledger.set(entry, None);
            }
        }
        self.ledger.save(&self.target).await?;
        (self.layout, self.is_outdated) = (layout, false);
        while !self.applier.has_reached(&snapshot) {
            self.advance(Some(&snapshot)).await?;
        }
        Ok(())
    }

    async fn advance(&mut self, end: Option<&Snapshot>) -> anyhow::Result<()> {
        self.applier.gather(&self.layout, &mut self.ledger, end).await?;
        if !self.applier.write(&self.target, &self.layout, &self.types, &mut self.ledger).await? {
            self.applier = Applier::open(self.source, self.slot, &self.ledger).await?;
        }
        if self.clock.elapsed() >= self.next_report {
            lock::check(&self.target).await?;
            let waiting = if self.needs_copy() { "; some rows wait to be copied" } else { "" };
            let remark = format!("{} changes{waiting}", self.applier.changes_count);
            let position = self.ledger.number(&Entry::Position).unwrap_or_default();
            self.lag.report(self.source, position, self.applier.commit_time.as_deref(), &remark).await?;
            self.next_report = self.clock.elapsed() + REPORT_INTERVAL;
        }
        Ok(())
    }

    /// The stream must have been applied exactly up to the source's open snapshot.
    async fn copy_stale(&mut self) -> anyhow::Result<()> {
        self.ledger.save(&self.target).await?;
        let (start, stale) = (self.clock.elapsed(), self.stale().cloned().collect::<Vec<_>>());
        let tables = rows::tables(self.source).await?;
        for slices in stale.chunk_by(|a, b| a.table == b.table) {
            let (name, mut count) = (&slices[0].table, 0);
            let table = tables.iter().find(|table| table.name == *name).context("the source has lost a table")?;
            let is_whole = self.ledger.slices().all(|(slice, version)| slice.table != *name || version.is_none());
            if is_whole {
                (&self.target.client).run(&format!("TRUNCATE {name}")).await?;
            }
            for (done, slice) in slices.iter().enumerate() {
                lock::check(&self.target).await?;
                rows::show_progress(done, slices.len(), count);
                let (entry, version) = (Entry::Slice(slice.clone()), self.layout.versions.get(slice).copied());
                if version.is_some() || !is_whole {
                    let copied = self.copy(table, slice).await;
                    count += copied.with_context(|| format!("cannot copy the rows of {}", printable(name)))?;
                }
                match version {
                    Some(_) => self.ledger.set(entry, version),
                    None => self.ledger.remove(|other| *other == entry),
                }
                self.ledger.save(&self.target).await?;
            }
            let extent = if is_whole { String::new() } else { format!(" in {} of its slices", slices.len()) };
            say(&format!("{}: copied {count} rows{extent}\n", printable(name)));
        }
        self.next_copy = self.after_rest(start, COPY_REST_FACTOR);
        Ok(())
    }

    async fn copy(&self, table: &rows::Table, slice: &Slice) -> anyhow::Result<u64> {
        writes::delete(&self.target, &table.name, &slice.condition).await?;
        table.copy(self.source, &self.target, &slice.condition).await
    }

    fn stale(&self) -> impl Iterator<Item = &Slice> {
        let stale = self.ledger.slices().filter(|(_, version)| version.is_none()).map(|(slice, _)| slice);
        stale.filter(|slice| self.layout.tables.contains_key(&slice.table))
    }

    fn needs_copy(&self) -> bool {
        self.is_outdated || self.stale().next().is_some()
    }

    async fn has_new_layout(&self) -> anyhow::Result<bool> {
        self.source.renew().await?;
        let layout = Layout::read(self.source, self.skip).await?;
        self.source.end().await?;
        Ok(layout.difference(&self.layout).is_some())
    }

    /// The time at which work that has lasted from `start` until now may be done again.
    fn after_rest(&self, start: Duration, factor: u32) -> Duration {
        let now = self.clock.elapsed();
        now + ((now - start) * factor).clamp(REPORT_INTERVAL, REST_MAX)
    }
}
