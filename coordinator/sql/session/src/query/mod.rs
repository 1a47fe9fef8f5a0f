//! SELECT: a query is prepared and run by the engine, with the relations, the snapshot and the host of its statement.
//!
//! `calls` answers what its plan asks of the session. `endpoints` lets a client fetch the result from the nodes. `changes` reads a
//! slot's window.
//!
//! `row_locks` is the one step that locks rows. A plan calls it for a subquery's rows (`lock_calls`). The rows of an outermost query
//! (`locking_plan`) wait in `pending_rows` until a statement (`locking`), a cursor (`cursor_locks`) or a portal (`portal_locks`)
//! fetches them. `locked_keys` then keeps referring rows out, and `known_rows` lets a cursor survive another run of its query.

pub mod calls;
pub mod changes;
pub mod cursor_locks;
pub mod endpoints;
mod known_rows;
mod lock_calls;
mod locked_keys;
pub mod locking;
mod locking_plan;
mod pending_rows;
pub mod portal_locks;
mod row_locks;

use crate::scope::host::StatementHost;
use crate::scope::nodes::{ClusterNodes, with_failover};
use crate::scope::relations::StatementRelations;
use crate::scope::system::System;
use crate::session::Session;
use crate::state::Start;
use calls::{answering, served};
use catalog::{CatalogState, Relation as Found};
use cluster::{Reads, Snapshot};
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use endpoints::DirectRows;
use futures::{StreamExt, TryStreamExt, stream};
use planner::{Bindable, Engine, ExplainOptions, Explained, Prepared, QueryContext, TextForm};
use proto::{Error, Result, SqlState};
use resources::interrupt::stop_if_interrupted;
use service::{Outcome, OutputColumn, RowStream, Tag};
use std::sync::Arc;
use syntax::ast::Statement;
use types::PgType;
use write::{LocalRelations, QueryPlan};

/// # Errors
/// What PostgreSQL reports when it analyses a query.
pub async fn prepare(session: &mut Session, statement: &Statement, declared: &[Option<PgType>]) -> Result<QueryPlan> {
    let prepare = |engine: &Engine, context: &QueryContext| engine.prepare(statement, declared, context);
    Ok(prepared(session, &LocalRelations::default(), prepare).await?.0)
}

/// A query that is no statement of its own.
///
/// # Errors
/// As [`prepare`].
pub async fn prepare_bindable(
    session: &mut Session,
    query: Arc<dyn Bindable>,
    own: &LocalRelations,
) -> Result<QueryPlan> {
    Ok(prepared(session, own, |engine, context| engine.prepare_bindable(query, context)).await?.0)
}

/// As [`prepare_bindable`], and the tables whose rows the query locks through views and subqueries.
async fn prepare_locking(
    session: &mut Session,
    query: Arc<dyn Bindable>,
    own: &LocalRelations,
) -> Result<(QueryPlan, Vec<Arc<TableDef>>)> {
    let (plan, relations) = prepared(session, own, |engine, context| engine.prepare_bindable(query, context)).await?;
    let tables = relations.locked.lock().tables.clone();
    Ok((plan, tables))
}

/// Checks the query of a view without running it.
pub async fn check_definition(session: &mut Session, query: Arc<dyn Bindable>, checks_bodies: bool) -> Result<()> {
    let (mut context, relations) = context(session, &Vec::new()).await?;
    if !checks_bodies {
        context.settings.shortcuts = context.settings.shortcuts.without(proto::Shortcut::FunctionInlining);
    }
    let prepared = session.server.engine.prepare_bindable(query, &context);
    stop_if_interrupted().await;
    prepared?;
    relations.check_accessible(session.txn.current_user())
}

async fn prepared(
    session: &mut Session,
    own: &LocalRelations,
    prepare: impl FnOnce(&Engine, &QueryContext) -> Result<Prepared>,
) -> Result<(QueryPlan, Arc<StatementRelations>)> {
    let (context, relations) = context(session, own).await?;
    let prepared = prepare(&session.server.engine, &context);
    stop_if_interrupted().await;
    let prepared = prepared?;
    relations.check_readable(session.txn.current_user())?;
    let columns = prepared.columns().iter().map(|column| output_column(&relations.catalog, column)).collect();
    Ok((QueryPlan { prepared, columns, analysis: None }, relations))
}

fn output_column(catalog: &CatalogState, column: &planner::OutputColumn) -> OutputColumn {
    let place = column.table.zip(column.column).and_then(|(table, id)| {
        let Found::Table(def) = catalog.relation_by_id(table)? else { return None };
        def.columns.iter().position(|column| column.id == id)
    });
    OutputColumn {
        name: column.name.clone(),
        ty: column.ty.clone(),
        sum_scale: column.sum_scale,
        domain: column.domain,
        collation: column.collation,
        table_oid: place.and(column.table).map_or(0, |table| table.0),
        attnum: place.map_or(0, |place| place as i16 + 1),
    }
}

