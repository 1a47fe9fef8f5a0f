//! `distributed_exec`. Data nodes run no SQL. Roles, databases and definitions belong to the whole cluster, so a statement that would
//! make them alike on the nodes has nothing left to do. A query runs once, in the caller's session, which reaches all nodes.

use crate::arguments::{Arguments, void};
use crate::host::Host;
use ddl::Context;
use ddl::errors::invalid_value;
use futures::TryStreamExt;
use pgcatalog::Row;
use proto::{Error, NodeName, Result};
use service::Notice;
use syntax::ast::{DdlStmt, Statement};

tokio::task_local! {
    /// It is set while a query runs, so that the query cannot start another one, and that one a third.
    static RUNNING: ();
}

pub fn call(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let text = args.text("query").unwrap_or_default();
    if text.trim().is_empty() {
        return Err(invalid_value("empty command string"));
    }
    if !args.bool("transactional", true) {
        host.session.caller().check_no_block("distributed_exec()")?;
    }
    let (is_for_all, mut has_definitions) = (names_all_nodes(host, args)?, false);
    let refused = |what: &str| {
        Error::unsupported(format!("{what} by distributed_exec()"))
            .hint("Data nodes hold chunks only: run the statement here and it reaches all of them.")
    };
    for parsed in syntax::parse(text)? {
        match parsed.statement {
            query @ Statement::Select(_) if binder::writes_in_with(&query) => {
                return Err(refused("a query that writes"));
            }
            query @ Statement::Select(_) if is_for_all => host.afterwards.queries.push(query),
            Statement::Select(_) => return Err(refused("a query on only some data nodes")),
            write if write.with().is_some() => return Err(refused("a query that writes")),
            Statement::Insert(_) => return Err(refused("INSERT")),
            Statement::Update(_) => return Err(refused("UPDATE")),
            Statement::Delete(_) => return Err(refused("DELETE")),
            Statement::Merge(_) => return Err(refused("MERGE")),
            Statement::Copy(_) => return Err(refused("COPY")),
            Statement::Ddl(ddl) if matches!(*ddl, DdlStmt::Truncate(_)) => return Err(refused("TRUNCATE")),
            _ => has_definitions = true,
        }
    }
    if has_definitions {
        host.notice(Notice::notice("nothing to do on the data nodes: definitions belong to the whole cluster"));
    }
    Ok(vec![void()])
}

fn names_all_nodes(host: &mut Host<'_>, args: &Arguments) -> Result<bool> {
    let Some(names) = args.names("node_list") else { return Ok(true) };
    if names.is_empty() {
        return Err(invalid_value("invalid data nodes list").hint("Must specify a non-empty list of data nodes."));
    }
    let (catalog, names) = (host.catalog(), names.into_iter().map(NodeName).collect::<Vec<_>>());
    names.iter().try_for_each(|name| catalog.node(name).map(drop))?;
    Ok(catalog.nodes().all(|node| names.contains(&node.name)))
}

/// Runs a query for its effects and its errors.
pub(crate) async fn run(session: &mut dyn Context, query: &Statement) -> Result<()> {
    if RUNNING.try_with(|_| ()).is_ok() {
        return Err(
            Error::unsupported("distributed_exec() within distributed_exec()").hint("Pass the inner statement itself.")
        );
    }
    if let (_, Some(mut rows)) = RUNNING.scope((), session.select(query, true)).await? {
        while rows.try_next().await?.is_some() {}
    }
    Ok(())
}
