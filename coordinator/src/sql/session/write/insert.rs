//! INSERT: the source becomes a query that yields every column of the table, in its order and of its type; its batches
//! go straight to the transaction, or through `conflict`. VALUES of constants need no query (`constants`).

use super::assign::{
    RowCoercion, cast_cell, check_literal, check_types, is_default, parsed_query, stored_type, target_columns,
    type_literal, type_parameter,
};
use super::computed::{RowRules, begin, check_given, inserted, refer};
use super::conflict::Conflict;
use super::constants::{Constants, Rows, rows_count};
use super::returning::Returning;
use super::row_checks::RowChecks;
use super::target::{Target, Writing, reads};
use super::triggers::Event;
use super::{Done, Kept};
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::Overriding;
use crate::sql::session::policies::Clause;
use crate::sql::session::query::{self, QueryPlan};
use arrow::array::RecordBatch;
use binder::returns_rows;
use datafusion::scalar::ScalarValue;
use engine::plan::{PlanNode, Title};
use engine::security::PolicyCommand;
use engine::{ColumnDef, ColumnSource, PgType, TableDef};
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    Expr, Insert, OnInsert, Parens, Query, SelectItem, SetExpr, Statement, TableFactor, TableObject, With,
};
use std::sync::Arc;

pub struct InsertPlan {
    pub target: Target,
    source: Source,
    conflict: Option<Conflict>,
    pub returning: Option<Returning>,
}

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
enum Source {
    Constants(Constants),
    Query {
        plan: QueryPlan,
        /// Whether it reads the table it fills.
        reads_target: bool,
    },
}

impl Source {
    fn params(&self) -> Vec<PgType> {
        match self {
            Source::Constants(constants) => constants.params().to_vec(),
            Source::Query { plan, .. } => plan.params(),
        }
    }
}

/// How the rows may be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Shortest,
    /// For EXPLAIN, and as the other way's twin.
    Query,
}

impl InsertPlan {
    /// Of all its parts, in the order in which they were typed: each knows those before it.
    pub fn params(&self) -> Vec<PgType> {
        let conflict = self.conflict.as_ref().and_then(Conflict::params);
        let returning = self.returning.as_ref().map(Returning::params);
        returning.or(conflict).unwrap_or_else(|| self.source.params())
    }

