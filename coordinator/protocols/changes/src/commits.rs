//! From the sorted versions of a window to the messages of its commits.
//!
//! The order of a commit's statements is not known. It is sent as truncates, deletes, updates, the rows that it has inserted and
//! deleted again, and then inserts. In that order, no change collides with a row that the same commit has removed. Updates can still
//! collide in another unique column: with each other, as in a swap, or with a row that comes and goes. They are then sent as
//! deletes and inserts.

use crate::conversation::{Block, Conversation};
use crate::plugin::{Action, Change, Plugin};
use crate::records::{Records, record};
use crate::versions::{Kind, Layout, Version};
use bytes::{Buf, BufMut};
use gateway::{OwnedSlot, Window};
use proto::{CommitSeq, Lsn, Result, TableId};
use resources::Spool;
use std::collections::{BTreeMap, BTreeSet};

/// The last description of each table that the client has got.
pub type Described = BTreeMap<TableId, Vec<Vec<u8>>>;

/// All that a window has changed. Tables are named by their places in `layouts`.
pub struct Changes {
    pub layouts: Vec<Layout>,
    /// By the window's first commit.
    pub truncated: Vec<usize>,
    /// Sorted.
    pub versions: Spool,
    pub has_removals: bool,
}

/// Where the messages of a window go.
pub struct Destination<'a> {
    pub slot: &'a OwnedSlot,
    pub window: &'a Window,
    pub plugin: &'a Plugin,
    pub conversation: &'a Conversation<'a>,
    pub described: &'a mut Described,
    /// Whether the client may still read the tables.
    pub check: &'a (dyn Fn() -> Result<()> + Sync),
}

pub async fn send(changes: &Changes, to: Destination<'_>) -> Result<()> {
    let mut writer = Writer {
        changes,
        commit: to.window.truncated.first().map_or(to.window.after, |(commit, _)| *commit),
        changes_count: 0,
        block: to.conversation.block(),
        is_described: vec![false; changes.layouts.len()],
        updates: Records::new(&changes.versions),
        transient: Records::new(&changes.versions),
        inserts: Records::new(&changes.versions),
        unique_updates: BTreeMap::new(),
        with_transient: BTreeSet::new(),
        to,
    };
    writer.truncate();
    let (mut batches, mut history) = (changes.versions.batches(), RowHistory::default());
    while let Some(batch) = batches.next().await? {
        for row in 0..batch.num_rows() {
            if writer.block.is_full() {
                writer.flush().await?;
            }
            let (key, value) = record(&batch, row);
            let version = Version::of(key, value);
            if history.row().is_some_and(|row| row != version.row) {
                writer.end_row(&std::mem::take(&mut history))?;
            }
            if version.commit != writer.commit {
                assert!(
                    writer.commit < version.commit && version.commit <= writer.to.window.until,
                    "commits are in order"
                );
                writer.end_commit().await?;
                writer.commit = version.commit;
            }
            let pairs = changes.has_removals && changes.layouts[version.table].pairs(version.commit);
            if !pairs || !history.keep(version.kind, key, value) {
                writer.unpaired(&version)?;
            }
        }
        tokio::task::yield_now().await;
    }
    writer.end_row(&history)?;
    writer.end_commit().await?;
    writer.flush().await
}

struct Writer<'a, 'b> {
    changes: &'a Changes,
    to: Destination<'b>,
    commit: CommitSeq,
    /// Those of `commit` that have been written. A commit without any is not sent.
    changes_count: u64,
    block: Block,
    is_described: Vec<bool>,
    /// The updates that wait for the end of the commit, as [`Update`] has them.
    updates: Records,
    /// The messages that wait for the end of the commit, each with its table as the key.
    transient: Records,
    inserts: Records,
    /// How many updates of each table have changed another unique column.
    unique_updates: BTreeMap<usize, u64>,
    /// The tables whose rows in `transient` have other unique columns.
    with_transient: BTreeSet<usize>,
}

/// The key and the value of a version's record.
type Record = (Vec<u8>, Vec<u8>);

/// The versions of one commit that have the same key.
#[derive(Default)]
struct RowHistory {
    old: Option<Record>,
    new: Option<Record>,
    /// One of those that the row has passed through.
    between: Option<Record>,
    between_count: u64,
}

impl RowHistory {
    fn row(&self) -> Option<&[u8]> {
        version_of(&self.old).or_else(|| version_of(&self.new)).map(|version| version.row)
    }

