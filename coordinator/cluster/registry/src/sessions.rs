//! The open sessions of this server, and the form in which `pg_stat_activity` gets those of any server.

use crate::SessionRegistry;
use gateway::Cluster;
use proto::Origin;
use proto::Result;
use proto::metrics::{Entered, METRICS};
use serde::{Deserialize, Serialize};
use service::statistics::SessionWait;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// So much of a statement's text is listed.
const QUERY_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Clone)]
pub struct OpenSession {
    /// The name under which it logged in. A later role may have the same one.
    pub user: String,
    pub role_oid: u32,
    pub database: String,
    pub application_name: String,
    pub origin: Origin,
    pub started_us: i64,
    pub query: String,
    pub query_started_us: i64,
    /// `None` between transactions, and in one that has failed.
    pub transaction_started_us: Option<i64>,
    /// `active`, `idle`, …, as `pg_stat_activity` says it.
    pub state: &'static str,
    pub state_changed_us: i64,
    pub wait: SessionWait,
}

/// One backend, for `pg_stat_activity`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Activity {
    pub pid: i32,
    pub user: String,
    pub database: String,
    pub application: String,
    /// `None`: the one who asks has no right to know more.
    pub details: Option<ActivityDetails>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ActivityDetails {
    pub tls: Option<ListedTls>,
    pub client_addr: Option<String>,
    pub client_port: Option<i32>,
    pub backend_start_us: i64,
    pub xact_start_us: Option<i64>,
    pub query_start_us: Option<i64>,
    /// `active`, `idle`, `idle in transaction`.
    pub state: String,
    pub state_change_us: i64,
    /// `wait_event_type` and `wait_event`.
    pub wait: Option<(String, String)>,
    pub query: String,
}

/// For `pg_stat_ssl`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ListedTls {
    pub version: String,
    pub cipher: String,
    pub bits: i32,
    /// Whom the client's certificate is for.
    pub client: Option<String>,
}

impl OpenSession {
    /// Whether it is a client's session, and not a job's.
    pub fn is_client(&self) -> bool {
        self.origin.peer.is_some()
    }

    /// The name of its role today.
    pub(crate) fn role_name(&self, cluster: &Cluster) -> String {
        cluster.catalog().name_of_held(&self.user, self.role_oid).into_owned()
    }

    pub(crate) fn listed(&self, cluster: &Cluster, pid: i32) -> Activity {
        let wait = if self.state.starts_with("idle") { Some(SessionWait::CLIENT_READ) } else { self.wait.get() };
        let details = ActivityDetails {
            tls: self.origin.tls.as_ref().map(|tls| ListedTls {
                version: tls.version.clone(),
                cipher: tls.cipher.clone(),
                bits: tls.bits,
                client: tls.client.clone(),
            }),
            client_addr: self.origin.peer.map(|peer| peer.ip().to_string()),
            client_port: self.origin.peer.map(|peer| i32::from(peer.port())),
            backend_start_us: self.started_us,
            xact_start_us: self.transaction_started_us,
            query_start_us: Some(self.query_started_us),
            state: self.state.to_owned(),
            state_change_us: self.state_changed_us,
            wait: wait.map(|(kind, event)| (kind.to_owned(), event.to_owned())),
            query: self.query[..self.query.floor_char_boundary(QUERY_BYTES_MAX)].to_owned(),
        };
        Activity {
            pid,
            user: self.role_name(cluster),
            database: self.database.clone(),
            application: self.application_name.clone(),
            details: Some(details),
        }
    }
}

impl SessionRegistry {
    pub(crate) fn role_of(&self, cluster: &Cluster, pid: i32) -> Option<String> {
        self.sessions.lock().get(&pid).map(|session| session.role_name(cluster))
    }

    /// Lists a session. `admits` sees the others of this server, under the lock under which this one joins them.
    ///
    /// # Errors
    /// Those of `admits`.
    pub fn enter(
        self: &Arc<Self>,
        pid: i32,
        session: OpenSession,
        admits: impl FnOnce(&BTreeMap<i32, OpenSession>) -> Result<()>,
    ) -> Result<Presence> {
        let mut open = self.sessions.lock();
        admits(&open)?;
        let wait = session.wait.clone();
        open.insert(pid, session);
        Ok(Presence {
            registry: Arc::clone(self),
            _counted: METRICS.sessions.enter(),
            pid,
            wait,
            ended: CancellationToken::new(),
            lease_watch: None,
        })
    }

    /// Reads or changes the entry of one of this server's sessions. `None` if it is not open.
    pub fn with_session<T>(&self, pid: i32, visit: impl FnOnce(&mut OpenSession) -> T) -> Option<T> {
        self.sessions.lock().get_mut(&pid).map(visit)
    }
}

/// A session's place among the open ones. It ends with the session, whatever ends that.
pub struct Presence {
    registry: Arc<SessionRegistry>,
    _counted: Entered,
    pid: i32,
    pub wait: SessionWait,
    /// Fires when the session cannot go on.
    pub ended: CancellationToken,
    lease_watch: Option<JoinSet<()>>,
}

impl Presence {
    /// With a cluster, the session ends with that lease, because it holds something that the next leader will not know.
    pub fn pin_to(&mut self, cluster: Option<&Cluster>) {
        let Some(cluster) = cluster else {
            self.lease_watch = None;
            return;
        };
        if self.lease_watch.is_none() {
            let (lease, session) = (cluster.ended_token(), self.ended.clone());
            self.lease_watch.insert(JoinSet::new()).spawn(async move {
                lease.cancelled().await;
                session.cancel();
            });
        }
    }

    pub fn is_pinned(&self) -> bool {
        self.lease_watch.is_some()
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.registry.sessions.lock().remove(&self.pid);
    }
}
