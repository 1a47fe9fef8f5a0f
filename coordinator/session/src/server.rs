//! Lets clients in: who they are, whether their database exists, what their role and database set for them.

use super::block::Block;
use super::cursor::Cursors;
use super::job::JobSessions;
use super::notifications::{Channels, Subscription};
use super::setting_statements::check_role;
use super::statement_cache::StatementCache;
use super::temporary::{self, Temporary};
use super::{Session, write};
use crate::key_values::KeyValues;
use catalog::{CatalogChange, CatalogState, Database, Right, Role, RoleAlteration};
use cluster::txn::Cluster;
use cluster::txn::locks::Owner;
use cluster::txn::status::ClusterStatus;
use futures::future::BoxFuture;
use jobs::Scheduler;
use parking_lot::Mutex;
use pgcatalog::SlowQuery;
use planner::Engine;
use proto::metrics::{Entered, METRICS};
use proto::tls::Origin;
use proto::{Clock, Error, QueryId, Result, Rng, SqlState};
use service::access::Claim;
use service::scram::Verifier;
use service::statistics::{SessionWait, StatementStatistics};
use service::{
    Authentication, Cancels, Configuration, Connector, CopyFiles, Notice, SqlSession, Startup, Statements, audit,
};
use settings::{Variables, check_settable, is_on};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Exists from the start.
const SUPERUSER: &str = "postgres";
const ISOLATION: &str = "default_transaction_isolation";

#[derive(Debug, Clone)]
pub struct SqlServerOptions {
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
    pub(super) cluster: Arc<Cluster>,
    pub(super) engine: Engine,
    pub(super) shapes: StatementCache,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) rng: Arc<dyn Rng>,
    pub(super) options: SqlServerOptions,
    pub(super) partitions: usize,
    pub(super) cancels: Arc<Cancels>,
    pub(super) channels: Arc<Channels>,
    pub(super) started_us: i64,
    next_query: AtomicU64,
    /// Open sessions by process number, for `pg_stat_activity`.
    pub(super) activity: Mutex<BTreeMap<i32, Activity>>,
    pub(super) statistics: Arc<StatementStatistics>,
    /// The newest first.
    pub(super) slow_queries: Mutex<VecDeque<SlowQuery>>,
    /// Makes the salt of a role that does not exist look like one that does.
    mock_secret: [u8; 32],
}

#[derive(Debug, Clone)]
pub struct Activity {
    pub user: String,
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

impl Activity {
    /// Whether it is a client's session, and not a job's.
    fn is_client(&self) -> bool {
        self.origin.peer.is_some()
    }
}

/// A session's place among the open ones. It ends with the session, whatever ends that.
pub(super) struct Presence {
    server: Arc<Shared>,
    _counted: Entered,
    pub(super) wait: SessionWait,
    pid: i32,
}

impl Presence {
    /// `admits` sees the other sessions, under the lock under which this one joins them.
    fn of(
        server: &Arc<Shared>,
        pid: i32,
        activity: Activity,
        admits: impl FnOnce(&BTreeMap<i32, Activity>) -> Result<()>,
    ) -> Result<Presence> {
        let mut open = server.activity.lock();
        admits(&open)?;
        let wait = activity.wait.clone();
        open.insert(pid, activity);
        Ok(Presence { server: server.clone(), _counted: METRICS.sessions.enter(), wait, pid })
    }

    /// The process number that the client was given.
    pub(super) fn pid(&self) -> i32 {
        self.pid
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let ended = self.server.activity.lock().remove(&self.pid);
        if let Some(ended) = ended.filter(Activity::is_client) {
            audit::left(&ended.user, &ended.database, &ended.origin, self.server.is_on("log_disconnections"));
        }
        self.server.cluster.locks().release_session(Owner::session(self.pid));
    }
}

impl Shared {
    /// Whether the configuration file turns it on.
    pub(super) fn is_on(&self, setting: &str) -> bool {
        self.options.configuration.setting(setting).is_some_and(|value| is_on(&value) == Some(true))
    }

