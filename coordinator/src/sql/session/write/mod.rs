//! INSERT, UPDATE, DELETE, MERGE. Each becomes a query of the engine's whose rows say what is to be written; the session stages
//! it. Batches stay columns all the way.
//!
//! `target` the table and its rights · `insert`, `constants` (VALUES without a query), `insert_batching` (many of them in one
//! write) · `set` SET lists, `element` of their subscripts, `new_row` what they make · `change` UPDATE and DELETE · `merge` · `conflict` ON CONFLICT, `arbiters` its keys ·
//! `returning` · `assign` values to columns · `computed` what each row has of its own · `row_checks` policies ·
//! `foreign_keys` · `with` parts that write · `view` what goes through one · `renewal` of plans · `rerun` what lost a race, `row_key` avoids most ·
//! `autocommit` the only statement of a transaction.
//!
//! Invariants
//! - A statement does not see what it writes itself. Its queries read with the view of the transaction at its start: a
//!   transaction without rows of its own reads only what is committed, so its first writing statement stages while it
//!   reads; a later one, which must see the rows of those before it, reads to the end before it stages.
//! - Rows are removed before their successors are added.
//! - A statement returns when the nodes have taken all of its removals, and all of its rows where keys are checked; one that
//!   is alone in its transaction may leave that to the commit.
//! - Who meets a row that an open transaction changes waits for its end (`txn::locks`). A statement that lost against it
//!   runs again on a new snapshot (`rerun`), and tells the client nothing before it has won.
//! - Each run has a plan for the table as it is once the statement has its lock: a row keeps columns that were added meanwhile.

mod arbiters;
mod assign;
mod autocommit;
mod change;
mod computed;
mod conflict;
mod constants;
mod element;
mod foreign_keys;
pub(super) use timing::set_constraints;
mod insert;
pub(super) mod insert_batching;
mod merge;
mod new_row;
mod referring_rows;
mod renewal;
mod rerun;
mod returning;
mod row_checks;
mod row_key;
mod set;
mod target;
#[cfg(test)]
mod tests;
mod timing;
mod triggers;
mod view;
mod with;

pub(super) use assign::{
    RowCoercion, assigns, fitted, fitted_value, parsed_expr, parsed_query, quoted, sql_type, stored_type,
    target_columns,
};
pub(super) use autocommit::Autocommit;
pub(super) use computed::{RowExpressions, RowRules, applied};
pub(super) use constants::is_constant;
pub(super) use foreign_keys::PendingKeys;
pub(super) use renewal::{is_current, is_unchanged};
pub(super) use rerun::Start;
pub(super) use target::{Target, Writing};
pub(super) use triggers::{Event, Fired, check as check_trigger};
pub(super) use view::{through as through_view, updatable_columns};
pub(super) use with::{
    WithParts, WithPlan, prepare as prepare_with, run as run_with, with_nested_write_hint, writes_in_with,
};

use super::ddl::object_name;
use super::dispatch::done;
use super::query::QueryPlan;
use super::{Session, query};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use change::ChangePlan;
use datafusion::scalar::ScalarValue;
use engine::plan::{ExplainOptions, Explained, Memory};
use engine::{PgType, TableDef};
use futures::StreamExt;
use insert::{InsertPlan, Way};
use merge::MergePlan;
use proto::{Error, Result, SqlState};
use renewal::renew;
use returning::Returning;
use service::{Outcome, OutputColumn, Tag};
use sqlparser::ast::{
    Delete, FromTable, Insert, Merge, Query, SetExpr, Statement, TableFactor, TableObject, TableWithJoins, Update, With,
};
use std::borrow::Cow;

/// A statement that writes, and the WITH in front of it.
pub(super) struct Write<'a> {
    with: Option<&'a With>,
    body: Body<'a>,
}

