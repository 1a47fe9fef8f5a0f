//! The leader's side of replication slots. They are holds of the `history`, so a confirmation is no commit and changes no catalog.
//! It reaches the log with the next record of the history, and only then does the horizon follow.
//!
//! Invariants
//! - A slot has at most one owner, and only the owner moves it.
//! - A temporary slot without an owner is dropped. A slot is temporary until it is complete, so a failed creation leaves nothing.
//! - A slot that lacks a commit is lost before it is next read.

use crate::sequencer::Sequencer;
use crate::sequencer::state::{History, SlotOwner, SlotOwners};
use cluster::Link;
use cluster::errors::{lease_ended, refused};
use cluster::slots::{
    CatalogCommits, ChangedChunks, GrantedSlot, ListedSlot, NewSlot, SLOTS_MAX, SlotNotice, SlotProgress, SlotToken,
};
use futures::future::join_all;
use parking_lot::MutexGuard;
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, CommitTimes, Error, NodeChunks, Result, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NAME_BYTES_MAX: usize = 63;
/// About so many changes of the catalog are sent at a time.
const CHANGES_MAX: usize = 4096;

impl Sequencer {
    /// Drops the slots whose sessions or databases are gone, and gives up those that cannot be kept.
    pub(crate) fn age_slots(&self) -> (MutexGuard<'_, SlotOwners>, MutexGuard<'_, History>) {
        let (mut owners, mut history) = (self.slot_owners.lock(), self.history.lock());
        history.note_moment(self);
        let catalog = self.catalog();
        owners.remove(|_, owner| owner.ended.is_cancelled());
        history.holds.drop_slots(|name, slot| {
            (slot.is_temporary && owners.pid_of(name).is_none())
                || !catalog.database(&slot.database).is_ok_and(|database| database.oid == slot.database_oid)
        });
        history.holds.limit_slots(self.options.slot_age_max);
        history.age_holds(&catalog);
        (owners, history)
    }

    pub(crate) fn listed_slots(&self) -> Vec<ListedSlot> {
        let (owners, history) = self.age_slots();
        let catalog = self.catalog();
        let listed = history.holds.slots().map(|(name, slot)| {
            let lag = history.holds.slot_progress(name).ok().and_then(|progress| history.age_after(progress.held));
            ListedSlot {
                name: name.to_owned(),
                plugin: slot.plugin.clone(),
                database: slot.database.clone(),
                database_oid: slot.database_oid,
                is_temporary: slot.is_temporary,
                active_pid: owners.pid_of(name),
                confirmed: slot.confirmed,
                lag_seconds: lag.unwrap_or_default().as_secs_f64(),
                lost: history.holds.given_up(name),
                incomplete_tables: history.incomplete_tables(&catalog, name, |table| {
                    table.database == slot.database
                        && catalog.is_publishable(table)
                        && (slot.plugin != "pgoutput" || catalog.is_published(table))
                }),
            }
        });
        listed.collect()
    }

    /// See `Cluster::create_slot`.
    pub(crate) async fn create_slot(self: &Arc<Self>, new: NewSlot, owner: SlotOwner) -> Result<GrantedSlot> {
        check_name(&new.name)?;
        let database_oid = self.catalog().database(&new.database)?.oid;
        self.begin_slot(&new, database_oid, SlotOwner { ended: owner.ended.clone(), ..owner })?;
        self.secure_hold().await?;
        let held = self.snapshot();
        // No crash may take back an asynchronous commit that the client copies. A node that fails here syncs by itself.
        let up = self.nodes.all().into_iter().filter(Link::is_up);
        join_all(up.map(|link| async move { link.last_commits(Vec::new()).await })).await;
        let progress = SlotProgress { confirmed: self.positions.end(held), held };
        {
            let (mut owners, mut history) = self.age_slots();
            owner.token.and_then(|token| owners.name_of(owner.lease, token)).ok_or_else(lease_ended)?;
            history.holds.slot_progress(&new.name)?;
            history.holds.advance_slot(&new.name, progress);
            history.holds.define_slot(new.clone(), database_oid, progress.confirmed);
            owners.grant(&new.name, SlotOwner { keeps: new.is_temporary, ..owner });
        }
        self.record_holds().await?;
        Ok(GrantedSlot { plugin: new.plugin, progress })
    }

