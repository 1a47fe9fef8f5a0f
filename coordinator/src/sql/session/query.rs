//! SELECT: catalog queries go to `pgcatalog`, all others to the engine.

use super::Session;
use super::endpoints::Source;
use super::nodes::{ClusterNodes, with_failover};
use super::parameters::type_parameters;
use super::parse::{Command, Parsed, parse};
use super::relations::{LocalRelations, StatementRelations, find, is_bound};
use crate::sql::pgcatalog::{self, Functions, Value};
use crate::sql::session::System;
use crate::sql::timescale::{self, Host};
use arrow::array::Array;
use catalog::{CatalogState, Relation as Found};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use engine::plan::{ExplainOptions, Explained, PlanNode, Prepared, QueryContext, Title};
use engine::resources::interrupt::stop_if_interrupted;
use engine::semantics::Reading;
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use service::{Notice, Outcome, OutputColumn, RowStream, Tag};
use sqlparser::ast::{Expr, Statement};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use syntax::walk::visit_expressions;

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
pub(super) enum QueryPlan {
    /// Answered from the catalogs, row by row.
    Catalog { statement: Box<Statement>, params: Vec<PgType>, columns: Vec<OutputColumn> },
    Engine {
        prepared: Prepared,
        columns: Vec<OutputColumn>,
        /// `None`: it names nothing of the session.
        folded: Option<Box<Folded>>,
    },
}

/// A statement in which words of the session (`current_user`, `current_setting(…)`) were replaced by what they meant when it
/// was prepared. When it runs they may mean something else.
pub(super) struct Folded {
    original: Statement,
    folded: Statement,
    declared: Vec<Option<PgType>>,
}

impl QueryPlan {
    pub fn params(&self) -> Vec<PgType> {
        match self {
            QueryPlan::Catalog { params, .. } => params.clone(),
            QueryPlan::Engine { prepared, .. } => prepared.params().to_vec(),
        }
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        match self {
            QueryPlan::Catalog { columns, .. } | QueryPlan::Engine { columns, .. } => columns.clone(),
        }
    }

    /// For other sessions too. `None` for catalog queries, and for those that name the session or cause a warning.
    pub fn shared(self) -> Option<QueryPlan> {
        match self {
            QueryPlan::Engine { prepared, columns, folded: None } if prepared.warnings().is_empty() => {
                prepared.shared().map(|prepared| QueryPlan::Engine { prepared, columns, folded: None })
            }
            _ => None,
        }
    }
}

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
    prepared(session, statement, declared, own, None).await
}

/// With its constants read as `reading` says; without one, as the session reads them.
pub(super) async fn prepare_as(
    session: &mut Session,
    statement: &Statement,
    reading: Option<&Reading>,
) -> Result<QueryPlan> {
    prepared(session, statement, &[], &LocalRelations::default(), reading).await
}

/// A plan that does not depend on who asks. `None` for catalog queries, and for those that name the session.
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
    let QueryPlan::Engine { prepared, .. } = plan else { return false };
    let context = context(session, catalog, &LocalRelations::default()).await;
    context.is_ok_and(|(context, _)| prepared.is_current(&context))
}

/// By the engine, or by the catalogs' own executor. That one takes what reads catalogs and nothing else, and what nobody else
/// knows.
async fn prepared(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
    own: &LocalRelations,
    reading: Option<&Reading>,
) -> Result<QueryPlan> {
    let catalog = session.catalog().await;
    if !own.is_empty() || !is_catalog_query(session, &catalog, statement) {
        return by_engine(session, &catalog, statement, declared, own, reading).await;
    }
    if pgcatalog::reads_relations(statement) {
        return match by_catalogs(statement, declared) {
            Err(error) if is_unknown(&error) => {
                by_engine(session, &catalog, statement, declared, own, reading).await.map_err(|_| error)
            }
            planned => planned,
        };
    }
    let (system, mut folded) = (System::new(session, catalog.clone()), statement.clone());
    let is_known = match pgcatalog::fold_constant_calls(&mut folded, &system) {
        // An oid is a number to the engine.
        Ok(outputs) => {
            !outputs.iter().any(|(_, ty)| matches!(ty, PgType::Oid | PgType::Xid))
                && !is_catalog_query(session, &catalog, &folded)
        }
        Err(_) => false,
    };
    if !is_known {
        return by_catalogs(statement, declared);
    }
    match by_engine(session, &catalog, statement, declared, own, reading).await {
        Err(error) if is_unknown(&error) => by_catalogs(statement, declared).map_err(|_| error),
        planned => planned,
    }
}