enum Body<'a> {
    Insert(&'a Insert),
    Update(&'a Update),
    Delete(&'a Delete),
    Merge(&'a Merge),
}

impl<'a> Write<'a> {
    /// `None`: it does not write.
    ///
    /// # Errors
    /// 0A000 for a WITH that does.
    pub fn of(statement: &'a Statement) -> Result<Option<Write<'a>>> {
        let (with, statement) = match statement {
            Statement::Query(query) => {
                refuse_writing_with(query)?;
                match &*query.body {
                    SetExpr::Insert(body) | SetExpr::Update(body) | SetExpr::Delete(body) | SetExpr::Merge(body) => {
                        (query.with.as_ref(), body)
                    }
                    _ => return Ok(None),
                }
            }
            other => (None, other),
        };
        Ok(match statement {
            Statement::Insert(insert) => Some(Write { with, body: Body::Insert(insert) }),
            Statement::Update(update) => Some(Write { with, body: Body::Update(update) }),
            Statement::Delete(delete) => Some(Write { with, body: Body::Delete(delete) }),
            Statement::Merge(merge) => Some(Write { with, body: Body::Merge(merge) }),
            _ => None,
        })
    }
}

impl Write<'_> {
    /// The name of its table, unless it writes one row at most.
    pub fn table_of_several_rows(&self) -> Option<String> {
        let is_one_row = |source: &Query| matches!(&*source.body, SetExpr::Values(values) if values.rows.len() == 1);
        match self.body {
            Body::Insert(insert) if insert.source.as_deref().is_none_or(is_one_row) => None,
            _ => self.table_name().map(|(_, name)| name),
        }
    }

    /// As the statement spells it.
    fn table_name(&self) -> Option<(Option<String>, String)> {
        let of_factor = |factor: &TableFactor| match factor {
            TableFactor::Table { name, .. } => Some(object_name(name)),
            _ => None,
        };
        let of_item = |item: &TableWithJoins| of_factor(&item.relation);
        match self.body {
            Body::Insert(insert) => match &insert.table {
                TableObject::TableName(name) => Some(object_name(name)),
                _ => None,
            },
            Body::Update(update) => of_item(&update.table),
            Body::Merge(merge) => of_factor(&merge.table),
            Body::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
                from.first().and_then(of_item)
            }
        }
    }
}

fn refuse_writing_with(query: &Query) -> Result<()> {
    let mut tables = query.with.iter().flat_map(|with| &with.cte_tables);
    let writes = |query: &Query| {
        matches!(*query.body, SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_))
    };
    match tables.any(|table| writes(&table.query)) {
        true => Err(with::not_at_the_top()),
        false => Ok(()),
    }
}

#[expect(clippy::large_enum_variant, reason = "kept behind one Arc")]
pub(super) enum WritePlan {
    Insert(InsertPlan),
    Change(ChangePlan),
    Merge(MergePlan),
}

impl WritePlan {
    pub fn params(&self) -> Vec<PgType> {
        match self {
            WritePlan::Insert(plan) => plan.params(),
            WritePlan::Change(plan) => plan.params(),
            WritePlan::Merge(plan) => plan.params(),
        }
    }

    /// `None` without RETURNING.
    pub fn columns(&self) -> Option<Vec<OutputColumn>> {
        self.returning().map(Returning::columns)
    }

    /// For other sessions too. `None` when it depends on who asks.
    pub fn shared(self) -> Option<WritePlan> {
        match self {
            WritePlan::Insert(plan) => plan.shared().map(WritePlan::Insert),
            WritePlan::Change(plan) => plan.shared().map(WritePlan::Change),
            WritePlan::Merge(plan) => plan.shared().map(WritePlan::Merge),
        }
    }

    /// What it reads.
    fn queries(&self) -> Vec<&QueryPlan> {
        let queries = match self {
            WritePlan::Insert(plan) => plan.queries(),
            WritePlan::Change(plan) => vec![plan.query()],
            WritePlan::Merge(plan) => vec![plan.query()],
        };
        queries.into_iter().chain(self.returning().map(Returning::query)).collect()
    }

    fn returning(&self) -> Option<&Returning> {
        match self {
            WritePlan::Insert(plan) => plan.returning.as_ref(),
            WritePlan::Change(plan) => plan.returning.as_ref(),
            WritePlan::Merge(_) => None,
        }
    }

    fn target(&self) -> &Target {
        match self {
            WritePlan::Insert(plan) => &plan.target,
            WritePlan::Change(plan) => &plan.target,
            WritePlan::Merge(plan) => &plan.target,
        }
    }

    fn table(&self) -> &TableDef {
        &self.target().table
    }

    fn writing(&self) -> Writing {
        match self {
            WritePlan::Insert(_) => Writing::Insert,
            WritePlan::Change(plan) => plan.writing,
            WritePlan::Merge(_) => Writing::Merge,
        }
    }

    fn tag(&self, rows: u64) -> String {
        match self {
            WritePlan::Insert(_) => format!("INSERT 0 {rows}"),
            WritePlan::Change(_) | WritePlan::Merge(_) => format!("{} {rows}", self.writing().command()),
        }
    }

    /// It only adds rows, and none of them can be somebody else's too.
    fn never_races(&self) -> bool {
        matches!(self, WritePlan::Insert(plan) if plan.target.table.keys.is_empty() && plan.target.table.triggers.is_empty())
    }

    /// Foreign keys and triggers are looked after when it is done.
    fn has_followers(&self) -> bool {
        let table = self.table();
        !table.foreign_keys.is_empty() || !table.referenced_by.is_empty() || !table.triggers.is_empty()
    }

    fn upserts(&self) -> bool {
        matches!(self, WritePlan::Insert(plan) if plan.may_conflict())
    }

    /// An equal key that ON CONFLICT did not find was added by a transaction it could not see.
    fn blamed(&self, error: Error) -> Error {
        match self {
            WritePlan::Insert(plan)
                if error.code == SqlState::UNIQUE_VIOLATION
                    && error.violates().is_some_and(|key| plan.looked_for(key)) =>
            {
                let text = "could not serialize access due to concurrent update";
                Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("The transaction might succeed if retried.")
            }
            _ => error,
        }
    }
}

/// # Errors
/// What PostgreSQL reports when it analyses the statement.
pub(super) async fn prepare(
    session: &mut Session,
    write: &Write<'_>,
    declared: &[Option<PgType>],
) -> Result<WritePlan> {
    prepare_by(session, write, declared, Way::Shortest).await
}

async fn prepare_by(
    session: &mut Session,
    write: &Write<'_>,
    declared: &[Option<PgType>],
    way: Way,
) -> Result<WritePlan> {
    Ok(match write.body {
        Body::Insert(insert) => WritePlan::Insert(insert::prepare(session, insert, write.with, declared, way).await?),
        Body::Update(update) => WritePlan::Change(change::update(session, update, write.with, declared).await?),
        Body::Delete(delete) => WritePlan::Change(change::delete(session, delete, write.with, declared).await?),
        Body::Merge(merge) => WritePlan::Merge(merge::prepare(session, merge, write.with, declared).await?),
    })
}

/// Looks for the keys that were written, and runs the triggers behind them, until nothing is left of either.
///
/// # Errors
/// `23503`; of the triggers.
pub(super) async fn run_deferred_checks(session: &mut Session, at_commit: bool) -> Result<()> {
    loop {
        foreign_keys::check_pending(session, at_commit).await?;
        if !triggers::run_fired(session).await? {
            return Ok(());
        }
    }
}

/// # Errors
/// The transaction is then to be rolled back.
pub(super) async fn run(
    session: &mut Session,
    statement: &Statement,
    plan: &WritePlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    session.check_writable(plan.writing().command())?;
    plan.target().check_rights(session).await?;
    let turn = match plan {
        WritePlan::Change(ChangePlan { row_key: Some(key), .. }) => key.turn(session, params).await?,
        _ => None,
    };
    let mut renewed = None;
    renew(session, statement, plan, &mut renewed).await?;
    let mut start = Start::from_here(session, renewed.as_ref().unwrap_or(plan).never_races()).await?;
    session.begin_alone(renewed.as_ref().unwrap_or(plan)).await;
    let prepared = plan;
    loop {
        let plan = renewed.as_ref().unwrap_or(prepared);
        let done = match plan {
            WritePlan::Insert(plan) => insert::run(session, inserted(statement)?, plan, params).await,
            WritePlan::Change(plan) => Box::pin(change::run(session, plan, params)).await,
            WritePlan::Merge(plan) => Box::pin(merge::run(session, plan, params)).await,
        };
        let done = match done {
            Ok(done) if session.parts.is_running() => Ok(done),
            Ok(done) => Box::pin(foreign_keys::check_pending(session, false)).await.map(|()| done),
            Err(error) => Err(error),
        };
        match done {
            Ok(done) => {
                if turn.is_some() && done.rows > 0 {
                    session.transaction().lock().await.keep_turns(turn);
                }
                // They look after their own races.
                if !session.parts.is_running() {
                    Box::pin(run_deferred_checks(session, false)).await?;
                }
                return outcome(session, plan, params, done).await;
            }
            Err(error) => {
                session.pending_keys.lock().forget_statement();
                session.fired.lock().clear();
                start.again(session, error, plan.upserts()).await.map_err(|error| plan.blamed(error))?;
                renew(session, statement, prepared, &mut renewed).await?;
            }
        }
    }
}

fn inserted(statement: &Statement) -> Result<&Insert> {
    match Write::of(statement)? {
        Some(Write { body: Body::Insert(insert), .. }) => Ok(insert),
        _ => Err(Error::internal("a plan to insert of a statement that does not")),
    }
}

async fn outcome(session: &mut Session, plan: &WritePlan, params: &[ScalarValue], written: Done) -> Result<Outcome> {
    let tag = plan.tag(written.rows);
    let Some(returning) = plan.returning() else { return done(tag) };
    let Kept { memory, batches } = written.kept;
    let stream = Box::pin(returning.rows(session, params, batches.unwrap_or_default())).await?;
    // The memory is taken until the last row has gone out.
    let stream = stream.map(move |batch| {
        let _ = &memory;
        batch
    });
    let columns = returning.columns().into();
    Ok(Outcome::Rows { columns, stream: stream.boxed(), tag: Tag::Bare(Cow::Owned(tag)) })
}

/// What a run has written.
struct Done {
    rows: u64,
    kept: Kept,
}

/// Rows a statement keeps beyond their batch, counted against the memory of queries.
struct Kept {
    memory: Memory,
    /// For RETURNING; `None` when nobody asks.
    batches: Option<Vec<RecordBatch>>,
}

impl Kept {
    fn new(session: &Session, returning: bool) -> Kept {
        Kept { memory: session.server.engine.memory("changed rows"), batches: returning.then(Vec::new) }
    }

    /// # Errors
    /// 53200 when there is no memory left for them.
    fn count(&self, batch: &RecordBatch) -> Result<()> {
        self.memory.grow(batch.get_array_memory_size())
    }

    /// Rows as RETURNING shows them.
    fn keep(&mut self, batch: &RecordBatch) -> Result<()> {
        let Some(batches) = &mut self.batches else { return Ok(()) };
        self.memory.grow(batch.get_array_memory_size())?;
        batches.push(batch.clone());
        Ok(())
    }
}

fn concat(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<RecordBatch> {
    concat_batches(schema, batches).map_err(|error| Error::internal(error.to_string()))
}

/// For EXPLAIN: what is read, and what is then staged where.
///
/// # Errors
/// As of preparing it; `0A000` with ANALYZE.
pub(super) async fn explain(
    session: &mut Session,
    statement: &Statement,
    options: &ExplainOptions,
) -> Result<Explained> {
    let write = Write::of(statement)?.ok_or_else(|| Error::internal("not a statement that writes"))?;
    if options.analyze {
        return Err(Error::unsupported("EXPLAIN ANALYZE of a statement that writes"));
    }
    let plan = prepare_by(session, &write, &[], Way::Query).await?;
    let (node, read) = match &plan {
        WritePlan::Insert(plan) => {
            let source = plan.query().ok_or_else(|| Error::internal("an INSERT was planned without a query"))?;
            (plan.node(), query::explain(session, source, &[], &Vec::new(), options).await?)
        }
        WritePlan::Change(plan) => {
            let own = plan.target.own(session).await?;
            (plan.node(), query::explain(session, plan.query(), &[], &own, options).await?)
        }
        WritePlan::Merge(plan) => {
            let own = plan.target.own(session).await?;
            (plan.node(), query::explain(session, plan.query(), &[], &own, options).await?)
        }
    };
    Ok(Explained { root: node.over(read.root), ..read })
}
