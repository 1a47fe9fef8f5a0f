//! The queries with which a new definition is checked against the rows that a table already has. They read all rows, whatever
//! privileges and policies say.

use crate::expr::compared_type;
use crate::scope::{Clause, Level, Role};
use crate::{Binder, BoundQuery, Environment};
use proto::{ColumnId, Error, Lsn, Result, TableId};
use std::collections::HashMap;
use tree::{
    Body, Column, Comparison, Expr, ExprKind, FromEntry, FromItem, Grouping, Query, RelationName, Rows, Select, Stored,
    StoredRelation, Subquery, SubqueryKind, Test,
};
use types::PgType;

/// What no row may be like.
#[derive(Debug, Clone)]
pub enum Violation {
    /// The table has any row.
    Row,
    Null(ColumnId),
    /// A check's condition is false.
    Check(Stored),
    /// A text has more characters than this.
    Longer(ColumnId, u32),
    /// Two rows have the same values in these columns, none of them NULL.
    Duplicate {
        columns: Vec<ColumnId>,
        /// Only the values of rows that were written after this position count.
        since: Option<Lsn>,
    },
    /// None of the columns is NULL, and no row of the other table has their values in its `referenced` columns.
    Dangling {
        columns: Vec<ColumnId>,
        references: TableId,
        referenced: Vec<ColumnId>,
    },
}

/// Whether `=` compares values of these types.
pub fn are_comparable(left: &PgType, right: &PgType) -> bool {
    compared_type(left, "=", right).is_ok()
}

/// The query for one offending row. Its columns are texts: the offending key, or one empty text where there is no key.
///
/// # Errors
/// When a table or a column is gone, or a check is not bound.
pub fn bind_violation(table: TableId, violation: &Violation, environment: &Environment) -> Result<BoundQuery> {
    let environment = environment.seeing(crate::Visibility::Builtins);
    let mut binder = Binder::new(&environment, &[]);
    let level = Level { clause: Clause::Select, ..Level::default() };
    let query = binder.in_level(level, |binder| binder.violation(table, violation))?;
    binder.finish(Query { limit: Some(Expr::integer(PgType::Int8, 1)), ..query }, 0)
}

/// The query for the value of an expression that reads no column.
///
/// # Errors
/// For a parameter without a type, which such an expression does not have.
pub fn bind_value(value: Expr, environment: &Environment) -> Result<BoundQuery> {
    let mut binder = Binder::new(environment, &[]);
    let query = binder.selecting(Select::default(), vec![value]);
    binder.finish(query, 0)
}

/// The columns of a table in the statement.
struct Columns(HashMap<ColumnId, Column>);

impl Columns {
    fn read(&self, id: ColumnId) -> Result<Expr> {
        self.0.get(&id).map(Column::read).ok_or_else(|| Error::internal(format!("column {id} is gone")))
    }

    fn read_all(&self, ids: &[ColumnId]) -> Result<Vec<Expr>> {
        ids.iter().map(|id| self.read(*id)).collect()
    }
}

/// A value as a foreign key compares it. The type of the `referenced` column decides whether trailing blanks and case count.
pub fn as_key(value: Expr, referenced: &PgType) -> Expr {
    let ty = match (&value.ty, referenced) {
        (PgType::Text | PgType::Varchar(_), PgType::Bpchar(_)) => PgType::Bpchar(None),
        (PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_), PgType::Citext) => PgType::Citext,
        (PgType::Bpchar(_), PgType::Text | PgType::Varchar(_)) => PgType::Text,
        _ => return value,
    };
    Expr::new(ty, ExprKind::Cast(Box::new(value), tree::Coercion::Implicit))
}

fn none_is_null(values: &[Expr]) -> Expr {
    Expr::all(values.iter().map(|value| value.clone().is(Test::Null, true)).collect())
}