    pub fn queries(&self) -> Vec<&QueryPlan> {
        self.query().into_iter().chain(self.conflict.iter().flat_map(Conflict::queries)).collect()
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<InsertPlan> {
        let source = match self.source {
            Source::Constants(constants) => Source::Constants(constants),
            Source::Query { plan, reads_target } => Source::Query { plan: plan.shared()?, reads_target },
        };
        let (conflict, returning) = (self.conflict.map(Conflict::shared), self.returning.map(Returning::shared));
        if matches!(conflict, Some(None)) || matches!(returning, Some(None)) {
            return None;
        }
        Some(InsertPlan { source, conflict: conflict.flatten(), returning: returning.flatten(), ..self })
    }

    pub fn may_conflict(&self) -> bool {
        self.conflict.is_some()
    }

    /// Whether ON CONFLICT looked for rows of this key.
    pub fn looked_for(&self, key: &str) -> bool {
        self.conflict.as_ref().is_some_and(|conflict| conflict.arbitrates(key))
    }

    pub fn constants(&self) -> Option<&Constants> {
        match &self.source {
            Source::Constants(constants) => Some(constants),
            Source::Query { .. } => None,
        }
    }

    /// `None` without one.
    pub fn query(&self) -> Option<&QueryPlan> {
        match &self.source {
            Source::Constants(_) => None,
            Source::Query { plan, .. } => Some(plan),
        }
    }

    /// For EXPLAIN.
    pub fn node(&self) -> PlanNode {
        let mut node = PlanNode::new(Title::new("Insert").on(&self.target.table.name));
        if let Some(conflict) = &self.conflict {
            conflict.tell(&mut node);
        }
        node
    }
}

/// # Errors
/// Unknown table or column, a missing right, a source that does not fit.
pub(super) async fn prepare(
    session: &mut Session,
    insert: &Insert,
    with: Option<&With>,
    declared: &[Option<PgType>],
    way: Way,
) -> Result<InsertPlan> {
    if insert.overwrite || insert.replace_into || insert.ignore {
        return Err(Error::unsupported("this form of INSERT"));
    }
    let TableObject::TableName(name) = &insert.table else {
        return Err(Error::unsupported("INSERT into a function"));
    };
    let alias = insert.table_alias.as_ref().map(|alias| &alias.alias);
    let mut target = Target::named(session, &object_name(name), alias, Writing::Insert).await?;
    let targets = target_columns(&target.table, insert.columns.iter().map(|name| object_name(name).1).collect())?;
    let mut declared = declared.to_vec();
    let source = typed_source(insert.source.as_deref(), &targets, &mut declared)?;
    let width = match (&source, &insert.source) {
        (_, None) => 0,
        (Some(width), _) => *width,
        (None, Some(query)) => {
            let query = Query { with: query.with.clone().or(with.cloned()), ..(**query).clone() };
            let plan = query::prepare(session, &Statement::Query(Box::new(query)), &declared).await?;
            check_types(&targets, &plan)?;
            plan.columns().len()
        }
    };
    check_width(width, targets.len(), insert)?;
    target.note_written(Writing::Insert, &targets[..width]);
    target.note_shown(insert.returning.as_deref().unwrap_or_default());
    target.check_rights(session).await?;
    let overriding = Overriding::of(insert);
    check_made_by_table(insert.source.as_deref(), &targets[..width], overriding)?;
    if way == Way::Shortest
        && overriding != Some(Overriding::User)
        && (&insert.on, &insert.returning, with) == (&None, &None, None)
        && let Some(constants) = Constants::of(insert, &target.table, &targets[..width], &declared)
    {
        return Ok(InsertPlan { target, source: Source::Constants(constants), conflict: None, returning: None });
    }
    let mut query = full_rows(&target.table, &targets[..width], insert.source.as_deref(), overriding, &mut declared)?;
    query.with = with.cloned();
    let reads_target = reads(session, &query, &target.table).await;
    let plan = query::prepare(session, &Statement::Query(Box::new(query)), &declared).await?;
    let source = Source::Query { plan, reads_target };
    let mut declared = source.params().into_iter().map(Some).collect::<Vec<_>>();
    let conflict = match &insert.on {
        None => None,
        Some(OnInsert::OnConflict(on)) => Some(Conflict::prepare(session, &mut target, (on, with), &declared).await?),
        Some(_) => return Err(Error::new(SqlState::SYNTAX_ERROR, "ON DUPLICATE KEY is not PostgreSQL's")),
    };
    if let Some(params) = conflict.as_ref().and_then(Conflict::params) {
        declared = params.into_iter().map(Some).collect();
    }
    let returning = match &insert.returning {
        Some(items) => Some(Returning::prepare(session, (items, with), &target, &[], &declared).await?),
        None => None,
    };
    Ok(InsertPlan { target, source, conflict, returning })
}

/// The width of a VALUES source, whose parameters take the types of their columns on the way.
fn typed_source(
    source: Option<&Query>,
    targets: &[ColumnDef],
    declared: &mut Vec<Option<PgType>>,
) -> Result<Option<usize>> {
    let Some(SetExpr::Values(values)) = source.map(|query| &*query.body) else { return Ok(None) };
    let width = values.rows.first().map_or(0, |row| row.content.len());
    for row in &values.rows {
        if row.content.len() != width {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length"));
        }
        for (expr, target) in row.content.iter().zip(targets) {
            type_parameter(expr, &target.ty, declared);
            check_literal(expr, target)?;
        }
    }
    Ok(Some(width))
}

fn check_width(width: usize, targets: usize, insert: &Insert) -> Result<()> {
    let message = match (width > targets, width < targets && !insert.columns.is_empty() && insert.source.is_some()) {
        (true, _) => "INSERT has more expressions than target columns",
        (_, true) => "INSERT has more target columns than expressions",
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::SYNTAX_ERROR, message))
}

/// Columns that make their values take none but DEFAULT.
fn check_made_by_table(source: Option<&Query>, targets: &[ColumnDef], overriding: Option<Overriding>) -> Result<()> {
    let rows = match source.map(|query| &*query.body) {
        Some(SetExpr::Values(values)) => Some(&values.rows),
        _ => None,
    };
    for (place, target) in targets.iter().enumerate() {
        let is_left =
            |rows: &Vec<_>| rows.iter().all(|row: &Parens<Vec<Expr>>| row.content.get(place).is_some_and(is_default));
        let is_overridden = overriding.is_some() && matches!(target.source, ColumnSource::Identity { .. });
        if !is_overridden && !rows.is_some_and(is_left) {
            check_given(target)?;
        }
    }
    Ok(())
}

