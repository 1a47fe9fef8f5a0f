//! What servers tell each other in an announcement and its reply.

use catalog::Servers;
use proto::health::Backlog;
use proto::{ClusterId, Error, NodeName, Result, SqlState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A copy of the catalog's list of servers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(crate) cluster: ClusterId,
    pub(crate) recoveries: u64,
    pub(crate) servers: Servers,
}

impl Listing {
    pub(crate) fn version(&self) -> (u64, u64) {
        (self.recoveries, self.servers.version())
    }
}

/// JSON. It comes with a `PeerIdentity`, whose member is 0 if the server asks to join.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Announcement {
    /// The caller only asks who answers, and nothing is noted.
    pub(crate) is_inquiry: bool,
    pub(crate) address: String,
    pub(crate) has_data: bool,
    pub(crate) zone: Option<String>,
    pub(crate) nodes: Vec<(NodeName, u16)>,
    /// Of the listing that it has.
    pub(crate) version: Option<(u64, u64)>,
    pub(crate) disk_problem: Option<String>,
    /// By how much its clock is certainly ahead of the leader's.
    pub(crate) clock_offset_us: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) member: u64,
    pub(crate) incarnation: u64,
    pub(crate) address: String,
    pub(crate) now_us: i64,
    /// No majority bears `now_us` out.
    #[serde(default)]
    pub(crate) is_clock_doubted: bool,
    /// `None` if the caller has it.
    pub(crate) listing: Option<Arc<Listing>>,
    /// Only the leader gives one.
    pub(crate) verdict: Option<Verdict>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Verdict {
    /// The caller is this member of the listing's cluster.
    Admitted { member: u64, backlog: Option<Backlog> },
    /// The cluster has gone on without the caller's directory.
    Retired(Error),
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("its maps have numbers or texts as keys")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes)
        .map_err(|e| Error::new(SqlState::PROTOCOL_VIOLATION, format!("a server's message cannot be read: {e}")))
}