/// One statement's view of the world.
pub async fn context(session: &mut Session, own: &LocalRelations) -> Result<(QueryContext, Arc<StatementRelations>)> {
    let reads = session.txn.reads().await;
    context_noting(session, own, reads).await
}

async fn context_noting(
    session: &mut Session,
    own: &LocalRelations,
    reads: Option<Arc<Reads>>,
) -> Result<(QueryContext, Arc<StatementRelations>)> {
    let (catalog, settings) = (session.txn.catalog().await, session.nesting.settings(&session.txn));
    let (snapshot, changes) = session.nesting.snapshot(&mut session.txn).await?;
    let Session { server, txn, client, cursors, nesting, writes, .. } = session;
    let host = StatementHost::new(System::new(server, txn, client, cursors, Arc::clone(&catalog)), changes);
    let mut own = nesting.parts.beside(own);
    own.extend_from_slice(&writes.transition);
    let unstored = writes.unstored.clone();
    let relations = StatementRelations::new(txn, client, host, &snapshot, own, unstored, reads.clone());
    let relations = Arc::new(relations.await?);
    let (links, wait) = (relations.replicas.links(), client.presence.wait.clone());
    let context = QueryContext {
        settings,
        relations: relations.clone(),
        snapshot: snapshot.seq(),
        nodes: Arc::new(ClusterNodes { cluster: txn.cluster.clone(), catalog, links, reads, wait }),
        txn: changes,
        query: txn.cluster.next_query(),
    };
    Ok((context, relations))
}

/// # Errors
/// Of planning and of starting; later errors come out of the stream.
pub async fn run(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    columns: Option<Arc<[OutputColumn]>>,
    texts: TextForm,
) -> Result<Outcome> {
    let (stream, direct) = start(session, plan, params, &LocalRelations::default(), true, texts).await?;
    session.protocol.direct_rows = direct;
    let columns = columns.unwrap_or_else(|| plan.columns.clone().into());
    Ok(Outcome::Rows { columns, stream, tag: Tag::Counted("SELECT".into()) })
}

/// The rows of a prepared query, for whoever consumes them: the client, a cursor, an INSERT, a COPY.
pub async fn rows(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    rows_with(session, plan, params, &LocalRelations::default()).await
}

/// Prepares and runs a query that is no statement of its own.
pub async fn rows_of_bindable(
    session: &mut Session,
    query: Arc<dyn Bindable>,
    params: &[ScalarValue],
) -> Result<RowStream> {
    let plan = prepare_bindable(session, query, &LocalRelations::default()).await?;
    Ok(rows(session, &plan, params).await?.1)
}

/// As [`rows`], of a query prepared with relations of the statement's own.
pub async fn rows_with(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    let (stream, _) = start(session, plan, params, own, false, TextForm::Plain).await?;
    Ok((plan.columns.clone().into(), stream))
}

/// As [`rows_with`], for the check of a constraint. It sees `snapshot` and all that the transaction has written, and does not count
/// as a read of a SERIALIZABLE transaction. The plan reads only `own`, and does not call the session.
pub async fn rows_at(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    snapshot: Arc<Snapshot>,
) -> Result<RowStream> {
    let (context, relations) = context_noting(session, own, None).await?;
    // After the choice of replicas, so that it includes what they were handed.
    let txn = session.txn.handle().lock().await.own_changes().await?;
    let context = QueryContext { snapshot: snapshot.seq(), txn, ..context };
    let mut stream = session.server.engine.run(&plan.prepared, params, &context).await?.stream;
    if relations.replicas.has_alternatives() {
        stream = with_failover(
            stream,
            &session.server,
            &session.txn.cluster,
            &relations.replicas,
            &plan.prepared,
            params,
            context,
        );
    }
    let stream = stream.inspect(move |_| {
        let _kept = &snapshot;
    });
    Ok(stream.boxed())
}

/// A query that locks rows runs again if one of them has changed. With relations of the statement's own, the statement does that.
async fn start(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    is_alone: bool,
    texts: TextForm,
) -> Result<(RowStream, Option<DirectRows>)> {
    let mut start = None::<Start>;
    loop {
        let started = start_once(session, plan, params, own, is_alone, texts, &mut start).await;
        match (started, &mut start) {
            (Err(error), Some(start)) => {
                Box::pin(start.again(&mut session.txn, &mut session.client, error, false)).await?
            }
            (started, Some(start)) => {
                start.keep_turn(&mut session.txn).await;
                return started;
            }
            (started, None) => return started,
        }
    }
}

