//! Servers that join, move and leave.
//!
//! Every server has a [`Coordinator`], but only voters and learners get the log. So each server also keeps the list of servers in
//! a file (`identity`), and announces itself to the leader once a second (`announcing`), or to all voters while it knows of no
//! leader. That one call (`hearing`) lets a new server join, spreads new addresses, and tells a removed server to stop. The leader
//! brings the catalog and the voters in line with what it hears (`upkeep`, `voters`).
//!
//! Invariants
//! - Announcements come through the members' port, so they need a coordinator's certificate wherever the log does.
//! - A server is known by its cluster, its number and the incarnation of its directory. Its address proves nothing.
//! - A server is dropped only when it has neither a replica nor a place in the log's configuration.
//! - All work that is left follows from the catalog and the configuration, so the next leader carries on with it.

mod announcing;
mod connector;
mod copies;
mod hearing;
mod identity;
mod upkeep;
mod voters;

pub use announcing::JoinRequest;
pub use connector::{PeerConnection, PeerConnector, PeerMessages};
pub use identity::ServerIdentity;

use super::coordinator::Coordinator;
use catalog::Servers;
use parking_lot::Mutex;
use proto::health::Backlog;
use proto::{ClusterId, Error, NodeName, PeerIdentity, Result, SqlState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A server that has not been heard for so long is down.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// What a `seriatim server` has beyond a separate coordinator.
pub struct ServerSeat {
    pub identity: ServerIdentity,
    /// Where the others reach it, as `host:port`.
    pub address: String,
    /// The addresses in `--join`.
    pub seeds: Vec<String>,
    /// The data nodes in its process, with their ports on the same host.
    pub nodes: Vec<(NodeName, u16)>,
}

/// A copy of the catalog's list of servers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Listing {
    cluster: ClusterId,
    recoveries: u64,
    servers: Servers,
}

impl Listing {
    fn version(&self) -> (u64, u64) {
        (self.recoveries, self.servers.version())
    }
}

