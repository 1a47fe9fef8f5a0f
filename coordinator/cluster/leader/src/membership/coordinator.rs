//! One coordinator of the group: it keeps its copy of the log, follows whoever leads, and when it leads itself opens the
//! cluster for as long as that lasts.

use crate::membership::group_health::GroupHealth;
use crate::membership::server::Server;
use crate::membership::survivor::convert_sole_voter;
use crate::membership::{Group, ServerSeat};
use crate::sequencer::log::{Machine, RaftLog};
use crate::sequencer::{Met, Sequencer};
use bytes::Bytes;
use catalog::CatalogState;
use cluster::clocks::{Clocks, Verdict};
use cluster::errors::refused;
use cluster::leader::Welcome;
use cluster::status::Roster;
use cluster::{ClusterOptions, Mirror, NodeConnector};
use consensus::{Driver, DriverOptions, Genesis, Outbox, Standing, StateMachine};
use parking_lot::Mutex;
use proto::peer::ClockReading;
use proto::{Clock, ClusterId, Error, PeerIdentity, Result, Rng, SqlState};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use vfs::Vfs;

/// A coordinator's place in its group, and the way to the others.
pub struct Seat {
    pub group: Group,
    pub outbox: Arc<dyn Outbox>,
    /// The entries of `--peers`, by member.
    pub addresses: BTreeMap<u64, String>,
    /// `None` for a separate coordinator, and for `embedded`.
    pub server: Option<ServerSeat>,
}

impl Seat {
    /// Of the only coordinator.
    pub fn alone() -> Seat {
        Seat {
            group: Group { member: 1, voters: vec![1] },
            outbox: Arc::new(Nobody),
            addresses: BTreeMap::new(),
            server: None,
        }
    }
}

pub struct Coordinator {
    pub(crate) driver: Arc<Driver<Machine>>,
    pub(crate) met: Met,
    pub(crate) health: GroupHealth,
    pub(crate) addresses: BTreeMap<u64, String>,
    pub(crate) server: Option<Server>,
    /// Who last answered at the address of each other member.
    pub(crate) found: Mutex<BTreeMap<u64, PeerIdentity>>,
    /// A member whose lost directory this coordinator may still count on.
    pub(crate) replacing: Mutex<Option<u64>>,
    /// Set when it learns that the cluster has gone on without this directory.
    retired: OnceLock<Error>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) clocks: Arc<Clocks>,
    roster: Arc<Roster>,
    rng: Arc<dyn Rng>,
    pub(crate) connector: Arc<dyn NodeConnector>,
    pub(crate) options: ClusterOptions,
}

/// For who is alone.
struct Nobody;

