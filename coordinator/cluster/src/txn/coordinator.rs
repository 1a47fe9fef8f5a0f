//! One coordinator of the group: it keeps its copy of the log, follows whoever leads, and when it leads itself opens the
//! cluster for as long as that lasts.

use super::Mirror;
use super::clocks::{Clocks, Verdict};
use super::health::GroupHealth;
use super::leader::Welcome;
use super::log::RaftLog;
use super::nodes::NodeConnector;
use super::options::ClusterOptions;
use super::record::{Machine, Record};
use super::status::Roster;
use super::{Cluster, Sequencer};
use bytes::Bytes;
use catalog::CatalogState;
use consensus::{Driver, DriverOptions, ELECTION_TICKS, Genesis, Outbox, Standing, StateMachine};
use parking_lot::Mutex;
use proto::peer::ClockReading;
use proto::{Clock, ClusterId, Error, PROTOCOL, PeerIdentity, Result, Rng, SqlState};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use storage::Vfs;

const REPLACE_REMEDY: &str = "Move its data directory aside, and start it with an empty one.";

/// Who belongs to the group, decided when the directory is made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// This coordinator's number, from 1.
    pub member: u64,
    /// All numbers, ascending.
    pub voters: Vec<u64>,
}

/// A coordinator's place in its group, and the way to the others.
pub struct Seat {
    pub group: Group,
    pub outbox: Arc<dyn Outbox>,
    /// Of the data node that listens in its process.
    pub node_port: Option<u16>,
}

impl Seat {
    /// Of the only coordinator.
    pub fn alone() -> Seat {
        Seat { group: Group { member: 1, voters: vec![1] }, outbox: Arc::new(Nobody), node_port: None }
    }
}

/// Incarnations of members as they introduced themselves.
pub(super) type Met = Arc<Mutex<BTreeMap<u64, u64>>>;

pub struct Coordinator {
    pub(super) driver: Arc<Driver<Machine>>,
    met: Met,
    pub(super) health: GroupHealth,
    pub(super) node_port: Option<u16>,
    /// Who last answered at the address of each other member.
    found: Mutex<BTreeMap<u64, PeerIdentity>>,
    /// A member whose lost directory this coordinator may still count on.
    replacing: Mutex<Option<u64>>,
    /// Set when it learns that the cluster has gone on without this directory.
    retired: OnceLock<Error>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) clocks: Arc<Clocks>,
    roster: Arc<Roster>,
    rng: Arc<dyn Rng>,
    pub(super) connector: Arc<dyn NodeConnector>,
    pub(super) options: ClusterOptions,
}

/// For who is alone.
struct Nobody;

impl Outbox for Nobody {
    fn send(&self, to: u64, _: Bytes) {
        unreachable!("a message to member {to} of a group of one");
    }
}

