//! Holds: named snapshots from which on the past stays readable, whatever `--history` says and whoever leads. The leader's
//! `history` decides what becomes of them, and records them all whenever one has changed.
//!
//! A replication slot is a hold under the slot's name. That has no space in it, unlike the names of all other holds.

use cluster::slots::{NewSlot, SlotProgress, slot_lost};
use proto::{CommitSeq, Lsn, Result};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Holds(BTreeMap<String, Hold>);

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Hold {
    /// `None` while it is given up.
    snapshot: Option<CommitSeq>,
    /// Of the first commit after the snapshot.
    age_max: Duration,
    /// Why it was last given up. This stays until it has been taken again and moved.
    given_up: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    slot: Option<SlotDef>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SlotDef {
    pub(crate) plugin: String,
    pub(crate) database: String,
    pub(crate) database_oid: u32,
    pub(crate) is_temporary: bool,
    pub(crate) confirmed: Lsn,
}

impl Holds {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The oldest snapshot that is held.
    pub(crate) fn oldest(&self) -> Option<CommitSeq> {
        self.0.values().filter_map(|hold| hold.snapshot).min()
    }

    /// The holds that keep what this commit has deleted, as people read them.
    pub(crate) fn before(&self, commit: CommitSeq) -> Vec<String> {
        let older = self.0.iter().filter(|(_, hold)| hold.snapshot.is_some_and(|held| held < commit));
        let named = |(name, hold): (&String, &Hold)| match hold.slot {
            Some(_) => format!("replication slot {name}"),
            None => name.clone(),
        };
        older.map(named).collect()
    }

    /// Whether the hold keeps this snapshot.
    pub(crate) fn covers(&self, name: &str, snapshot: CommitSeq) -> bool {
        self.0.get(name).and_then(|hold| hold.snapshot).is_some_and(|held| held <= snapshot)
    }

    /// Why the hold was given up, unless it has moved since.
    pub(crate) fn given_up(&self, name: &str) -> Option<String> {
        self.0.get(name)?.given_up.clone()
    }

    /// See `Cluster::take_hold`.
    pub(crate) fn take(&mut self, name: String, newest: CommitSeq, age_max: Duration) {
        let hold = self.0.entry(name).or_default();
        hold.age_max = if hold.snapshot.is_some() { hold.age_max.max(age_max) } else { age_max };
        hold.snapshot.get_or_insert(newest);
    }

    /// See `Cluster::move_hold`.
    pub(crate) fn advance(&mut self, name: &str, snapshot: CommitSeq, age_max: Duration) {
        if let Some(hold) = self.0.get_mut(name).filter(|hold| hold.snapshot.is_some_and(|held| held <= snapshot)) {
            (hold.snapshot, hold.age_max, hold.given_up) = (Some(snapshot), age_max, None);
        }
    }

    /// Slots stay too.
    pub(crate) fn keep_only(&mut self, names: &BTreeSet<String>) {
        self.0.retain(|name, hold| hold.slot.is_some() || names.contains(name));
    }

    /// Gives up each hold for whose name, snapshot and `age_max` there is a reason.
    pub(crate) fn give_up(&mut self, reason: impl Fn(&str, CommitSeq, Duration) -> Option<String>) {
        for (name, hold) in &mut self.0 {
            if let Some(reason) = hold.snapshot.and_then(|snapshot| reason(name, snapshot, hold.age_max)) {
                tracing::warn!(hold = %name, %reason, "a hold is given up");
                (hold.snapshot, hold.given_up) = (None, Some(reason));
            }
        }
    }

    pub(crate) fn slots(&self) -> impl Iterator<Item = (&str, &SlotDef)> {
        self.0.iter().filter_map(|(name, hold)| Some((name.as_str(), hold.slot.as_ref()?)))
    }

    pub(crate) fn slot(&self, name: &str) -> Option<&SlotDef> {
        self.0.get(name)?.slot.as_ref()
    }

    /// # Errors
    /// 55000 if the slot is lost or gone.
    pub(crate) fn slot_progress(&self, name: &str) -> Result<SlotProgress> {
        match self.0.get(name) {
            Some(Hold { snapshot: Some(held), slot: Some(slot), .. }) => {
                Ok(SlotProgress { confirmed: slot.confirmed, held: *held })
            }
            _ => Err(slot_lost(name, self.given_up(name).as_deref().unwrap_or("its database was dropped"))),
        }
    }

    /// Makes a slot of the hold with its name.
    pub(crate) fn define_slot(&mut self, new: NewSlot, database_oid: u32, confirmed: Lsn) {
        let NewSlot { name, plugin, database, is_temporary } = new;
        if let Some(hold) = self.0.get_mut(&name) {
            hold.slot = Some(SlotDef { plugin, database, database_oid, is_temporary, confirmed });
        }
    }

    /// A slot never goes back, and one that is lost stays so.
    pub(crate) fn advance_slot(&mut self, name: &str, progress: SlotProgress) {
        if let Some(Hold { snapshot: Some(held), slot: Some(slot), .. }) = self.0.get_mut(name) {
            (*held, slot.confirmed) = (progress.held.max(*held), progress.confirmed.max(slot.confirmed));
        }
    }

    pub(crate) fn drop_slots(&mut self, is_dropped: impl Fn(&str, &SlotDef) -> bool) {
        self.0.retain(|name, hold| !hold.slot.as_ref().is_some_and(|slot| is_dropped(name, slot)));
    }

    pub(crate) fn limit_slots(&mut self, age_max: Duration) {
        self.0.values_mut().filter(|hold| hold.slot.is_some()).for_each(|hold| hold.age_max = age_max);
    }
}
