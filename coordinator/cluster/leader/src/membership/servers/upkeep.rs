//! The leader's work for servers: it lists the founders, follows addresses, adds and drops data nodes, and moves votes.

use super::SILENCE_MAX;
use super::voters::{Candidate, Step, next_step};
use crate::membership::Coordinator;
use crate::membership::server::{Heard, Server};
use crate::sequencer::Sequencer;
use catalog::{CatalogChange, ServerChange, ServerDef, node_of_member};
use cluster::admin::NewNode;
use cluster::errors::refused;
use cluster::runtime::sleep;
use consensus::Standing;
use futures::future::{join, join_all};
use proto::failpoint::Bug;
use proto::{NodeName, Result, boxed};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const UPKEEP_INTERVAL: Duration = Duration::from_millis(250);
/// How long queries may go on reading the moved replicas of a node that is about to be dropped.
const READERS_TIMEOUT: Duration = Duration::from_secs(30);

impl Coordinator {
    /// To be called by a new leader before the first client comes in. In a new cluster, rows survive the loss of as many machines
    /// as the log does. Does nothing in a separate coordinator.
    ///
    /// # Errors
    /// While there are too few data nodes for that; the log's.
    #[boxed]
    pub async fn prepare_servers(&self, sequencer: &Arc<Sequencer>) -> Result<()> {
        let Some(server) = &self.server else { return Ok(()) };
        let catalog = sequencer.catalog();
        if catalog.servers().is_empty() {
            let founder = |number: u64| {
                let (address, nodes) = if number == self.driver.member() {
                    (server.address.clone(), server.nodes.iter().map(|(name, _)| name.clone()).collect())
                } else {
                    let node =
                        Some(node_of_member(number)).filter(|node| server.has_data() && catalog.node(node).is_ok());
                    (self.address_of(number).unwrap_or_default(), node.into_iter().collect())
                };
                ServerDef {
                    number,
                    address,
                    nodes,
                    is_voter: self.driver.voters().contains(&number),
                    ..ServerDef::default()
                }
            };
            let founders = (1..=self.addresses.len().max(1) as u64).map(founder).collect();
            change(sequencer, ServerChange::Found(founders)).await?;
        }
        let majority = sequencer.catalog().servers().founders_count() as usize / 2 + 1;
        if catalog.nodes().count() >= majority || catalog.tables().next().is_some() {
            return Ok(());
        }
        let heard = self.recently_heard(server);
        if self.roster().members().iter().any(|other| other.up && other.is_voter && !heard.contains_key(&other.member))
        {
            return Err(refused("not all running servers have announced themselves"));
        }
        let factor = heard.values().filter(|heard| heard.announcement.has_data).count().min(majority);
        if factor > usize::from(catalog.default_replication_factor()) {
            sequencer.change(vec![CatalogChange::SetReplicationFactor { table: None, factor: factor as u16 }]).await?;
        }
        let failure =
            self.follow_all(server, sequencer).await.err().map(|error| format!(": {error}")).unwrap_or_default();
        if sequencer.catalog().nodes().count() < factor {
            return Err(refused(format!("fewer than {factor} data nodes have answered{failure}")));
        }
        Ok(())
    }

    /// Until the leadership is `over`. Does nothing in a separate coordinator.
    #[boxed]
    pub async fn keep_servers(self: Arc<Self>, sequencer: Arc<Sequencer>, over: CancellationToken) {
        let Some(server) = &self.server else { return };
        let began = self.clock.elapsed();
        // Apart from the votes, because a node that does not answer takes seconds.
        let nodes = async {
            let (mut told, mut empty_since) = (Ok(()), BTreeMap::new());
            while !over.is_cancelled() {
                let followed = self.follow_all(server, &sequencer).await;
                warn_once(&mut told, followed.and(self.drop_departed(&sequencer, &mut empty_since).await));
                sleep(UPKEEP_INTERVAL).await;
            }
        };
        let votes = async {
            let mut told = Ok(());
            while over.run_until_cancelled(sleep(UPKEEP_INTERVAL)).await.is_some() {
                let moved = self.move_votes(server, &sequencer, began).await;
                warn_once(&mut told, moved.and(self.replace_lost_member(&sequencer).await));
            }
        };
        join(over.run_until_cancelled(nodes), votes).await;
    }

    /// This server is among them.
    fn recently_heard(&self, server: &Server) -> BTreeMap<u64, Heard> {
        let mut heard = server.state.lock().heard.clone();
        heard.retain(|member, heard| {
            self.is_recent(heard.at) && !self.is_another_directory(*member, heard.peer.incarnation)
        });
        let own = Heard { at: self.clock.elapsed(), peer: self.introduce(), announcement: self.announcement(server) };
        heard.insert(self.driver.member(), own);
        heard
    }

    async fn follow_all(&self, server: &Server, sequencer: &Arc<Sequencer>) -> Result<()> {
        let mut followed = Vec::new();
        for heard in self.recently_heard(server).into_values() {
            followed.push(follow(sequencer, heard));
        }
        join_all(followed).await.into_iter().collect()
    }

