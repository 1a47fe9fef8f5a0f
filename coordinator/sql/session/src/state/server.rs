//! The options of a server, and what its sessions share.

use planner::Engine;
use proto::{Clock, Rng};
use registry::SessionRegistry;
use service::statistics::StatementStatistics;
use service::{Cancels, Configuration, CopyFiles};
use settings::is_on;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct SqlServerOptions {
    /// This server's number in the cluster, from 1 to 1024.
    pub server: u64,
    /// Let every known role in without a password.
    pub trust: bool,
    /// The SQL port, for `SHOW port`.
    pub port: u16,
    /// Parallel streams of one query per process.
    pub parallelism: usize,
    pub connections_max: usize,
    /// Whether clients can have TLS.
    pub encrypts: bool,
    /// What the server's files say.
    pub configuration: Arc<Configuration>,
    pub copy_files: Option<Arc<dyn CopyFiles>>,
}

/// What all sessions of a server share.
pub struct ServerState {
    pub registry: Arc<SessionRegistry>,
    pub engine: Engine,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub options: SqlServerOptions,
    pub cancels: Arc<Cancels>,
    pub started_us: i64,
    pub statistics: Arc<StatementStatistics>,
}

impl ServerState {
    /// Whether the configuration file turns it on.
    pub fn is_on(&self, setting: &str) -> bool {
        self.options.configuration.setting(setting).is_some_and(|value| is_on(&value) == Some(true))
    }
}
