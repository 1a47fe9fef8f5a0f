//! `seriatim.commits` lists the recent commits of a table, and `seriatim.revert` undoes one. Both run `queries` over `CHANGES SINCE`
//! as the caller. So a revert is an ordinary write, which constraints, aggregates and subscribers follow.
//!
//! Invariants
//! - A revert undoes all that the commit did to the table's rows and to those that foreign keys link to them, or fails.
//! - It overwrites no later change, makes no foreign key change another row, and happens once.

mod queries;
mod revert;

pub use revert::revert;

use crate::routines::statement::{self, Answer};
use crate::scope::changes::obstacle;
use crate::scope::commits::Since;
use crate::scope::host::{answer_of, argument_rows};
use crate::session::Session;
use catalog::CatalogState;
use definitions::TableDef;
use gateway::Cluster;
use pgcatalog::{Row, Value};
use proto::{Error, Lsn, Result, SqlState, TableId};
use semantics::host::{self, HostCall};
use service::Notice;
use std::sync::Arc;

pub const COMMITS: &str = "seriatim.commits";
/// Under other settings, different values can have the same text.
const EXACT_TEXTS: [(&str, &str); 2] = [("extra_float_digits", "1"), ("datestyle", "ISO, MDY")];

/// # Errors
/// Those of `CHANGES SINCE`.
pub async fn commits(session: &mut Session, call: &HostCall) -> Result<host::Answer> {
    let (catalog, mut results) = (session.txn.catalog().await, Vec::new());
    for arguments in argument_rows(call)? {
        let id = TableId(arguments[0].as_int().unwrap_or_default() as u32);
        let (table, since) = (table_of(session, &catalog, id)?, arguments[1].as_str());
        let mut listed = rows(session, &queries::commits(table, since)).await?;
        add_statements(&session.txn.cluster, &mut listed).await?;
        results.push(listed);
        if since == "-infinity" {
            note_unlisted(session, table).await?;
        }
    }
    answer_of(&results, &call.columns)
}

/// Adds to each commit how many statements of different clients it has. The newest commit is the first.
async fn add_statements(cluster: &Cluster, commits: &mut [Row]) -> Result<()> {
    let positions = commits.iter().map(|commit| commit[0].as_str().parse()).collect::<Result<Vec<Lsn>>>()?;
    let (Some(newest), Some(oldest)) = (positions.first(), positions.last()) else { return Ok(()) };
    let sizes = cluster.group_sizes(*oldest..=*newest).await?;
    for (commit, position) in commits.iter_mut().zip(positions) {
        commit.push(sizes.of(position).map_or(Value::Null, |count| Value::Int(count.into())));
    }
    Ok(())
}

/// A list that a change of the table has cut short must not look complete.
async fn note_unlisted(session: &mut Session, table: &TableDef) -> Result<()> {
    let reader = Arc::clone(session.txn.handle().lock().await.snapshot());
    if let Some(cause) = obstacle(table, &Since::Start.period(&session.txn.cluster, &reader)?) {
        let notice = Notice::notice(format!("earlier commits of table \"{}\" cannot be listed", table.name));
        let hint = "Read its earlier rows FOR SYSTEM_TIME AS OF.";
        session.client.notice(&session.txn, notice.detail(cause.message).hint(hint));
    }
    Ok(())
}

fn table_of<'a>(session: &Session, catalog: &'a CatalogState, id: TableId) -> Result<&'a TableDef> {
    match catalog.table_by_id(id) {
        Some(table) if table.database == session.txn.database && catalog.aggregate_in(id).is_none() => Ok(table),
        _ => Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "only the commits of a table can be listed or reverted")),
    }
}

async fn run(session: &mut Session, sql: &str) -> Result<Answer> {
    let parsed = syntax::parse(sql).map_err(Error::without_location)?.remove(0);
    session.nesting.descend()?;
    let former = EXACT_TEXTS.map(|(name, value)| {
        let former = session.txn.variables.own(name).cloned();
        session.txn.variables.set_own(name, Some(value.to_owned()));
        (name, former)
    });
    let outer = session.nesting.begin_builtins_only();
    let answer = Box::pin(statement::execute(session, parsed, Vec::new())).await;
    session.nesting.end_builtins_only(outer);
    former.into_iter().for_each(|(name, value)| session.txn.variables.set_own(name, value));
    session.nesting.ascend();
    answer
}

async fn rows(session: &mut Session, sql: &str) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for batch in &run(session, sql).await?.batches {
        let columns = batch.columns().iter().map(|values| pgcatalog::values(values)).collect::<Result<Vec<_>>>()?;
        rows.extend((0..batch.num_rows()).map(|row| columns.iter().map(|column| column[row].clone()).collect::<Row>()));
    }
    Ok(rows)
}
