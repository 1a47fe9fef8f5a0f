//! Constants are columns. A write's `VALUES` and `unnest` of constants or parameters become relations before its query is planned.
//!
//! ```text
//! FROM (VALUES (1, 'a'), ($1, 'b')) v      =>   FROM (SELECT c0, c1 FROM rows) v
//! FROM unnest($1::int[], '{a,b}'::text[])  =>   FROM rows
//! ```
//! What is left of the query is the same for any values and any number of rows, so its plan can be kept. Each run computes the
//! rows, a column at a time (`cells`).
//!
//! The binder has given each cell its meaning. No error is worded here: if a cell fails, the run takes the query as it was bound.

mod cells;

use crate::context::Relation;
use arrow::array::{ArrayRef, Int64Array, RecordBatch, new_null_array};
use arrow::compute::concat;
use arrow::datatypes::{Schema, SchemaRef};
use cells::{Cells, conformed};
use datafusion::common::Result;
use std::ops::Range;
use std::sync::Arc;
use tree::signatures::Place;
use tree::{Body, Builder, Column, Computed, Expr, ExprKind, FromItem, Query, RelationName, Rows, Select, SetCall};
use types::PgType;

pub(crate) use cells::Run;

/// The numbers of these relations. The parts of a WITH have lower ones, and transition tables higher ones.
const NUMBERS: Range<u32> = 1 << 30..1 << 31;

/// The relations that have been taken out of one query.
pub(crate) struct ConstantRows(Vec<List>);

struct List {
    schema: SchemaRef,
    /// Shorter columns are padded with NULL.
    columns: Vec<Cells>,
    /// A further column numbers the rows.
    has_ordinality: bool,
}

pub(crate) fn is_constant_relation(name: &RelationName) -> bool {
    matches!(name, RelationName::Rows(number) if NUMBERS.contains(number))
}

impl ConstantRows {
    /// Leaves a relation in the place of each list that it takes.
    pub fn take_from(query: &mut Query) -> ConstantRows {
        let (mut known, mut locks_rows) = (Vec::new(), false);
        query.visit_queries(&mut |query| {
            known.extend(query.introduced().into_iter().max_by_key(|column| column.id).cloned());
            locks_rows |= !query.locks().is_empty();
        });
        let (mut taken, mut builder) = (ConstantRows(Vec::new()), Builder::after(&known));
        if locks_rows {
            return taken;
        }
        query.visit_queries_mut(&mut |query| {
            taken.take_values(query, &mut builder);
            taken.take_select_list(query);
            for source in query.sources_mut() {
                if let Rows::Functions { calls, ordinality } = &source.rows
                    && let Some(columns) = unnested(calls)
                {
                    source.rows = Rows::Relation(taken.add(&source.columns, columns, *ordinality));
                }
            }
        });
        taken
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The relations without their rows, for planning.
    pub fn outlines(&self) -> Vec<(RelationName, Relation)> {
        let empty = |list: &List| Relation::Rows(RecordBatch::new_empty(Arc::clone(&list.schema)));
        NUMBERS.map(RelationName::Rows).zip(self.0.iter().map(empty)).collect()
    }

    /// The relations of one run.
    ///
    /// # Errors
    /// Of a cell.
    pub fn relations(&self, run: &Run<'_>) -> Result<Vec<(RelationName, Relation)>> {
        let relation = |(number, list): (u32, &List)| Ok((RelationName::Rows(number), Relation::Rows(list.rows(run)?)));
        NUMBERS.zip(&self.0).map(relation).collect()
    }

    fn add(&mut self, described: &[Column], columns: Vec<Cells>, has_ordinality: bool) -> RelationName {
        let name = RelationName::Rows(NUMBERS.start + self.0.len() as u32);
        let fields = described.iter().enumerate().map(|(at, column)| column.ty.field(&format!("c{at}"), true));
        self.0.push(List { schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())), columns, has_ordinality });
        name
    }

    fn take_values(&mut self, query: &mut Query, builder: &mut Builder) -> Option<()> {
        let Body::Values(rows) = &query.body else { return None };
        let first =
            rows.first().filter(|_| query.order_by.is_empty() && query.limit.is_none() && query.offset.is_none())?;
        let (mut inputs, mut columns, mut outputs) = (Vec::new(), Vec::new(), Vec::new());
        for (at, column) in query.columns.iter().enumerate() {
            let value = match Cells::of(rows.iter().map(|row| &row[at]), |form| conformed(form, &column.ty)) {
                Some(cells) => {
                    inputs.push(builder.column(&column.name, column.ty.clone()));
                    columns.push(cells);
                    inputs[inputs.len() - 1].read()
                }
                // Such as DEFAULT for a serial column, which the query then computes for each row.
                None if stands_alone(&first[at]) && rows.iter().all(|row| row[at] == first[at]) => {
                    conformed(first[at].clone(), &column.ty)?
                }
                None => return None,
            };
            outputs.push(Computed { column: column.clone(), value });
        }
        if columns.is_empty() {
            return None;
        }
        // A join with a single row keeps the order of its other side, so the plan must still show that there is only one.
        query.limit = (rows.len() == 1).then(|| Expr::integer(PgType::Int8, 1));
        let from = FromItem::relation("values", self.add(&inputs, columns, false), inputs);
        query.body = Body::Select(Box::new(Select { from: Some(from), outputs, ..Select::default() }));
        Some(())
    }

    /// `SELECT unnest(a), unnest(b)` without FROM.
    fn take_select_list(&mut self, query: &mut Query) -> Option<()> {
        let Body::Select(select) = &mut query.body else { return None };
        let Select { from: None, filter: None, grouping: None, having: None, qualify: None, windows, sets, .. } =
            &**select
        else {
            return None;
        };
        let ([], [calls]) = (&windows[..], &sets[..]) else { return None };
        let (columns, inputs) = (unnested(calls)?, calls.iter().map(|set| set.columns[0].clone()).collect::<Vec<_>>());
        select.from = Some(FromItem::relation("unnest", self.add(&inputs, columns, false), inputs));
        select.sets.clear();
        Some(())
    }
}

/// `None` unless each call is `unnest` of a constant array.
fn unnested(calls: &[SetCall]) -> Option<Vec<Cells>> {
    let elements = |set: &SetCall| match (set.call.function.implementation, &set.call.args[..], &set.columns[..]) {
        ("unnest", [array], [column]) => Cells::of_array(array, &column.ty),
        _ => None,
    };
    calls.iter().map(elements).collect()
}

/// Whether it reads no row, and asks nothing of a routine or the session.
fn stands_alone(cell: &Expr) -> bool {
    let mut holds = !cell.needs_inlining();
    cell.visit(&mut |part| {
        holds &= match &part.kind {
            ExprKind::Call(call) => call.function.place != Place::Session,
            kind => !matches!(kind, ExprKind::Column(_) | ExprKind::Subquery(_)),
        }
    });
    holds
}

impl List {
    fn rows(&self, run: &Run<'_>) -> Result<RecordBatch> {
        let mut columns = self.columns.iter().map(|cells| cells.values(run)).collect::<Result<Vec<_>>>()?;
        let rows_count = columns.iter().map(|column| column.len()).max().unwrap_or(0);
        for column in columns.iter_mut().filter(|column| column.len() < rows_count) {
            let padding = new_null_array(column.data_type(), rows_count - column.len());
            *column = concat(&[column.as_ref(), padding.as_ref()])?;
        }
        let numbers = || Arc::new(Int64Array::from_iter_values(1..=rows_count as i64)) as ArrayRef;
        columns.extend(self.has_ordinality.then(numbers));
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
