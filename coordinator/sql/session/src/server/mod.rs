//! Authenticates clients and opens their sessions. Front ends come in through the `gate`, and `leases` prepares the server for each
//! change of the leader.

pub mod gate;
mod leases;

use crate::session::{Session, SharedStatements};
use crate::state::{ServerState, SqlServerOptions, check_role_limit};
use futures::future::BoxFuture;
use gateway::Cluster;
use planner::Engine;
use proto::Origin;
use proto::sql_port::SqlPort;
use proto::{Clock, Result, Rng, SqlState};
use registry::{SessionRegistry, Signal};
use service::access::Claim;
use service::cancel::server_of;
use service::scram::Verifier;
use service::statistics::StatementStatistics;
use service::{Authentication, Cancels, Connector, SqlSession, Startup, audit};
use std::sync::Arc;

/// The longest cancel key that a client is given.
const SECRET_BYTES_MAX: usize = 32;

/// It lives as long as the process, and serves clients while it has a lease.
pub struct SqlServer {
    pub(crate) shared: Arc<ServerState>,
    statements: Arc<SharedStatements>,
}

impl SqlServer {
    pub fn new(
        engine: Engine,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        cancels: Arc<Cancels>,
        options: SqlServerOptions,
    ) -> SqlServer {
        let (started_us, port) = (clock.now_us(), SqlPort { number: options.port, token: rng.next_u64() });
        let statistics = Arc::new(StatementStatistics::new(Arc::clone(&clock)));
        SqlServer {
            statements: Arc::default(),
            shared: Arc::new(ServerState {
                registry: SessionRegistry::new(options.server, port, Arc::clone(&cancels), Arc::clone(&statistics)),
                engine,
                statistics,
                clock,
                rng,
                options,
                cancels,
                started_us,
            }),
        }
    }

    /// Opens a session for work of the leader's own. Like that of a job, it counts against no limit of connections.
    ///
    /// # Errors
    /// The role may not log in.
    pub fn open_own(&self, cluster: &Arc<Cluster>, startup: Startup) -> Result<Box<dyn SqlSession>> {
        Ok(Box::new(Session::open(&self.shared, Arc::clone(&self.statements), cluster, startup)?))
    }

    /// Whether it has a living lease.
    pub fn is_serving(&self) -> bool {
        self.shared.registry.has_lease()
    }

    pub fn query_memory_bytes(&self) -> usize {
        self.shared.engine.memory_bytes_used()
    }
}

impl Connector for SqlServer {
    fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.shared.registry.synced().await.map(drop) })
    }

    fn forward_cancel<'a>(&'a self, pid: i32, secret: &'a [u8]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Ok(cluster) = self.shared.registry.latest() else { return };
            if server_of(pid) != self.shared.options.server && secret.len() <= SECRET_BYTES_MAX {
                // The wire has no answer to a CancelRequest.
                let _ =
                    self.shared.registry.signal(&cluster, pid, Signal::CancelRequest { secret: secret.to_vec() }).await;
            }
        })
    }

    fn token(&self) -> u64 {
        self.shared.registry.port.token
    }

    fn authentication(&self, user: &str, database: &str, origin: &Origin) -> Authentication {
        let catalog = match self.shared.registry.latest() {
            Ok(cluster) => cluster.catalog(),
            Err(refusal) => return Authentication::Refuse(refusal),
        };
        let now_us = self.shared.clock.now_us();
        let usable = catalog.role(user).ok().filter(|role| role.valid_until_us.is_none_or(|until| now_us < until));
        let verifier = usable.and_then(|role| Verifier::parse(role.verifier.as_deref()?));
        let is_member = &|role: &str| catalog.role(user).is_ok() && catalog.memberships(user).contains(role);
        let claim = Claim { user, database, origin, is_member, verifier };
        let access = &self.shared.options.configuration.access;
        // A leader sets the secret before any server has a lease.
        access.authentication(claim, || Verifier::mock(&catalog.mock_secret().unwrap_or_default(), user))
    }

    fn role_oid(&self, user: &str) -> Option<u32> {
        let catalog = self.shared.registry.latest().ok()?.catalog();
        catalog.role(user).ok().map(|role| role.oid)
    }

    fn note_password<'a>(&'a self, user: &'a str, origin: &'a Origin, right: bool) -> BoxFuture<'a, ()> {
        let access = &self.shared.options.configuration.access;
        Box::pin(async move {
            match right {
                true => access.right_password(user, origin),
                false => access.wrong_password(user, origin).await,
            }
        })
    }

    fn connect(&self, startup: Startup) -> BoxFuture<'_, Result<Box<dyn SqlSession>>> {
        Box::pin(async move {
            let (user, database, origin) = (startup.user.clone(), startup.database.clone(), startup.origin.clone());
            let cluster = self.shared.registry.latest()?;
            let cluster = if cluster.has_ended() { self.shared.registry.synced().await? } else { cluster };
            let mut admitted = self.admit(&cluster, startup.clone()).await;
            if admitted.as_ref().is_err_and(|error| error.code == SqlState::TOO_MANY_CONNECTIONS) {
                self.shared.registry.close_resting(&cluster, &user).await?;
                admitted = self.admit(&cluster, startup).await;
            }
            let session = admitted?;
            let application = session.txn.variables.raw("application_name");
            audit::came_in(&user, &database, application, &origin, self.shared.is_on("log_connections"));
            Ok(Box::new(session) as Box<dyn SqlSession>)
        })
    }
}

impl SqlServer {
    /// Opens a session, with the role's clients on all servers counted. The session is listed first, so two logins at the same moment may
    /// both be refused, but never both let in.
    async fn admit(&self, cluster: &Arc<Cluster>, startup: Startup) -> Result<Session> {
        let (catalog, session) =
            (cluster.catalog(), Session::open(&self.shared, Arc::clone(&self.statements), cluster, startup)?);
        if let Ok(role) = catalog.role(&session.txn.login_user)
            && role.connection_limit >= 0
            && !role.superuser
        {
            let clients_count = self.shared.registry.clients_count(cluster, &role.name).await?;
            check_role_limit(role, clients_count.saturating_sub(1))?;
        }
        Ok(session)
    }
}
