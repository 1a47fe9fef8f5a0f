//! The start of a session: whether its role may use the database, and what the role and the database set for it.

use crate::state::client::Client;
use crate::state::roles::check_role;
use crate::state::server::{ServerState, SqlServerOptions};
use crate::state::transaction::TransactionState;
use catalog::{CatalogState, Database, Right, Role};
use gateway::Cluster;
use proto::{Error, Result, SqlState};
use registry::{OpenSession, Subscription};
use service::statistics::{SessionStatistics, SessionWait};
use service::{Notice, REPLICATION, Startup};
use settings::{Variables, check_settable, stored_role};
use std::collections::BTreeMap;
use std::sync::Arc;

const ISOLATION: &str = "default_transaction_isolation";

/// The first state of an authenticated client.
///
/// # Errors
/// If the role may not connect, if there are too many clients, and of a setting that the client sends.
pub fn log_in(
    server: &Arc<ServerState>,
    cluster: &Arc<Cluster>,
    startup: Startup,
) -> Result<(Client, TransactionState)> {
    let catalog = cluster.catalog();
    let role = catalog
        .role(&startup.user)
        .map_err(|error| Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, error.message))?;
    if !role.login {
        let message = format!("role \"{}\" is not permitted to log in", startup.user);
        return Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
    }
    let is_replication = startup.options.contains_key(REPLICATION);
    if is_replication {
        catalog.check_replication_role(&startup.user, "start walsender")?;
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
    let (variables, notices) = first_variables(&server.options, &catalog, role, database, &startup)?;
    let now_us = server.clock.now_us();
    let activity = OpenSession {
        user: startup.user.clone(),
        role_oid: role.oid,
        database: startup.database.clone(),
        application_name: variables.raw("application_name").to_owned(),
        origin: startup.origin.clone(),
        started_us: now_us,
        query: String::new(),
        query_started_us: now_us,
        transaction_started_us: None,
        state: "idle",
        state_changed_us: now_us,
        wait: SessionWait::default(),
    };
    let is_limited = activity.is_client() && !role.superuser;
    let presence = server.registry.enter(startup.pid, activity, |open| match is_limited {
        true => check_room(&server.options, open, role, &variables),
        false => Ok(()),
    })?;
    let subscription = Subscription::new(server.registry.clone(), startup.database.clone(), startup.pid);
    let statistics = SessionStatistics {
        server: Arc::clone(&server.statistics),
        pid: startup.pid,
        user: startup.user.clone(),
        user_oid: role.oid,
        database: startup.database.clone(),
        wait: presence.wait.clone(),
        last: Default::default(),
    };
    let client = Client::new(presence, statistics, subscription, notices, is_replication);
    Ok((client, TransactionState::new(server, cluster, startup, variables)))
}

/// The settings with which a new session of the current role would start.
///
/// # Errors
/// The role or the database is gone, or has a setting that forbids a login.
pub fn variables_after_login(txn: &TransactionState, catalog: &CatalogState) -> Result<Variables> {
    let (user, database) = (txn.current_user().to_owned(), txn.database.clone());
    let startup = Startup { user, database, options: BTreeMap::new(), origin: Default::default(), pid: txn.pid };
    let (role, database) = (catalog.role(&startup.user)?, catalog.database(&startup.database)?);
    Ok(first_variables(&txn.server.options, catalog, role, database, &startup)?.0)
}

/// Whether there is room for one more client of a role that is no superuser.
///
/// # Errors
/// `53300` at the role's `CONNECTION LIMIT`, and when only the connections reserved for superusers are left.
fn check_room(
    options: &SqlServerOptions,
    open: &BTreeMap<i32, OpenSession>,
    role: &Role,
    variables: &Variables,
) -> Result<()> {
    let clients = || open.values().filter(|other| other.is_client());
    check_role_limit(role, clients().filter(|other| other.role_oid == role.oid).count())?;
    let reserved = variables.raw("superuser_reserved_connections").parse::<usize>().unwrap_or(0);
    if reserved > 0 && clients().count() + reserved >= options.connections_max {
        let message = "remaining connection slots are reserved for non-replication superuser connections";
        return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
    }
    Ok(())
}

/// What is set before the first statement: by ALTER SYSTEM, the database, the role, and the client. RESET goes back to it.
///
/// # Errors
/// Of a setting that the client sends. One of the role or the database is left out with a warning, unless leaving it out
/// would weaken what the session is promised.
fn first_variables(
    options: &SqlServerOptions,
    catalog: &CatalogState,
    role: &Role,
    database: &Database,
    startup: &Startup,
) -> Result<(Variables, Vec<Notice>)> {
    let (mut variables, mut notices, mut refused) = (Variables::default(), Vec::new(), None);
    let (postgres, timescaledb) = catalog.reported_versions();
    variables.use_first_versions(postgres, timescaledb);
    for (name, value) in options.configuration.settings().iter() {
        // They were checked when the file was read.
        let _ = variables.set_configured(name, value);
    }
    variables.set_base("session_authorization", &stored_role(&role.name, role.oid));
    variables.set_base("port", &options.port.to_string());
    variables.set_base("max_connections", &options.connections_max.to_string());
    variables.set_base("ssl", if options.encrypts { "on" } else { "off" });
    let start = |variables: &mut Variables, name: &str, value: &str| match name {
        "session_authorization" if value == startup.user => Ok(()),
        "session_authorization" => Err(Error::unsupported("session_authorization as an option of the connection")
            .hint("Run SET SESSION AUTHORIZATION after you have connected.")),
        "role" => check_role(catalog, &startup.user, value).and_then(|stored| variables.set_start(name, &stored)),
        _ => variables.set_start(name, value),
    };
    let own_database = role.database_settings.get(&startup.database);
    let layers = [Some(catalog.settings()), Some(&database.settings), Some(&role.settings), own_database];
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
        if matches!(name.as_str(), "user" | "database" | REPLICATION) || name.starts_with("_pq_.") {
            continue;
        }
        check_settable(&name, role.superuser)?;
        settings::check_not_of_database(&name)?;
        start(&mut variables, &name, value)?;
        if name == ISOLATION {
            refused = None;
        }
    }
    if let Some(refused) = refused {
        let hint = format!("Connect with options='-c {ISOLATION}=repeatable\\ read', and use ALTER ROLE … RESET.");
        return Err(refused.hint(hint));
    }
    variables.report_version(startup.options.keys());
    let is_superuser = catalog.is_superuser(variables.current_user());
    variables.set_base("is_superuser", if is_superuser { "on" } else { "off" });
    Ok((variables, notices))
}

pub fn check_role_limit(role: &Role, others_count: usize) -> Result<()> {
    if usize::try_from(role.connection_limit).is_ok_and(|limit| others_count >= limit) {
        let message = format!("too many connections for role \"{}\"", role.name);
        return Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
    }
    Ok(())
}
