//! `WITH gone AS (DELETE … RETURNING *) INSERT …`. The parts up to the last one that writes run one after another, each with
//! the rows of those before it. All read the data as it was when the statement began.

use super::assign::{fitted, parsed_query, quoted};
use super::{Body, Write};
use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::fold;
use crate::sql::session::query;
use crate::sql::session::relations::{LocalRelations, find};
use crate::sql::session::{Session, write};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::Schema;
use catalog::Relation as Found;
use datafusion::scalar::ScalarValue;
use engine::plan::{Memory, Relation};
use engine::{ColumnDef, ColumnSource, PgType};
use futures::StreamExt;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::{Outcome, OutputColumn};
use sqlparser::ast::{Cte, Expr, OnConflictAction, OnInsert, Query, SetExpr, Statement, Value, Visitor, With};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::{visit, visit_expressions, visit_relations};

/// What the parts of a running statement know of each other.
#[derive(Default)]
pub(in crate::sql::session) struct WithParts {
    rows: LocalRelations,
    /// Until all are done nobody looks for foreign keys.
    is_running: bool,
    /// None sees what another wrote.
    hides_own: bool,
}

impl WithParts {
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    pub fn hides_own(&self) -> bool {
        self.hides_own
    }

    pub fn has(&self, schema: Option<&str>, name: &str) -> bool {
        schema.is_none() && self.rows.iter().any(|((_, own), _)| own == name)
    }

    /// Rows that a function gave, under a name that no statement has.
    pub fn add_rows(&mut self, rows: RecordBatch) -> String {
        let name = format!("\u{2063}rows{}", self.rows.len());
        self.rows.push(((None, name.clone()), Relation::Rows(rows)));
        name
    }

    /// Relations of a query, with the rows of the parts before it.
    pub fn beside(&self, own: &LocalRelations) -> LocalRelations {
        own.iter().chain(&self.rows).cloned().collect()
    }
}

struct Part {
    name: String,
    /// Other names for its columns, as far as there are any.
    columns: Vec<String>,
    statement: Statement,
}

pub(in crate::sql::session) struct WithPlan {
    parts: Vec<Part>,
    last: Statement,
    params: Vec<PgType>,
    columns: Option<Vec<OutputColumn>>,
    /// A part reads a table that another one writes to.
    looks_back: bool,
}

fn is_writing(query: &Query) -> bool {
    matches!(*query.body, SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_))
}

/// Whether something in its WITH writes.
pub(in crate::sql::session) fn writes_in_with(statement: &Statement) -> bool {
    let Statement::Query(query) = statement else { return false };
    query.with.iter().flat_map(|with| &with.cte_tables).any(|table| is_writing(&table.query))
}

/// An error about a statement, or the reason for it: something writes further inside.
pub(in crate::sql::session) fn with_nested_write_hint(statement: &Statement, error: Error) -> Error {
    struct Search;
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            if is_writing(query) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }
    match error.code == SqlState::FEATURE_NOT_SUPPORTED && visit(statement, &mut Search).is_break() {
        true => not_at_the_top(),
        false => error,
    }
}

pub(super) fn not_at_the_top() -> Error {
    let text = "WITH clause containing a data-modifying statement must be at the top level";
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
}

/// The parts, and the statement behind them.
fn split(statement: &Statement) -> Result<(Vec<Part>, Statement)> {
    let Statement::Query(query) = statement else { return Err(Error::internal("a statement without WITH")) };
    let mut last = (**query).clone();
    let Some(with) = &mut last.with else { return Err(Error::internal("a statement without WITH")) };
    let writing = with.cte_tables.iter().rposition(|table| is_writing(&table.query)).map_or(0, |place| place + 1);
    let tables = with.cte_tables.drain(..writing).collect::<Vec<_>>();
    let recursive = with.recursive;
    if with.cte_tables.is_empty() {
        last.with = None;
    }
    let last = Statement::Query(Box::new(last));
    let mut parts = Vec::with_capacity(tables.len());
    for (place, table) in tables.iter().enumerate() {
        let name = fold(&table.alias.name);
        let is_read = tables[place + 1..].iter().any(|other| names(&*other.query, &name)) || names(&last, &name);
        if is_writing(&table.query) {
            let columns = table.alias.columns.iter().map(|column| fold(&column.name)).collect();
            parts.push(Part { name, columns, statement: Statement::Query(table.query.clone()) });
        } else if is_read {
            parts.push(Part { columns: Vec::new(), statement: selected(table, &name, recursive)?, name });
        }
    }
    Ok((parts, last))
}