/// A stream cannot borrow the session, so a plan that calls it is run here for as long as it may do that. `is_alone`: the query
/// is all that its statement does. `start` is set before the first row is locked.
async fn start_once(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    is_alone: bool,
    texts: TextForm,
    start: &mut Option<Start>,
) -> Result<(RowStream, Option<DirectRows>)> {
    let (context, relations) = context(session, own).await?;
    let dependencies = plan.prepared.dependencies();
    session.txn.block.has_read_rows |= dependencies.reads_measurements || dependencies.tables().next().is_some();
    session.nesting.note_reads(dependencies);
    session.nesting.check_complete(dependencies)?;
    if is_alone && context.settings.shortcuts.allows(proto::Shortcut::SmallQueries) && plan.prepared.is_small_read() {
        relations.replicas.prefer_own_node();
    }
    let result = match &plan.analysis {
        None => session.server.engine.run_for(&plan.prepared, params, &context, texts).await?,
        Some(slot) => {
            let (result, analysis) = session.server.engine.run_analyzed(&plan.prepared, params, &context).await?;
            *slot.lock() = Some(analysis);
            result
        }
    };
    relations.check_readable(session.txn.current_user())?;
    // A cursor is read long after its statement. The context knows no more than a number, for plans keep it.
    let (snapshot, _) = session.nesting.snapshot(&mut session.txn).await?;
    if result.calls_session && !result.only_calls_first {
        // Only this run's relations tell, because a view may have been replaced since the query was prepared.
        let locks_rows = !relations.locked.lock().tables.is_empty();
        if locks_rows {
            session.nesting.parts.allow_newer_snapshot();
        }
        if locks_rows && own.is_empty() && start.is_none() {
            let here = Start::from_here(&mut session.txn, &session.client, &session.nesting, false);
            *start = Some(Box::pin(here).await?);
        }
        let runs_again = own.is_empty() && session.txn.block.reads_committed() && !session.nesting.parts.is_running();
        Box::pin(lock_calls::lock_tables(&mut session.txn, &relations, runs_again)).await?;
        let spooling = session.txn.spool().filled(result.stream);
        let (rows, afterwards) = Box::pin(answering(session, &relations, spooling)).await?;
        drop((snapshot, relations, context));
        Box::pin(afterwards.finish(session, is_alone)).await?;
        return Ok((rows.batches().into_stream(), None));
    }
    let direct = result.direct.map(|direct| DirectRows { direct, snapshot: Arc::clone(&snapshot) });
    let mut stream = match relations.replicas.has_alternatives() {
        true => with_failover(
            result.stream,
            &session.server,
            &session.txn.cluster,
            &relations.replicas,
            &plan.prepared,
            params,
            context,
        ),
        false => result.stream,
    };
    if result.calls_session {
        let (first, afterwards) = Box::pin(answering(session, &relations, stream.try_next())).await?;
        Box::pin(afterwards.finish(session, is_alone)).await?;
        stream = match first {
            Some(first) => stream::iter([Ok(first)]).chain(stream).boxed(),
            None => stream::empty().boxed(),
        };
    }
    // A plan does not keep its host alive.
    let host = Arc::clone(&relations.host);
    let stream = stream.inspect(move |_| {
        let _kept = (&snapshot, &host);
    });
    Ok((stream.boxed(), direct))
}

/// Prepares and runs a query without parameters.
pub async fn rows_of(session: &mut Session, statement: &Statement) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    let plan = prepare(session, statement, &[]).await?;
    if !plan.params().is_empty() {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    rows(session, &plan, &[]).await
}

/// `CALL` of a built-in function, which `query` calls: its effects, and none of its rows.
pub async fn call(session: &mut Session, query: Arc<dyn Bindable>, params: &[ScalarValue]) -> Result<()> {
    let own = LocalRelations::default();
    let plan = prepare_bindable(session, query, &own).await?;
    let (mut rows, _) = start(session, &plan, params, &own, true, TextForm::Plain).await?;
    while rows.try_next().await?.is_some() {}
    Ok(())
}

/// The plan of a query; with `analyze`, after running it.
///
/// # Errors
/// As [`run`].
pub async fn explain(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    options: &ExplainOptions,
) -> Result<Explained> {
    let engine = session.server.engine.clone();
    let (context, relations) = context(session, own).await?;
    let _snapshot = session.nesting.snapshot(&mut session.txn).await?;
    if options.analyze && plan.prepared.dependencies().locks_rows() {
        session.txn.check_writable("SELECT FOR UPDATE")?;
    }
    let explained = served(session, &relations, engine.explain(&plan.prepared, params, &context, options)).await?;
    relations.check_readable(session.txn.current_user()).map(|()| explained)
}
