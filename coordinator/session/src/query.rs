//! SELECT: a query is prepared and run by the engine, with the relations, the snapshot and the host of its statement.

use super::endpoints::Source;
use super::host::{StatementHost, answering, served};
use super::nodes::{ClusterNodes, with_failover};
use super::past::Present;
use super::relations::{LocalRelations, StatementRelations};
use super::{Session, lock_calls};
use crate::dml::Start;
use crate::system::System;
use catalog::{CatalogState, Relation as Found};
use cluster::txn::{Reads, Snapshot};
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use planner::{Bindable, Engine, ExplainOptions, Explained, Prepared, QueryContext, TextForm};
use proto::{Error, Result, SqlState};
use resources::Spool;
use resources::interrupt::stop_if_interrupted;
use service::{Notice, Outcome, OutputColumn, RowStream, Tag};
use std::sync::Arc;
use syntax::ast::Statement;
use types::PgType;

impl Session {
    /// A place for rows that the statement needs later.
    pub(crate) fn spool(&self) -> Spool {
        self.engine().spool()
    }
}

pub(super) use write::QueryPlan;

/// # Errors
/// What PostgreSQL reports when it analyses a query.
pub(super) async fn prepare(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
) -> Result<QueryPlan> {
    prepare_with(session, statement, declared, &LocalRelations::default()).await
}

/// With relations of the statement's own.
pub(super) async fn prepare_with(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    own: &LocalRelations,
) -> Result<QueryPlan> {
    prepared(session, own, |engine, context| engine.prepare(statement, declared, context)).await
}

/// A query that is no statement of its own.
///
/// # Errors
/// As [`prepare`].
pub(super) async fn prepare_bindable(
    session: &mut Session,
    query: Arc<dyn Bindable>,
    own: &LocalRelations,
) -> Result<QueryPlan> {
    prepared(session, own, |engine, context| engine.prepare_bindable(query, context)).await
}

/// A plan that does not depend on who asks. `None` as [`QueryPlan::shared`] says.
///
/// # Errors
/// As [`prepare`].
pub(super) async fn prepare_shared(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
) -> Result<Option<QueryPlan>> {
    Ok(prepare(session, statement, declared).await?.shared())
}

/// Whether a plan's relations are what they were when it was made.
pub(super) async fn is_current(session: &mut Session, catalog: &Arc<CatalogState>, plan: &QueryPlan) -> bool {
    let context = context(session, catalog, &LocalRelations::default()).await;
    context.is_ok_and(|(context, _)| plan.prepared.is_current(&context))
}

async fn prepared(
    session: &mut Session,
    own: &LocalRelations,
    prepare: impl FnOnce(&Engine, &QueryContext) -> Result<Prepared>,
) -> Result<QueryPlan> {
    let catalog = session.catalog().await;
    let (context, relations) = context(session, &catalog, own).await?;
    let prepared = prepare(&session.server.engine, &context);
    stop_if_interrupted().await;
    let prepared = prepared?;
    relations.check_readable(session.current_user())?;
    prepared.warnings().iter().for_each(|warning| warn_once(session, warning));
    let columns = prepared.columns().iter().map(|column| output_column(&catalog, column)).collect();
    Ok(QueryPlan { prepared, columns })
}

/// A statement that writes prepares the same expression in several queries.
fn warn_once(session: &mut Session, warning: &Error) {
    let notice = Notice::warning(warning.code, &warning.message);
    if !session.notices.contains(&notice) {
        session.notice(notice);
    }
}

fn output_column(catalog: &CatalogState, column: &planner::OutputColumn) -> OutputColumn {
    let place = column.table.zip(column.column).and_then(|(table, id)| {
        let Found::Table(def) = catalog.relation_by_id(table)? else { return None };
        def.columns.iter().position(|column| column.id == id)
    });
    OutputColumn {
        name: column.name.clone(),
        ty: column.ty.clone(),
        table_oid: place.and(column.table).map_or(0, |table| table.0),
        attnum: place.map_or(0, |place| place as i16 + 1),
    }
}

/// One statement's view of the world.
pub(super) async fn context(
    session: &mut Session,
    catalog: &Arc<CatalogState>,
    own: &LocalRelations,
) -> Result<(QueryContext, Arc<StatementRelations>)> {
    let reads = session.reads().await;
    context_noting(session, catalog, own, reads).await
}

async fn context_noting(
    session: &mut Session,
    catalog: &Arc<CatalogState>,
    own: &LocalRelations,
    reads: Option<Arc<Reads>>,
) -> Result<(QueryContext, Arc<StatementRelations>)> {
    let settings = session.settings();
    let (snapshot, txn) = session.snapshot().await?;
    let host = StatementHost::new(System::new(session, catalog.clone()), txn);
    let replicas = session.transaction().lock().await.replica_choice_showing(txn).await?;
    let links = replicas.links();
    let chunks = (replicas, session.transaction().lock().await.change_view());
    let relations = StatementRelations::new(
        catalog.clone(),
        &session.database,
        session.caller().usable_path(catalog),
        host,
        chunks,
    );
    let mut own = session.parts.beside(own);
    own.extend_from_slice(&session.writes.transition);
    let present = Present { cluster: Arc::clone(session.cluster()), snapshot: Arc::downgrade(&snapshot) };
    let relations = relations.with_present(present).with_sequences(session.sequences(catalog)).with_own(own);
    let relations = Arc::new(relations.noting(reads.clone()).with_unstored(session.writes.unstored.clone()));
    let context = QueryContext {
        settings,
        relations: relations.clone(),
        snapshot: snapshot.seq(),
        nodes: Arc::new(ClusterNodes { cluster: session.cluster.clone(), links, reads }),
        txn,
        query: session.cluster.next_query(),
    };
    Ok((context, relations))
}

