//! Takes subqueries out of expressions, and makes each a join, a value that is computed once, or an `Apply`.
//! ```text
//! SELECT * FROM a WHERE EXISTS (SELECT FROM b WHERE b.k = a.k)
//! Filter EXISTS (…)   =>   Semi join on a.k = b.k
//!   Scan a                   Scan a, Scan b
//! ```
//! It is valid when the join provably has the same rows, errors and volatile calls, which `unnest` decides. An `Apply` is always valid.
//! The same walk restores the order of rows after their join with a lookup table.

use crate::rewrites::order::sort_before_sets::sort_before_sets;
use crate::rewrites::subqueries::columns::{narrowed, reads_only};
use crate::rewrites::subqueries::endless::{led_by_recursion, limits_joined_recursion};
use crate::rewrites::subqueries::expression::{Asked, Lifter, Place, has_subquery, inside};
use crate::rewrites::subqueries::join_as_of::join_as_of;
use crate::rewrites::subqueries::node::Kind;
use crate::rewrites::subqueries::orders::{LookupJoin, Orders};
use crate::rewrites::subqueries::outer::{as_scalar_subquery, from_inside, from_outside, used};
use crate::rewrites::subqueries::outer_order::{OuterOrder, Reader, Way, ordered_side};
use crate::rewrites::subqueries::tables::Tables;
use crate::rewrites::subqueries::unnest::{self, Reach};
use crate::rewrites::subqueries::wanted;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::MaterializedCtePlan;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{EmptyRelation, Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, Union, Values};
use functions::effects::Rewrite;
use functions::internal::column_type::check_kept;
use functions::raise;
use proto::Error;
use proto::budget::allowance;
use semantics::as_of;
use semantics::plans::effects::{expr_may, plan_may};
use semantics::plans::shared_rows::SharedRows;
use semantics::plans::size::plan_bytes;
use semantics::plans::{PlanWalk, TreeWalk, any_expr, filtered, projected};
use std::collections::HashMap;
use std::sync::Arc;
use tree::stack::with_large_stack;

