//! Lets clients in: who they are, whether their database exists, what their role and database set for them.

use super::block::Block;
use super::cursor::Cursors;
use super::setting_statements::check_role;
use super::statement_cache::StatementCache;
use super::temporary::Temporary;
use super::{Session, dml};
use catalog::{CatalogState, Database, Right, Role};
use cluster::txn::Cluster;
use futures::future::BoxFuture;
use gateway::{Gateway, OpenSession, Signal, Subscription};
use parking_lot::Mutex;
use pgcatalog::SlowQuery;
use planner::Engine;
use proto::tls::Origin;
use proto::{Clock, Error, Result, Rng, SqlState};
use service::access::Claim;
use service::cancel::server_of;
use service::scram::Verifier;
use service::statistics::{SessionWait, StatementStatistics};
use service::{
    Authentication, Cancels, Configuration, Connector, CopyFiles, Notice, SqlSession, Startup, Statements, audit,
};
use settings::{Variables, check_settable, is_on, stored_role};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The longest cancel key that a client is given.
const SECRET_BYTES_MAX: usize = 32;
const ISOLATION: &str = "default_transaction_isolation";

#[derive(Debug, Clone)]
pub struct SqlServerOptions {
    /// This server's number in the cluster, from 1 to 1024.
    pub server: u64,
    /// Let every known role in without a password.
    pub trust: bool,
    /// The SQL port, for `SHOW port`.
    pub port: u16,
    /// Parallel streams of one query per process.
    pub partitions: usize,
    pub connections_max: usize,
    /// Whether clients can have TLS.
    pub encrypts: bool,
    /// What the server's files say.
    pub configuration: Arc<Configuration>,
    pub copy_files: Option<Arc<dyn CopyFiles>>,
}

/// What all sessions of a server share.
pub(crate) struct Shared {
    pub(super) gateway: Arc<Gateway>,
    pub(super) engine: Engine,
    pub(super) shapes: StatementCache,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) rng: Arc<dyn Rng>,
    pub(super) options: SqlServerOptions,
    pub(super) partitions: usize,
    pub(super) cancels: Arc<Cancels>,
    pub(super) started_us: i64,
    pub(super) statistics: Arc<StatementStatistics>,
    /// The newest first, each with the oid of its role.
    pub(super) slow_queries: Mutex<VecDeque<(u32, SlowQuery)>>,
}

impl Drop for Session {
    fn drop(&mut self) {
        let ended = self.server.gateway.with_session(self.presence.pid(), |session| session.clone());
        if let Some(ended) = ended.filter(OpenSession::is_client) {
            audit::left(&ended.user, &ended.database, &ended.origin, self.server.is_on("log_disconnections"));
        }
        self.cluster.locks().release_session(self.lock_owner());
    }
}

impl Shared {
    /// Whether the configuration file turns it on.
    pub(super) fn is_on(&self, setting: &str) -> bool {
        self.options.configuration.setting(setting).is_some_and(|value| is_on(&value) == Some(true))
    }
}

/// It lives as long as the process, and serves clients while it has a lease.
pub struct SqlServer {
    pub(super) shared: Arc<Shared>,
}

impl SqlServer {
    pub fn new(
        engine: Engine,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        cancels: Arc<Cancels>,
        options: SqlServerOptions,
    ) -> SqlServer {
        let (partitions, started_us) = (options.partitions, clock.now_us());
        SqlServer {
            shared: Arc::new(Shared {
                gateway: Gateway::new(options.server, Arc::clone(&cancels)),
                engine,
                shapes: StatementCache::default(),
                statistics: Arc::new(StatementStatistics::new(Arc::clone(&clock))),
                clock,
                rng,
                options,
                partitions,
                cancels,
                started_us,
                slow_queries: Mutex::default(),
            }),
        }
    }

    pub(super) fn sharing(shared: &Arc<Shared>) -> SqlServer {
        SqlServer { shared: Arc::clone(shared) }
    }

    /// Whether it has a living lease.
    pub fn is_serving(&self) -> bool {
        self.shared.gateway.has_lease()
    }

    pub fn query_memory_bytes(&self) -> usize {
        self.shared.engine.memory_bytes_used()
    }
}

