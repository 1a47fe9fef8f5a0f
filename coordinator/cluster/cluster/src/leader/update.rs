//! What the leader sends to keep a gateway's mirror current.

use crate::removals::Removals;
use catalog::{CatalogChange, CatalogState};
use proto::{CommitSeq, NodeName, ReplicaId, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The leader's first message of a lease.
#[derive(Serialize, Deserialize)]
pub struct Welcome {
    pub epoch: u64,
    /// The lease's number, which is unique within the epoch.
    pub lease: u32,
    /// It has the whole catalog.
    pub update: Update,
}

/// What has changed since the previous update of the lease. All updates must be installed, in their order.
#[derive(Default, Serialize, Deserialize)]
pub struct Update {
    /// The leader reads it first and the gateway installs it last, so that nothing else is older.
    pub snapshot: CommitSeq,
    pub nodes: Vec<(NodeName, NodeState)>,
    pub catalog: Option<CatalogUpdate>,
    pub removals: Option<Removals>,
    pub is_handing_over: bool,
}

#[derive(Serialize, Deserialize)]
pub enum CatalogUpdate {
    Commits(#[serde(with = "proto::json")] Vec<(CommitSeq, Arc<[CatalogChange]>)>),
    Whole(#[serde(with = "proto::json")] Arc<CatalogState>),
}

/// A data node as the leader sees it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeState {
    /// The generation of the leader's link, or why the node is down.
    pub generation: Result<u64>,
    /// The run of the node that the leader has shaken hands with. A gateway must reach no other.
    pub process: Option<u64>,
    pub protocol: u32,
    pub flight_addr: Option<String>,
    pub damaged: BTreeSet<ReplicaId>,
    pub is_avoided: bool,
    pub is_disk_working: bool,
}