    fn begin_slot(&self, new: &NewSlot, database_oid: u32, owner: SlotOwner) -> Result<()> {
        let (mut owners, mut history) = self.age_slots();
        if history.holds.slot(&new.name).is_some() {
            return Err(Error::new(
                SqlState::DUPLICATE_OBJECT,
                format!("replication slot \"{}\" already exists", new.name),
            ));
        }
        if history.holds.slots().count() >= SLOTS_MAX {
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "all replication slots are in use")
                .hint(format!("Drop one. A cluster can have {SLOTS_MAX}.")));
        }
        history.take_hold(self, new.name.clone(), self.options.slot_age_max);
        let unfinished = NewSlot { is_temporary: true, ..new.clone() };
        history.holds.define_slot(unfinished, database_oid, self.positions.end(self.snapshot()));
        owners.grant(&new.name, owner);
        Ok(())
    }

    /// See `Cluster::own_slot`.
    pub(crate) fn own_slot(&self, name: &str, database: &str, owner: SlotOwner) -> Result<GrantedSlot> {
        let (mut owners, history) = self.age_slots();
        let slot = history.holds.slot(name).ok_or_else(|| no_slot(name))?;
        owners.check_free(name, owner.lease, owner.pid)?;
        if slot.database != database {
            return Err(refused(format!("replication slot \"{name}\" was not created in this database")));
        }
        let progress = history.holds.slot_progress(name)?;
        owners.grant(name, SlotOwner { keeps: slot.is_temporary, ..owner });
        Ok(GrantedSlot { plugin: slot.plugin.clone(), progress })
    }

    /// See `Cluster::drop_slot`.
    pub(crate) async fn drop_slot(self: &Arc<Self>, name: &str, lease: u32, pid: i32) -> Result<()> {
        {
            let (mut owners, mut history) = self.age_slots();
            history.holds.slot(name).ok_or_else(|| no_slot(name))?;
            owners.check_free(name, lease, pid)?;
            owners.remove(|other, _| other == name);
            history.holds.drop_slots(|other, _| other == name);
        }
        self.record_holds().await
    }

    pub(crate) fn take_slot_notice(&self, lease: u32, notice: SlotNotice) {
        let mut owners = self.slot_owners.lock();
        match notice {
            SlotNotice::Advance(token, progress) => {
                let (Some(name), mut history) = (owners.name_of(lease, token), self.history.lock()) else { return };
                // It must not pass a loss of commits before that has cost it its hold.
                if history.holds.slot_progress(name).is_ok_and(|former| former.held >= self.catalog().rewound()) {
                    history.holds.advance_slot(name, progress);
                }
            }
            SlotNotice::Release(token) => owners.release(lease, token),
            SlotNotice::DropTemporary(pid) => {
                owners.remove(|_, owner| owner.keeps && (owner.lease, owner.pid) == (lease, pid))
            }
        }
    }

    pub(crate) async fn record_slot(self: &Arc<Self>, lease: u32, token: SlotToken) -> Result<()> {
        self.history_of_slot(lease, token, CommitSeq::MAX).map(drop)?;
        self.record_holds().await
    }

    pub(crate) fn give_up_slot(&self, lease: u32, token: SlotToken, reason: &str) {
        let (owners, mut history) = self.age_slots();
        history.holds.give_up(|name, _, _| (owners.name_of(lease, token) == Some(name)).then(|| reason.to_owned()));
    }

    /// The changes of the catalog in a slot's window.
    pub(crate) fn slot_commits(
        &self,
        lease: u32,
        token: SlotToken,
        after: CommitSeq,
        mut until: CommitSeq,
        wants_base: bool,
    ) -> Result<CatalogCommits> {
        let history = self.history_of_slot(lease, token, after)?;
        let (mut commits, mut changes_count) = (Vec::new(), 0);
        for (seq, changes) in history.catalogs.commits_between(after, until) {
            changes_count += changes.len();
            commits.push((seq, changes));
            if changes_count >= CHANGES_MAX {
                until = seq;
                break;
            }
        }
        let start = wants_base.then(|| history.catalogs.period(after, after, Vec::new(), self.positions.clone()));
        drop(history);
        let base = start.flatten().map(|start| start.catalog_at(after).map(Arc::new)).transpose()?;
        Ok(CatalogCommits { base, commits, until })
    }

    /// The chunks to read for a slot's window.
    pub(crate) fn slot_chunks(
        &self,
        lease: u32,
        token: SlotToken,
        after: CommitSeq,
        until: CommitSeq,
        dropped: &BTreeSet<ChunkId>,
    ) -> Result<ChangedChunks> {
        let history = self.history_of_slot(lease, token, after)?;
        let times = CommitTimes(history.moments_of(after, until));
        let mut moved = if dropped.is_empty() { BTreeMap::new() } else { history.catalogs.placed_after(until) };
        drop(history);
        moved.retain(|chunk, _| dropped.contains(chunk));
        let is_known = after.epoch() == self.epoch || Bug::UnknownChunkSkipped.is_on();
        Ok(ChangedChunks { written: self.changes.lock().written_after(after).filter(|_| is_known), moved, times })
    }

    /// # Errors
    /// 55000 unless the slot keeps the commits after this snapshot.
    fn history_of_slot(&self, lease: u32, token: SlotToken, after: CommitSeq) -> Result<MutexGuard<'_, History>> {
        let (owners, history) = self.age_slots();
        let name = owners.name_of(lease, token).ok_or_else(lease_ended)?;
        if history.holds.slot_progress(name)?.held > after {
            return Err(Error::internal(format!("replication slot \"{name}\" has passed its sender")));
        }
        Ok(history)
    }
}

fn check_name(name: &str) -> Result<()> {
    let error = |code, what: &str| Error::new(code, format!("replication slot name \"{name}\" {what}"));
    match name.len() {
        0 => Err(error(SqlState::INVALID_NAME, "is too short")),
        length if length > NAME_BYTES_MAX => Err(error(SqlState::NAME_TOO_LONG, "is too long")),
        _ if name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) => Ok(()),
        _ => Err(error(SqlState::INVALID_NAME, "contains invalid character")
            .hint("Use only lower case letters, digits and underscores.")),
    }
}

fn no_slot(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist"))
}