impl Coordinator {
    /// Opens the directory, or makes it, and reads the log. Blocks.
    ///
    /// # Errors
    /// 55000 when another process has the directory, its format is another, or it belongs to another place in the group;
    /// XX001 for damage, with file and offset.
    pub fn open(
        vfs: Arc<dyn Vfs>,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        dir: &Path,
        seat: Seat,
        connector: Arc<dyn NodeConnector>,
        options: ClusterOptions,
    ) -> Result<Coordinator> {
        let log_bytes_max = options.log_bytes_max;
        let segment_bytes_max = log_bytes_max.max(1 << 16) / 4;
        let driver_options = DriverOptions {
            log_bytes_max,
            segment_bytes_max,
            tick: options.raft_tick,
            reserve_bytes: options.reserve_bytes,
        };
        // The same on all members: the first who leads gives the cluster its identity.
        let state = StateMachine::encode(&Machine::new(CatalogState::new(ClusterId::NONE)))?.into();
        let Seat { group, outbox, node_port } = seat;
        let Group { member, voters } = group.clone();
        let genesis = || Genesis { member, incarnation: rng.next_u64(), voters, state };
        let driver = Driver::<Machine>::open(vfs, Arc::clone(&clock), dir, driver_options, outbox, genesis)?;
        let found = Group { member: driver.member(), voters: driver.voters().to_vec() };
        if found != group {
            let text = format!(
                "{} belongs to coordinator {} of {}, not to coordinator {} of {}",
                dir.display(),
                found.member,
                found.voters.len(),
                group.member,
                group.voters.len()
            );
            let hint = "Start it with the --peers and --member that it had before. If the other servers are gone for good, \
                        see `seriatim recover --help`.";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint(hint));
        }
        let clocks = Arc::new(Clocks::new(Arc::clone(&clock), group.voters.len()));
        Ok(Coordinator {
            driver: Arc::new(driver),
            met: Met::default(),
            health: GroupHealth::default(),
            node_port,
            found: Mutex::default(),
            replacing: Mutex::default(),
            retired: OnceLock::new(),
            roster: Arc::new(Roster::new(&group, Arc::clone(&clocks))),
            clocks,
            clock,
            rng,
            connector,
            options,
        })
    }

    /// Waits until this coordinator leads, and opens the cluster: nodes that answer are up.
    ///
    /// # Errors
    /// What ended this coordinator for good.
    pub async fn lead(&self) -> Result<Arc<Cluster>> {
        let mut standing = self.driver.standing();
        loop {
            let now = standing.borrow_and_update().clone();
            let begun = match now {
                Standing::Leading { leadership, machine } => machine.take().map(|machine| (leadership, machine)),
                Standing::Ended(error) => return Err(self.retired.get().cloned().unwrap_or(error)),
                Standing::Following { .. } => None,
            };
            let Some((leadership, machine)) = begun else {
                let _ = standing.changed().await;
                continue;
            };
            let epoch = leadership.term();
            tracing::info!(member = self.driver.member(), epoch, "this coordinator leads");
            let (driver, has_nodes) = (Arc::clone(&self.driver), self.node_port.is_some());
            let log = Arc::new(RaftLog { leadership: leadership.clone(), driver, has_nodes });
            let mut cluster = ClusterId::NONE;
            self.rng.fill(&mut cluster.0);
            let me = (self.driver.member(), self.driver.incarnation());
            let (clock, connector) = (Arc::clone(&self.clock), Arc::clone(&self.connector));
            self.met.lock().insert(me.0, me.1);
            let opened =
                Sequencer::begin_leadership(clock, self.options.clone(), log, machine, epoch, cluster, connector);
            match opened.await {
                Ok(sequencer) => {
                    sequencer.follow_members(Arc::clone(&self.met));
                    sequencer.roster.get_or_init(|| Arc::clone(&self.roster));
                    sequencer.clocks.get_or_init(|| Arc::clone(&self.clocks));
                    if self.driver.voters().len() > 1 {
                        sequencer.record_members().await;
                    }
                    self.health.note_leadership(&sequencer);
                    return Ok(sequencer.own_gateway());
                }
                Err(error) if leadership.is_over() => tracing::warn!(%error, "a leadership ended before it began"),
                Err(error) => return Err(error),
            }
        }
    }

    /// The mirror for a lease that this process has got from another.
    ///
    /// # Errors
    /// Those of [`Mirror::join`].
    pub fn mirror(&self, welcome: Welcome) -> Result<Arc<Mirror>> {
        Mirror::join(welcome, Arc::clone(&self.clock), Arc::clone(&self.connector), self.options.clone())
    }

    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Who leads, as far as this coordinator knows.
    pub fn leader(&self) -> Option<u64> {
        match &*self.driver.standing().borrow() {
            Standing::Leading { .. } => Some(self.driver.member()),
            Standing::Following { leader } => *leader,
            Standing::Ended(_) => None,
        }
    }

    /// How this coordinator introduces itself to the others.
    pub fn introduce(&self) -> PeerIdentity {
        let (cluster, recoveries) = self.driver.look(|machine| (machine.catalog.cluster(), machine.recoveries));
        PeerIdentity {
            protocol: PROTOCOL,
            build: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: Some(cluster).filter(|cluster| *cluster != ClusterId::NONE),
            member: self.driver.member(),
            incarnation: self.driver.incarnation(),
            voters: self.driver.voters().to_vec(),
            node_port: self.node_port,
            log: self.driver.log_state(),
            recoveries,
        }
    }

    /// Waits until another member than this one is known to lead.
    pub async fn succeeded(&self, leader: u64) {
        let mut standing = self.driver.standing();
        while self.reported_leader().is_none_or(|now| now == leader) && standing.changed().await.is_ok() {}
    }

    /// This one answers at its member's address.
    pub fn found(&self, peer: &PeerIdentity) {
        self.found.lock().insert(peer.member, peer.clone());
    }

    /// Nobody answers at the member's address any more. An empty directory that was there must not take its place
    /// later.
    pub(super) fn lost(&self, member: u64) {
        self.found.lock().remove(&member);
    }

    /// Of the members that were admitted and have a data node in their process, this one among them.
    pub fn node_ports(&self) -> BTreeMap<u64, u16> {
        let (found, met) = (self.found.lock().clone(), self.met.lock().clone());
        let admitted = found.into_values().filter(|peer| met.get(&peer.member) == Some(&peer.incarnation));
        admitted.chain([self.introduce()]).filter_map(|peer| Some((peer.member, peer.node_port?))).collect()
    }

    /// Lets a member back in that answers at its address with a new directory, if there is one. That ends the leadership.
    ///
    /// The record is committed without the member, and only who has applied it admits the new directory. So every majority
    /// from then on has a member with all that the lost directory had acknowledged. The leader remembers how far the lost one
    /// had come, and forgets it only by an election.
    ///
    /// # Errors
    /// The log's.
    pub async fn replace_lost_member(&self, sequencer: &Sequencer) -> Result<()> {
        let is_new = |peer: &PeerIdentity| {
            (peer.protocol, peer.cluster, &peer.voters[..]) == (PROTOCOL, None, self.driver.voters())
                && self.incarnation_of(peer.member).is_some_and(|known| known != peer.incarnation)
        };
        let found = self.found.lock().clone();
        let Some(PeerIdentity { member, incarnation, .. }) = found.into_values().find(is_new) else { return Ok(()) };
        // A leader without a majority would leave a record that replaces the member after its disk is back.
        sequencer.wait_for_lease().await?;
        tracing::warn!(member, "a member has a new data directory: it takes the place of the lost one");
        *self.replacing.lock() = Some(member);
        let replaced =
            async { sequencer.log.sync(sequencer.log.append(&Record::Replace { member, incarnation })?).await }.await;
        sequencer
            .log
            .resign(&Error::new(SqlState::ADMIN_SHUTDOWN, "a leader is elected anew, as a machine was replaced"));
        // Messages of this leadership may still be waiting for a connection.
        tokio::time::sleep(self.options.raft_tick * ELECTION_TICKS).await;
        *self.replacing.lock() = None;
        replaced
    }

    /// What was not recorded yet may have voted all the same.
    fn incarnation_of(&self, member: u64) -> Option<u64> {
        let recorded = self.driver.look(|machine| machine.members.get(&member).copied());
        recorded.or_else(|| self.met.lock().get(&member).copied())
    }

    /// Whether the log may be shared with who introduces itself so.
    ///
    /// # Errors
    /// 55000: it belongs elsewhere, or has lost what it had promised to remember.
    pub fn admit(&self, peer: &PeerIdentity) -> Result<()> {
        // The remedy is the detail, which the logs of both members show.
        let refusal =
            |text: String, remedy: &str| Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).detail(remedy);
        let me = self.introduce();
        let member = peer.member;
        if peer.protocol != PROTOCOL {
            let text = format!("coordinator {member} speaks protocol {}, this one {PROTOCOL}", peer.protocol);
            return Err(refusal(text, "Run the same version of Seriatim everywhere."));
        }
        if peer.voters != me.voters || member == me.member || !me.voters.contains(&member) {
            let text = format!("coordinator {member} of {} is none of this group", peer.voters.len());
            return Err(refusal(text, "Give all members the same --peers, and each its own --member."));
        }
        if let (Some(theirs), Some(ours)) = (peer.cluster, me.cluster) {
            if theirs != ours {
                let text = format!("coordinator {member} belongs to cluster {theirs}, this one to {ours}");
                return Err(refusal(text, "Check --peers and --data-dir on both."));
            }
            if peer.recoveries != me.recoveries {
                let former = if peer.recoveries < me.recoveries { member } else { me.member };
                let error = refusal(format!("the cluster was recovered without coordinator {former}"), REPLACE_REMEDY);
                // With another former member it would be a majority, and would serve the old state.
                if former == me.member && self.retired.set(error.clone()).is_ok() {
                    self.driver.abandon();
                }
                return Err(error);
            }
        }
        // Also if it is refused below, or refuses this one: two empty members must not found a cluster beside it.
        self.driver.report(member, peer.log);
        let is_another = self.incarnation_of(member).is_some_and(|known| known != peer.incarnation);
        if is_another || *self.replacing.lock() == Some(member) {
            let (problem, remedy) = match (peer.node_port, peer.cluster) {
                (None, _) => (
                    "has another data directory than the one that joined: what it voted for is lost",
                    "If its disk is not mounted, mount it and start it again. A separate coordinator cannot be replaced: \
                     go on without it, or restore a backup into a new cluster.",
                ),
                (Some(_), None) => (
                    "has an empty data directory, and waits for a leader to admit it",
                    "That takes a few seconds while a majority runs with its data. Otherwise mount the missing disks, or \
                     see `seriatim recover --help` if they are gone for good.",
                ),
                (Some(_), Some(_)) => ("has a data directory that was replaced by another", REPLACE_REMEDY),
            };
            return Err(refusal(format!("coordinator {member} {problem}"), remedy));
        }
        self.met.lock().insert(member, peer.incarnation);
        Ok(())
    }

    /// A coordinator whose clock is far off leaves the lead to the others.
    pub fn compare_clock(&self, member: u64, reading: ClockReading) {
        let is_wrong = self.clocks.compare(member, reading) == Verdict::Wrong;
        self.update_candidacy();
        if is_wrong {
            self.resign("its clock is far off");
        }
    }

    pub(super) fn update_candidacy(&self) {
        self.driver.stand_back(self.clocks.verdict() == Verdict::Wrong || self.health.is_handicapped());
    }

    /// Does nothing unless this coordinator leads.
    pub(super) fn resign(&self, reason: &str) {
        let standing = self.driver.standing().borrow().clone();
        if let Standing::Leading { leadership, .. } = standing {
            let text = format!("this coordinator does not lead any more, because {reason}");
            leadership.resign(&Error::new(SqlState::ADMIN_SHUTDOWN, text));
        }
    }

    /// Has nobody wait for the log any more, whatever its disk does: commits under way stay open. For a process that is
    /// to stop.
    pub fn abandon(&self) {
        self.driver.abandon();
    }

    /// A message of a member that was admitted.
    ///
    /// # Errors
    /// 08P01 when it is none.
    pub fn receive(&self, message: &[u8]) -> Result<()> {
        self.driver.receive(message)
    }
}
