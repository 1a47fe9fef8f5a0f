//! What lowering knows at one place of a statement: the input of the operator, the queries around it, and the queries of WITH.

use super::relations::Relations;
use super::value::Value;
use datafusion::common::{DFSchema, ExprSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::raise;
use proto::Error;
use proto::budget::allowance;
use semantics::plans::replace_columns;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tree::{ColumnRef, CteRef};
use types::PgType;

/// What each column of the tree is in a plan: one of the plan's columns, or an expression over them.
pub(crate) type Columns = HashMap<ColumnRef, Expr>;

/// A plan that further operators may read.
pub(crate) struct Input {
    pub plan: LogicalPlan,
    pub columns: Columns,
}

impl Input {
    /// `columns` are the first columns of the plan.
    pub fn new<'a>(plan: LogicalPlan, columns: impl IntoIterator<Item = &'a tree::Column>) -> Input {
        let ids = columns.into_iter().map(|column| column.id);
        let columns = ids.zip(plan.schema().columns().into_iter().map(Expr::Column)).collect();
        Input { plan, columns }
    }
}

/// What is the same throughout a statement.
pub(crate) struct Statement<'a> {
    pub relations: &'a dyn Relations,
    /// The name of each query of a WITH, and the plan that reads it.
    pub ctes: RefCell<HashMap<CteRef, (String, LogicalPlan)>>,
    config: &'a Arc<ConfigOptions>,
    query: Option<&'a tree::Query>,
    /// The columns that the expressions of `query` read.
    read: OnceCell<HashSet<ColumnRef>>,
}

impl<'a> Statement<'a> {
    pub fn new(relations: &'a dyn Relations, config: &'a Arc<ConfigOptions>) -> Statement<'a> {
        Statement { relations, ctes: RefCell::default(), config, query: None, read: OnceCell::new() }
    }

    pub fn of_query(self, query: &'a tree::Query) -> Statement<'a> {
        Statement { query: Some(query), ..self }
    }

    /// Whether an expression may read this column of a relation.
    pub fn reads(&self, column: ColumnRef) -> bool {
        let Some(query) = self.query else { return true };
        let read = self.read.get_or_init(|| {
            let mut read = HashSet::new();
            query.visit(&mut |expr| read.extend(expr.as_column()));
            read
        });
        read.contains(&column)
    }

    pub fn outermost(&self) -> Around<'_> {
        Around { statement: self, outer: None }
    }
}

/// What is around a query.
#[derive(Clone, Copy)]
pub(crate) struct Around<'a> {
    pub statement: &'a Statement<'a>,
    outer: Option<&'a Context<'a>>,
}

impl<'a> Around<'a> {
    /// The context of an operator that reads `input`.
    pub fn over(self, input: &'a Input) -> Context<'a> {
        self.over_columns(input.plan.schema(), &input.columns)
    }

    pub fn over_columns(self, schema: &'a DFSchema, columns: &'a Columns) -> Context<'a> {
        let config = self.statement.config;
        Context { config, around: self, schema, columns, is_read_inside: Cell::new(false) }
    }

    /// The schemas that outer references may name, the nearest first.
    pub fn schemas(self) -> impl Iterator<Item = &'a DFSchema> {
        self.contexts().map(|context| context.schema)
    }

    fn contexts(self) -> impl Iterator<Item = &'a Context<'a>> {
        std::iter::successors(self.outer, |context| context.around.outer)
    }
}

/// Where an expression is computed.
pub(crate) struct Context<'a> {
    pub config: &'a Arc<ConfigOptions>,
    around: Around<'a>,
    schema: &'a DFSchema,
    columns: &'a Columns,
    is_read_inside: Cell<bool>,
}

impl Context<'_> {
    /// A column of the input, or else an outer reference.
    pub fn column(&self, id: ColumnRef) -> Result<Value> {
        if let Some(expr) = self.columns.get(&id) {
            return Value::new(expr.clone(), self.schema);
        }
        let found = self.around.contexts().find_map(|outer| Some((outer, outer.columns.get(&id)?)));
        let (outer, expr) = found.ok_or_else(|| raise(Error::internal(format!("column {} is out of reach", id.0))))?;
        outer.is_read_inside.set(true);
        let reference = replace_columns(expr.clone(), |column| {
            let field = Arc::clone(outer.schema.field_from_column(column)?);
            Ok(Expr::OuterReferenceColumn(field, column.clone()))
        });
        Value::new(reference?, self.schema)
    }

    /// The partials of a continuous aggregate store a `bpchar` as a text without trailing blanks, also within an array.
    pub fn stores_as_text(&self, ty: &PgType) -> bool {
        *ty.innermost().0 == PgType::Bpchar(None) && self.defines_aggregate()
    }

    pub fn defines_aggregate(&self) -> bool {
        self.around.statement.relations.defines_aggregate()
    }

    pub fn offset_zone(&self) -> Option<String> {
        self.around.statement.relations.offset_zone()
    }

    pub fn extracts_decimals(&self) -> bool {
        self.defines_aggregate() || self.around.statement.relations.extracts_decimals()
    }

    /// The schema of the operator's input.
    pub fn schema(&self) -> &DFSchema {
        self.schema
    }

    /// What is around a sub-query, or the right side of a join, that may read this input.
    pub fn inside(&self) -> Around<'_> {
        Around { statement: self.around.statement, outer: Some(self) }
    }

    /// Whether something that was lowered [`inside`](Self::inside) has read this input.
    pub fn is_read_inside(&self) -> bool {
        self.is_read_inside.get()
    }
}

/// Lowers a part, and counts its `bytes` against the allowance. They replace all that was counted while it was made.
pub(crate) fn counted<T>(lower: impl FnOnce() -> Result<T>, bytes: impl FnOnce(&T) -> Result<usize>) -> Result<T> {
    let part = allowance::nested(lower)?;
    allowance::count(bytes(&part)?);
    Ok(part)
}
