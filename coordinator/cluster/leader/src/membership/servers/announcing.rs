//! The calling side of announcements: asking to join, and afterwards staying in touch with the leader.

use crate::membership::identity::Stored;
use crate::membership::messages::{Announcement, Reply, Verdict, decode, encode};
use crate::membership::server::Server;
use crate::membership::{Coordinator, PeerConnection, PeerConnector, ServerIdentity};
use cluster::runtime::{sleep, spawn_blocking, timeout};
use futures::StreamExt;
use futures::future::join;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use proto::health::MemberHealth;
use proto::peer::ClockReading;
use proto::{Error, PeerIdentity, Result, SqlState, boxed};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Between announcements while no leader answers.
const SEARCH_INTERVAL: Duration = Duration::from_millis(200);
/// Otherwise there is one in so many intervals.
const SETTLED_INTERVALS: usize = 5;
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);

/// What a new server needs to join.
pub struct JoinRequest<'a> {
    /// Any servers of the cluster.
    pub seeds: &'a [String],
    pub address: &'a str,
    pub has_data: bool,
    /// Random. An earlier attempt's is used instead, so that the cluster knows the directory again.
    pub incarnation: u64,
    pub timeout: Duration,
}

/// Keeps the connections that worked.
pub(super) struct Caller<'a> {
    connector: &'a dyn PeerConnector,
    clients: Mutex<BTreeMap<String, Box<dyn PeerConnection>>>,
    /// The failure that was last logged for each address.
    logged: Mutex<BTreeMap<String, String>>,
}

impl<'a> Caller<'a> {
    pub(super) fn new(connector: &'a dyn PeerConnector) -> Caller<'a> {
        Caller { connector, clients: Mutex::default(), logged: Mutex::default() }
    }

    pub(super) async fn call(&self, address: &str, me: &PeerIdentity, announcement: &Announcement) -> Result<Reply> {
        let kept = self.clients.lock().remove(address);
        let call = async {
            let mut client = match kept {
                Some(client) => client,
                None => self.connector.connect(address).await?,
            };
            let reply = client.announce(me.clone(), encode(announcement).into()).await?;
            self.clients.lock().insert(address.to_owned(), client);
            decode::<Reply>(&reply)
        };
        let silence = |_| Err(Error::new(SqlState::CONNECTION_FAILURE, format!("{address} does not answer")));
        timeout(ANSWER_TIMEOUT, call).await.unwrap_or_else(silence).inspect_err(|error| {
            if !announcement.is_inquiry
                && self.logged.lock().insert(address.to_owned(), error.message.clone()).as_ref() != Some(&error.message)
            {
                proto::mark!("retry: a server cannot announce itself");
                tracing::warn!(address, %error, "this server cannot announce itself to another");
            }
        })
    }
}

impl ServerIdentity {
    /// Gets a number from the cluster. Durable on return.
    ///
    /// # Errors
    /// The cluster's refusal, or why no leader has answered.
    pub async fn join(&mut self, request: JoinRequest<'_>, connector: &dyn PeerConnector) -> Result<()> {
        let JoinRequest { seeds, address, has_data, .. } = request;
        if !self.stored.has_joined {
            self.stored = Stored { incarnation: request.incarnation, has_joined: true, ..Stored::default() };
            self.write()?;
        }
        let (protocol, incarnation) = (proto::version::protocol(), self.stored.incarnation);
        let me = PeerIdentity { protocol, incarnation, ..PeerIdentity::default() };
        let announcement = Announcement { address: address.to_owned(), has_data, ..Announcement::default() };
        let (caller, mut known) = (Caller::new(connector), seeds.iter().cloned().collect::<BTreeSet<_>>());
        let mut failure = Error::new(SqlState::CANNOT_CONNECT_NOW, "no server of that cluster leads");
        let attempts = async {
            loop {
                known.remove(address);
                for other in known.clone() {
                    match caller.call(&other, &me, &announcement).await {
                        Ok(Reply {
                            listing: Some(listing), verdict: Some(Verdict::Admitted { member, .. }), ..
                        }) => {
                            tracing::info!(member, cluster = %listing.cluster, "this server has joined");
                            self.stored.member = member;
                            self.stored.admission = Some((listing.cluster, listing.recoveries));
                            self.stored.listing = Some(listing);
                            return self.write();
                        }
                        Ok(reply) => {
                            let servers = reply.listing.iter().flat_map(|listing| listing.servers.all());
                            known.extend(servers.filter(|server| server.is_voter).map(|server| server.address.clone()));
                        }
                        Err(error) if error.code == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => return Err(error),
                        Err(error) if error.code == SqlState::DATA_NODE_INVALID_CONFIG => {
                            failure = error.hint(
                                "--join needs the port on which servers reach each other, normally 5434, a cluster \
                                 that runs this release, and with --tls a server's certificate.",
                            );
                        }
                        Err(error) => failure = error,
                    }
                }
                sleep(SEARCH_INTERVAL).await;
            }
        };
        let outcome = timeout(request.timeout, attempts).await;
        outcome.unwrap_or(Err(failure))
    }
}

impl Coordinator {
    /// Keeps this server in touch with the leader, and returns when it has been removed. A separate coordinator never is.
    #[boxed]
    pub async fn announce_until_removed(&self, connector: &dyn PeerConnector) {
        let Some(server) = &self.server else { return std::future::pending().await };
        let (caller, me) = (Caller::new(connector), self.driver.member());
        let (mut round, mut written) = (0_usize, Stored::default());
        loop {
            let leader = self.leader();
            if leader == Some(me) {
                self.note_admission(server, me);
            } else if leader.is_none() || leader != server.leader() || round.is_multiple_of(SETTLED_INTERVALS) {
                let addresses = match leader.and_then(|leader| self.address_of(leader)) {
                    Some(address) if leader == server.leader() => BTreeSet::from([address]),
                    _ => self.addresses_to_search(server, round),
                };
                join(self.announce(server, &caller, addresses), self.yield_to_copy(server, connector)).await;
            }
            let is_removed = self.look_at_servers(|servers| servers.was_removed(me)) == Some(true);
            let identity = server.state.lock().identity.clone();
            if identity.stored.admission.is_some() && identity.stored != written {
                match spawn_blocking(move || identity.write().map(|()| identity.stored)).await {
                    Ok(Ok(stored)) => written = stored,
                    failed => tracing::debug!(?failed, "the list of servers was not stored; it is tried again"),
                }
            }
            if is_removed {
                return;
            }
            round += 1;
            sleep(SEARCH_INTERVAL).await;
        }
    }