/// Whether the engine lacks something that the catalogs may have. All else that it refuses is wrong.
fn is_unknown(error: &Error) -> bool {
    [SqlState::UNDEFINED_FUNCTION, SqlState::UNDEFINED_OBJECT, SqlState::FEATURE_NOT_SUPPORTED].contains(&error.code)
}

fn by_catalogs(statement: &Statement, declared: &[Option<PgType>]) -> Result<QueryPlan> {
    let declared = declared.iter().map(|ty| ty.clone().unwrap_or(PgType::Unknown)).collect::<Vec<_>>();
    let description = pgcatalog::describe(statement, &timescale::Known, &declared)?;
    let params = description.params;
    let columns = description.columns.into_iter().map(|(name, ty)| OutputColumn::computed(name, ty)).collect();
    Ok(QueryPlan::Catalog { statement: Box::new(statement.clone()), params, columns })
}

async fn by_engine(
    session: &mut Session,
    catalog: &Arc<CatalogState>,
    statement: &Statement,
    declared: &[Option<PgType>],
    own: &LocalRelations,
    reading: Option<&Reading>,
) -> Result<QueryPlan> {
    let (context, relations) = context(session, catalog, own).await?;
    let (mut folded, mut types) = (statement.clone(), declared.to_vec());
    type_parameters(session, catalog, &session.parts.beside(own), &folded, &mut types);
    let system = System::new(session, catalog.clone());
    let explained = |error| with_set_config_hint(statement, error);
    let outputs = pgcatalog::fold_constant_calls(&mut folded, &system).map_err(explained)?;
    let reading = reading.cloned().unwrap_or_else(|| Reading::of(&context.settings));
    let prepared = session.server.engine.prepare_as(&folded, &types, reading, &context);
    stop_if_interrupted().await;
    let prepared = prepared.map_err(explained).map_err(with_catalog_limit)?;
    relations.check_readable(session.current_user())?;
    prepared.warnings().iter().for_each(|warning| warn_once(session, warning));
    let mut columns = prepared.columns().iter().map(|column| output_column(catalog, column)).collect::<Vec<_>>();
    for (place, ty) in outputs {
        // Whatever else is text to the planner: a name, an object, nothing.
        let is_text = |ty: &PgType| match ty {
            PgType::Array(element) => **element == PgType::Text,
            ty => *ty == PgType::Text,
        };
        if let Some(column) = columns.get_mut(place).filter(|column| is_text(&column.ty)) {
            column.ty = ty;
        }
    }
    let folded = (folded != *statement)
        .then(|| Box::new(Folded { original: statement.clone(), folded, declared: declared.to_vec() }));
    Ok(QueryPlan::Engine { prepared, columns, folded })
}

/// A statement that writes prepares the same expression in several queries.
fn warn_once(session: &mut Session, warning: &Error) {
    let notice = Notice::warning(warning.code, &warning.message);
    if !session.notices.contains(&notice) {
        session.notice(notice);
    }
}

/// The engine reports the functions that only the catalogs' executor has as missing. This names the real limit instead.
fn with_catalog_limit(error: Error) -> Error {
    let called = error.message.strip_prefix("function ").and_then(|rest| rest.split(['(', ' ']).next());
    let name = called.and_then(|called| called.rsplit('.').next()).unwrap_or_default();
    let is_known = timescale::Known.signature(None, name).is_some() || pgcatalog::is_catalog_only(name);
    if error.code != SqlState::UNDEFINED_FUNCTION || !is_known || engine::functions::volatility(name).is_some() {
        return error;
    }
    Error::unsupported(format_args!("calling {name} in a statement that uses your own tables"))
        .hint("Call the function in a query of its own, which can also read the catalogs.")
}

