//! Applies the stream of one slot to the slices that are not stale. A transaction of the target has whole commits of that server, their
//! last position, and the marks of the slices that they have made stale. It also removes the proofs of the changed rows.

use super::super::printable;
use super::super::target::Target;
use super::batch::Batch;
use super::decoding::{self, Change, Message, Value};
use super::layout::{Layout, Relation, Slice};
use super::ledger::{Entry, Ledger};
use super::slot::Slot;
use super::snapshot::Snapshot;
use super::stream::Stream;
use super::tables::Types;
use crate::import::connection::{Connection, SqlError};
use crate::import::say;
use anyhow::{Context, ensure};
use proto::{Clock, SystemClock, TimeRange};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Changes are gathered for this time, which the slots share, or until their text has `BATCH_BYTES`. Within a commit, they are written
/// at twice that size.
const BATCH_TIME: Duration = Duration::from_millis(250);
const BATCH_BYTES: usize = 8 << 20;
/// The classes of SQLSTATEs that blame the rows or the statement, so that a copy may succeed instead.
const REFUSALS: [&str; 6] = ["0A", "21", "22", "23", "42", "54"];
const UNKNOWN: &str = "the source has sent a message that is not understood";

pub struct Applier {
    stream: Stream,
    /// The place of its slot among all, and where the ledger has its position.
    slot: usize,
    entry: Entry,
    batch_time: Duration,
    /// Every commit up to here has been read.
    position: u64,
    /// Of the last commit that has been read, by the source's clock.
    pub commit_time: Option<String>,
    pub changes_count: u64,
    /// A commit has been read in part.
    pub is_within_commit: bool,
    /// By the names of their relations. That of a stale slice is `None`.
    batches: BTreeMap<String, Option<Batch>>,
    batches_bytes: usize,
    /// Where the batches change each table.
    changed: BTreeMap<String, Vec<TimeRange>>,
    /// The slices that the target's open transaction has written to. There is one exactly if there are any.
    written: BTreeSet<Slice>,
}

