//! The range of keys that a row stands for in an exclusion constraint. Two rows conflict exactly if their key ranges overlap.
//!
//! ```text
//! the constraint's oid u32 | the values of the items with `=`, in Arrow's row format | a bound of the item with `&&`
//! ```

use crate::assign::internal;
use crate::context::Session;
use crate::expressions::{reader, row_of};
use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::row::{RowConverter, SortField};
use cluster::locks::KeyRange;
use definitions::{ExclusionOperator, IndexDef, IndexItem, Settings, TableDef};
use lowering::{Surroundings, fitted_array};
use proto::{ColumnId, Result};
use std::sync::Arc;
use tree::{Builder, Case, Column, Expr, ExprKind, Stored, StoredColumn};
use types::range::{Range, RangeType};
use types::{Formatter, TimeContext, quote_ident};

/// A constraint, with its expressions over `row`.
pub(crate) struct Exclusion {
    pub table: Arc<TableDef>,
    pub index: IndexDef,
    pub row: Vec<Column>,
    pub items: Vec<Expr>,
    pub condition: Option<Expr>,
    /// The position and the type of the item with `&&`, if there is one.
    pub period: Option<(usize, RangeType)>,
}

pub(crate) struct Entries {
    /// A column for each item.
    pub values: Vec<ArrayRef>,
    /// `None` for a row that conflicts with nothing: it has a NULL or an empty range, or is outside the condition.
    pub ranges: Vec<Option<KeyRange>>,
    /// The smallest range that contains the periods of all other rows.
    pub hull: Range,
}

impl Exclusion {
    pub fn new(table: &Arc<TableDef>, index: &IndexDef) -> Result<Exclusion> {
        let row = row_of(table, &mut Builder::default());
        let over_row = |stored: &Stored| stored.over(&reader(table, &row));
        let items = index.items.iter().map(|item| match item {
            IndexItem::Column { column, .. } => Ok(reader(table, &row)(StoredColumn::of(*column))),
            IndexItem::Expression(stored) => over_row(stored),
        });
        let items = items.collect::<Result<Vec<_>>>()?;
        let condition = index.condition.as_ref().map(over_row).transpose()?;
        let period = index.exclusion.iter().position(|operator| *operator == ExclusionOperator::Overlaps);
        let typed =
            |at: usize| items[at].ty.as_range().map(|ty| (at, ty)).ok_or_else(|| gateway::redefined(&table.name));
        let period = period.map(typed).transpose()?;
        Ok(Exclusion { table: Arc::clone(table), index: index.clone(), row, items, condition, period })
    }

    pub fn is_period(&self, item: usize) -> bool {
        self.period.is_some_and(|(at, _)| at == item)
    }

    /// The items. They are NULL for a row outside the condition, for which they must not fail.
    pub fn guarded_items(&self) -> Vec<Expr> {
        let Some(condition) = &self.condition else { return self.items.clone() };
        let guarded = |item: &Expr| {
            let case = Case { operand: None, branches: vec![(condition.clone(), item.clone())], otherwise: None };
            Expr::new(item.ty.clone(), ExprKind::Case(Box::new(case)))
        };
        self.items.iter().map(guarded).collect()
    }

    /// The item for a condition. A column needs no guard, and scans can use it only without one.
    pub fn compared_item(&self, at: usize) -> Expr {
        if self.items[at].as_column().is_some() { self.items[at].clone() } else { self.guarded_items().swap_remove(at) }
    }

    /// `rows` have the table's columns.
    pub fn entries_of_rows(&self, session: &Session, rows: &RecordBatch) -> Result<Entries> {
        let settings = Settings { shortcuts: session.shortcuts(), ..Settings::default() };
        let evaluator = session.server().engine.evaluators.compiled(&self.guarded_items(), &self.row, &settings)?;
        self.entries(&evaluator.evaluate(rows, &Surroundings::alone(&settings))?)
    }

    /// `values` has a column for each item.
    pub fn entries(&self, values: &[ArrayRef]) -> Result<Entries> {
        let (mut values, mut keys) = (values.to_vec(), Vec::new());
        for (at, item) in self.items.iter().enumerate().filter(|(at, _)| !self.is_period(*at)) {
            values[at] = fitted_array(&self.index.name, &item.ty, &values[at], TimeContext::UTC)?;
            let key = numeric_bytes::comparable(&lowering::key_array(&item.ty, &item.ty.folded(&values[at]))?);
            let converter = RowConverter::new(vec![SortField::new(key.data_type().clone())]).map_err(internal)?;
            keys.push(converter.convert_columns(&[key]).map_err(internal)?);
        }
        let periods = match self.period {
            Some((at, ty)) => ty.ranges(&values[at])?,
            None => vec![Some(Range::UNBOUNDED); values[0].len()],
        };
        let mut hull = Range::EMPTY;
        let ranges = periods.into_iter().enumerate().map(|(row, period)| {
            let period = period.filter(|_| values.iter().all(|column| column.is_valid(row)))?;
            hull = hull.merge(&period);
            let mut prefix = self.index.oid.to_be_bytes().to_vec();
            keys.iter().for_each(|key| prefix.extend_from_slice(key.row(row).data()));
            period.key_range(&prefix)
        });
        let ranges = ranges.collect();
        Ok(Entries { values, ranges, hull })
    }

    /// `(a, b)=(1, [2,3))` for the first row of the items' values.
    pub fn shown(&self, values: &RecordBatch, formatter: &Formatter) -> Result<String> {
        let name = |id: ColumnId| self.table.column_by_id(id).map(|column| column.name.clone());
        let names = self.index.items.iter().map(|item| match item {
            IndexItem::Column { column, .. } => quote_ident(&name(*column).unwrap_or_default()),
            IndexItem::Expression(stored) => tree::print::over_columns(stored, &name),
        });
        let mut texts = Vec::new();
        for (item, column) in self.items.iter().zip(values.columns()) {
            let mut text = Vec::new();
            formatter.format(column, 0, &item.ty, &mut text)?;
            texts.push(String::from_utf8_lossy(&text).into_owned());
        }
        Ok(format!("({})=({})", names.collect::<Vec<_>>().join(", "), texts.join(", ")))
    }
}
