//! Opens the sessions in which `ddl::upgrade` binds the definitions that earlier releases stored as text, in which
//! `ddl::former_keys` rebuilds their keys, in which their range types get multirange types, and in which their aggregates
//! with joins begin to keep their refreshes.

use crate::session::Session;
use crate::state::{Client, ServerState, TransactionState};
use catalog::{CatalogState, Relation};
use continuous::finished;
use ddl::upgrade::{Pass, bind_schema, places};
use gateway::Cluster;
use proto::{Error, Result};
use service::{Notice, Startup};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// While a restore is under way no view can be bound, but its rows need their keys.
///
/// # Errors
/// When the changes cannot be committed.
pub async fn bind_former_definitions(server: &Arc<ServerState>, cluster: &Arc<Cluster>) -> Result<()> {
    for pass in [Pass::Expressions, Pass::Views, Pass::LastExpressions] {
        let catalog = cluster.catalog();
        if catalog.is_restoring() && pass != Pass::Expressions {
            break;
        }
        for (database, schema) in places(&catalog, pass) {
            let registration = server.cancels.register(4, CancellationToken::new());
            let mut session =
                Session::open(server, Arc::default(), cluster, startup(&catalog, database, schema, registration.pid)?)?;
            session.enter();
            let done = bind_schema(&mut session, schema, pass).await;
            Box::pin(session.finish(done)).await?;
        }
    }
    Ok(())
}

/// Each type, table and aggregate has a transaction of its own. One that fails stays as it is, and the client gets a warning.
///
/// # Errors
/// When no session can be opened.
pub async fn complete_upgrade(server: &Arc<ServerState>, txn: &TransactionState, client: &mut Client) -> Result<()> {
    let catalog = txn.cluster.catalog();
    for range in ddl::without_multirange(&catalog) {
        let registration = server.cancels.register(4, CancellationToken::new());
        let startup = startup(&catalog, &range.database, &range.schema, registration.pid)?;
        let mut session = Session::open(server, Arc::default(), &txn.cluster, startup)?;
        session.enter();
        let done = ddl::add_multirange(&mut session, range.ty.oid).await;
        if let Err(error) = Box::pin(session.finish(done)).await {
            let name = format!("{}.{}.{}", range.database, range.schema, range.ty.name);
            client
                .notice(txn, Notice::warning(error.code, format!("{name} gets no multirange type: {}", error.message)));
        }
    }
    for id in ddl::former_keys::tables(&catalog) {
        let Some(table) = catalog.table_by_id(id) else { continue };
        let registration = server.cancels.register(4, CancellationToken::new());
        let startup = startup(&catalog, &table.database, &table.schema, registration.pid)?;
        let mut session = Session::open(server, Arc::default(), &txn.cluster, startup)?;
        session.enter();
        let done = ddl::former_keys::rebuild(&mut session, id).await;
        if let Err(error) = Box::pin(session.finish(done)).await {
            let name = format!("{}.{}.{}", table.database, table.schema, table.name);
            let text =
                format!("{name} keeps values that upper, lower or initcap gave before the upgrade: {}", error.message);
            client.notice(txn, Notice::warning(error.code, text));
        }
    }
    for aggregate in
        catalog.aggregates().values().filter(|it| it.finished.is_none() && catalog.keeps_history()).collect::<Vec<_>>()
    {
        let Some(Relation::View(view)) = catalog.relation_by_id(aggregate.view) else { continue };
        if !finished::has_join(view) {
            continue;
        }
        let registration = server.cancels.register(4, CancellationToken::new());
        let startup = startup(&catalog, &view.database, "public", registration.pid)?;
        let mut session = Session::open(server, Arc::default(), &txn.cluster, startup)?;
        session.enter();
        let done = finished::keep_joined_rows(&mut session, view.id).await;
        if let Err(error) = Box::pin(session.finish(done)).await {
            let name = format!("{}.{}.{}", view.database, view.schema, view.name);
            let text = format!("{name} follows its joined tables until its next refresh: {}", error.message);
            client.notice(txn, Notice::warning(error.code, text));
        }
    }
    Ok(())
}

/// The catalog of a backup, with the definitions of one database bound there. Nothing is committed. The sessions come in through
/// the cluster's database `connected`, and then see only the backup.
pub async fn bind_backup(
    server: &Arc<ServerState>,
    cluster: &Arc<Cluster>,
    connected: &str,
    mut backup: Arc<CatalogState>,
    database: &str,
) -> Result<Arc<CatalogState>> {
    for pass in [Pass::Expressions, Pass::Views, Pass::LastExpressions] {
        let catalog = Arc::clone(&backup);
        let mut unbound = places(&catalog, pass);
        unbound.retain(|(other, _)| *other == database);
        for (_, schema) in unbound {
            let registration = server.cancels.register(4, CancellationToken::new());
            let Startup { user, options, pid, .. } = startup(&catalog, database, schema, registration.pid)?;
            let here = Startup { options, ..startup(&cluster.catalog(), connected, schema, pid)? };
            let mut session = Session::open(server, Arc::default(), cluster, here)?;
            database.clone_into(&mut session.txn.database);
            session.txn.variables.set_base("session_authorization", &user);
            session.enter();
            session.txn.handle().lock().await.look_at(backup);
            let done = bind_schema(&mut session, schema, pass).await;
            backup = session.txn.catalog().await;
            Box::pin(session.fail_statement()).await;
            Box::pin(session.clean_up()).await;
            done?;
        }
    }
    Ok(backup)
}

/// A superuser's session that reads times as UTC. The texts found functions and sequences along the path of whoever used them,
/// so its path has every schema: first the definition's own, then `public`.
fn startup(catalog: &CatalogState, database: &str, schema: &str, pid: i32) -> Result<Startup> {
    let superuser = catalog.roles().find(|role| role.superuser && role.login);
    let user = superuser.ok_or_else(|| Error::internal("no superuser may log in"))?.name.clone();
    let schemas = [schema, "public"].into_iter().chain(catalog.database(database)?.schemas.keys().map(String::as_str));
    let path = schemas.map(pgcatalog::quote_ident).collect::<Vec<_>>().join(", ");
    let options = [
        ("search_path", path.as_str()),
        ("TimeZone", "UTC"),
        ("DateStyle", "ISO, MDY"),
        ("IntervalStyle", "postgres"),
        ("role", "none"),
        ("default_transaction_isolation", "read committed"),
        ("default_transaction_read_only", "off"),
    ];
    let options = options.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Ok(Startup { user, database: database.to_owned(), options, origin: Default::default(), pid })
}
