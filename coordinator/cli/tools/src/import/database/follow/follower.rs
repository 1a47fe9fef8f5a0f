//! Alternates between applying the streams and rounds, which copy the stale slices and compare what has changed.

use super::super::contents::Comparison;
use super::super::digest::Digest;
use super::super::range_column::extents;
use super::super::source::SourceDatabase;
use super::super::target::Target;
use super::super::{printable, rows, writes};
use super::applier::Applier;
use super::buckets::{self, Round};
use super::lag::Lag;
use super::layout::{Layout, Slice};
use super::ledger::{Entry, Ledger};
use super::lock;
use super::proofs::{self, Prover};
use super::slot::Slot;
use super::snapshot::{self, Patience, Snapshot};
use super::tables::{self, Types};
use crate::import::connection::{Connection, SqlError};
use crate::import::say;
use anyhow::{Context, bail, ensure};
use proto::{Clock, SqlState, SystemClock, TimeRanges};
use std::collections::BTreeMap;
use std::time::Duration;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The source gets a rest after a copy, and after a reading of its layout, of so many times their duration.
const COPY_REST_FACTOR: u32 = 3;
const LAYOUT_REST_FACTOR: u32 = 20;
const REST_MAX: Duration = Duration::from_secs(60);
/// The same after a comparison. This rest has no upper limit, because some tables must be read whole each time.
const PROOF_REST_FACTOR: u32 = 10;
const PROOF_REST_MIN: Duration = Duration::from_secs(5);
/// Well within the time for which the target keeps its changes.
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);

pub struct Follower<'a> {
    source: &'a SourceDatabase,
    pub target: Target,
    slots: &'a [Slot<'a>],
    skip: &'a [String],
    ledger: Ledger,
    layout: Layout,
    types: Types,
    /// One for each slot. They take turns, and each writes whole commits in its turn.
    appliers: Vec<Applier>,
    /// The source's layout is no longer `layout`.
    is_outdated: bool,
    /// How many changes had been read at the last comparison, and how long that took.
    last_proof: Option<(u64, Duration)>,
    lag: Lag,
    clock: SystemClock,
    next_report: Duration,
    next_copy: Duration,
    next_proof: Duration,
    next_audit: Duration,
}