impl Applier {
    /// Starts at the position that the ledger has.
    pub async fn open(slots: &[Slot<'_>], slot: usize, ledger: &Ledger) -> anyhow::Result<Applier> {
        let entry = slots[slot].entry();
        let position = ledger.number(&entry).context("no position is recorded")?;
        Ok(Applier {
            stream: Stream::open(&slots[slot], position).await?,
            slot,
            entry,
            batch_time: BATCH_TIME / slots.len() as u32,
            position,
            commit_time: None,
            changes_count: 0,
            is_within_commit: false,
            batches: BTreeMap::new(),
            batches_bytes: 0,
            changed: BTreeMap::new(),
            written: BTreeSet::new(),
        })
    }

    pub fn has_reached(&self, end: &Snapshot) -> bool {
        self.position >= end.position
    }

    /// Reads the changes for the next `write`, but none that `end` does not show.
    pub async fn gather(&mut self, layout: &Layout, ledger: &mut Ledger, end: Option<&Snapshot>) -> anyhow::Result<()> {
        let (clock, limit) = (SystemClock::new(), end.map_or(u64::MAX, |end| end.position));
        while self.position < limit && self.batches_bytes < 2 * BATCH_BYTES {
            if !self.is_within_commit && (self.batches_bytes >= BATCH_BYTES || clock.elapsed() >= self.batch_time) {
                break;
            }
            self.stream.fill(self.batch_time).await?;
            let Some(frame) = self.stream.frames.pop_front() else { continue };
            let message = frame.text.as_deref().map(|text| decoding::message(text).context(UNKNOWN)).transpose()?;
            match message {
                None if self.is_within_commit => {}
                None => self.position = frame.position.clamp(self.position, limit),
                Some(Message::Begin { xid }) if end.is_none_or(|end| end.shows(xid)) => self.is_within_commit = true,
                Some(Message::Begin { .. }) => {
                    self.position = limit;
                    self.stream.frames.push_front(frame);
                }
                Some(Message::Commit { time }) => {
                    ensure!(
                        self.position < frame.position && frame.position <= limit,
                        "the source's stream contradicts its snapshot, so this import must be abandoned"
                    );
                    (self.position, self.is_within_commit) = (frame.position, false);
                    self.commit_time = Some(time.to_owned());
                }
                Some(Message::Change { relations, action }) => {
                    ensure!(self.is_within_commit, UNKNOWN);
                    relations.into_iter().for_each(|name| self.add(name, action, layout, ledger));
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, name: &str, action: &str, layout: &Layout, ledger: &mut Ledger) {
        // If an unknown relation matters, it is in the next layout, and is copied then.
        let Some(relation) = layout.relations[self.slot].get(name) else { return };
        self.changes_count += 1;
        self.batches_bytes += action.len();
        let entry = || Entry::Slice(relation.slice.clone());
        if !self.batches.contains_key(name) {
            self.batches.insert(name.to_owned(), ledger.number(&entry()).map(|_| Batch::default()));
        }
        let Some(Some(batch)) = self.batches.get_mut(name) else { return };
        let change = decoding::change(action, &relation.columns).filter(|_| !relation.is_compressed);
        if let Some(change) = &change {
            let ranges = places(change, relation, layout);
            match self.changed.get_mut(&relation.slice.table) {
                Some(known) => known.extend(ranges.into_iter().flatten()),
                None => _ = self.changed.insert(relation.slice.table.clone(), ranges.into_iter().flatten().collect()),
            }
        }
        if change.and_then(|change| batch.add(change, relation)).is_none() {
            self.batches.insert(name.to_owned(), None);
            ledger.set(entry(), None);
        }
    }

    /// A table whose changes have been gathered.
    pub fn changed_table<'a>(&self, layout: &'a Layout) -> Option<&'a String> {
        self.batches.keys().next().map(|name| &layout.relations[self.slot][name].slice.table)
    }

    /// Writes what has been gathered, and commits unless that ends within a commit.
    ///
    /// Returns `false` if the target has refused rows. It has then rolled back and marked their slices as stale, and a new applier
    /// must read the other changes again.
    pub async fn write(
        &mut self,
        target: &Target,
        layout: &Layout,
        types: &Types,
        ledger: &mut Ledger,
    ) -> anyhow::Result<bool> {
        let Err(error) = self.try_write(target, layout, types, ledger).await else { return Ok(true) };
        let Some(slice) = self.written.first().filter(|_| SqlError::is_among(&error, &REFUSALS)) else {
            return Err(error);
        };
        say(&format!("{}: changes were refused: {}\n", printable(&slice.table), printable(&format!("{error:#}"))));
        target.recover().await?;
        *ledger = Ledger::read(target).await?;
        ledger.mark_stale(|slice, _| self.written.contains(slice));
        ledger.save(target).await?;
        Ok(false)
    }

    /// After an error, `written` has the slices that may have caused it.
    async fn try_write(
        &mut self,
        target: &Target,
        layout: &Layout,
        types: &Types,
        ledger: &mut Ledger,
    ) -> anyhow::Result<()> {
        self.batches_bytes = 0;
        for (table, ranges) in std::mem::take(&mut self.changed) {
            ledger.forget_proofs(&table, &ranges.into_iter().collect());
        }
        for (name, batch) in std::mem::take(&mut self.batches) {
            let relation = &layout.relations[self.slot][&name];
            let slice = &relation.slice;
            let Some(batch) = batch.filter(|_| ledger.number(&Entry::Slice(slice.clone())).is_some()) else { continue };
            if self.written.is_empty() {
                (&target.client).run("BEGIN").await?;
            }
            self.written.insert(slice.clone());
            let outcome = batch.write(target, relation, &types[&slice.table]).await;
            outcome.inspect_err(|_| self.written.retain(|other| other == slice))?;
        }
        if !self.is_within_commit {
            ledger.set(self.entry.clone(), Some(self.position));
            match self.written.is_empty() {
                true => ledger.save(target).await?,
                false => ledger.commit(target).await?,
            }
            self.written.clear();
            self.stream.confirm(self.position);
        }
        Ok(())
    }
}

/// The values of the table's range column in the old and in the new row. If the stream lacks the old one, the audit finds it.
fn places(change: &Change, relation: &Relation, layout: &Layout) -> [Option<TimeRange>; 2] {
    let column = layout.tables.get(&relation.slice.table).and_then(|table| table.range_column.as_ref());
    let at = column.and_then(|column| relation.columns.iter().position(|own| own.name == column.name));
    let Some((column, at)) = column.zip(at) else { return [Some(TimeRange::ALL), None] };
    let (old, new): (Option<&Vec<Value>>, Option<&Vec<Value>>) = match change {
        Change::Insert(new) => (None, Some(new)),
        Change::Update(old, new) => (old.as_ref(), Some(new)),
        Change::Delete(old) => (Some(old), None),
    };
    let old = old.and_then(|row| row[at].text()).map(|text| column.point(Some(text)));
    [old, new.map(|row| column.point(row[at].text()))]
}
