//! The answering side of announcements. Any server tells where the others are, and only the leader admits.

use crate::membership::Coordinator;
use crate::membership::admission::recovered_without;
use crate::membership::messages::{Announcement, Reply, Verdict, decode, encode};
use crate::membership::server::{Heard, Server};
use crate::sequencer::Sequencer;
use bytes::Bytes;
use catalog::{CatalogChange, ServerChange, ServerDef, node_of_member};
use cluster::clocks;
use cluster::errors::refused;
use proto::failpoint::Bug;
use proto::{Error, PeerIdentity, Result, SqlState};
use std::sync::Arc;
use std::time::Duration;

/// A server that has just been removed keeps its lease for so long, so that its sessions can finish.
const FAREWELL: Duration = Duration::from_secs(15);

impl Coordinator {
    pub(crate) async fn hear(&self, peer: PeerIdentity, announcement: Bytes) -> Result<Bytes> {
        let server = self.server.as_ref().ok_or_else(|| {
            refused("this is a separate coordinator, and servers cannot join its cluster")
                .hint("Add the machine as a `seriatim node` with add_data_node().")
        })?;
        self.check_version(&peer)?;
        let announcement = decode::<Announcement>(&announcement)?;
        let version = announcement.version;
        let leading = self.health.sequencer().filter(|sequencer| !sequencer.catalog().servers().is_empty());
        let verdict = match (peer.member, &leading) {
            _ if announcement.is_inquiry => None,
            (0, None) => None,
            (0, Some(sequencer)) => {
                let member = self.add_server(sequencer, peer.incarnation, announcement).await?;
                Some(Verdict::Admitted { member, backlog: None })
            }
            _ => self.judge(server, peer, announcement, leading.is_some())?,
        };
        let reply = Reply {
            member: self.driver.member(),
            incarnation: self.driver.incarnation(),
            address: server.address.clone(),
            now_us: self.clock.now_us(),
            is_clock_doubted: self.clocks.verdict() != clocks::Verdict::Trusted,
            listing: self.listing().filter(|listing| Some(listing.version()) != version),
            verdict: verdict.filter(|_| leading.is_some()),
        };
        Ok(encode(&reply).into())
    }

    /// Notes the announcement of a server that belongs here.
    fn judge(
        &self,
        server: &Server,
        peer: PeerIdentity,
        announcement: Announcement,
        leads: bool,
    ) -> Result<Option<Verdict>> {
        let (me, member, now) = (self.introduce(), peer.member, self.clock.elapsed());
        self.check_group(&me, &peer)?;
        if self.look_at_servers(|servers| servers.was_removed(member)) == Some(true) {
            return Ok(None);
        }
        if peer.cluster.is_some() && peer.recoveries < me.recoveries {
            // A recovery keeps servers without a vote, because they cannot have committed anything.
            if self.incarnation_of(member) != Some(peer.incarnation) || peer.voters.contains(&member) {
                return Ok(Some(Verdict::Retired(recovered_without(member))));
            }
        } else if me.cluster.is_some() && peer.recoveries > me.recoveries {
            return Err(recovered_without(me.member));
        }
        if let Err(error) = self.check_directory(&peer) {
            if peer.cluster.is_some() {
                return Err(error);
            }
            // An empty directory gets the place only if it answers at the address that the operator has given the member.
            let mut state = server.state.lock();
            state.claims.insert(member, now);
            if self.addresses.get(&member) == Some(&announcement.address) && !self.roster().is_up(member) {
                state.contacts.insert(member, (now, announcement.address));
            }
            return Ok(None);
        }
        // A server has moved only when its former address has fallen silent. Until then the caller may be a copy.
        let is_elsewhere =
            |heard: &Heard| self.is_recent(heard.at) && heard.announcement.address != announcement.address;
        if server.state.lock().heard.get(&member).is_some_and(is_elsewhere) {
            return Ok(None);
        }
        if leads {
            self.check_listed(&peer)?;
            self.met.lock().insert(member, peer.incarnation);
        }
        self.roster().note_version(member, &peer.build, peer.protocol);
        if !self.driver.voters().contains(&member) {
            self.roster().note_disk(member, announcement.disk_problem.clone());
            self.roster().note_clock(member, announcement.clock_offset_us);
        }
        let backlog = self.health.own().backlogs.get(&member).copied();
        let mut state = server.state.lock();
        state.contacts.insert(member, (now, announcement.address.clone()));
        state.heard.insert(member, Heard { at: now, peer, announcement });
        Ok(Some(Verdict::Admitted { member, backlog }))
    }

    /// Two that ask at once get the same number, and the catalog refuses the second, which asks again.
    async fn add_server(
        &self,
        sequencer: &Arc<Sequencer>,
        incarnation: u64,
        announcement: Announcement,
    ) -> Result<u64> {
        let (catalog, members) = self.driver.look(|machine| (Arc::clone(&machine.catalog), machine.members.clone()));
        let Announcement { address, has_data, zone, .. } = announcement;
        if let Some(same) = catalog.servers().all().find(|other| members.get(&other.number) == Some(&incarnation))
            && !Bug::ServerJoinsTwice.is_on()
        {
            return Ok(same.number);
        }
        let runs = |number: u64| number == self.driver.member() || self.contact_with(number).is_some();
        if let Some(other) = catalog.servers().all().find(|other| other.address == address && runs(other.number)) {
            return Err(Error::new(
                SqlState::OBJECT_IN_USE,
                format!("server {} is running at {address}", other.number),
            )
            .hint("Give the new server an address of its own with --advertise."));
        }
        let number = catalog.free_server_number()?;
        tracing::info!(server = number, address, "a server joins");
        let nodes = has_data.then(|| node_of_member(number)).into_iter().collect();
        let joined_us = Some(self.clock.now_us());
        let server = ServerDef { number, address, nodes, joined_us, zone, ..ServerDef::default() };
        sequencer.change(vec![CatalogChange::Server(ServerChange::Add(server, incarnation))]).await?;
        Ok(number)
    }

    /// For the leader, whose catalog is current.
    pub(crate) fn check_listed(&self, peer: &PeerIdentity) -> Result<()> {
        let Some(server) = &self.server else { return Ok(()) };
        let (member, catalog) = (peer.member, self.driver.look(|machine| Arc::clone(&machine.catalog)));
        let is_parting =
            |heard: &Heard| heard.peer.incarnation == peer.incarnation && self.clock.elapsed() < heard.at + FAREWELL;
        match (catalog.servers().get(member), catalog.servers().was_removed(member)) {
            (Some(_), _) => Ok(()),
            (None, true) if server.state.lock().heard.get(&member).is_some_and(is_parting) => Ok(()),
            (None, true) => Err(refused(format!("server {member} was removed from the cluster"))),
            (None, false) => Err(refused(format!("the cluster has no server {member}"))
                .detail("Start it with --join and an empty data directory.")),
        }
    }
}
