//! `trait Peer`: what coordinators of one group ask of each other. They share one replicated log; what travels between
//! them is opaque here.

use crate::health::{MemberHealth, StopTarget};
use crate::{Clock, ClusterId, Result};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::time::Duration;

/// How a coordinator introduces itself when it opens a connection, and when it accepts one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    pub protocol: u32,
    /// The version of its binary.
    pub build: String,
    /// `None` until a first leader gave the cluster its identity.
    pub cluster: Option<ClusterId>,
    /// Its number in the group, from 1.
    pub member: u64,
    /// Drawn when its directory was made: tells one that lost its disk from one that restarted.
    pub incarnation: u64,
    /// Who votes, according to its copy of the log.
    pub voters: Vec<u64>,
    pub log: LogState,
    /// How often its cluster has gone on from one surviving server. A member that knows of fewer was given up.
    pub recoveries: u64,
}

/// How far a coordinator's copy of the replicated log has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogState {
    /// The newest term that it knows.
    pub term: u64,
    /// The last entry that it knows to be committed.
    pub committed: EntryId,
    /// Of that entry's data, unless a snapshot has replaced it. Members that start from old copies use terms again, so
    /// term and index alone do not identify an entry.
    pub committed_checksum: Option<u32>,
    pub last: EntryId,
}

/// An entry of the replicated log. The order is that in which elections compare the ends of logs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// The wall time of another coordinator. It was read between `asked` and `answered`, which are `Clock::elapsed` of this
/// one.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    pub now_us: i64,
    pub asked: Duration,
    pub answered: Duration,
}

pub trait Peer: Send + Sync + 'static {
    fn introduce(&self) -> PeerIdentity;

    /// This one answers at its member's address, whether it will be admitted or not.
    fn found(&self, peer: &PeerIdentity);

    /// # Errors
    /// Why nothing may be shared with who introduces itself so.
    fn admit(&self, peer: &PeerIdentity) -> Result<()>;

    /// A message of a coordinator that was admitted. May be lost; never waits.
    fn receive(&self, message: &[u8]);

    /// Answers a server that says where it is, or that asks to join.
    ///
    /// # Errors
    /// Why it does not belong to this cluster.
    fn hear(&self, peer: PeerIdentity, announcement: Bytes) -> BoxFuture<'_, Result<Bytes>>;

    fn clock(&self) -> &dyn Clock;

    /// The clock of a member that was admitted. It is read again and again while there is a connection.
    fn compare_clock(&self, member: u64, reading: ClockReading);

    /// Never waits.
    fn health(&self) -> MemberHealth;

    /// The health of a member that was admitted, which is read like its clock. `asked` is `Clock::elapsed` of this one.
    fn note_health(&self, member: u64, asked: Duration, health: MemberHealth);

    /// # Errors
    /// Why the cluster could not do without the target, or why this coordinator cannot tell.
    fn check_stop(&self, target: StopTarget) -> BoxFuture<'_, Result<()>>;
}
