//! WITH. A query is planned in each place that reads it, unless it must be computed once.

use super::{clauses, limit, values};
use crate::lower::casts::cast;
use crate::lower::context::{Around, Input};
use crate::lower::names::{Names, numbered_name};
use crate::lower::nodes;
use crate::lower::value::Value;
use arrow::datatypes::{Field, Schema};
use datafusion::common::{Result, TableReference};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, RecursiveQuery};
use functions::effects::Rewrite;
use functions::raise;
use proto::Error;
use proto::budget::allowance;
use semantics::plans::effects::{all_nodes, plan_may};
use semantics::plans::shared_rows::SharedRows;
use semantics::plans::size::plan_bytes;
use semantics::security::fenced;
use std::convert::identity;
use std::sync::Arc;
use tree::{Body, Cte, Rows};
use types::PgType;

/// The plan of `body`, which may read the WITH queries of `query`.
pub(super) fn around(
    query: &tree::Query,
    around: Around,
    body: &dyn Fn() -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let mut shared = Vec::new();
    for cte in &query.with {
        // A recursive term finds its work table by name.
        let is_taken = around.statement.ctes.borrow().values().any(|(name, _)| *name == cte.name);
        let name = if is_taken { numbered_name(&cte.name, cte.id.0 as usize) } else { cte.name.clone() };
        // It counts in each place that reads it.
        let mut plan = allowance::nested(|| match cte.recursive {
            true => self::around(&cte.query, around, &|| recursive(cte, &name, around)),
            false => clauses::query(&cte.query, around),
        })?;
        let (is_volatile, locks_rows) = (!plan_may(Rewrite::Repeat, &plan), !cte.query.locks().is_empty());
        // A reader's limit must be able to stop a recursion, and the locking of rows.
        let must_run_once = is_volatile && (cte.shared || !(cte.recursive || locks_rows));
        // Sharing what reads a query around it keeps that sub-query from becoming a join.
        if must_run_once || (cte.shared && plan.all_out_ref_exprs().is_empty()) {
            allowance::count(plan_bytes(&plan)?);
            let rows = SharedRows::new(&name, nodes::qualified(plan, TableReference::bare(name.clone()))?);
            plan = rows.scan();
            shared.push((rows, cte.shared));
        } else if !locks_rows && cte.spelling.materialized.unwrap_or_else(|| needs_fence(cte, &plan, query)) {
            plan = fenced(plan);
        }
        around.statement.ctes.borrow_mut().insert(cte.id, (name, plan));
    }
    // A later query may read an earlier one, so the first is the outermost.
    shared.into_iter().rev().try_fold(body()?, |plan, (rows, is_kept)| match is_kept {
        true => rows.around(plan),
        false => rows.streamed_or_around(plan, fenced),
    })
}

/// PostgreSQL materializes a query that is read twice. That shows if a reader's condition would else be moved below a join.
fn needs_fence(cte: &Cte, plan: &LogicalPlan, readers: &tree::Query) -> bool {
    if all_nodes(plan, |node| !matches!(node, LogicalPlan::Join(_) | LogicalPlan::Subquery(_))) {
        return false;
    }
    let mut reads_count = 0;
    readers.visit_queries(&mut |query| {
        for source in query.sources() {
            reads_count += usize::from(source.rows == Rows::Cte(cte.id));
        }
    });
    reads_count > 1 && !cte.recursive && plan.all_out_ref_exprs().is_empty()
}

fn recursive(cte: &Cte, name: &str, around: Around) -> Result<LogicalPlan> {
    let Body::SetOperation(union) = &cte.query.body else {
        return Err(raise(Error::internal("a recursive query is not a UNION")));
    };
    let names = Names::default().of_columns(&cte.query.columns);
    let field = |(column, name): (&tree::Column, &String)| match column.ty.innermost().0 {
        // Each round may yield more digits.
        PgType::Numeric(_) => column.ty.without_modifiers().field(name, true),
        _ => column.ty.field(name, true),
    };
    let fields = cte.query.columns.iter().zip(&names).map(field).collect::<Vec<_>>();
    let first = term(&union.left, &fields, &names, around)?;
    let table = provider_as_source(Arc::new(CteWorkTable::new(name, Arc::new(Schema::new(fields.clone())))));
    let scan = LogicalPlanBuilder::scan(TableReference::bare(name), table, None)?.build()?;
    // DataFusion's work table can be read only once in a step. An inner WITH, a LATERAL join or another recursion may read it more often.
    let work_table = SharedRows::new(name, scan);
    around.statement.ctes.borrow_mut().insert(cte.id, (name.to_owned(), work_table.scan()));
    let next = work_table.streamed_or_around(term(&union.right, &fields, &names, around)?, identity)?;
    limit::check_recursive_term(&next)?;
    RecursiveQuery::try_new(name.to_owned(), Arc::new(first), Arc::new(next), !union.all)
        .map(LogicalPlan::RecursiveQuery)
}

/// DataFusion requires that both terms and the work table have equal fields, metadata included.
fn term(term: &tree::Query, fields: &[Field], names: &[String], around: Around) -> Result<LogicalPlan> {
    let input = Input::new(clauses::query(term, around)?, []);
    let context = around.over(&input);
    let exprs = nodes::values_of(&input.plan).into_iter().zip(fields).map(|(value, field)| {
        let value = PgType::from_field(field).iter().fold(value, Value::typed);
        let converted = cast::convert(value, field.data_type(), &context)?;
        Ok(values::pinned(converted.expr, field))
    });
    let exprs = exprs.collect::<Result<_>>()?;
    nodes::renamed(input.plan, exprs, names)
}
