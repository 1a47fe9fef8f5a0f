//! Which coordinators belong to a cluster, and which of them leads. It decides no commit: the one that is elected opens a
//! `Sequencer` for that.
//!
//! - A [`Coordinator`] is one member of the group, with its copy of the log. It keeps its `group_health`, and a `server` also
//!   its `identity`.
//! - `peers` carries the log's messages through a `connector`, and `admission` says whose are accepted.
//! - `servers/` lets servers join, move and leave, by the announcements in `messages`.
//! - `health/` finds a leader that should make way, and says whether a process is ready or may be stopped.
//! - `survivor` lets one server go on after the loss of the majority.
//!
//! Invariants
//! - A member votes with one data directory. Another takes its place only by a record that is committed without it.
//! - Members that have seen different numbers of recoveries never share a log.
//! - Health and clocks may change who leads, and never the outcome of a commit.

mod admission;
mod connector;
mod coordinator;
mod group_health;
mod health;
mod identity;
mod messages;
mod peers;
mod server;
mod servers;
mod survivor;

pub use connector::{PeerConnection, PeerConnector, PeerMessages};
pub use coordinator::{Coordinator, Seat};
pub use identity::{Group, ServerIdentity};
pub use peers::Peers;
pub use server::ServerSeat;
pub use servers::JoinRequest;
pub use survivor::{RecoveryPlan, SurvivingStore, Survivor};