/// The engine runs on data nodes too, so it cannot change a session's settings. Its own error would only say that the function
/// or the setting is unknown.
fn with_set_config_hint(statement: &Statement, error: Error) -> Error {
    let sets = |part: &Expr| match part {
        Expr::Function(call) if super::ddl::object_name(&call.name).1 == "set_config" => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    if !is_unknown(&error) || visit_expressions(statement, sets).is_continue() {
        return error;
    }
    Error::unsupported("set_config in a statement that uses tables")
        .hint("Call set_config in a statement of its own, or use SET.")
}

fn is_catalog_query(session: &Session, catalog: &CatalogState, statement: &Statement) -> bool {
    let path = session.search_path();
    let is_user = |schema: Option<&str>, name: &str| {
        schema.is_some_and(is_bound)
            || session.parts.has(schema, name)
            || find(catalog, &session.database, &path, schema, name).is_some()
    };
    pgcatalog::handles(statement, &is_user, &|name: &str| timescale::Known.signature(None, name).is_some())
}

fn output_column(catalog: &CatalogState, column: &engine::plan::OutputColumn) -> OutputColumn {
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
) -> Result<(QueryContext, Arc<StatementRelations<System>>)> {
    let settings = session.settings();
    let (snapshot, txn) = session.snapshot().await?;
    let system = System::new(session, catalog.clone());
    let replicas = session.transaction().lock().await.replica_choice().await?;
    let chunks = (replicas, session.transaction().lock().await.change_view());
    let relations = StatementRelations::new(catalog.clone(), &session.database, session.search_path(), system, chunks);
    let reads = session.reads().await;
    let relations = relations.with_sequences(session.sequences(catalog)).with_own(session.parts.beside(own));
    let relations = Arc::new(relations.noting(reads.clone()));
    let context = QueryContext {
        settings,
        relations: relations.clone(),
        snapshot: snapshot.seq(),
        nodes: Arc::new(ClusterNodes { cluster: session.server.cluster.clone(), reads }),
        txn,
        query: session.server.next_query(),
    };
    Ok((context, relations))
}

/// The session as catalog queries and as the engine see it, for a query that is not the statement's own.
///
/// # Errors
/// Of rows still on their way to the nodes.
pub(super) async fn surroundings(session: &mut Session) -> Result<(System, QueryContext)> {
    let catalog = session.catalog().await;
    let (context, _) = context(session, &catalog, &LocalRelations::default()).await?;
    Ok((System::new(session, catalog), context))
}

/// # Errors
/// Of planning and of starting; later errors come out of the stream.
pub(super) async fn run(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    columns: Option<Arc<[OutputColumn]>>,
) -> Result<Outcome> {
    let (described, stream, source) = rows_and_source(session, plan, params, &LocalRelations::default()).await?;
    session.source = source;
    Ok(Outcome::Rows { columns: columns.unwrap_or(described), stream, tag: Tag::Counted("SELECT".into()) })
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
    let (columns, stream, _) = rows_and_source(session, plan, params, own).await?;
    Ok((columns, stream))
}

async fn rows_and_source(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    own: &LocalRelations,
) -> Result<(Arc<[OutputColumn]>, RowStream, Option<Source>)> {
    match plan {
        QueryPlan::Catalog { statement, columns, params: types } => {
            let values = params.iter().map(value_of).collect::<Result<Vec<_>>>()?;
            session.delay = Duration::ZERO;
            session.awaited.clear();
            let rows = timescale::with_host(session, |system, host: &mut Host<'_>| {
                pgcatalog::execute(statement, system, host, types, &values)
            })
            .await?;
            let (batch, delay) = (rows.to_batch()?, std::mem::take(&mut session.delay));
            let (locks, limit) = (session.cluster().locks().clone(), session.lock_timeout());
            let awaited = std::mem::take(&mut session.awaited);
            let rows = async move {
                for wanted in awaited {
                    locks.acquire(wanted, limit).await?;
                }
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                Ok(batch)
            };
            Ok((columns.clone().into(), futures::stream::once(rows).boxed(), None))
        }
        QueryPlan::Engine { prepared, columns, folded } => {
            let catalog = session.catalog().await;
            let anew = match folded {
                Some(folded) => Box::pin(folded.anew(session, &catalog, columns, own, prepared.reading())).await?,
                None => None,
            };
            let prepared = anew.as_ref().unwrap_or(prepared);
            let (context, relations) = context(session, &catalog, own).await?;
            let result = session.server.engine.run(prepared, params, &context).await?;
            relations.check_readable(session.current_user())?;
            // A cursor is read long after its statement. The context knows no more than a number, for plans keep it.
            let (snapshot, _) = session.snapshot().await?;
            let source = result.direct.map(|direct| Source { direct, snapshot: Arc::clone(&snapshot) });
            let stream = match relations.replicas.has_alternatives() {
                true => with_failover(result.stream, session, prepared, params, context),
                false => result.stream,
            };
            let stream = stream.inspect(move |_| {
                let _kept = &snapshot;
            });
            Ok((columns.clone().into(), stream.boxed(), source))
        }
    }
}

impl Folded {
    /// The plan for what the session's words mean now; `None` when that is what they meant before.
    ///
    /// # Errors
    /// `0A000` when the columns would have other types.
    async fn anew(
        &self,
        session: &mut Session,
        catalog: &Arc<CatalogState>,
        columns: &[OutputColumn],
        own: &LocalRelations,
        reading: Option<&Reading>,
    ) -> Result<Option<Prepared>> {
        let mut folded = self.original.clone();
        pgcatalog::fold_constant_calls(&mut folded, &System::new(session, catalog.clone()))?;
        if folded == self.folded {
            return Ok(None);
        }
        match by_engine(session, catalog, &self.original, &self.declared, own, reading).await? {
            QueryPlan::Engine { prepared, columns: now, .. } if now == columns => Ok(Some(prepared)),
            _ => Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")),
        }
    }
}

