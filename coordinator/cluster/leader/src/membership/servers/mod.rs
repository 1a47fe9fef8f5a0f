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
mod copies;
mod hearing;
mod upkeep;
mod voters;

pub use announcing::JoinRequest;

use crate::membership::Coordinator;
use crate::membership::messages::Listing;
use catalog::Servers;
use proto::{Error, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A server that has not been heard for so long is down.
const SILENCE_MAX: Duration = Duration::from_secs(3);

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
