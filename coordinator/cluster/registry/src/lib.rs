//! What the sessions of one server share with those of the others, and what lets them outlive a leader. It runs no SQL.
//!
//! `lease` has the server's current `Cluster`, and fetches its mail from the leader. [`failover`] turns the end of a lease into
//! one error. `sessions` lists the open sessions, `requests` lists and stops those of other servers, and `notifications` has
//! LISTEN and NOTIFY. `statistics` adds up what the statements of all servers have cost.
//!
//! Invariants
//! - A server has at most one living lease, and its mailbox is open before any client uses that lease.
//! - A session is listed as long as its [`Presence`] lives.
//! - Servers reach each other only through the leader.

pub mod failover;
mod lease;
mod notifications;
mod requests;
mod sessions;
mod statistics;

pub use notifications::{ChannelChanges, ChannelMark, Subscription};
pub use requests::{Collected, Signal};
pub use sessions::{Activity, ActivityDetails, ListedTls, OpenSession, Presence};

use gateway::Cluster;
use parking_lot::Mutex;
use proto::Error;
use proto::sql_port::SqlPort;
use service::Cancels;
use service::statistics::StatementStatistics;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The open sessions of one server, and the lease that they use. It lives as long as the process.
pub struct SessionRegistry {
    server: u64,
    pub port: SqlPort,
    cancels: Arc<Cancels>,
    statistics: Arc<StatementStatistics>,
    /// That of the latest lease, which may have ended.
    cluster: watch::Sender<Option<Arc<Cluster>>>,
    /// Says why there is no lease.
    refusal: OnceLock<Box<dyn Fn() -> Error + Send + Sync>>,
    mail_task: Mutex<JoinSet<()>>,
    /// How much of this lease's mail has been handled.
    delivered_count: watch::Sender<u64>,
    /// By pid.
    sessions: Mutex<BTreeMap<i32, OpenSession>>,
    channels: Mutex<notifications::Channels>,
}

impl SessionRegistry {
    /// From now on, the pids that `cancels` gives out contain the number `server`.
    pub fn new(
        server: u64,
        port: SqlPort,
        cancels: Arc<Cancels>,
        statistics: Arc<StatementStatistics>,
    ) -> Arc<SessionRegistry> {
        cancels.set_server(server);
        Arc::new(SessionRegistry {
            server,
            port,
            cancels,
            statistics,
            cluster: watch::Sender::new(None),
            refusal: OnceLock::new(),
            mail_task: Mutex::default(),
            delivered_count: watch::Sender::new(0),
            sessions: Mutex::default(),
            channels: Mutex::default(),
        })
    }
}