    /// Drops the drained nodes of leaving servers, then the servers. A drained second node goes too.
    async fn drop_departed(
        &self,
        sequencer: &Arc<Sequencer>,
        empty_since: &mut BTreeMap<NodeName, Duration>,
    ) -> Result<()> {
        let (catalog, now, mut changes) = (sequencer.catalog(), self.clock.elapsed(), Vec::new());
        let earlier = std::mem::take(empty_since);
        let mut may_go = |node: &NodeName| {
            let is_draining = catalog.node(node).is_ok_and(|node| node.draining);
            if !is_draining || sequencer.chunk_left_on(&catalog, node).is_some() {
                return false;
            }
            let since = earlier.get(node).copied().unwrap_or(now);
            empty_since.insert(node.clone(), since);
            let is_read = sequencer.node_up(node) && sequencer.is_garbage_read(node);
            !is_read || now >= since + READERS_TIMEOUT
        };
        for server in catalog.servers().all() {
            let nodes = || server.nodes.iter().filter(|node| catalog.node(node).is_ok()).cloned();
            if !server.is_leaving {
                let seconds = nodes().filter(|node| *node != node_of_member(server.number) && may_go(node));
                changes.extend(seconds.map(CatalogChange::DropNode));
            } else if (!self.driver.configuration().contains(server.number) || Bug::ServerLeavesWithItsVote.is_on())
                && nodes().all(|node| may_go(&node))
            {
                tracing::info!(server = server.number, "a server is removed");
                changes.extend(nodes().map(CatalogChange::DropNode));
                changes.push(CatalogChange::Server(ServerChange::Drop(server.number)));
            }
        }
        if changes.is_empty() { Ok(()) } else { sequencer.change(changes).await }
    }

    async fn move_votes(&self, server: &Server, sequencer: &Arc<Sequencer>, began: Duration) -> Result<()> {
        let (catalog, configuration, now) = (sequencer.catalog(), self.driver.configuration(), self.clock.elapsed());
        let (servers, heard) = (catalog.servers(), self.recently_heard(server));
        if servers.voters() != configuration.voters {
            change(sequencer, ServerChange::NoteVoters(configuration.voters.clone())).await?;
        }
        // A new leader does not know yet who is down.
        if now < began + SILENCE_MAX && servers.all().any(|other| !heard.contains_key(&other.number)) {
            return Ok(());
        }
        let candidate = |other: &ServerDef| {
            let (number, recent) = (other.number, heard.get(&other.number));
            let last = server.state.lock().heard.get(&number).map_or(began, |heard| heard.at.max(began));
            Candidate {
                number,
                is_chosen: servers.chosen().contains(&number),
                overrides_zones: servers.choice_overrides_zones() && servers.chosen().contains(&number),
                zone: other.zone.clone(),
                has_data: !other.nodes.is_empty(),
                is_up: recent.is_some_and(|heard| heard.announcement.disk_problem.is_none()),
                is_gone: recent.is_none() && now >= last + self.options.replicas.replace_after,
                claims_vote: recent.is_some_and(|heard| heard.peer.voters.contains(&number)),
            }
        };
        let candidates = servers.all().filter(|other| !other.is_leaving).map(candidate).collect::<Vec<_>>();
        let standing = self.driver.standing().borrow().clone();
        let Standing::Leading { leadership, .. } = standing else { return Ok(()) };
        sequencer.check()?;
        match next_step(&configuration, self.driver.member(), &candidates, servers.chosen().len().max(3)) {
            Some(Step::Change(change)) => leadership.configure(change),
            Some(Step::HandOver) if Bug::LeaderKeepsItsVote.is_on() => {}
            Some(Step::HandOver) => self.hand_over().await,
            None => {}
        }
        Ok(())
    }
}

/// Has the catalog know a server's address, zone and data nodes as it has announced them.
async fn follow(sequencer: &Arc<Sequencer>, heard: Heard) -> Result<()> {
    let (catalog, number, address) = (sequencer.catalog(), heard.peer.member, heard.announcement.address);
    let Some(listed) = catalog.servers().get(number) else { return Ok(()) };
    let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).to_owned();
    if listed.address != address {
        proto::mark!("recovery: a server has a new address");
        tracing::info!(server = number, address, "a server has a new address");
        change(sequencer, ServerChange::SetAddress { number, address }).await?;
    }
    // The zone comes before the node, so that no chunk is placed there without it.
    let zone = heard.announcement.zone;
    if listed.zone != zone {
        tracing::info!(server = number, ?zone, "a server has a new zone");
        change(sequencer, ServerChange::SetZone { number, zone }).await?;
    }
    for (name, port) in heard.announcement.nodes {
        let is_known = catalog.node(&name).is_ok();
        if is_known && !listed.nodes.contains(&name) {
            return Err(refused(format!(
                "server {number} cannot have data node \"{name}\", because that is a separate one"
            )));
        }
        if is_known || (name == node_of_member(number) && !listed.is_leaving) {
            let (database, owner) = ("postgres".to_owned(), "postgres".to_owned());
            sequencer
                .enlist(number, NewNode { name, host: host.clone(), port: Some(port.into()), database, owner })
                .await?;
        }
    }
    Ok(())
}

async fn change(sequencer: &Arc<Sequencer>, change: ServerChange) -> Result<()> {
    sequencer.change(vec![CatalogChange::Server(change)]).await
}

fn warn_once(told: &mut Result<()>, outcome: Result<()>) {
    if let Err(error) = &outcome
        && outcome != *told
    {
        proto::mark!("retry: a server cannot join, move or leave yet");
        tracing::warn!(%error, "a server cannot join, move or leave yet");
    }
    *told = outcome;
}