impl Binder<'_> {
    fn violation(&mut self, table: TableId, violation: &Violation) -> Result<Query> {
        let (mut select, row) = self.all_rows(table, None)?;
        let mut shown = vec![Expr::constant(PgType::Text, "")];
        select.filter = Some(match violation {
            Violation::Row => Expr::boolean(true),
            Violation::Null(column) => row.read(*column)?.is(Test::Null, false),
            Violation::Check(condition) => {
                condition.columns().iter().try_for_each(|column| row.read(column.id).map(drop))?;
                condition.over(&|column| row.0[&column.id].read())?.negated()
            }
            Violation::Longer(column, longest) => {
                let length = self.call_by_name("char_length", vec![row.read(*column)?])?;
                self.compare(length, Comparison::Gt, Expr::integer(PgType::Int8, (*longest).into()))?
            }
            Violation::Duplicate { columns, since } => {
                let values = row.read_all(columns)?;
                shown = self.repeated(&mut select, values.clone())?;
                let written =
                    since.map(|since| self.is_referenced(&values, table, Some(since), columns)).transpose()?;
                Expr::all([none_is_null(&values)].into_iter().chain(written).collect())
            }
            Violation::Dangling { columns, references, referenced } => {
                shown = row.read_all(columns)?;
                Expr::all(vec![
                    none_is_null(&shown),
                    self.is_referenced(&shown, *references, None, referenced)?.negated(),
                ])
            }
        });
        let texts = shown.into_iter().map(|value| self.cast(value, &PgType::Text)).collect::<Result<_>>()?;
        Ok(self.selecting(select, texts))
    }

    /// The rows of the table, or those that were added or removed `since` a position.
    fn all_rows(&mut self, table: TableId, since: Option<Lsn>) -> Result<(Select, Columns)> {
        let (mut name, catalog) = (RelationName::unchecked(table), self.environment.catalog);
        let stored = catalog.stored_relation(&name);
        if let Some(since) = since {
            name = RelationName::Changes { table: Box::new(name), since: since.to_string() };
        }
        let (Some(relation), Some(StoredRelation::Id { columns: ids, .. })) = (catalog.relation(&name)?, stored) else {
            return Err(Error::internal(format!("table {table} is gone")));
        };
        let columns = relation.columns.into_iter().map(|column| self.new_column(column.name, column.ty, Role::Input));
        let columns = columns.collect::<Vec<_>>();
        let by_id = Columns(ids.into_iter().zip(columns.iter().cloned()).collect());
        let source =
            FromEntry { name: format!("t{}", self.depth()), rows: Rows::Relation(name), columns, presence: None };
        Ok((Select { from: Some(FromItem::Source(Box::new(source))), ..Select::default() }, by_id))
    }

    /// Groups by the values, and keeps the groups of several rows. Returns the keys.
    fn repeated(&mut self, select: &mut Select, values: Vec<Expr>) -> Result<Vec<Expr>> {
        let keys = values.into_iter().map(|value| self.computed("key", value)).collect::<Vec<_>>();
        let count = self.call_by_name("count", Vec::new())?;
        let aggregates = std::mem::take(&mut self.level().aggregates);
        select.having = Some(self.compare(count, Comparison::Gt, Expr::integer(PgType::Int8, 1))?);
        let shown = keys.iter().map(|key| key.column.read()).collect();
        select.grouping = Some(Grouping { keys, aggregates, ..Grouping::default() });
        Ok(shown)
    }

    /// Whether one of [`Binder::all_rows`] has these values in these columns.
    fn is_referenced(
        &mut self,
        values: &[Expr],
        table: TableId,
        since: Option<Lsn>,
        columns: &[ColumnId],
    ) -> Result<Expr> {
        let query = self.in_level(Level::default(), |binder| {
            let (mut select, row) = binder.all_rows(table, since)?;
            let pairs = row.read_all(columns)?.into_iter().zip(values);
            let equal = pairs.map(|(theirs, own)| {
                let own = as_key(own.clone(), &theirs.ty);
                binder.compare(theirs, Comparison::Eq, own)
            });
            select.filter = Some(Expr::all(equal.collect::<Result<_>>()?));
            Ok(binder.selecting(select, vec![Expr::boolean(true)]))
        })?;
        Ok(Expr::condition(ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Exists, query }))))
    }

    fn selecting(&mut self, mut select: Select, values: Vec<Expr>) -> Query {
        select.outputs =
            values.into_iter().enumerate().map(|(at, value)| self.computed(format!("c{at}"), value)).collect();
        let columns = select.outputs.iter().map(|output| output.column.clone()).collect();
        Query::new(Body::Select(Box::new(select)), columns)
    }
}