    /// `false` for a transient version of a row that exists neither before nor after the commit.
    fn keep(&mut self, kind: Kind, key: &[u8], value: &[u8]) -> bool {
        let place = match kind {
            Kind::Removed => &mut self.old,
            Kind::Added => &mut self.new,
            Kind::Transient if self.old.is_none() && self.new.is_none() => return false,
            Kind::Transient => {
                self.between_count += 1;
                self.between.get_or_insert_with(|| (key.to_vec(), value.to_vec()));
                return true;
            }
        };
        // The commit may have added the key to the table after it removed duplicates.
        let is_first = place.is_none();
        place.get_or_insert_with(|| (key.to_vec(), value.to_vec()));
        is_first
    }
}

fn version_of(record: &Option<Record>) -> Option<Version<'_>> {
    record.as_ref().map(|(key, value)| Version::of(key, value))
}

/// What is sent for an update. A row that enters or leaves the row filter is inserted or deleted.
fn change_between<'a>(old: &Version<'a>, new: &Version<'a>) -> Option<Change<'a>> {
    match (old.is_published_for(Action::Update), new.is_published_for(Action::Update)) {
        (true, true) => Some(Change::Update { old: old.old, new: new.new }),
        (true, false) => Some(Change::Delete(old.old)),
        (false, true) => Some(Change::Insert(new.new)),
        (false, false) => None,
    }
}

/// An update that may yet have to be sent as a delete and an insert.
struct Update<'a> {
    table: usize,
    changes_unique: bool,
    old: &'a [u8],
    new: &'a [u8],
}

impl<'a> Update<'a> {
    fn push(&self, queue: &mut Records) -> Result<()> {
        queue.push(
            &[&(self.table as u32).to_be_bytes()[..], &[u8::from(self.changes_unique)], self.old].concat(),
            self.new,
        )
    }

    fn of((mut key, new): (&'a [u8], &'a [u8])) -> Update<'a> {
        let (table, changes_unique) = (key.get_u32() as usize, key.get_u8() == 1);
        Update { table, changes_unique, old: key, new }
    }
}

impl Writer<'_, '_> {
    fn truncate(&mut self) {
        let (changes, plugin) = (self.changes, self.to.plugin);
        let relations = changes.truncated.iter().map(|table| &changes.layouts[*table].relation).collect::<Vec<_>>();
        if !relations.is_empty() {
            self.write(&changes.truncated, |out| plugin.truncate(&relations, out));
        }
    }

    /// The order of several versions in between is not known, so they are left out.
    fn end_row(&mut self, history: &RowHistory) -> Result<()> {
        let between = version_of(&history.between).filter(|_| history.between_count == 1);
        match (version_of(&history.old), between, version_of(&history.new)) {
            (Some(old), _, Some(new)) => self.update(&old, &new),
            (Some(old), Some(last), None) if last.unique == old.unique => {
                let delete = last.is_published_for(Action::Delete).then_some(Change::Delete(last.old));
                for change in change_between(&old, &last).into_iter().chain(delete) {
                    self.write_change(old.table, change);
                }
                Ok(())
            }
            (None, Some(first), Some(new)) if first.unique == new.unique => {
                let insert = first.is_published_for(Action::Insert).then_some(Change::Insert(first.new));
                insert
                    .into_iter()
                    .chain(change_between(&first, &new))
                    .try_for_each(|change| self.add_last(new.table, change))
            }
            (Some(only), _, None) | (None, _, Some(only)) => self.unpaired(&only),
            (None, _, None) => Ok(()),
        }
    }

    fn unpaired(&mut self, version: &Version<'_>) -> Result<()> {
        let (table, insert, delete) = (version.table, Change::Insert(version.new), Change::Delete(version.old));
        match version.kind {
            Kind::Added if version.is_published_for(Action::Insert) => self.add_last(table, insert)?,
            Kind::Removed if version.is_published_for(Action::Delete) => self.write_change(table, delete),
            Kind::Added | Kind::Removed => {}
            Kind::Transient => {
                for (action, change) in [(Action::Insert, insert), (Action::Delete, delete)] {
                    if version.is_published_for(action) {
                        let message = self.message(table, change);
                        self.transient.push(&(table as u32).to_be_bytes(), &message)?;
                        self.with_transient.extend((!version.unique.is_empty()).then_some(table));
                    }
                }
            }
        }
        Ok(())
    }