    /// All voters, what the flags name, and one more server in turn, because the voters may have changed.
    fn addresses_to_search(&self, server: &Server, round: usize) -> BTreeSet<String> {
        let in_turn = self.look_at_servers(|servers| {
            servers.all().nth(round % servers.all().count().max(1)).map(|other| other.address.clone())
        });
        let given = self.addresses.values().chain(&server.seeds).cloned();
        let all = self.voter_addresses().into_values().chain(given).chain(in_turn.flatten());
        all.filter(|address| *address != server.address).collect()
    }

    /// Returns as soon as the leader has admitted this server.
    async fn announce(&self, server: &Server, caller: &Caller<'_>, addresses: BTreeSet<String>) {
        let (me, announcement, asked_us) = (&self.introduce(), &self.announcement(server), self.clock.now_us());
        let asked = self.clock.elapsed();
        caller.clients.lock().retain(|address, _| addresses.contains(address));
        let mut calls = FuturesUnordered::new();
        for address in addresses {
            calls.push(async move { (caller.call(&address, me, announcement).await, address) });
        }
        while let Some((reply, address)) = calls.next().await {
            let Ok(Reply { member, incarnation, now_us, is_clock_doubted, listing, verdict, .. }) = reply else {
                continue;
            };
            let known = self.listing().map(|known| known.version());
            if let Some(listing) = listing
                && me.cluster.is_none_or(|own| own == listing.cluster)
                && known < Some(listing.version())
            {
                server.adopt(listing);
            }
            if !self.is_another_directory(member, incarnation) {
                server.state.lock().contacts.insert(member, (self.clock.elapsed(), address));
            }
            match verdict {
                Some(Verdict::Admitted { backlog, .. }) => {
                    if !self.votes() {
                        if !is_clock_doubted {
                            self.clocks.note_leader(ClockReading { now_us, asked, answered: self.clock.elapsed() });
                        }
                        let backlogs = backlog.map(|backlog| (me.member, backlog)).into_iter().collect();
                        self.health.note(
                            member,
                            self.clock.elapsed(),
                            MemberHealth { backlogs, ..MemberHealth::default() },
                        );
                    }
                    let offset_us =
                        asked_us.saturating_sub(now_us).max(0) + self.clock.now_us().saturating_sub(now_us).min(0);
                    server.state.lock().clock_offset_us = offset_us;
                    return self.note_admission(server, member);
                }
                Some(Verdict::Retired(error)) => self.retire(error),
                None => {}
            }
        }
        server.state.lock().leader = None;
    }

    fn note_admission(&self, server: &Server, leader: u64) {
        let Some(listing) = self.listing() else { return };
        let mut state = server.state.lock();
        state.identity.stored.admission = Some((listing.cluster, listing.recoveries));
        state.leader = Some(leader).filter(|leader| *leader != self.driver.member());
    }

    pub(super) fn announcement(&self, server: &Server) -> Announcement {
        let clock_offset_us = server.state.lock().clock_offset_us;
        Announcement {
            is_inquiry: false,
            address: server.address.clone(),
            has_data: server.has_data(),
            zone: server.zone.clone(),
            nodes: server.nodes.clone(),
            version: self.listing().map(|listing| listing.version()),
            disk_problem: self.problem_of_disk(&self.health.own().disk),
            clock_offset_us,
        }
    }
}