pub fn lift_subqueries(plan: LogicalPlan, config: &ConfigOptions, tables: &Tables) -> Result<LogicalPlan> {
    let orders = Orders::of(&plan, tables);
    if !needs_lifting(&plan, &orders)? {
        return Ok(plan);
    }
    // No sort could pass the joins later. The sets that are made of LATERAL sides get their turn after this rule.
    let plan = sort_before_sets(plan, config)?;
    let lifted = Lifter::new(config, tables, &orders).plan(plan, Reader::CLIENT)?;
    let mut left = None;
    lifted.visit_nested(&mut |node| {
        node.visit_expressions(&mut |expr| {
            expr.apply(|part| {
                if let Expr::OuterReferenceColumn(_, column) = part {
                    left = Some(column.flat_name());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    match left {
        Some(column) => {
            let message = format!("a sub-query that uses \"{column}\" of a query around it in this place");
            Err(raise(
                Error::unsupported(message).hint("Move the subquery into FROM as a LATERAL join, and use its column."),
            ))
        }
        None => Ok(lifted),
    }
}

fn needs_lifting(plan: &LogicalPlan, orders: &Orders<'_>) -> Result<bool> {
    plan.exists(|node| {
        let may_change =
            |join: &Join| as_of::is_marked(join) || orders.has_order(&join.left) || orders.has_order(&join.right);
        Ok(matches!(node, LogicalPlan::Join(join) if may_change(join))
            || matches!(node, LogicalPlan::Subquery(_))
            || any_expr(node, has_subquery)
            || limits_joined_recursion(node, orders.tables))
    })
}

fn with_input(node: LogicalPlan, at: usize, mut input: LogicalPlan) -> Result<LogicalPlan> {
    let mut places = 0..;
    let exchange = |own| Ok(Transformed::yes(if places.next() == Some(at) { std::mem::take(&mut input) } else { own }));
    node.map_children(exchange).data()?.recompute_schema()
}

/// What a WHERE still asks after its joins.
enum Condition {
    Asked(Asked),
    Other(Expr),
}

impl Lifter<'_> {
    /// `plan` without sub-queries in expressions, but for those that run once. Columns of queries around it stay.
    pub fn plan(&self, plan: LogicalPlan, reader: Reader) -> Result<LogicalPlan> {
        let lifted = self.in_turn(false).wanted_rows(plan, &[], reader)?;
        // An answer may read its inner plan several times.
        allowance::require(plan_bytes(&lifted)?);
        Ok(lifted)
    }

    /// The same, where rows that fail a condition of `wanted` are dropped later.
    fn wanted_rows(&self, plan: LogicalPlan, wanted: &[Expr], reader: Reader) -> Result<LogicalPlan> {
        let of_inputs = (0..plan.inputs().len()).map(|at| wanted::of_input(&plan, wanted, at)).collect::<Vec<_>>();
        let (mut readers, before) = (reader.below(&plan, self.orders), Arc::clone(plan.schema()));
        let has_one_row = self.orders.has_one_row(&plan);
        let first = readers.first().copied().unwrap_or(Reader::EXPRESSION);
        let lookup = reader.through_join(&plan, self.orders).and_then(|passed| {
            let lookup = LookupJoin::of(&plan, wanted, self.orders)?;
            for at in &lookup.sides {
                readers[*at] = passed;
            }
            Some(lookup)
        });
        let mut of_inputs = of_inputs.into_iter().zip(readers);
        let mut shared = match &plan {
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(query)) => Some(query.id),
            _ => None,
        };
        let (is_recursion, mut of_steps) = (matches!(plan, LogicalPlan::RecursiveQuery(_)), None);
        let node = plan.map_children(|input| {
            let (wanted, reader) = of_inputs.next().unwrap_or((Vec::new(), Reader::EXPRESSION));
            let lifted = with_large_stack(|| self.wanted_rows(input, &wanted, of_steps.unwrap_or(reader)))?;
            // The steps keep the order of the first rows. If those are joined, it shows only now.
            of_steps = (is_recursion && self.orders.has_order(&lifted)).then_some(reader);
            // A shared query is the first input, and its readers are in the second.
            if let Some(id) = shared.take() {
                self.orders.note_shared(id, &lifted);
            }
            Ok(Transformed::yes(lifted))
        });
        let node = node.data()?;
        let lifted = match lookup.and_then(|lookup| ordered_side(&node, &lookup, self.orders)) {
            Some(at) => {
                // No condition could pass the numbering of the rows later.
                let side = filtered(node.inputs()[at].clone(), wanted::of_input(&node, wanted, at))?;
                self.sorted_again(with_input(node, at, side)?, at, wanted)?
            }
            None => self.node(node, wanted, first, reader.may_stop)?,
        };
        check_kept("lift_subqueries", &before, lifted.schema())?;
        if has_one_row {
            self.orders.note_one_row(&lifted);
        }
        Ok(lifted)
    }

    /// `reader` is that of the node's first input. With `may_stop`, a LIMIT may end the reading of the node itself.
    fn node(&self, node: LogicalPlan, wanted: &[Expr], reader: Reader, may_stop: bool) -> Result<LogicalPlan> {
        // What is below may have other columns that can be NULL.
        let node = if node.inputs().is_empty() { node } else { node.recompute_schema()? };
        if let LogicalPlan::Join(join) = &node
            && may_stop
            && let Some(led) = led_by_recursion(join, wanted, self.tables)?
        {
            let columns = join.schema.columns().into_iter().map(Expr::Column).collect();
            return projected(self.without_joins().lateral(led, wanted)?, columns);
        }
        let has_subqueries = matches!(node, LogicalPlan::Join(_)) || any_expr(&node, has_subquery);
        let way = if has_subqueries { reader.way(&node, self.orders) } else { Way::Any };
        let lifter = self.in_turn(way == Way::InTurn);
        match node {
            // It marks a LATERAL side, and not each of them.
            LogicalPlan::Subquery(lateral) => Ok(Arc::unwrap_or_clone(lateral.subquery)),
            LogicalPlan::Values(values) => self.values(values),
            node @ LogicalPlan::Limit(_) => node.change_expressions(&mut |count| self.count(count)).data(),
            node if !has_subqueries => Ok(node),
            node if way == Way::Sorted => self.sorted_again(node, 0, wanted),
            LogicalPlan::Join(join) => lifter.join(join, wanted),
            LogicalPlan::Filter(filter) => lifter.filter(filter, wanted),
            node @ LogicalPlan::Sort(_) => {
                let columns = node.schema().columns();
                narrowed(self.operator(node, wanted)?, columns)
            }
            node => lifter.operator(node, wanted),
        }
    }

    /// A LIMIT or an OFFSET that is computed from rows becomes one sub-query, which runs before the limited rows are read.
    fn count(&self, count: Expr) -> Result<Transformed<Expr>> {
        if !has_subquery(&count) && !count.contains_outer() {
            return Ok(Transformed::no(count));
        }
        let row = projected(LogicalPlanBuilder::empty(true).build()?, vec![count.alias(self.numbers.name())])?;
        Ok(Transformed::yes(as_scalar_subquery(self.plan(row, Reader::EXPRESSION)?)))
    }

    /// For an operator whose input number `at` must keep its order.
    fn sorted_again(&self, mut node: LogicalPlan, at: usize, wanted: &[Expr]) -> Result<LogicalPlan> {
        // No condition could pass the numbering of the rows later.
        if let LogicalPlan::Filter(filter) = node {
            let (nested, plain) = split_conjunction_owned(filter.predicate).into_iter().partition(has_subquery);
            node = filtered(filtered(Arc::unwrap_or_clone(filter.input), plain)?, nested)?;
        }
        let (columns, (rows, order)) = (node.schema().columns(), OuterOrder::of(&node, at, &self.numbers)?);
        let restored = |rows: LogicalPlan| order.restored(rows, self.orders);
        match with_input(node, at, rows)? {
            LogicalPlan::Filter(filter) => narrowed(restored(self.filter(filter, wanted)?), columns),
            LogicalPlan::Join(join) => narrowed(restored(self.join(join, wanted)?), columns),
            node => self.operator(node, wanted)?.map_children(|rows| Ok(Transformed::yes(restored(rows)))).data(),
        }
    }

    /// An operator over one input, which gets the values it asks for as further columns.
    fn operator(&self, node: LogicalPlan, wanted: &[Expr]) -> Result<LogicalPlan> {
        let [input] = node.inputs()[..] else { return Ok(node) };
        let waits = matches!(node, LogicalPlan::Projection(_))
            && !matches!(input, LogicalPlan::EmptyRelation(_))
            && node.all_out_ref_exprs().is_empty();
        let failing = wanted.iter().filter(|it| !expr_may(Rewrite::Move, it, node.schema()));
        let at_risk = failing
            .flat_map(Expr::column_refs)
            .filter_map(|column| node.schema().maybe_index_of_column(column))
            .collect::<Vec<_>>();
        let (mut input, wanted) = (input.clone(), wanted::of_input(&node, wanted, 0));
        let (names, mut window_keys) = (NamePreserver::new(&node), HashMap::new());
        let exprs = node.expressions().into_iter().enumerate().map(|(at, expr)| {
            let is_read_safely = !at_risk.contains(&at);
            let name = names.save(&expr);
            let place = &mut Place { waits, is_read_safely, ..Place::new(&mut input, &wanted) };
            let lifted = match node {
                LogicalPlan::Window(_) => self.window_call(expr, &mut window_keys, place)?,
                _ => self.expr(expr, place)?,
            };
            Ok(if matches!(lifted, Expr::GroupingSet(_)) { lifted } else { name.restore(lifted) })
        });
        let exprs = exprs.collect::<Result<Vec<_>>>()?;
        node.with_new_exprs(exprs, vec![input])
    }

    /// The calls of one operator must keep equal keys, so each key is lifted only once.
    fn window_call(&self, expr: Expr, known: &mut HashMap<Expr, Expr>, place: &mut Place<'_>) -> Result<Expr> {
        let Expr::WindowFunction(mut call) = expr else {
            return expr.map_children(|call| self.window_call(call, known, place).map(Transformed::yes)).data();
        };
        let params = &mut call.params;
        for key in params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)) {
            if !known.contains_key(key) {
                known.insert(key.clone(), self.expr(key.clone(), place)?);
            }
            *key = known[key].clone();
        }
        for operand in params.args.iter_mut().chain(params.filter.as_deref_mut()) {
            *operand = self.expr(std::mem::take(operand), place)?;
        }
        Ok(Expr::WindowFunction(call))
    }

    /// Conditions that need no sub-query come first, then joins, then what must be run for each row that is left.
    fn filter(&self, filter: Filter, wanted: &[Expr]) -> Result<LogicalPlan> {
        let columns = filter.input.schema().columns();
        let (nested, plain): (Vec<_>, Vec<_>) =
            split_conjunction_owned(filter.predicate).into_iter().partition(has_subquery);
        let mut input = filtered(Arc::unwrap_or_clone(filter.input), plain)?;
        let mut rest = Vec::new();
        for condition in nested {
            let Some(asked) = self.question(&condition, &mut Place::new(&mut input, wanted))? else {
                rest.push(Condition::Other(condition));
                continue;
            };
            match self.semi(&asked, &input, wanted)? {
                Some(joined) => input = joined,
                None => rest.push(Condition::Asked(asked)),
            }
        }
        for condition in rest {
            let place = &mut Place { truth: true, ..Place::new(&mut input, wanted) };
            let condition = match condition {
                Condition::Asked(asked) => self.answered(asked, place)?,
                Condition::Other(condition) => self.expr(condition, place)?,
            };
            input = filtered(input, vec![condition])?;
        }
        narrowed(input, columns)
    }

    /// A question of a WHERE as a semi or anti join.
    fn semi(&self, asked: &Asked, input: &LogicalPlan, wanted: &[Expr]) -> Result<Option<LogicalPlan>> {
        let Asked { question, inner, negated } = asked;
        match !self.may_join(inner) || question.is_asked_once(inner, input.schema())? {
            true => Ok(None),
            false => unnest::semi(&self.asking(input, None, wanted), question, inner, *negated),
        }
    }

    /// DataFusion computes VALUES while it plans. With sub-queries, each row is a SELECT.
    fn values(&self, values: Values) -> Result<LogicalPlan> {
        if !values.values.iter().flatten().any(|cell| has_subquery(cell) || cell.contains_outer()) {
            return Ok(LogicalPlan::Values(values));
        }
        let names = values.schema.fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
        let rows = values.values.into_iter().map(|row| {
            let schema = Arc::clone(DFSchema::empty_ref());
            let mut one = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema });
            let cells = row
                .into_iter()
                .zip(&names)
                .map(|(cell, name)| Ok(self.expr(cell, &mut Place::new(&mut one, &[]))?.alias(name)));
            let cells = cells.collect::<Result<Vec<_>>>()?;
            projected(one, cells).inspect(|row| self.orders.note_one_row(row)).map(Arc::new)
        });
        let mut rows = rows.collect::<Result<Vec<_>>>()?;
        match rows.len() {
            1 => Ok(Arc::unwrap_or_clone(rows.swap_remove(0))),
            _ => Ok(LogicalPlan::Union(Union::try_new_with_loose_types(rows)?)),
        }
    }

    fn join(&self, join: Join, wanted: &[Expr]) -> Result<LogicalPlan> {
        let lateral = !used(&join.right, join.left.schema())?.is_empty();
        let nested = join.filter.as_ref().is_some_and(has_subquery);
        match (lateral, nested, join.join_type) {
            (false, false, _) if as_of::is_marked(&join) => {
                // It checks the conditions, whichever form is taken.
                let merged = join_as_of(&join)?;
                let Some(right) = unnest::unmarked(&self.asking(&join.left, None, wanted), &join)? else {
                    return Ok(merged);
                };
                let kind = Kind::Rows { left: join.join_type == JoinType::Left };
                self.for_each_row(Arc::unwrap_or_clone(join.left), right, kind, wanted)
            }
            _ if as_of::is_marked(&join) => Err(raise(
                Error::unsupported("LATERAL or a sub-query in the conditions of an ASOF JOIN")
                    .hint("Use LEFT JOIN LATERAL (SELECT … ORDER BY time DESC LIMIT 1) ON true."),
            )),
            (false, false, _) => Ok(LogicalPlan::Join(join)),
            (false, true, JoinType::Inner) => {
                // What an inner join asks may be asked above it.
                let conditions = join.filter.into_iter().flat_map(split_conjunction_owned);
                let (nested, plain): (Vec<_>, Vec<_>) = conditions.partition(has_subquery);
                let filter = conjunction(plain);
                let input = Arc::new(LogicalPlan::Join(Join { filter, ..join }));
                let predicate = conjunction(nested);
                self.filter(Filter::try_new(predicate.expect("there is one"), input)?, wanted)
            }
            (_, _, JoinType::Inner | JoinType::Left) => self.lateral(join, wanted),
            (false, true, JoinType::Right) => {
                let columns = join.schema.columns();
                let on = join.on.into_iter().map(|(left, right)| (right, left)).collect();
                let turned = Join::try_new(
                    join.right,
                    join.left,
                    on,
                    join.filter,
                    JoinType::Left,
                    join.join_constraint,
                    join.null_equality,
                    false,
                )?;
                projected(self.lateral(turned, wanted)?, columns.into_iter().map(Expr::Column).collect())
            }
            (_, _, kind) => {
                let message = format!("a sub-query in the condition of a {kind} join");
                Err(raise(
                    Error::unsupported(message)
                        .hint("Compute the subquery as a column of one side, and use that column in the condition."),
                ))
            }
        }
    }

    /// `L JOIN R ON p` whose R or p needs the row of L: for each of those, the rows of R for which p is true.
    fn lateral(&self, join: Join, wanted: &[Expr]) -> Result<LogicalPlan> {
        let is_lateral = !used(&join.right, join.left.schema())?.is_empty();
        if !is_lateral && !plan_may(Rewrite::Repeat, &join.right) {
            let shared = SharedRows::new("joined rows", LogicalPlan::clone(&join.right));
            return shared.around(self.lateral(Join { right: Arc::new(shared.scan()), ..join }, wanted)?);
        }
        let (left, right) = (Arc::unwrap_or_clone(join.left), Arc::unwrap_or_clone(join.right));
        // The optimizer will move a condition about the right side below the join, along with the select list that it reads.
        let mut moving = wanted.iter().filter(|it| reads_only(it, right.schema()));
        let may_move = moving.all(|it| expr_may(Rewrite::Move, it, right.schema()) && plan_may(Rewrite::Move, &right));
        let asking = self.asking(&left, None, wanted);
        let asking = if is_lateral { asking.below(may_move) } else { asking.reaching(Reach::All) };
        let mut conditions = Vec::new();
        for (own, other) in join.on {
            conditions.push(from_inside(own, left.schema())?.eq(other));
        }
        for condition in join.filter.into_iter().flat_map(split_conjunction_owned) {
            conditions.push(inside(condition, left.schema(), right.schema())?);
        }
        conditions.retain(|condition| !matches!(condition, Expr::Literal(ScalarValue::Boolean(Some(true)), _)));
        let keeps_all = join.join_type == JoinType::Inner || conditions.is_empty();
        if self.unnest && keeps_all && !conditions.iter().any(has_subquery) {
            let joined = match unnest::repeated(&left, &right, &self.numbers)? {
                None if join.join_type == JoinType::Inner => unnest::computed(&asking, &right)?,
                repeated => repeated,
            };
            if let Some(joined) = joined {
                let conditions = conditions.into_iter().map(|condition| from_outside(condition, left.schema()));
                return filtered(joined, conditions.collect::<Result<_>>()?);
            }
        }
        let right = match conjunction(conditions) {
            Some(predicate) => self.filter(Filter::try_new(predicate, Arc::new(right))?, &[])?,
            None => right,
        };
        let kind = Kind::Rows { left: join.join_type == JoinType::Left };
        let alone = used(&right, left.schema())?.is_empty();
        let may_join = self.may_join(&right);
        // The first row of each key is found in one pass; a join would number all of them.
        if may_join
            && !alone
            && let Some((joined, values)) = unnest::looked_up(&asking, &right, kind)?
        {
            let own = left.schema().columns().into_iter().map(Expr::Column);
            let others = right.schema().columns().into_iter().zip(values);
            let others = others.map(|(column, value)| value.alias_qualified(column.relation, column.name));
            return projected(joined, own.chain(others).collect());
        }
        if (may_join || alone)
            && let Some(joined) = unnest::join(&asking, &right, join.join_type)?
        {
            return Ok(joined);
        }
        self.for_each_row(left, right, kind, wanted)
    }

    fn for_each_row(&self, left: LogicalPlan, right: LogicalPlan, kind: Kind, wanted: &[Expr]) -> Result<LogicalPlan> {
        // The optimizer would leave a condition above if the right side has a column of the same name.
        let conditions = wanted.iter().filter(|it| reads_only(it, left.schema())).cloned().collect();
        let columns = [left.schema().columns(), right.schema().columns()].concat();
        narrowed(self.apply(filtered(left, conditions)?, right, kind, None)?.node(), columns)
    }
}
