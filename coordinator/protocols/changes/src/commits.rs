//! From the sorted versions of a window to the messages of its commits.
//!
//! A commit is sent as its net effect: truncates, deletes, updates and then inserts. In that order, no change collides with a row that
//! the same commit has removed. Two updates of a unique column can still collide, as in a swap. So if a commit has several of them
//! in one table, each is sent as a delete and an insert.

use crate::conversation::{Block, Conversation};
use crate::plugin::{Action, Change, Plugin};
use crate::records::{Records, record};
use crate::versions::{Layout, Version};
use bytes::{Buf, BufMut};
use gateway::{OwnedSlot, Window};
use proto::{CommitSeq, Lsn, Result, TableId};
use resources::Spool;
use std::collections::BTreeMap;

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
        inserts: Records::new(&changes.versions),
        collisions: Collisions::None,
        to,
    };
    writer.truncate();
    // A removed version waits here for the next record, which may be its successor.
    let (mut batches, mut removed) = (changes.versions.batches(), None::<(Vec<u8>, Vec<u8>)>);
    while let Some(batch) = batches.next().await? {
        for row in 0..batch.num_rows() {
            if writer.block.is_full() {
                writer.flush().await?;
            }
            let (key, value) = record(&batch, row);
            let version = Version::of(key, value);
            if let Some((key, value)) = removed.take() {
                let old = Version::of(&key, &value);
                if version.is_added && old.row == version.row && changes.layouts[old.table].has_key {
                    writer.update(&old, &version)?;
                    continue;
                }
                writer.unpaired(&old)?;
            }
            if version.commit != writer.commit {
                assert!(
                    writer.commit < version.commit && version.commit <= writer.to.window.until,
                    "commits are in order"
                );
                writer.end_commit().await?;
                writer.commit = version.commit;
            }
            match version.is_added {
                true => writer.unpaired(&version)?,
                false => removed = Some((key.to_vec(), value.to_vec())),
            }
        }
        tokio::task::yield_now().await;
    }
    if let Some((key, value)) = removed {
        writer.unpaired(&Version::of(&key, &value))?;
    }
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
    /// The messages that wait for the end of the commit, each with its table as the key.
    updates: Records,
    inserts: Records,
    collisions: Collisions,
}

/// The commit's updates of unique columns, in the last table that had any.
enum Collisions {
    None,
    One { table: usize, old: Vec<u8>, new: Vec<u8> },
    Several { table: usize },
}

impl Writer<'_, '_> {
    fn truncate(&mut self) {
        let (changes, plugin) = (self.changes, self.to.plugin);
        let relations = changes.truncated.iter().map(|table| &changes.layouts[*table].relation).collect::<Vec<_>>();
        if !relations.is_empty() {
            self.write(&changes.truncated, |out| plugin.truncate(&relations, out));
        }
    }

    fn unpaired(&mut self, version: &Version<'_>) -> Result<()> {
        let (action, change) = match version.is_added {
            true => (Action::Insert, Change::Insert(version.tuple)),
            false => (Action::Delete, Change::Delete(version.tuple)),
        };
        if version.is_published_for(action) { self.add(version.table, change) } else { Ok(()) }
    }

    /// A row that enters or leaves the row filter is inserted or deleted.
    fn update(&mut self, old: &Version<'_>, new: &Version<'_>) -> Result<()> {
        match (old.is_published_for(Action::Update), new.is_published_for(Action::Update)) {
            (true, true) if old.unique != new.unique => self.update_unique(old.table, old.tuple, new.tuple),
            (true, true) => self.add(old.table, Change::Update { old: old.tuple, new: new.tuple }),
            (true, false) => self.add(old.table, Change::Delete(old.tuple)),
            (false, true) => self.add(old.table, Change::Insert(new.tuple)),
            (false, false) => Ok(()),
        }
    }

    fn update_unique(&mut self, own: usize, old: &[u8], new: &[u8]) -> Result<()> {
        match std::mem::replace(&mut self.collisions, Collisions::Several { table: own }) {
            Collisions::Several { table } if table == own => {}
            Collisions::One { table, old, new } if table == own => self.replace(table, &old, &new)?,
            earlier => {
                self.collisions = Collisions::One { table: own, old: old.to_vec(), new: new.to_vec() };
                return self.settle(earlier);
            }
        }
        self.replace(own, old, new)
    }

    /// An update that has remained the only one of its kind stays an update.
    fn settle(&mut self, collisions: Collisions) -> Result<()> {
        let Collisions::One { table, old, new } = collisions else { return Ok(()) };
        self.add(table, Change::Update { old: &old, new: &new })
    }

    fn replace(&mut self, table: usize, old: &[u8], new: &[u8]) -> Result<()> {
        self.add(table, Change::Delete(old))?;
        self.add(table, Change::Insert(new))
    }

    fn add(&mut self, table: usize, change: Change<'_>) -> Result<()> {
        let (changes, plugin) = (self.changes, self.to.plugin);
        let relation = &changes.layouts[table].relation;
        let queue = match change {
            Change::Update { .. } => &mut self.updates,
            Change::Insert(_) if changes.has_removals => &mut self.inserts,
            Change::Insert(_) | Change::Delete(_) => {
                self.write(&[table], |out| plugin.change(relation, change, out));
                return Ok(());
            }
        };
        let mut message = Vec::new();
        plugin.change(relation, change, &mut message);
        queue.push(&(table as u32).to_be_bytes(), &message)
    }

    async fn end_commit(&mut self) -> Result<()> {
        let collisions = std::mem::replace(&mut self.collisions, Collisions::None);
        self.settle(collisions)?;
        let queues = [self.updates.take()?, self.inserts.take()?];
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