impl Connector for SqlServer {
    fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.shared.gateway.synced().await.map(drop) })
    }

    fn forward_cancel<'a>(&'a self, pid: i32, secret: &'a [u8]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Ok(cluster) = self.shared.gateway.latest() else { return };
            if server_of(pid) != self.shared.options.server && secret.len() <= SECRET_BYTES_MAX {
                // The wire has no answer to a CancelRequest.
                let _ =
                    self.shared.gateway.signal(&cluster, pid, Signal::CancelRequest { secret: secret.to_vec() }).await;
            }
        })
    }

    fn authentication(&self, user: &str, database: &str, origin: &Origin) -> Authentication {
        let catalog = match self.shared.gateway.latest() {
            Ok(cluster) => cluster.catalog(),
            Err(refusal) => return Authentication::Refuse(refusal),
        };
        let now_us = self.shared.clock.now_us();
        let usable = catalog.role(user).ok().filter(|role| role.valid_until_us.is_none_or(|until| now_us < until));
        let verifier = usable.and_then(|role| Verifier::parse(role.verifier.as_deref()?));
        let memberships = if catalog.role(user).is_ok() { catalog.memberships(user) } else { Vec::new() };
        let claim = Claim { user, database, origin, memberships: &memberships, verifier };
        let access = &self.shared.options.configuration.access;
        // A leader sets the secret before any server has a lease.
        access.authentication(claim, || Verifier::mock(&catalog.mock_secret().unwrap_or_default(), user))
    }

    fn role_oid(&self, user: &str) -> Option<u32> {
        let catalog = self.shared.gateway.latest().ok()?.catalog();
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
            let cluster = self.shared.gateway.latest()?;
            let cluster = if cluster.has_ended() { self.shared.gateway.synced().await? } else { cluster };
            let mut admitted = self.admit(&cluster, startup.clone()).await;
            if admitted.as_ref().is_err_and(|error| error.code == SqlState::TOO_MANY_CONNECTIONS) {
                self.shared.gateway.close_resting(&cluster, &user).await?;
                admitted = self.admit(&cluster, startup).await;
            }
            let session = admitted?;
            let application = session.variables.raw("application_name");
            audit::came_in(&user, &database, application, &origin, self.shared.is_on("log_connections"));
            Ok(Box::new(session) as Box<dyn SqlSession>)
        })
    }
}

impl SqlServer {
    /// As `open`, with the role's clients on all servers counted. The session is listed first, so two logins at the same moment may
    /// both be refused, but never both let in.
    async fn admit(&self, cluster: &Arc<Cluster>, startup: Startup) -> Result<Session> {
        let (catalog, session) = (cluster.catalog(), self.open(cluster, startup)?);
        if let Ok(role) = catalog.role(&session.login_user)
            && role.connection_limit >= 0
            && !role.superuser
        {
            let clients_count = self.shared.gateway.clients_count(cluster, &role.name).await?;
            check_role_limit(role, clients_count.saturating_sub(1))?;
        }
        Ok(session)
    }

    /// The session of an authenticated client.
    pub(super) fn open(&self, cluster: &Arc<Cluster>, startup: Startup) -> Result<Session> {
        let catalog = cluster.catalog();
        let role =
            catalog.role(&startup.user).map_err(|error| Error::new(SqlState::INVALID_AUTHORIZATION, error.message))?;
        if !role.login {
            let message = format!("role \"{}\" is not permitted to log in", startup.user);
            return Err(Error::new(SqlState::INVALID_AUTHORIZATION, message));
        }
        let database = catalog.database(&startup.database)?;
        if !database.allow_connections {
            let message = format!("database \"{}\" is not currently accepting connections", startup.database);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if !catalog.may_in_database(&startup.user, &startup.database, Right::Connect) {
            let message = format!("permission denied for database \"{}\"", startup.database);
            return Err(
                Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message).detail("User does not have CONNECT privilege.")
            );
        }
        let (variables, notices) = self.first_variables(&catalog, role, database, &startup)?;
        let now_us = self.shared.clock.now_us();
        let activity = OpenSession {
            user: startup.user.clone(),
            role_oid: role.oid,
            database: startup.database.clone(),
            application_name: variables.raw("application_name").to_owned(),
            origin: startup.origin,
            started_us: now_us,
            query: String::new(),
            query_started_us: now_us,
            transaction_started_us: None,
            state: "idle",
            state_changed_us: now_us,
            wait: SessionWait::default(),
        };
        let is_limited = activity.is_client() && !role.superuser;
        let presence = self.shared.gateway.enter(startup.pid, activity, |open| match is_limited {
            true => self.check_room(open, role, &variables),
            false => Ok(()),
        })?;
        let subscription = Subscription::new(self.shared.gateway.clone(), startup.database.clone(), startup.pid);
        Ok(Session {
            subscription,
            server: self.shared.clone(),
            cluster: Arc::clone(cluster),
            failover: Default::default(),
            presence,
            login_user: startup.user,
            merged_catalog: None,
            database: startup.database,
            variables,
            told: None,
            block: Block::default(),
            transaction: None,
            statements: Statements::default(),
            cursors: Cursors::default(),
            group: None,
            temporary: Temporary::default(),
            wrote: AtomicBool::new(false),
            autocommit: Default::default(),
            source: None,
            client_texts: planner::TextForm::Plain,
            notices,
            late_notices: Arc::default(),
            given: Arc::default(),
            writes: write::State::default(),
            functions: Default::default(),
            procedures_depth: 0,
            bodies: Default::default(),
            parts: dml::WithParts::default(),
        })
    }

