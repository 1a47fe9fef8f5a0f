//! The logical node: to each row of the outer plan it puts what the inner plan yields for that row.

use crate::rewrites::subqueries::columns::MARK;
use arrow::datatypes::{DataType, Field, SchemaRef};
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use semantics::{incomparable, node_methods};
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// One further column: the value of the inner row, NULL when there is none.
    Value,
    /// The same, in a struct with the SQLSTATE and the message of the error that the data has caused instead.
    Outcome,
    /// The columns of each inner row, and as many outer rows: a LATERAL join.
    Rows {
        /// Outer rows without an inner one are kept.
        left: bool,
    },
}

impl Kind {
    /// Whether an outer row may have one inner row at most.
    pub fn is_scalar(self) -> bool {
        !matches!(self, Kind::Rows { .. })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Apply {
    pub outer: LogicalPlan,
    pub inner: Arc<LogicalPlan>,
    pub kind: Kind,
    /// Counts the `Apply`s of a statement.
    pub number: usize,
    /// What the inner plan uses of the outer row.
    pub keys: Vec<Column>,
    /// The relation of one row in which it finds that.
    pub row: SchemaRef,
    /// An outer column: where it is not true, the value is not needed.
    pub guard: Option<Column>,
    /// The same outer values give the same rows.
    pub repeatable: bool,
    /// Why it is no join, for EXPLAIN.
    pub why: &'static str,
    /// The inner plan is no input any more.
    pub is_sealed: bool,
    /// The inner plan has been through the optimizer, as that of a cached plan has.
    pub is_optimized: bool,
    schema: DFSchemaRef,
}

/// What an `Apply` is made of.
pub struct Parts {
    pub outer: LogicalPlan,
    pub inner: LogicalPlan,
    pub kind: Kind,
    pub number: usize,
    pub keys: Vec<Column>,
    pub row: SchemaRef,
    pub guard: Option<Column>,
    pub repeatable: bool,
    pub why: &'static str,
}

impl Apply {
    /// # Errors
    /// When names of columns collide.
    pub fn new(parts: Parts) -> Result<Apply> {
        let Parts { outer, inner, kind, number, keys, row, guard, repeatable, why } = parts;
        let schema = schema_of(&outer, &inner, kind, number)?;
        let inner = Arc::new(inner);
        Ok(Apply {
            outer,
            inner,
            kind,
            number,
            keys,
            row,
            guard,
            repeatable,
            why,
            is_sealed: false,
            is_optimized: false,
            schema,
        })
    }

    pub fn of(node: &LogicalPlan) -> Option<&Apply> {
        if let LogicalPlan::Extension(own) = node { own.node.as_any().downcast_ref() } else { None }
    }

    /// The column that a value is in.
    pub fn column(number: usize) -> Column {
        Column::new_unqualified(format!("{MARK}value{number}"))
    }

    /// The same with its inner plan out of sight.
    pub fn sealed(&self) -> Apply {
        Apply { is_sealed: true, ..self.clone() }
    }

    pub fn node(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }
}

fn schema_of(outer: &LogicalPlan, inner: &LogicalPlan, kind: Kind, number: usize) -> Result<DFSchemaRef> {
    let fields = match kind {
        Kind::Value => {
            let field: Field = inner.schema().field(0).as_ref().clone();
            vec![(None, Arc::new(field.with_name(Apply::column(number).name).with_nullable(true)))]
        }
        Kind::Outcome => {
            let value = Field::new("value", inner.schema().field(0).data_type().clone(), true);
            let parts =
                vec![value, Field::new("code", DataType::Utf8, true), Field::new("message", DataType::Utf8, true)];
            vec![(None, Arc::new(Field::new_struct(Apply::column(number).name, parts, true)))]
        }
        Kind::Rows { left } => {
            let fields = inner.schema().iter().map(|(qualifier, field)| {
                let nullable = left || field.is_nullable();
                (qualifier.cloned(), Arc::new(field.as_ref().clone().with_nullable(nullable)))
            });
            fields.collect()
        }
    };
    Ok(Arc::new(outer.schema().join(&DFSchema::new_with_metadata(fields, inner.schema().metadata().clone())?)?))
}

functions::hashed_by!(Apply, |it| (&it.outer, &it.inner, it.kind, it.number, &it.keys, &it.guard));

incomparable!(Apply);

impl UserDefinedLogicalNodeCore for Apply {
    node_methods!(name("Apply"), schema, no_expressions);

    fn inputs(&self) -> Vec<&LogicalPlan> {
        match self.is_sealed {
            true => vec![&self.outer],
            false => vec![&self.outer, &self.inner],
        }
    }

    /// A condition on outer columns alone leaves out whole outer rows, before they cost a run.
    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        let outer = self.outer.schema().fields().len();
        self.schema.fields().iter().skip(outer).map(|field| field.name().clone()).collect()
    }

    /// It has one row for each outer row, so those beyond a limit need no run.
    fn supports_limit_pushdown(&self) -> bool {
        self.is_sealed && self.kind.is_scalar()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.keys.iter().map(Column::flat_name).collect::<Vec<_>>();
        write!(f, "Apply: {:?} by {}", self.kind, keys.join(", "))
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Apply> {
        let inner = match self.is_sealed {
            true => Arc::clone(&self.inner),
            false => Arc::new(inputs.pop().expect("the inner plan is the last input")),
        };
        let outer = inputs.pop().expect("an outer plan");
        let schema = schema_of(&outer, &inner, self.kind, self.number)?;
        Ok(Apply { outer, inner, schema, ..self.clone() })
    }

    fn necessary_children_exprs(&self, output: &[usize]) -> Option<Vec<Vec<usize>>> {
        let outer = self.outer.schema();
        let own = self.keys.iter().chain(&self.guard).map(|column| outer.index_of_column(column).ok());
        let mut columns = own.collect::<Option<Vec<_>>>()?;
        columns.extend(output.iter().filter(|column| **column < outer.fields().len()));
        columns.sort_unstable();
        columns.dedup();
        let inner = (!self.is_sealed).then(|| (0..self.inner.schema().fields().len()).collect());
        Some(std::iter::once(columns).chain(inner).collect())
    }
}