/// JSON. It comes with a `PeerIdentity`, whose member is 0 if the server asks to join.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Announcement {
    /// The caller only asks who answers, and nothing is noted.
    is_inquiry: bool,
    address: String,
    has_data: bool,
    nodes: Vec<(NodeName, u16)>,
    /// Of the listing that it has.
    version: Option<(u64, u64)>,
    disk_problem: Option<String>,
    /// By how much its clock is certainly ahead of the leader's.
    clock_offset_us: i64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Reply {
    member: u64,
    incarnation: u64,
    address: String,
    now_us: i64,
    /// No majority bears `now_us` out.
    #[serde(default)]
    is_clock_doubted: bool,
    /// `None` if the caller has it.
    listing: Option<Arc<Listing>>,
    /// Only the leader gives one.
    verdict: Option<Verdict>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Verdict {
    /// The caller is this member of the listing's cluster.
    Admitted { member: u64, backlog: Option<Backlog> },
    /// The cluster has gone on without the caller's directory.
    Retired(Error),
}

/// The latest announcement of a server that belongs to the cluster.
#[derive(Clone)]
struct Heard {
    at: Duration,
    peer: PeerIdentity,
    announcement: Announcement,
}

/// What one server knows of the others.
pub(crate) struct Server {
    address: String,
    seeds: Vec<String>,
    nodes: Vec<(NodeName, u16)>,
    state: Mutex<State>,
}

struct State {
    identity: ServerIdentity,
    heard: BTreeMap<u64, Heard>,
    /// When each member was last in contact, and at which address.
    contacts: BTreeMap<u64, (Duration, String)>,
    /// When an empty directory last asked for a member's place.
    claims: BTreeMap<u64, Duration>,
    /// Who answered the latest announcement as the leader.
    leader: Option<u64>,
    clock_offset_us: i64,
}

impl Server {
    /// `incarnation` is that of the log's directory.
    pub(super) fn new(seat: ServerSeat, member: u64, incarnation: u64) -> Server {
        let ServerSeat { identity, address, seeds, nodes } = seat;
        let state = State {
            identity: identity.of_directory(member, incarnation),
            heard: BTreeMap::new(),
            contacts: BTreeMap::new(),
            claims: BTreeMap::new(),
            leader: None,
            clock_offset_us: 0,
        };
        Server { address, seeds, nodes, state: Mutex::new(state) }
    }

    pub(super) fn has_data(&self) -> bool {
        !self.nodes.is_empty()
    }

    pub(super) fn has_seeds(&self) -> bool {
        !self.seeds.is_empty()
    }

    pub(super) fn leader(&self) -> Option<u64> {
        self.state.lock().leader
    }

    /// The cluster whose leader has admitted it, and how often that had been recovered.
    pub(super) fn admission(&self) -> Option<(ClusterId, u64)> {
        self.state.lock().identity.stored.admission
    }

    fn listing(&self) -> Option<Arc<Listing>> {
        self.state.lock().identity.stored.listing.clone()
    }

    fn adopt(&self, listing: Arc<Listing>) {
        self.state.lock().identity.stored.listing = Some(listing);
    }
}

impl Coordinator {
    /// Whether its own log gives it a vote.
    pub(crate) fn votes(&self) -> bool {
        self.driver.voters().contains(&self.driver.member())
    }

    /// Who votes, as far as this coordinator knows.
    pub fn voters(&self) -> Vec<u64> {
        let listed = if self.votes() { None } else { self.look_at_servers(Servers::voters) };
        listed.unwrap_or_else(|| self.driver.voters())
    }

    /// Where the other voters listen to members.
    pub fn voter_addresses(&self) -> BTreeMap<u64, String> {
        let others = self.voters().into_iter().chain(self.leader()).filter(|member| *member != self.driver.member());
        others.filter_map(|member| Some((member, self.address_of(member)?))).collect()
    }

    /// Recent contact counts before the list of servers, and that before `--peers`.
    pub(crate) fn address_of(&self, member: u64) -> Option<String> {
        let listed = || self.look_at_servers(|servers| Some(servers.get(member)?.address.clone())).flatten();
        self.contact_with(member).or_else(listed).or_else(|| self.addresses.get(&member).cloned())
    }

    /// The members that it keeps a connection to, even while the log has nothing to say to them.
    pub(super) fn lines_needed(&self) -> Vec<u64> {
        let mut members = if self.votes() { self.driver.voters() } else { Vec::new() };
        if let Some(server) = &self.server {
            let mut state = server.state.lock();
            state.claims.retain(|_, at| self.is_recent(*at));
            members.extend(state.claims.keys());
        }
        members.retain(|member| *member != self.driver.member());
        members
    }

    /// `None` for a separate coordinator, and before a first leader has listed the servers.
    pub(crate) fn look_at_servers<T>(&self, look: impl FnOnce(&Servers) -> T) -> Option<T> {
        self.listing().map(|listing| look(&listing.servers))
    }

    /// The newer of the log's and of the one that it was told.
    fn listing(&self) -> Option<Arc<Listing>> {
        let server = self.server.as_ref()?;
        let known = server.listing();
        let logged = self.driver.look(|machine| {
            let (cluster, recoveries, servers) =
                (machine.catalog.cluster(), machine.recoveries, machine.catalog.servers());
            let is_current =
                |known: &Arc<Listing>| known.cluster == cluster && known.version() >= (recoveries, servers.version());
            let is_news = !servers.is_empty() && !known.as_ref().is_some_and(is_current);
            is_news.then(|| Arc::new(Listing { cluster, recoveries, servers: servers.clone() }))
        });
        logged.inspect(|logged| server.adopt(Arc::clone(logged))).or(known)
    }

    fn contact_with(&self, member: u64) -> Option<String> {
        let (at, address) = self.server.as_ref()?.state.lock().contacts.get(&member).cloned()?;
        self.is_recent(at).then_some(address)
    }

    fn is_recent(&self, moment: Duration) -> bool {
        self.clock.elapsed() < moment + SILENCE_MAX
    }

    /// Voters watch each other through their lines. All other pairs go by announcements.
    pub(crate) fn update_roster(&self) {
        let (me, voters, votes) = (self.driver.member(), self.voters(), self.votes());
        let listed = || self.look_at_servers(|servers| servers.all().map(|server| server.number).collect::<Vec<_>>());
        let mut watched = match self.leader() {
            Some(leader) if leader == me => listed().unwrap_or_else(|| voters.clone()),
            Some(leader) if !votes => vec![leader],
            _ => voters.clone(),
        };
        watched.push(me);
        let silence = Error::new(SqlState::CONNECTION_FAILURE, "it has not been heard from");
        for member in watched.iter().copied() {
            self.roster().note_address(member, self.address_of(member));
            if member != me && !(votes && voters.contains(&member)) {
                self.roster().note_contact(member, self.contact_with(member).is_none().then_some(&silence));
            }
        }
        self.roster().watch(&watched, &voters);
        self.clocks.follow_voters(&voters, votes);
    }
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("its maps have numbers or texts as keys")
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes)
        .map_err(|e| Error::new(SqlState::PROTOCOL_VIOLATION, format!("a server's message cannot be read: {e}")))
}

fn refused(text: impl Into<String>) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text.into())
}