/// `WITH name AS (…) SELECT * FROM name`.
fn selected(table: &Cte, name: &str, recursive: bool) -> Result<Statement> {
    let mut query = parsed_query(&format!("SELECT * FROM {}", quoted(name)))?;
    let with_token = sqlparser::ast::helpers::attached_token::AttachedToken::empty();
    query.with = Some(With { with_token, recursive, cte_tables: vec![table.clone()] });
    Ok(Statement::Query(Box::new(query)))
}

fn names(tree: &impl syntax::walk::Tree, name: &str) -> bool {
    let found = visit_relations(tree, |relation| match object_name(relation) {
        (None, found) if found == name => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether the statement has this parameter.
fn has_parameter(statement: &Statement, place: usize) -> bool {
    let text = format!("${}", place + 1);
    let found = visit_expressions(statement, |expr| match expr {
        Expr::Value(value) if matches!(&value.value, Value::Placeholder(name) if *name == text) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Highest number of a parameter.
fn parameters_count(statement: &Statement) -> usize {
    let mut count = 0;
    let _ = visit_expressions::<()>(statement, |expr| {
        if let Expr::Value(value) = expr
            && let Value::Placeholder(name) = &value.value
            && let Some(place) = name.strip_prefix('$').and_then(|place| place.parse().ok())
        {
            count = count.max(place);
        }
        ControlFlow::Continue(())
    });
    count
}

/// The table a part writes to, and whether it changes rows that are there.
async fn target(session: &mut Session, statement: &Statement) -> Result<Option<(TableId, bool)>> {
    let Some(write) = Write::of(statement)? else { return Ok(None) };
    let changes = match write.body {
        Body::Insert(insert) => matches!(&insert.on, Some(OnInsert::OnConflict(on))
            if matches!(on.action, OnConflictAction::DoUpdate(_))),
        Body::Update(_) | Body::Delete(_) | Body::Merge(_) => true,
    };
    let Some(name) = write.table_name() else { return Ok(None) };
    let (catalog, path) = (session.catalog().await, session.search_path());
    let found = find(&catalog, &session.database, &path, name.0.as_deref(), &name.1);
    Ok(found.map(|found| (found.id(), changes)))
}

/// How often a statement names the table, or a view, which may read it.
async fn mentions(session: &mut Session, statement: &Statement, table: TableId, parts: &[Part]) -> usize {
    let (catalog, path) = (session.catalog().await, session.search_path());
    let mut count = 0;
    let _ = visit_relations::<()>(statement, |relation| {
        let (schema, name) = object_name(relation);
        let is_part = schema.is_none() && parts.iter().any(|part| part.name == name);
        let found = find(&catalog, &session.database, &path, schema.as_deref(), &name).filter(|_| !is_part);
        count += match found {
            Some(Found::View(_)) => 1,
            Some(found) => usize::from(found.id() == table),
            None => 0,
        };
        ControlFlow::Continue(())
    });
    count
}

/// Whether a part reads a table that another writes to.
///
/// # Errors
/// `0A000` when two change rows of the same table: which of them wins would be open.
async fn looks_back(session: &mut Session, parts: &[Part], last: &Statement) -> Result<bool> {
    let statements = parts.iter().map(|part| &part.statement).chain([last]).collect::<Vec<_>>();
    let mut looks_back = false;
    for (place, statement) in statements.iter().enumerate() {
        let Some((table, changes)) = target(session, statement).await? else { continue };
        for (_, other) in statements.iter().enumerate().filter(|(other, _)| *other != place) {
            let its_own = match target(session, other).await? {
                Some((same, also)) if same == table && changes && also => {
                    let text = "two parts of a WITH statement that change rows of the same table";
                    return Err(Error::unsupported(text));
                }
                // An INSERT names its table without reading it.
                Some((same, _)) if same == table => {
                    usize::from(matches!(Write::of(other)?, Some(Write { body: Body::Insert(_), .. })))
                }
                _ => 0,
            };
            looks_back |= mentions(session, other, table, parts).await > its_own;
        }
    }
    Ok(looks_back)
}

/// A part's rows as the others see them.
fn shown(part: &Part, columns: &[OutputColumn]) -> Vec<ColumnDef> {
    let column = |(place, column): (usize, &OutputColumn)| ColumnDef {
        id: ColumnId(place as u32 + 1),
        name: part.columns.get(place).unwrap_or(&column.name).clone(),
        ty: column.ty.clone(),
        nullable: true,
        default: None,
        missing: None,
        comment: None,
        source: ColumnSource::Given,
    };
    columns.iter().enumerate().map(column).collect()
}

fn schema(columns: &[ColumnDef]) -> Arc<Schema> {
    Arc::new(Schema::new(columns.iter().map(ColumnDef::field).collect::<Vec<_>>()))
}

/// # Errors
/// What PostgreSQL reports when it analyses one of the parts.
pub(in crate::sql::session) async fn prepare(
    session: &mut Session,
    statement: &Statement,
    declared: &[Option<PgType>],
) -> Result<WithPlan> {
    session.parts = WithParts { is_running: true, ..WithParts::default() };
    let prepared = prepare_parts(session, statement, declared).await;
    session.parts = WithParts::default();
    prepared
}

async fn prepare_parts(session: &mut Session, statement: &Statement, declared: &[Option<PgType>]) -> Result<WithPlan> {
    let (parts, last) = split(statement)?;
    let looks_back = looks_back(session, &parts, &last).await?;
    let mut known = declared.to_vec();
    known.resize(declared.len().max(parameters_count(statement)), None);
    for part in &parts {
        let (params, columns) = typed(session, &part.statement, &known).await?;
        learn(&mut known, &part.statement, params);
        let Some(columns) = columns else {
            let others = parts.iter().map(|part| &part.statement).chain([&last]);
            if others.into_iter().any(|other| names(other, &part.name)) {
                let text = format!("WITH query \"{}\" does not have a RETURNING clause", part.name);
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text));
            }
            continue;
        };
        let empty = RecordBatch::new_empty(schema(&shown(part, &columns)));
        session.parts.rows.push(((None, part.name.clone()), Relation::Rows(empty)));
    }
    let (params, columns) = typed(session, &last, &known).await?;
    learn(&mut known, &last, params);
    let params = known.into_iter().map(|ty| ty.unwrap_or(PgType::Text)).collect();
    Ok(WithPlan { parts, last, params, columns, looks_back })
}

/// Parameters that a part does not have are of no interest to it.
fn of_part(known: &[Option<PgType>], statement: &Statement) -> Vec<Option<PgType>> {
    let ty = |(place, ty): (usize, &Option<PgType>)| match has_parameter(statement, place) {
        true => ty.clone(),
        false => ty.clone().or(Some(PgType::Text)),
    };
    known.iter().enumerate().map(ty).collect()
}

fn learn(known: &mut [Option<PgType>], statement: &Statement, params: Vec<PgType>) {
    for (place, ty) in params.into_iter().enumerate() {
        if let Some(known) = known.get_mut(place).filter(|_| has_parameter(statement, place)) {
            *known = Some(ty);
        }
    }
}

async fn typed(
    session: &mut Session,
    statement: &Statement,
    known: &[Option<PgType>],
) -> Result<(Vec<PgType>, Option<Vec<OutputColumn>>)> {
    let declared = of_part(known, statement);
    Ok(match Write::of(statement)? {
        Some(write) => {
            let plan = Box::pin(write::prepare(session, &write, &declared)).await?;
            (plan.params(), plan.columns())
        }
        None => {
            let plan = query::prepare(session, statement, &declared).await?;
            (plan.params(), Some(plan.columns()))
        }
    })
}

impl WithPlan {
    pub fn params(&self) -> Vec<PgType> {
        self.params.clone()
    }

    pub fn columns(&self) -> Option<Vec<OutputColumn>> {
        self.columns.clone()
    }
}

/// # Errors
/// Of each part. The transaction is then to be rolled back.
pub(in crate::sql::session) async fn run(
    session: &mut Session,
    plan: &WithPlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    session.forget_alone();
    let has_own = session.snapshot().await?.1.is_some();
    if has_own && plan.looks_back {
        let what = "a WITH that writes to a table and reads it, behind other changes of its transaction";
        return Err(Error::unsupported(what));
    }
    session.parts = WithParts { is_running: true, hides_own: !has_own, ..WithParts::default() };
    let memory = session.server.engine.memory("rows of WITH");
    let outcome = run_parts(session, plan, params, &memory).await;
    session.parts = WithParts::default();
    // Nobody else has the rows of the parts.
    session.source = None;
    let outcome = outcome?;
    Box::pin(write::run_deferred_checks(session, false)).await?;
    Ok(match outcome {
        Outcome::Rows { columns, stream, tag } => {
            // The rows of the parts are in memory until the last one has gone out.
            let stream = stream.inspect(move |_| {
                let _ = &memory;
            });
            Outcome::Rows { columns, stream: stream.boxed(), tag }
        }
        other => other,
    })
}

async fn run_parts(session: &mut Session, plan: &WithPlan, params: &[ScalarValue], memory: &Memory) -> Result<Outcome> {
    let known = plan.params.iter().cloned().map(Some).collect::<Vec<_>>();
    // A part that runs again forgets its keys and triggers, and only those.
    let mut noted = Vec::new();
    for part in &plan.parts {
        let outcome = run_one(session, &part.statement, &known, params).await?;
        let fired = std::mem::take(&mut *session.fired.lock());
        noted.push((session.pending_keys.lock().take_noted(), fired));
        let Outcome::Rows { columns, mut stream, .. } = outcome else { continue };
        let columns = shown(part, &columns);
        let (schema, mut batches) = (schema(&columns), Vec::new());
        while let Some(batch) = stream.next().await {
            let batch = fitted(&columns, &batch?, session.times()?)?;
            memory.grow(batch.get_array_memory_size())?;
            batches.push(batch);
        }
        let rows = concat_batches(&schema, &batches).map_err(|error| Error::internal(error.to_string()))?;
        session.parts.rows.push(((None, part.name.clone()), Relation::Rows(rows)));
    }
    let outcome = run_one(session, &plan.last, &known, params).await?;
    for (keys, fired) in noted.into_iter().rev() {
        session.pending_keys.lock().put_back(keys);
        session.fired.lock().put_back(fired);
    }
    Ok(outcome)
}

async fn run_one(
    session: &mut Session,
    statement: &Statement,
    known: &[Option<PgType>],
    params: &[ScalarValue],
) -> Result<Outcome> {
    match Write::of(statement)? {
        Some(write) => {
            let plan = Box::pin(write::prepare(session, &write, known)).await?;
            Box::pin(write::run(session, statement, &plan, params)).await
        }
        None => {
            let plan = query::prepare(session, statement, known).await?;
            query::run(session, &plan, params, None).await
        }
    }
}