/// `SELECT <every column of the table> FROM (<source>) AS source(c0, …)`.
fn full_rows(
    table: &TableDef,
    targets: &[ColumnDef],
    source: Option<&Query>,
    overriding: Option<Overriding>,
    declared: &mut Vec<Option<PgType>>,
) -> Result<Query> {
    let item = |column: &ColumnDef| {
        let makes_its_own =
            overriding == Some(Overriding::User) && matches!(column.source, ColumnSource::Identity { .. });
        let value = match targets.iter().position(|target| target.id == column.id).filter(|_| !makes_its_own) {
            Some(position) => format!("source.c{position}"),
            None => format!("({})", column.default.as_deref().unwrap_or("NULL")),
        };
        format!("CAST({value} AS {}) AS c", stored_type(&column.ty))
    };
    let items = table.columns.iter().enumerate().map(|(n, column)| format!("{}{n}", item(column)));
    let items = items.collect::<Vec<_>>().join(", ");
    let names = (0..targets.len()).map(|n| format!("c{n}")).collect::<Vec<_>>().join(", ");
    let from = if source.is_some() { format!(" FROM (SELECT 1) AS source({names})") } else { String::new() };
    let mut query = parsed_query(&format!("SELECT {items}{from}"))?;
    if let (Some(source), SetExpr::Select(select)) = (source, &mut *query.body)
        && let Some(TableFactor::Derived { subquery, .. }) = select.from.first_mut().map(|from| &mut from.relation)
    {
        **subquery = with_typed_literals(source.clone(), targets, declared)?;
    }
    Ok(query)
}

/// Literals of unknown type, and DEFAULT, take the type of the column they go to.
fn with_typed_literals(mut source: Query, targets: &[ColumnDef], declared: &mut Vec<Option<PgType>>) -> Result<Query> {
    match &mut *source.body {
        SetExpr::Values(values) => {
            let is_single = values.rows.len() == 1;
            for row in &mut values.rows {
                for (expr, target) in row.content.iter_mut().zip(targets) {
                    let was_cast = matches!(expr, Expr::Cast { .. });
                    type_literal(expr, target)?;
                    if !is_single && (was_cast || !matches!(expr, Expr::Cast { .. })) {
                        cast_cell(expr, target)?;
                    }
                }
            }
            // A single row may be as many as its functions return.
            if let [row] = values.rows.as_mut_slice()
                && row.content.iter().any(returns_rows)
            {
                let items = std::mem::take(&mut row.content).into_iter().map(SelectItem::UnnamedExpr).collect();
                source.body = parsed_query("SELECT 1")?.body;
                if let SetExpr::Select(select) = source.body.as_mut() {
                    select.projection = items;
                }
            }
        }
        SetExpr::Select(select) => {
            for (item, target) in select.projection.iter_mut().zip(targets) {
                match item {
                    SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                        type_parameter(expr, &target.ty, declared);
                        type_literal(expr, target)?;
                    }
                    // Behind a wildcard positions are not known.
                    _ => break,
                }
            }
        }
        _ => {}
    }
    Ok(source)
}

/// # Errors
/// Of the source and of the nodes; the transaction is then to be rolled back.
pub(super) async fn run(
    session: &mut Session,
    insert: &Insert,
    plan: &InsertPlan,
    params: &[ScalarValue],
) -> Result<Done> {
    match &plan.source {
        Source::Constants(constants) => {
            let rows = constant_rows(session, insert, plan, constants, params)?;
            let rules = RowRules::of(session, &plan.target.table, Some(&Event::INSERT)).await?;
            begin(session, rules.as_ref()).await?;
            let (kept, mut count) = (Kept::new(session, false), 0);
            for rows in in_turn(rules.as_ref(), &rows) {
                let rows = inserted(session, rules.as_ref(), rows).await?;
                RowChecks::of(session, &plan.target, PolicyCommand::Insert, Clause::Check).await?.check(&rows).await?;
                refer(rules.as_ref(), &rows)?;
                kept.count(&rows)?;
                count += store(session, &plan.target.table, rows).await?;
                session.fired.lock().has_unstored_rows = false;
            }
            Ok(Done { rows: count, kept })
        }
        Source::Query { plan: query, reads_target } => {
            Box::pin(run_query(session, plan, query, *reads_target, params)).await
        }
    }
}