impl Outbox for Nobody {
    fn send(&self, _: u64, _: Bytes) {}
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
        let state: Bytes = StateMachine::encode(&Machine::new(CatalogState::new(ClusterId::NONE)))?.into();
        let Seat { group, outbox, addresses, server } = seat;
        let promised = server.as_ref().and_then(|server| server.identity.promised_incarnation());
        let open = || {
            let Group { member, voters } = group.clone();
            let genesis = || Genesis {
                member,
                incarnation: promised.unwrap_or_else(|| rng.next_u64()),
                voters,
                state: state.clone(),
            };
            Driver::<Machine>::open(
                Arc::clone(&vfs),
                Arc::clone(&clock),
                dir,
                driver_options.clone(),
                Arc::clone(&outbox),
                genesis,
            )
        };
        let mut driver = open()?;
        if driver.look(|machine| machine.has_sole_voter) {
            drop(driver);
            convert_sole_voter(Arc::clone(&vfs), dir)?;
            driver = open()?;
        }
        let server = server.map(|seat| Server::new(seat, driver.member(), driver.incarnation()));
        let clocks = Arc::new(Clocks::new(Arc::clone(&clock), group.voters.len()));
        let coordinator = Coordinator {
            driver: Arc::new(driver),
            met: Met::default(),
            health: GroupHealth::default(),
            addresses,
            server,
            found: Mutex::default(),
            replacing: Mutex::default(),
            retired: OnceLock::new(),
            roster: Arc::new(Roster::new(group.member, Arc::clone(&clocks))),
            clocks,
            clock,
            rng,
            connector,
            options,
        };
        coordinator.check_place(dir, &group)?;
        coordinator.update_roster();
        Ok(coordinator)
    }

    /// Whether the directory is what the command line takes it for.
    fn check_place(&self, dir: &Path, group: &Group) -> Result<()> {
        let (member, voters) = (self.driver.member(), self.driver.voters());
        let has_grown = self.driver.look(|machine| machine.catalog.servers().has_grown() || machine.recoveries > 0);
        let (problem, hint) = if self.server.is_none() && has_grown {
            ("belongs to a cluster that has other servers".to_owned(), "Start it with `seriatim server`.")
        } else if member != group.member || (voters != group.voters && !has_grown) {
            let (count, given_count) = (voters.len(), group.voters.len());
            (
                format!(
                    "belongs to coordinator {member} of {count}, not to coordinator {} of {given_count}",
                    group.member
                ),
                "Start it with the --peers and --member that it had before. New servers need --join instead. If the other \
                 servers are gone for good, see `seriatim recover --help`.",
            )
        } else if self.server.as_ref().is_some_and(Server::has_seeds) && voters == [member] && !has_grown {
            ("holds a cluster of its own".to_owned(), "Start it without --join, or with an empty data directory.")
        } else {
            return Ok(());
        };
        Err(refused(format!("{} {problem}", dir.display())).hint(hint))
    }

    /// Whether it is a server with a data node.
    pub(crate) fn has_data(&self) -> bool {
        self.server.as_ref().is_some_and(Server::has_data)
    }

    /// Ends this coordinator, because the cluster has gone on without its directory.
    pub(crate) fn retire(&self, reason: Error) {
        if self.retired.set(reason).is_ok() {
            self.driver.abandon();
        }
    }

    /// Waits until this coordinator leads, and opens the cluster: nodes that answer are up.
    ///
    /// # Errors
    /// What ended this coordinator for good.
    pub async fn lead(&self) -> Result<Arc<Sequencer>> {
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
            let (driver, has_nodes) = (Arc::clone(&self.driver), self.has_data());
            let log = Arc::new(RaftLog::new(leadership.clone(), driver, has_nodes));
            let mut cluster = ClusterId::NONE;
            self.rng.fill(&mut cluster.0);
            let me = (self.driver.member(), self.driver.incarnation());
            let (clocks, connector) = (Arc::clone(&self.clocks), Arc::clone(&self.connector));
            self.met.lock().insert(me.0, me.1);
            let opened =
                Sequencer::begin_leadership(clocks, self.options.clone(), log, machine, epoch, cluster, connector);
            match opened.await {
                Ok(sequencer) => {
                    sequencer.follow_members(Arc::clone(&self.met), Arc::clone(&self.roster));
                    sequencer.keep_tier(Arc::clone(&self.rng));
                    if self.driver.voters().len() > 1 {
                        sequencer.record_members().await;
                    }
                    self.health.note_leadership(&sequencer);
                    return Ok(sequencer);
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
        let mirror = Mirror::join(welcome, Arc::clone(&self.clock), Arc::clone(&self.connector), self.options.clone())?;
        mirror.clocks.get_or_init(|| Arc::clone(&self.clocks));
        Ok(mirror)
    }

    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Who leads, as far as this coordinator knows.
    pub fn leader(&self) -> Option<u64> {
        if !self.votes() {
            return self.server.as_ref()?.leader();
        }
        match &*self.driver.standing().borrow() {
            Standing::Leading { .. } => Some(self.driver.member()),
            Standing::Following { leader } => *leader,
            Standing::Ended(_) => None,
        }
    }

    /// How this coordinator introduces itself to the others.
    pub fn introduce(&self) -> PeerIdentity {
        let (cluster, recoveries) = self.driver.look(|machine| (machine.catalog.cluster(), machine.recoveries));
        let (cluster, recoveries) = match self.server.as_ref().and_then(Server::admission) {
            Some((admitting, count)) if cluster == ClusterId::NONE || cluster == admitting => {
                (admitting, count.max(recoveries))
            }
            _ => (cluster, recoveries),
        };
        PeerIdentity {
            protocol: proto::version::protocol(),
            build: proto::version::build().to_owned(),
            cluster: Some(cluster).filter(|cluster| *cluster != ClusterId::NONE),
            member: self.driver.member(),
            incarnation: self.driver.incarnation(),
            voters: self.driver.voters(),
            log: self.driver.log_state(),
            recoveries,
        }
    }

    /// Waits until another member than this one is known to lead.
    pub async fn succeeded(&self, leader: u64) {
        let mut standing = self.driver.standing();
        while self.reported_leader().is_none_or(|now| now == leader) && standing.changed().await.is_ok() {}
    }

    /// A coordinator whose clock is far off leaves the lead to the others.
    pub fn compare_clock(&self, member: u64, reading: ClockReading) {
        if !self.driver.voters().contains(&member) {
            return;
        }
        let is_wrong = self.clocks.compare(member, reading) == Verdict::Wrong;
        self.update_candidacy();
        if is_wrong {
            self.resign("its clock is far off");
        }
    }

    pub(crate) fn update_candidacy(&self) {
        self.driver.stand_back(self.clocks.verdict() == Verdict::Wrong || self.health.is_handicapped());
    }

    /// Does nothing unless this coordinator leads.
    pub(crate) fn resign(&self, reason: &str) {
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
}