    pub(super) fn next_query(&self) -> QueryId {
        QueryId(self.next_query.fetch_add(1, Ordering::Relaxed))
    }
}

/// A serving coordinator at this moment, for monitoring.
#[derive(Debug, Clone)]
pub struct Load {
    pub cluster: ClusterStatus,
    pub query_memory_bytes: usize,
}

pub struct SqlServer {
    shared: Arc<Shared>,
}

impl SqlServer {
    pub fn new(
        cluster: Arc<Cluster>,
        engine: Engine,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        cancels: Arc<Cancels>,
        options: SqlServerOptions,
    ) -> SqlServer {
        cluster.compute_keys_with(KeyValues::default());
        let mut mock_secret = [0; 32];
        rng.fill(&mut mock_secret);
        let partitions = options.partitions;
        let activity = Mutex::default();
        let started_us = clock.now_us();
        let next_query = AtomicU64::new(1);
        SqlServer {
            shared: Arc::new(Shared {
                cluster,
                engine,
                shapes: StatementCache::default(),
                statistics: Arc::new(StatementStatistics::new(Arc::clone(&clock))),
                clock,
                rng,
                options,
                partitions,
                cancels,
                channels: Arc::default(),
                started_us,
                next_query,
                activity,
                slow_queries: Mutex::default(),
                mock_secret,
            }),
        }
    }

    pub(super) fn sharing(shared: &Arc<Shared>) -> SqlServer {
        SqlServer { shared: Arc::clone(shared) }
    }

    /// To be run beside the sessions, which see what it did.
    pub fn scheduler(&self) -> Scheduler {
        let Shared { cluster, clock, .. } = &*self.shared;
        let procedures = Arc::new(JobSessions(Arc::clone(&self.shared)));
        Scheduler::new(cluster.clone(), clock.clone(), procedures)
    }

    pub(super) fn load(&self) -> Load {
        Load { cluster: self.shared.cluster.status(None), query_memory_bytes: self.shared.engine.memory_bytes_used() }
    }

    /// Takes away what sessions left behind that ended with their coordinator.
    pub async fn sweep(&self) {
        if let Err(error) = temporary::sweep(&self.shared.cluster).await {
            tracing::warn!(%error, "temporary tables of lost sessions stay until a coordinator leads anew");
        }
    }

    /// Binds the definitions that an earlier release has stored as text.
    pub async fn upgrade(&self) {
        if let Err(error) = super::upgrade::bind_former_definitions(&self.shared).await {
            tracing::warn!(%error, "definitions of an earlier release stay unusable until a coordinator leads anew");
        }
    }

    /// Whether anybody could log in as role `postgres`.
    pub fn has_superuser_password(&self) -> bool {
        self.shared.cluster.catalog().role(SUPERUSER).is_ok_and(|role| role.verifier.is_some())
    }

