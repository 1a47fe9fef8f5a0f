//! What a gateway and the leader say about replication slots. A slot is a hold that a client moves by confirming what it has got.

use crate::errors::refused;
use catalog::{CatalogChange, CatalogState};
use definitions::ChunkDef;
use proto::{ChunkId, CommitSeq, CommitTimes, Error, Lsn};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Each record of the holds has all of them.
pub const SLOTS_MAX: usize = 64;

/// A gateway's number for one use of a slot. The slot is its own until it releases the token, or its lease ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotToken(pub u64);

#[derive(Debug, Serialize, Deserialize)]
pub enum SlotRequest {
    /// The answer has each [`ListedSlot`].
    List,
    /// The answer is a [`GrantedSlot`], as for the next one.
    Create {
        new: NewSlot,
        pid: i32,
        token: SlotToken,
    },
    Own {
        name: String,
        database: String,
        pid: i32,
        token: SlotToken,
    },
    Drop {
        name: String,
        pid: i32,
    },
    /// Makes the slot's progress durable.
    Record(SlotToken),
    /// Changes that the slot needs are gone.
    GiveUp {
        token: SlotToken,
        reason: String,
    },
    /// The answer is [`CatalogCommits`].
    Commits {
        token: SlotToken,
        after: CommitSeq,
        until: CommitSeq,
        wants_base: bool,
    },
    /// The answer is [`ChangedChunks`].
    Chunks {
        token: SlotToken,
        after: CommitSeq,
        until: CommitSeq,
        dropped: BTreeSet<ChunkId>,
    },
}

#[derive(Serialize, Deserialize)]
pub enum SlotNotice {
    Advance(SlotToken, SlotProgress),
    Release(SlotToken),
    /// The session with this pid has ended.
    DropTemporary(i32),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NewSlot {
    pub name: String,
    pub plugin: String,
    pub database: String,
    /// It goes with its session, and with the lease of that session's server.
    pub is_temporary: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotProgress {
    /// The client's own position. Debezium refuses a slot that shows a later one.
    pub confirmed: Lsn,
    /// No commit up to here is sent again. It passes `confirmed` over commits that had nothing to send.
    pub held: CommitSeq,
}

#[derive(Serialize, Deserialize)]
pub struct GrantedSlot {
    pub plugin: String,
    pub progress: SlotProgress,
}

/// It is part of the status, so a field may be added but not renamed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ListedSlot {
    pub name: String,
    pub plugin: String,
    pub database: String,
    pub database_oid: u32,
    pub is_temporary: bool,
    pub active_pid: Option<i32>,
    pub confirmed: Lsn,
    /// The age of the oldest commit that it keeps, or 0.
    pub lag_seconds: f64,
    /// Why it can no longer be read.
    pub lost: Option<String>,
    /// The tables of which a node has forgotten changes that the slot has not passed. A stream that reads one loses the slot.
    #[serde(default)]
    pub incomplete_tables: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct CatalogCommits {
    /// The catalog before them, if that was wanted.
    pub base: Option<Arc<CatalogState>>,
    pub commits: Vec<(CommitSeq, Arc<[CatalogChange]>)>,
    /// It is earlier than was asked for if there are too many.
    pub until: CommitSeq,
}

#[derive(Serialize, Deserialize)]
pub struct ChangedChunks {
    /// No others were written to. `None` if the leader does not know.
    pub written: Option<BTreeSet<ChunkId>>,
    /// Those of the dropped chunks whose replicas changed after the window, as they were in the end.
    pub moved: BTreeMap<ChunkId, Arc<ChunkDef>>,
    pub times: CommitTimes,
}

pub fn slot_lost(name: &str, reason: &str) -> Error {
    refused(format!("cannot read from logical replication slot \"{name}\""))
        .detail(format!("This slot has been invalidated because {reason}."))
        .hint("Drop the slot, create it again, and copy the tables anew.")
}
