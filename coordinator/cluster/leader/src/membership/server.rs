//! What a `seriatim server` knows of its own place and of the other servers.

use crate::membership::ServerIdentity;
use crate::membership::messages::{Announcement, Listing};
use parking_lot::Mutex;
use proto::{ClusterId, NodeName, PeerIdentity};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// What a `seriatim server` has beyond a separate coordinator.
pub struct ServerSeat {
    pub identity: ServerIdentity,
    /// Where the others reach it, as `host:port`.
    pub address: String,
    pub zone: Option<String>,
    /// The addresses in `--join`.
    pub seeds: Vec<String>,
    /// The data nodes in its process, with their ports on the same host.
    pub nodes: Vec<(NodeName, u16)>,
}

/// The latest announcement of a server that belongs to the cluster.
#[derive(Clone)]
pub(crate) struct Heard {
    pub(crate) at: Duration,
    pub(crate) peer: PeerIdentity,
    pub(crate) announcement: Announcement,
}

/// What one server knows of the others.
pub(crate) struct Server {
    pub(crate) address: String,
    pub(crate) zone: Option<String>,
    pub(crate) seeds: Vec<String>,
    pub(crate) nodes: Vec<(NodeName, u16)>,
    pub(crate) state: Mutex<State>,
}

impl Server {
    /// `incarnation` is that of the log's directory.
    pub(crate) fn new(seat: ServerSeat, member: u64, incarnation: u64) -> Server {
        let ServerSeat { identity, address, zone, seeds, nodes } = seat;
        let state = State {
            identity: identity.of_directory(member, incarnation),
            heard: BTreeMap::new(),
            contacts: BTreeMap::new(),
            claims: BTreeMap::new(),
            leader: None,
            clock_offset_us: 0,
        };
        Server { address, zone, seeds, nodes, state: Mutex::new(state) }
    }

    pub(crate) fn has_data(&self) -> bool {
        !self.nodes.is_empty()
    }

    pub(crate) fn has_seeds(&self) -> bool {
        !self.seeds.is_empty()
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.state.lock().leader
    }

    /// The cluster whose leader has admitted it, and how often that had been recovered.
    pub(crate) fn admission(&self) -> Option<(ClusterId, u64)> {
        self.state.lock().identity.stored.admission
    }

    pub(crate) fn listing(&self) -> Option<Arc<Listing>> {
        self.state.lock().identity.stored.listing.clone()
    }

    pub(crate) fn adopt(&self, listing: Arc<Listing>) {
        self.state.lock().identity.stored.listing = Some(listing);
    }
}

pub(crate) struct State {
    pub(crate) identity: ServerIdentity,
    pub(crate) heard: BTreeMap<u64, Heard>,
    /// When each member was last in contact, and at which address.
    pub(crate) contacts: BTreeMap<u64, (Duration, String)>,
    /// When an empty directory last asked for a member's place.
    pub(crate) claims: BTreeMap<u64, Duration>,
    /// Who answered the latest announcement as the leader.
    pub(crate) leader: Option<u64>,
    pub(crate) clock_offset_us: i64,
}