/// One by one where a trigger is to see those before; else all at once.
fn in_turn(rules: Option<&Arc<RowRules>>, rows: &RecordBatch) -> Vec<RecordBatch> {
    match rules.is_some_and(|rules| rules.triggers().see_earlier_rows()) {
        true => (0..rows.num_rows()).map(|at| rows.slice(at, 1)).collect(),
        false => vec![rows.clone()],
    }
}

/// All of the statement's rows: a value that does not fit is found before any row is on its way.
fn constant_rows(
    session: &Session,
    insert: &Insert,
    plan: &InsertPlan,
    constants: &Constants,
    params: &[ScalarValue],
) -> Result<RecordBatch> {
    let table = &plan.target.table;
    let context = session.times()?;
    let mut rows = Rows::new(table, context, rows_count(insert));
    constants.append(insert, table, params, &mut rows)?;
    rows.take(RowCoercion::new(table, context).schema())
}

pub(super) async fn store(session: &mut Session, table: &TableDef, rows: RecordBatch) -> Result<u64> {
    let transaction = session.transaction();
    let mut transaction = transaction.lock().await;
    let count = transaction.write(table, rows).await?;
    if !table.keys.is_empty() {
        transaction.flush().await?;
    }
    Ok(count)
}

async fn run_query(
    session: &mut Session,
    plan: &InsertPlan,
    query: &QueryPlan,
    reads_target: bool,
    params: &[ScalarValue],
) -> Result<Done> {
    let table = &plan.target.table;
    let transaction = session.transaction();
    let rules = RowRules::of(session, table, Some(&Event::INSERT)).await?;
    begin(session, rules.as_ref()).await?;
    let runs_statements = rules.as_ref().is_some_and(|rules| rules.triggers().runs_before_rows());
    let reads_own = (reads_target || runs_statements) && transaction.lock().await.has_rows();
    let collect = plan.conflict.is_some() || reads_own;
    let checks = RowChecks::of(session, &plan.target, PolicyCommand::Insert, Clause::Check).await?;
    let source_params = &params[..query.params().len()];
    let (_, mut stream) = query::rows(session, query, source_params).await?;
    let coercion = RowCoercion::new(table, session.times()?);
    let mut kept = Kept::new(session, plan.returning.is_some());
    if collect {
        let mut batches = Vec::new();
        while let Some(batch) = stream.next().await {
            let batch = coercion.fit(&batch?)?;
            kept.count(&batch)?;
            batches.push(batch);
        }
        if let Some(conflict) = &plan.conflict {
            let rows = super::concat(&coercion.schema(), &batches)?;
            let rows = inserted(session, rules.as_ref(), rows).await?;
            checks.check(&rows).await?;
            return conflict.run(session, &plan.target, rows, params, kept).await;
        }
        stream = futures::stream::iter(batches.into_iter().map(Ok)).boxed();
    }
    let mut rows = 0;
    while let Some(batch) = stream.next().await {
        for batch in in_turn(rules.as_ref(), &coercion.fit(&batch?)?) {
            let batch = inserted(session, rules.as_ref(), batch).await?;
            checks.check(&batch).await?;
            refer(rules.as_ref(), &batch)?;
            kept.keep(&batch)?;
            rows += transaction.lock().await.write(table, batch).await?;
            session.fired.lock().has_unstored_rows = false;
        }
    }
    if !table.keys.is_empty() {
        transaction.lock().await.flush().await?;
    }
    Ok(Done { rows, kept })
}

/// The rows that a statement is about to store, on whichever way it was planned.
#[cfg(test)]
pub(super) async fn values_both_ways(
    session: &mut Session,
    insert: &Insert,
    plan: &InsertPlan,
    params: &[ScalarValue],
) -> Result<RecordBatch> {
    let query = match &plan.source {
        Source::Constants(constants) => return constant_rows(session, insert, plan, constants, params),
        Source::Query { plan, .. } => plan,
    };
    let (_, mut stream) = query::rows(session, query, &params[..query.params().len()]).await?;
    let coercion = RowCoercion::new(&plan.target.table, session.times()?);
    let mut batches = Vec::new();
    while let Some(batch) = stream.next().await {
        batches.push(coercion.fit(&batch?)?);
    }
    super::concat(&coercion.schema(), &batches)
}