impl<'a> Follower<'a> {
    pub async fn open(
        slots: &'a [Slot<'a>],
        target: Target,
        skip: &'a [String],
        ledger: Ledger,
    ) -> anyhow::Result<Follower<'a>> {
        let mut appliers = Vec::new();
        for at in 0..slots.len() {
            appliers.push(Applier::open(slots, at, &ledger).await?);
        }
        Ok(Follower {
            source: slots[0].server,
            target,
            slots,
            skip,
            ledger,
            layout: Layout::default(),
            types: Types::new(),
            appliers,
            is_outdated: false,
            last_proof: None,
            lag: Lag::default(),
            clock: SystemClock::new(),
            next_report: REPORT_INTERVAL,
            next_copy: Duration::ZERO,
            next_proof: Duration::ZERO,
            next_audit: AUDIT_INTERVAL,
        })
    }

    /// Closes the streams.
    pub fn close(self) -> (Target, Ledger) {
        (self.target, self.ledger)
    }

    /// Ends only with an error.
    pub async fn follow(&mut self) -> anyhow::Result<()> {
        let mut patience = Patience::Endless;
        loop {
            match snapshot::take(self.slots, patience).await {
                Ok(snapshots) => self.run_round(&snapshots).await?,
                Err(error) if snapshot::has_given_up(&error) => self.next_proof = self.clock.elapsed() + PROOF_REST_MIN,
                Err(error) => return Err(error),
            }
            snapshot::end(self.slots).await?;
            patience = self.apply_until_round().await?;
        }
    }

    /// Brings the last changes, and records all rows as complete. The source's session is left at a snapshot with the same rows.
    ///
    /// # Errors
    /// If rows or definitions differ, or the source is still being written to. It can then be followed further.
    pub async fn complete(&mut self) -> anyhow::Result<()> {
        self.catch_up(&snapshot::take(self.slots, Patience::Endless).await?).await?;
        tables::check_definitions(self.source, &mut self.target, &self.ledger).await?;
        for relation in self.layout.relations.iter().flat_map(|all| all.values()).filter(|it| !it.is_logged) {
            self.ledger.set(Entry::Slice(relation.slice.clone()), None);
        }
        for (name, _) in self.layout.tables.iter().filter(|(_, table)| table.prints_definitions) {
            self.ledger.forget_proofs(name, &TimeRanges::all());
        }
        self.copy_stale().await?;
        self.check_still().await?;
        let compared = self.prove().await?;
        let filled =
            buckets::update(self.source, &mut self.target, &self.layout, &mut self.ledger, Round::Last).await?;
        self.check_still().await?;
        buckets::check_still(self.source, &self.ledger, &filled).await?;
        (&self.target.client).run("BEGIN").await?;
        for name in self.layout.tables.keys() {
            let (shown, mut total) = (printable(name), Digest::default());
            ensure!(proofs::missing(&self.ledger, name).is_empty(), "somebody else writes to {shown} here");
            self.ledger.proofs(name).for_each(|(_, digest)| total.add(digest));
            let count = compared.get(name).copied().unwrap_or_default();
            say(&format!("{shown}: {} rows; {count} were compared now\n", total.rows_count));
            self.target.note(&rows::all_of(name), Some(total.sum)).await?;
        }
        for aggregate in &filled {
            self.target.note(&aggregate.done(false), None).await?;
        }
        // From now on the aggregates are the user's.
        self.ledger.remove(|entry| entry.aggregate().is_some());
        self.ledger.set(Entry::Finished, None);
        self.ledger.commit(&self.target).await?;
        self.target.read_notes().await
    }

    /// Takes a new snapshot, and names a table that has changed since the last one. It applies nothing.
    pub async fn later_write(&mut self) -> anyhow::Result<Option<String>> {
        let snapshots = snapshot::take(self.slots, Patience::Endless).await?;
        for (applier, snapshot) in self.appliers.iter_mut().zip(&snapshots) {
            while !applier.has_reached(snapshot) {
                applier.gather(&self.layout, &mut self.ledger, Some(snapshot)).await?;
                if let Some(name) = applier.changed_table(&self.layout) {
                    return Ok(Some(printable(name)));
                }
            }
        }
        let layout = Layout::read(self.slots, self.skip).await?;
        Ok(layout.difference(&self.layout).map(|name| printable(name)))
    }

    /// Goes on at a new snapshot, up to which the streams have nothing to apply.
    async fn check_still(&mut self) -> anyhow::Result<()> {
        match self.later_write().await? {
            Some(table) => bail!("{table} is still being written to at the source; stop its writers first"),
            None => Ok(()),
        }
    }

    async fn run_round(&mut self, snapshots: &[Snapshot]) -> anyhow::Result<()> {
        self.catch_up(snapshots).await?;
        let mut outcome = self.copy_stale().await;
        if outcome.is_ok() && self.clock.elapsed() >= self.next_proof {
            outcome = self.prepare_finish().await;
        }
        let Err(error) = outcome else { return Ok(()) };
        // A lock on a data node or DDL after the snapshot can make a round fail, which the next one then makes up for.
        if SqlError::code_of(&error) == Some(SqlState::LOCK_NOT_AVAILABLE) {
            say(&format!("trying again: {}\n", printable(&format!("{error:#}"))));
        } else if error.is::<lock::Replaced>() || !self.has_new_layout().await.unwrap_or(false) {
            return Err(error);
        }
        self.is_outdated = true;
        self.target.recover().await
    }

    async fn prepare_finish(&mut self) -> anyhow::Result<()> {
        let start = self.clock.elapsed();
        self.prove().await?;
        buckets::update(self.source, &mut self.target, &self.layout, &mut self.ledger, Round::Following).await?;
        let (now, before) = (self.clock.elapsed(), self.last_proof.map(|(_, duration)| duration));
        if before.is_none() {
            say("all rows are compared; --finish reads only what changes from now on\n");
        }
        // One long comparison, such as the first, does not put off the next.
        let rest = before.unwrap_or_default().min(now - start) * PROOF_REST_FACTOR;
        (self.next_proof, self.last_proof) =
            (now + rest.max(PROOF_REST_MIN), Some((self.changes_count(), now - start)));
        Ok(())
    }

    /// Applies the streams until a round is due. One that only compares is not worth a long wait for its snapshot.
    async fn apply_until_round(&mut self) -> anyhow::Result<Patience> {
        let (mut next_look, mut turn) = (self.clock.elapsed() + REPORT_INTERVAL, 0);
        loop {
            self.advance(turn, None).await?;
            if self.appliers[turn].is_within_commit {
                continue;
            }
            turn = (turn + 1) % self.appliers.len();
            self.audit_if_due().await?;
            let now = self.clock.elapsed();
            if now >= next_look && !self.is_outdated {
                self.is_outdated = self.has_new_layout().await?;
                next_look = self.after_rest(now, LAYOUT_REST_FACTOR);
            }
            if self.needs_copy() {
                if now >= self.next_copy {
                    return Ok(Patience::Endless);
                }
            } else if now >= self.next_proof && self.needs_proof() {
                return Ok(Patience::Short);
            }
        }
    }

    /// Adopts the layout of the snapshots, and applies the streams up to them.
    async fn catch_up(&mut self, snapshots: &[Snapshot]) -> anyhow::Result<()> {
        let layout = Layout::read(self.slots, self.skip).await?;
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
        for (at, snapshot) in snapshots.iter().enumerate() {
            while !self.appliers[at].has_reached(snapshot) {
                self.advance(at, Some(snapshot)).await?;
            }
        }
        Ok(())
    }

    async fn advance(&mut self, at: usize, end: Option<&Snapshot>) -> anyhow::Result<()> {
        self.appliers[at].gather(&self.layout, &mut self.ledger, end).await?;
        if !self.appliers[at].write(&self.target, &self.layout, &self.types, &mut self.ledger).await? {
            self.appliers[at] = Applier::open(self.slots, at, &self.ledger).await?;
        }
        if self.clock.elapsed() >= self.next_report {
            lock::check(&self.target).await?;
            let waiting = if self.needs_copy() { "; some rows wait to be copied" } else { "" };
            let remark = format!("{} changes{waiting}", self.changes_count());
            let progress = self.slots.iter().zip(&self.appliers).map(|(slot, applier)| {
                (slot.server, self.ledger.number(&slot.entry()).unwrap_or_default(), applier.commit_time.as_deref())
            });
            let progress = progress.collect::<Vec<_>>();
            self.lag.report(&progress, &remark).await?;
            self.next_report = self.clock.elapsed() + REPORT_INTERVAL;
        }
        Ok(())
    }

    /// The streams must have been applied exactly up to the source's open snapshot.
    async fn copy_stale(&mut self) -> anyhow::Result<()> {
        self.ledger.save(&self.target).await?;
        let (start, stale) = (self.clock.elapsed(), self.stale().cloned().collect::<Vec<_>>());
        let tables = rows::tables(self.source).await?;
        for slices in stale.chunk_by(|a, b| a.table == b.table) {
            let (name, mut count) = (&slices[0].table, 0);
            let table = tables.iter().find(|table| table.name == *name).context("the source has lost a table")?;
            let is_whole = self.ledger.slices().all(|(slice, version)| slice.table != *name || version.is_none());
            if is_whole {
                self.ledger.forget_proofs(name, &TimeRanges::all());
                (&self.target.client).run(&format!("TRUNCATE {name}")).await?;
            }
            for (done, slice) in slices.iter().enumerate() {
                lock::check(&self.target).await?;
                self.audit_if_due().await?;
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

    /// Forgets the proofs of the source's rows in the slice. The audit finds those of the rows that were here.
    async fn copy(&mut self, table: &rows::Table, slice: &Slice) -> anyhow::Result<u64> {
        if self.ledger.proofs(&table.name).next().is_some() {
            let rows = format!("({}) AS rows", table.at_source("*", &slice.condition));
            let column = proofs::range_column(&self.layout, &self.types, &table.name);
            let found = extents(&self.source.client, &rows, column, &[]).await.context("the source")?;
            self.ledger.forget_proofs(&table.name, &found.iter().map(|extent| extent.range).collect());
        }
        writes::delete(&self.target, &table.name, &slice.condition).await?;
        table.copy(self.source, &self.target, &slice.condition).await
    }

    /// Compares all rows that lack a proof, and copies those again that differ. Returns how many it has read of each table. No slice
    /// may be stale, and the streams must have been applied exactly up to the source's open snapshot.
    async fn prove(&mut self) -> anyhow::Result<BTreeMap<String, u64>> {
        let (mut tables, mut counts) = (rows::tables(self.source).await?, BTreeMap::<String, u64>::new());
        tables.retain(|table| self.layout.tables.contains_key(&table.name));
        for is_repeated in [false, true] {
            self.audit().await?;
            for table in &tables {
                let column = proofs::range_column(&self.layout, &self.types, &table.name);
                let (name, mut prover) = (printable(&table.name), Prover::new(table, column, &self.ledger));
                while prover.advance(self.source, &self.target, &mut self.ledger).await? {
                    lock::check(&self.target).await?;
                    self.audit_if_due().await?;
                }
                *counts.entry(table.name.clone()).or_default() += prover.rows_count;
                let differing = prover.differing();
                let Some(first) = differing.first() else { continue };
                if is_repeated {
                    let comparison = Comparison::new(self.source, &self.target, table).await?;
                    bail!("{name}: {}", printable(&comparison.explain(&first.condition).await?));
                }
                let [theirs, ours] = prover.differing_counts;
                say(&format!("{name}: its {ours} rows differ from the {theirs} at the source\n"));
                for slice in differing {
                    self.ledger.set(Entry::Slice(slice), None);
                }
            }
            if self.stale().next().is_none() {
                break;
            }
            self.copy_stale().await?;
        }
        Ok(counts)
    }

    async fn audit(&mut self) -> anyhow::Result<()> {
        proofs::audit(&self.target, &self.layout, &self.types, &mut self.ledger).await?;
        self.next_audit = self.clock.elapsed() + AUDIT_INTERVAL;
        Ok(())
    }

    async fn audit_if_due(&mut self) -> anyhow::Result<()> {
        if self.clock.elapsed() >= self.next_audit { self.audit().await } else { Ok(()) }
    }

    fn stale(&self) -> impl Iterator<Item = &Slice> {
        let stale = self.ledger.slices().filter(|(_, version)| version.is_none()).map(|(slice, _)| slice);
        stale.filter(|slice| self.layout.tables.contains_key(&slice.table))
    }

    fn needs_copy(&self) -> bool {
        self.is_outdated || self.stale().next().is_some()
    }

    fn needs_proof(&self) -> bool {
        self.last_proof.is_none_or(|(count, _)| count != self.changes_count())
            || self.layout.tables.keys().any(|table| !proofs::missing(&self.ledger, table).is_empty())
    }

    fn changes_count(&self) -> u64 {
        self.appliers.iter().map(|applier| applier.changes_count).sum()
    }

    async fn has_new_layout(&self) -> anyhow::Result<bool> {
        for slot in self.slots {
            slot.server.renew().await.with_context(|| slot.place())?;
        }
        let layout = Layout::read(self.slots, self.skip).await?;
        snapshot::end(self.slots).await?;
        Ok(layout.difference(&self.layout).is_some())
    }

    /// The time at which work that has lasted from `start` until now may be done again.
    fn after_rest(&self, start: Duration, factor: u32) -> Duration {
        let now = self.clock.elapsed();
        now + ((now - start) * factor).clamp(REPORT_INTERVAL, REST_MAX)
    }
}
