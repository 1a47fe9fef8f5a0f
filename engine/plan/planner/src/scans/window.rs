//! The changes of a table as a relation. They are scanned like the rows of a table that promises nothing: a key may come many times,
//! and a row may be older than a constraint or belong to a partition that is gone.

use crate::context::Relation;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ScalarUDF, lit, when};
use definitions::{ColumnDef, TableChunks, TableDef};
use proto::{ColumnId, CommitSeq, ScanWindow};
use semantics::host::{Callee, HostFunction, Target};
use std::sync::Arc;
use tree::Volatility;
use types::PgType;

/// No column of a table can have such a name.
const FURTHER_COLUMNS: [(ColumnId, &str, PgType); 2] =
    [(ColumnId::CHANGED_BY, "\0changed_by", PgType::Int8), (ColumnId::IS_ADDED, "\0is_added", PgType::Bool)];

impl Relation {
    /// It has the table's columns, the sequence of the commit, and whether that has added the row.
    pub fn window(table: &TableDef, chunks: TableChunks, window: ScanWindow, until: CommitSeq) -> Relation {
        let mut def = TableDef::new(table.id, &table.database, &table.schema, &table.name, &table.owner);
        def.hypertable.clone_from(&table.hypertable);
        def.columns.extend(table.columns.iter().map(|column| ColumnDef { nullable: true, ..column.clone() }));
        def.columns.extend(FURTHER_COLUMNS.map(|(id, name, ty)| ColumnDef::new(id, name, ty)));
        Relation::Window { def: Arc::new(def), chunks, until, window: Arc::new(window) }
    }
}

/// Replaces the two further columns of the scan and of its `columns` by those of `CHANGES SINCE`.
pub(crate) fn for_users(scan: LogicalPlan, columns: &mut Vec<(String, PgType)>) -> Result<LogicalPlan> {
    columns.truncate(columns.len() - FURTHER_COLUMNS.len());
    let mut exprs = scan.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    let further = exprs.split_off(columns.len());
    let (seq, is_added) = (&further[0], further[1].clone());
    let shown = [
        ("_lsn", PgType::Lsn, of_commit("commit_lsn", seq, &PgType::Lsn)),
        ("_time", PgType::Timestamptz, of_commit("commit_time", seq, &PgType::Timestamptz)),
        ("_change", PgType::Text, when(is_added, lit("insert")).otherwise(lit("delete"))?),
    ];
    for (name, ty, value) in shown {
        // The table may have a column of this name too.
        exprs.push(value.alias(format!("\0{name}")));
        columns.push((name.to_owned(), ty));
    }
    Projection::try_new(exprs, Arc::new(scan)).map(LogicalPlan::Projection)
}

/// Only the coordinator knows the positions and the times of commits.
fn of_commit(name: &str, seq: &Expr, ty: &PgType) -> Expr {
    let target = Target {
        callee: Callee::Commit,
        name: name.to_owned(),
        volatility: Volatility::Stable,
        strict: true,
        returns_rows: false,
        types: vec![PgType::Int8],
    };
    ScalarUDF::from(HostFunction::new(target, vec![ty.clone()], ty, false)).call(vec![seq.clone()])
}