/// A parameter as the catalog executor takes it.
fn value_of(scalar: &ScalarValue) -> Result<Value> {
    Ok(match scalar {
        scalar if scalar.is_null() => Value::Null,
        ScalarValue::Boolean(Some(value)) => Value::Bool(*value),
        ScalarValue::Int16(Some(value)) => Value::Int(i64::from(*value)),
        ScalarValue::Int32(Some(value)) => Value::Int(i64::from(*value)),
        ScalarValue::Int64(Some(value)) => Value::Int(*value),
        ScalarValue::UInt32(Some(value)) => Value::Int(i64::from(*value)),
        ScalarValue::Float32(Some(value)) => Value::Float(f64::from(*value)),
        ScalarValue::Float64(Some(value)) => Value::Float(*value),
        ScalarValue::Decimal128(Some(value), _, scale) if *scale >= 0 => Value::Numeric(*value, scale.unsigned_abs()),
        ScalarValue::BinaryView(Some(key)) => match proto::numeric::read(key) {
            Some((digits, scale)) if scale <= u8::MAX.into() => Value::Numeric(digits, scale as u8),
            _ => Value::text(proto::numeric::text(key)),
        },
        ScalarValue::Utf8(Some(text)) => Value::text(text),
        ScalarValue::TimestampMicrosecond(Some(us), _) => Value::Timestamp(*us),
        ScalarValue::Date32(Some(days)) => Value::Date(*days),
        ScalarValue::Time64Microsecond(Some(us)) => Value::Time(*us),
        ScalarValue::List(list) => {
            let items = list.value(0);
            let scalars = (0..items.len()).map(|row| ScalarValue::try_from_array(&items, row));
            let values = scalars.map(|scalar| value_of(&scalar.map_err(|error| Error::internal(error.to_string()))?));
            Value::array(values.collect::<Result<Vec<_>>>()?)
        }
        other => {
            return Err(Error::unsupported(format!("a parameter of type {} in a catalog query", other.data_type())));
        }
    })
}

/// Prepares and runs a query without parameters.
pub(super) async fn rows_of(session: &mut Session, statement: &Statement) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    let plan = prepare(session, statement, &[]).await?;
    if !plan.params().is_empty() {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    rows(session, &plan, &[]).await
}

/// The types of the columns that a query over tables and views yields, whoever may read them.
///
/// # Errors
/// As [`prepare`].
pub(super) async fn columns_of(session: &mut Session, sql: &str) -> Result<Vec<PgType>> {
    let Some(Parsed { command: Command::Sql(statement), .. }) = parse(sql)?.pop() else {
        return Err(Error::internal("not a query"));
    };
    check_types(session, statement).await
}

/// The same of a statement.
///
/// # Errors
/// As [`prepare`].
pub(super) async fn check_types(session: &mut Session, mut statement: Statement) -> Result<Vec<PgType>> {
    let (system, context) = surroundings(session).await?;
    pgcatalog::fold_constant_calls(&mut statement, &system)?;
    let prepared = session.server.engine.prepare(&statement, &[], &context);
    stop_if_interrupted().await;
    Ok(prepared?.columns().iter().map(|column| column.ty.clone()).collect())
}

/// `CALL`: the function's effects, and none of its rows.
pub(super) async fn call(session: &mut Session, statement: &Statement) -> Result<Outcome> {
    timescale::with_host(session, |system, host: &mut Host<'_>| {
        pgcatalog::execute(statement, system, host, &[], &[]).map(|_| ())
    })
    .await?;
    Ok(Outcome::Done { tag: "CALL".to_owned() })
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
    if let QueryPlan::Engine { prepared, .. } = plan {
        let catalog = session.catalog().await;
        let (context, relations) = context(session, &catalog, own).await?;
        let explained = session.server.engine.explain(prepared, params, &context, options).await?;
        return relations.check_readable(session.current_user()).map(|()| explained);
    }
    let mut explained =
        Explained { root: PlanNode::new(Title::new("Catalog Scan")), planning: Duration::ZERO, execution: None };
    if options.analyze {
        let started = session.server.clock.elapsed();
        let (_, mut stream) = rows_with(session, plan, params, own).await?;
        let mut rows_count = 0;
        while let Some(batch) = stream.next().await {
            rows_count += batch?.num_rows() as u64;
        }
        let took = session.server.clock.elapsed().saturating_sub(started);
        explained.root.ran(rows_count, options.timing.then_some(took));
        explained.execution = Some(took);
    }
    Ok(explained)
}