    fn update(&mut self, old: &Version<'_>, new: &Version<'_>) -> Result<()> {
        let (table, changes_unique) = (old.table, old.unique != new.unique);
        match change_between(old, new) {
            Some(Change::Update { old, new }) => {
                *self.unique_updates.entry(table).or_default() += u64::from(changes_unique);
                Update { table, changes_unique, old, new }.push(&mut self.updates)?;
            }
            Some(delete @ Change::Delete(_)) => self.write_change(table, delete),
            Some(insert @ Change::Insert(_)) => self.add_last(table, insert)?,
            None => {}
        }
        Ok(())
    }

    fn may_collide(&self, update: &Update<'_>) -> bool {
        self.with_transient.contains(&update.table) || (update.changes_unique && self.unique_updates[&update.table] > 1)
    }

    /// Adds a change that must follow all removals of the commit.
    fn add_last(&mut self, table: usize, change: Change<'_>) -> Result<()> {
        if !self.changes.has_removals {
            self.write_change(table, change);
            return Ok(());
        }
        let message = self.message(table, change);
        self.inserts.push(&(table as u32).to_be_bytes(), &message)
    }

    fn message(&self, table: usize, change: Change<'_>) -> Vec<u8> {
        let mut message = Vec::new();
        self.to.plugin.change(&self.changes.layouts[table].relation, change, &mut message);
        message
    }

    fn write_change(&mut self, table: usize, change: Change<'_>) {
        let (changes, plugin) = (self.changes, self.to.plugin);
        self.write(&[table], |out| plugin.change(&changes.layouts[table].relation, change, out));
    }

    /// Writes the deletes of the updates that may collide, and then the other updates.
    async fn write_updates(&mut self) -> Result<()> {
        let updates = self.updates.take()?;
        let any_collides = !self.with_transient.is_empty() || self.unique_updates.values().any(|count| *count > 1);
        for collides in [true, false] {
            if collides && !any_collides {
                continue;
            }
            let mut batches = updates.batches();
            while let Some(batch) = batches.next().await? {
                for row in 0..batch.num_rows() {
                    let update = Update::of(record(&batch, row));
                    let Update { table, old, new, .. } = update;
                    match (collides, self.may_collide(&update)) {
                        (true, true) => {
                            self.write_change(table, Change::Delete(old));
                            self.add_last(table, Change::Insert(new))?;
                        }
                        (false, false) => self.write_change(table, Change::Update { old, new }),
                        _ => {}
                    }
                }
                if self.block.is_full() {
                    self.flush().await?;
                }
            }
        }
        self.unique_updates.clear();
        self.with_transient.clear();
        Ok(())
    }

    async fn end_commit(&mut self) -> Result<()> {
        self.write_updates().await?;
        let queues = [self.transient.take()?, self.inserts.take()?];
        for queue in queues {
            let mut batches = queue.batches();
            while let Some(batch) = batches.next().await? {
                for row in 0..batch.num_rows() {
                    let (mut table, message) = record(&batch, row);
                    self.write(&[table.get_u32() as usize], |out| out.put_slice(message));
                }
                if self.block.is_full() {
                    self.flush().await?;
                }
            }
        }
        if std::mem::take(&mut self.changes_count) > 0 {
            let (window, plugin, commit) = (self.to.window, self.to.plugin, self.commit);
            self.to.slot.commit(window, commit)?;
            self.block.push(window.positions.end(commit), |out| plugin.commit(window, commit, out));
        }
        Ok(())
    }

    /// Writes a change of these tables, after what must come before it.
    fn write(&mut self, tables: &[usize], message: impl FnOnce(&mut Vec<u8>)) {
        let (window, plugin, commit) = (self.to.window, self.to.plugin, self.commit);
        if self.changes_count == 0 {
            self.block.push(window.positions.begin(commit), |out| plugin.begin(window, commit, out));
        }
        for table in tables {
            let relation = &self.changes.layouts[*table].relation;
            let is_first = !std::mem::replace(&mut self.is_described[*table], true);
            if is_first && self.to.described.get(&relation.id) != Some(&relation.description) {
                relation.description.iter().for_each(|message| self.block.push(Lsn(0), |out| out.put_slice(message)));
                self.to.described.insert(relation.id, relation.description.clone());
            }
        }
        self.block.push(window.change_lsn(commit, self.changes_count), message);
        self.changes_count += 1;
    }

    async fn flush(&mut self) -> Result<()> {
        (self.to.check)()?;
        let conversation = self.to.conversation;
        conversation.send(std::mem::replace(&mut self.block, conversation.block())).await;
        Ok(())
    }
}