    /// Gives role `postgres` this password, durably. With `None` nothing changes.
    ///
    /// # Errors
    /// Without `trust`, when role `postgres` would be left without any password: nobody could ever log in.
    pub async fn set_superuser_password(&self, password: Option<&str>) -> Result<()> {
        let cluster = &self.shared.cluster;
        let catalog = cluster.catalog();
        let superuser = catalog.role(SUPERUSER)?;
        let Some(password) = password else {
            return match superuser.verifier.is_some() || self.shared.options.trust {
                true => Ok(()),
                false => Err(Error::new(
                    SqlState::INVALID_PASSWORD,
                    "role postgres has no password yet: give --superuser-password-file FILE or set \
                     SERIATIM_SUPERUSER_PASSWORD (on a loopback address, --trust does without)",
                )),
            };
        };
        let known = superuser.verifier.as_deref().and_then(Verifier::parse);
        if known.is_some_and(|verifier| verifier.matches(password)) {
            return Ok(());
        }
        let verifier = Some(Some(Verifier::from_password(password, &*self.shared.rng).to_string()));
        let alteration = RoleAlteration { verifier, ..RoleAlteration::default() };
        let mut transaction = cluster.begin();
        transaction.change(CatalogChange::AlterRole { name: SUPERUSER.to_owned(), alteration })?;
        transaction.commit().await?;
        Ok(())
    }
}

impl Connector for SqlServer {
    fn authentication(&self, user: &str, database: &str, origin: &Origin) -> Authentication {
        let catalog = self.shared.cluster.catalog();
        let now_us = self.shared.clock.now_us();
        let usable = catalog.role(user).ok().filter(|role| role.valid_until_us.is_none_or(|until| now_us < until));
        let verifier = usable.and_then(|role| Verifier::parse(role.verifier.as_deref()?));
        let memberships = if catalog.role(user).is_ok() { catalog.memberships(user) } else { Vec::new() };
        let claim = Claim { user, database, origin, memberships: &memberships, verifier };
        let access = &self.shared.options.configuration.access;
        access.authentication(claim, || Verifier::mock(&self.shared.mock_secret, user))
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
            let session = match self.open(startup.clone()) {
                Err(error) if error.code == SqlState::TOO_MANY_CONNECTIONS => None,
                opened => Some(opened?),
            };
            let session = match session {
                Some(session) => session,
                None => {
                    self.shared.cancels.close_resting(&user).await;
                    self.open(startup)?
                }
            };
            let application = session.variables.raw("application_name");
            audit::came_in(&user, &database, application, &origin, self.shared.is_on("log_connections"));
            Ok(Box::new(session) as Box<dyn SqlSession>)
        })
    }
}

impl SqlServer {
    /// The session of an authenticated client.
    pub(super) fn open(&self, startup: Startup) -> Result<Session> {
        let catalog = self.shared.cluster.catalog();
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
        let activity = Activity {
            user: startup.user.clone(),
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
        let presence = Presence::of(&self.shared, startup.pid, activity, |open| match is_limited {
            true => self.check_room(open, role, &variables),
            false => Ok(()),
        })?;
        let subscription = Subscription::new(self.shared.channels.clone(), startup.database.clone(), startup.pid);
        Ok(Session {
            subscription,
            server: self.shared.clone(),
            presence,
            login_user: startup.user,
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
            notices,
            given: Arc::default(),
            pending_keys: Arc::default(),
            fired: Arc::default(),
            functions: Default::default(),
            procedures_depth: 0,
            unstored: Vec::new(),
            bodies: Default::default(),
            rules: Vec::new(),
            exclusion_plans: write::ExclusionPlans::default(),
            parts: write::WithParts::default(),
        })
    }

    /// Whether there is room for one more client of a role that is no superuser.
    ///
    /// # Errors
    /// `53300` at the role's `CONNECTION LIMIT`, and when only the connections reserved for superusers are left.
    fn check_room(&self, open: &BTreeMap<i32, Activity>, role: &Role, variables: &Variables) -> Result<()> {
        let clients = || open.values().filter(|other| other.is_client());
        let refused = |message: String| Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
        if let Ok(limit) = usize::try_from(role.connection_limit)
            && clients().filter(|other| other.user == role.name).count() >= limit
        {
            return refused(format!("too many connections for role \"{}\"", role.name));
        }
        let reserved = variables.raw("superuser_reserved_connections").parse::<usize>().unwrap_or(0);
        if reserved > 0 && clients().count() + reserved >= self.shared.options.connections_max {
            return refused(
                "remaining connection slots are reserved for non-replication superuser connections".to_owned(),
            );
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
        variables.set_base("session_authorization", &startup.user);
        variables.set_base("port", &self.shared.options.port.to_string());
        variables.set_base("max_connections", &self.shared.options.connections_max.to_string());
        variables.set_base("ssl", if self.shared.options.encrypts { "on" } else { "off" });
        let start = |variables: &mut Variables, name: &str, value: &str| match name {
            "session_authorization" if value != startup.user => {
                Err(Error::unsupported("session_authorization as an option of the connection")
                    .hint("Run SET SESSION AUTHORIZATION after you have connected."))
            }
            "role" => check_role(catalog, &startup.user, value).and_then(|()| variables.set_start(name, value)),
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