    /// Whether there is room for one more client of a role that is no superuser.
    ///
    /// # Errors
    /// `53300` at the role's `CONNECTION LIMIT`, and when only the connections reserved for superusers are left.
    fn check_room(&self, open: &BTreeMap<i32, OpenSession>, role: &Role, variables: &Variables) -> Result<()> {
        let clients = || open.values().filter(|other| other.is_client());
        check_role_limit(role, clients().filter(|other| other.role_oid == role.oid).count())?;
        let reserved = variables.raw("superuser_reserved_connections").parse::<usize>().unwrap_or(0);
        if reserved > 0 && clients().count() + reserved >= self.shared.options.connections_max {
            let message = "remaining connection slots are reserved for non-replication superuser connections";
            return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
        Ok(())
    }

    /// What is set before the first statement: by the database, the role, and the client. RESET goes back to it.
    ///
    /// # Errors
    /// Of a setting that the client sends. One of the role or the database is left out with a warning, unless leaving it out
    /// would weaken what the session is promised.
    fn first_variables(
        &self,
        catalog: &CatalogState,
        role: &Role,
        database: &Database,
        startup: &Startup,
    ) -> Result<(Variables, Vec<Notice>)> {
        let (mut variables, mut notices, mut refused) = (Variables::default(), Vec::new(), None);
        for (name, value) in self.shared.options.configuration.settings().iter() {
            // They were checked when the file was read.
            let _ = variables.set_configured(name, value);
        }
        variables.set_base("session_authorization", &stored_role(&role.name, role.oid));
        variables.set_base("port", &self.shared.options.port.to_string());
        variables.set_base("max_connections", &self.shared.options.connections_max.to_string());
        variables.set_base("ssl", if self.shared.options.encrypts { "on" } else { "off" });
        let start = |variables: &mut Variables, name: &str, value: &str| match name {
            "session_authorization" if value == startup.user => Ok(()),
            "session_authorization" => Err(Error::unsupported("session_authorization as an option of the connection")
                .hint("Run SET SESSION AUTHORIZATION after you have connected.")),
            "role" => check_role(catalog, &startup.user, value).and_then(|stored| variables.set_start(name, &stored)),
            _ => variables.set_start(name, value),
        };
        let own_database = role.database_settings.get(&startup.database);
        let layers = [Some(&database.settings), Some(&role.settings), own_database];
        for (name, value) in layers.into_iter().flatten().flatten() {
            match start(&mut variables, &name.to_ascii_lowercase(), value) {
                Err(error) if name == ISOLATION => refused = Some(error),
                Err(error) => notices.push(Notice::warning(error.code, error.message)),
                Ok(()) if name == ISOLATION => refused = None,
                Ok(()) => {}
            }
        }
        for (name, value) in &startup.options {
            let name = name.to_ascii_lowercase();
            if matches!(name.as_str(), "user" | "database" | "replication") || name.starts_with("_pq_.") {
                continue;
            }
            check_settable(&name, role.superuser)?;
            start(&mut variables, &name, value)?;
            if name == ISOLATION {
                refused = None;
            }
        }
        if let Some(refused) = refused {
            let hint = format!("Connect with options='-c {ISOLATION}=repeatable\\ read', and use ALTER ROLE … RESET.");
            return Err(refused.hint(hint));
        }
        let effective = match variables.raw("role") {
            "none" => role.superuser,
            taken => catalog.role(taken).is_ok_and(|role| role.superuser),
        };
        variables.set_base("is_superuser", if effective { "on" } else { "off" });
        Ok((variables, notices))
    }
}

fn check_role_limit(role: &Role, others_count: usize) -> Result<()> {
    if usize::try_from(role.connection_limit).is_ok_and(|limit| others_count >= limit) {
        let message = format!("too many connections for role \"{}\"", role.name);
        return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
    }
    Ok(())
}
