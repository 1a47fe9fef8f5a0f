//! The key of an aggregate by which a refresh can be limited to some series.

use super::answer_from_aggregates::Rewriter;
use super::layout::Layout;
use crate::context::{QueryContext, Scope};
use crate::state::session_state;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{Expr, LogicalPlan};
use definitions::TableDef;
use definitions::continuous::ContinuousDef;
use functions::error::from_datafusion;
use functions::internal::in_set::in_set;
use functions::options::QueryMemory;
use proto::statistics::ScalarKind;
use proto::{ColumnId, Scalar};
use tree::stack::with_large_stack;
use types::PgType;

/// A key that is a column of the hypertable. A row counts only in partials that have its value there.
#[derive(Clone, Copy)]
pub struct SeriesKey {
    /// Among the keys of the layout.
    pub(super) position: usize,
    pub column: (ColumnId, ScalarKind),
}

impl SeriesKey {
    /// Prefers the column by which segments are sorted first.
    ///
    /// # Errors
    /// When the definition cannot be planned.
    pub fn of(
        aggregate: &ContinuousDef,
        hypertable: &TableDef,
        context: &QueryContext,
    ) -> proto::Result<Option<SeriesKey>> {
        let (scope, state) = (Scope::new(context), session_state(&context.settings, QueryMemory::default()));
        let (layout, source) =
            with_large_stack(|| Rewriter::new(&state, &scope)?.stored_layout(aggregate)).map_err(from_datafusion)?;
        let keys = layout.keys.iter().enumerate().filter_map(|(position, key)| {
            let index = source.schema().index_of_column_by_name(None, &key.try_as_col()?.name)?;
            let column = hypertable.column(origin(&source, index)?)?;
            // Equal values of these types have equal bytes.
            let kind = match column.ty.unlimited() {
                PgType::Int2 | PgType::Int4 | PgType::Int8 => ScalarKind::Int,
                PgType::Text | PgType::Varchar(_) | PgType::Uuid => ScalarKind::Text,
                _ => return None,
            };
            Some(SeriesKey { position, column: (column.id, kind) })
        });
        let sort = hypertable.layout().sort;
        Ok(keys.min_by_key(|key| sort.iter().position(|id| *id == key.column.0).unwrap_or(usize::MAX)))
    }
}

/// Some values of a [`SeriesKey`]. There is at least one.
#[derive(Clone)]
pub struct Series {
    pub key: SeriesKey,
    pub values: Vec<Scalar>,
}

impl Series {
    /// `key` is the key in the source's rows or in the partials.
    pub(super) fn condition(&self, key: Expr, layout: &Layout) -> Result<Expr> {
        let ty = layout.columns[Layout::FIRST_KEY + self.key.position].1.arrow();
        let typed = |value: &Scalar| match value {
            Scalar::Int(value) => ScalarValue::from(*value).cast_to(&ty),
            Scalar::Text(value) => ScalarValue::from(value.as_str()).cast_to(&ty),
            _ => internal_err!("a series is named by an integer or a text"),
        };
        in_set(key, ScalarValue::iter_to_array(self.values.iter().map(typed).collect::<Result<Vec<_>>>()?)?, false)
    }
}

/// The table's column of which this column of `plan` is a copy, if rows with different values never meet on the way.
fn origin(plan: &LogicalPlan, index: usize) -> Option<&str> {
    let (expr, input) = match plan {
        LogicalPlan::TableScan(scan) => return Some(scan.projected_schema.field(index).name().as_str()),
        LogicalPlan::SubqueryAlias(alias) => return origin(&alias.input, index),
        LogicalPlan::Filter(filter) => return origin(&filter.input, index),
        // The other input has imported buckets, which no row of the table changes.
        LogicalPlan::Union(union) => return origin(&union.inputs[0], index),
        LogicalPlan::Projection(projection) => (&projection.expr[index], &projection.input),
        LogicalPlan::Aggregate(groups) => (groups.group_expr.get(index)?, &groups.input),
        _ => return None,
    };
    origin(input, input.schema().maybe_index_of_column(expr.clone().unalias_nested().data.try_as_col()?)?)
}