/// # Errors
/// Of planning and of starting; later errors come out of the stream.
pub(super) async fn run(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    columns: Option<Arc<[OutputColumn]>>,
    texts: TextForm,
) -> Result<Outcome> {
    let (stream, source) = start(session, plan, params, &LocalRelations::default(), true, texts).await?;
    session.source = source;
    let columns = columns.unwrap_or_else(|| plan.columns.clone().into());
    Ok(Outcome::Rows { columns, stream, tag: Tag::Counted("SELECT".into()) })
}

/// The rows of a prepared query, for whoever consumes them: the client, a cursor, an INSERT, a COPY.
pub(super) async fn rows(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    rows_with(session, plan, params, &LocalRelations::default()).await
}

/// As [`rows`], of a query prepared with relations of the statement's own.
pub(super) async fn rows_with(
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
pub(super) async fn rows_at(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    snapshot: Arc<Snapshot>,
) -> Result<RowStream> {
    let catalog = session.catalog().await;
    let (context, relations) = context_noting(session, &catalog, own, None).await?;
    // After the choice of replicas, so that it includes what they were handed.
    let txn = session.transaction().lock().await.own_changes().await?;
    let context = QueryContext { snapshot: snapshot.seq(), txn, ..context };
    let mut stream = session.server.engine.run(&plan.prepared, params, &context).await?.stream;
    if relations.replicas.has_alternatives() {
        stream = with_failover(stream, session, &plan.prepared, params, context);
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
) -> Result<(RowStream, Option<Source>)> {
    let may_run_again = own.is_empty() && plan.prepared.dependencies().locks_rows();
    let mut start = if may_run_again { Some(Start::from_here(session, false).await?) } else { None };
    loop {
        match (start_once(session, plan, params, own, is_alone, texts).await, &mut start) {
            (Err(error), Some(start)) => Box::pin(start.again(session, error, false)).await?,
            (started, _) => return started,
        }
    }
}

/// A stream cannot borrow the session, so a plan that calls it is run here for as long as it may do that. `is_alone`: the query
/// is all that its statement does.
async fn start_once(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    is_alone: bool,
    texts: TextForm,
) -> Result<(RowStream, Option<Source>)> {
    let catalog = session.catalog().await;
    let (context, relations) = context(session, &catalog, own).await?;
    session.block.has_read_rows |= plan.prepared.dependencies().tables().next().is_some();
    session.functions.note_reads(plan.prepared.dependencies());
    session.functions.check_complete(plan.prepared.dependencies())?;
    let result = session.server.engine.run_for(&plan.prepared, params, &context, texts).await?;
    relations.check_readable(session.current_user())?;
    // A cursor is read long after its statement. The context knows no more than a number, for plans keep it.
    let (snapshot, _) = session.snapshot().await?;
    if result.calls_session && !result.only_calls_first {
        let runs_again = own.is_empty() && session.block.reads_committed() && !session.parts.is_running();
        Box::pin(lock_calls::lock_tables(session, &relations, runs_again)).await?;
        let spooling = session.spool().filled(result.stream);
        let (rows, afterwards) = Box::pin(answering(session, &relations, spooling)).await?;
        drop((snapshot, relations, context));
        Box::pin(afterwards.finish(session, is_alone)).await?;
        return Ok((rows.batches().into_stream(), None));
    }
    let source = result.direct.map(|direct| Source { direct, snapshot: Arc::clone(&snapshot) });
    let mut stream = match relations.replicas.has_alternatives() {
        true => with_failover(result.stream, session, &plan.prepared, params, context),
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
    Ok((stream.boxed(), source))
}

/// Prepares and runs a query without parameters.
pub(super) async fn rows_of(session: &mut Session, statement: &Statement) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    let plan = prepare(session, statement, &[]).await?;
    if !plan.params().is_empty() {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    rows(session, &plan, &[]).await
}

/// `CALL` of a built-in function, which `query` calls: its effects, and none of its rows.
pub(super) async fn call(session: &mut Session, query: Arc<dyn Bindable>, params: &[ScalarValue]) -> Result<()> {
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
pub(super) async fn explain(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
    options: &ExplainOptions,
) -> Result<Explained> {
    let (catalog, engine) = (session.catalog().await, session.server.engine.clone());
    let (context, relations) = context(session, &catalog, own).await?;
    let _snapshot = session.snapshot().await?;
    if options.analyze && plan.prepared.dependencies().locks_rows() {
        session.check_writable("SELECT FOR UPDATE")?;
    }
    let explained = served(session, &relations, engine.explain(&plan.prepared, params, &context, options)).await?;
    relations.check_readable(session.current_user()).map(|()| explained)
}
