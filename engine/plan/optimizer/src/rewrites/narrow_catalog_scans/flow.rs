//! The origin of each column of a plan, from its leaves up. Of the output of an operator that is not listed here, nothing is known.

use crate::rewrites::narrow_catalog_scans::conditions::{Operands, Origin, equal, not_in};
use crate::rewrites::narrow_catalog_scans::graph::{Form, Graph, Place, Source, SourceId};
use crate::rewrites::subqueries::{Apply, outer_row_number};
use aggregates::Kind;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinType, NullEquality, ScalarValue};
use datafusion::logical_expr::logical_plan::{MaterializedCteId, MaterializedCtePlan};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, TableScan, Unnest, Window};
use functions::effects::Rewrite;
use semantics::host::calls_session;
use semantics::plans::effects::node_may;
use semantics::plans::in_order::is_in_order;
use semantics::plans::{PlanWalk, any_expr};
use semantics::security::is_barrier;
use std::collections::HashMap;
use std::sync::Arc;
use tree::stack::with_large_stack;

pub(crate) struct Flow {
    pub graph: Graph,
    number_of: fn(&TableScan) -> Option<usize>,
    null: SourceId,
    shared_rows: HashMap<MaterializedCteId, Vec<Origin>>,
    /// By the number of their `Apply`.
    outer_rows: HashMap<usize, Vec<Origin>>,
}

impl Flow {
    pub fn new(mut graph: Graph, number_of: fn(&TableScan) -> Option<usize>) -> Flow {
        let null = graph.add(Source::Constant(ScalarValue::Null));
        Flow { graph, number_of, null, shared_rows: HashMap::new(), outer_rows: HashMap::new() }
    }

    /// One origin for each column. The clauses of all operators are added to the graph.
    pub fn columns(&mut self, plan: &LogicalPlan) -> Vec<Origin> {
        self.graph.calls_session |= any_expr(plan, calls_session);
        let mut columns = with_large_stack(|| self.first_columns(plan));
        columns.resize(plan.schema().fields().len(), Origin::default());
        if node_may(Rewrite::Drop, plan) { columns } else { only_values(&columns) }
    }

    /// The origins of the leading columns, as far as anything is known.
    fn first_columns(&mut self, plan: &LogicalPlan) -> Vec<Origin> {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) = plan {
            let rows = only_values(&self.columns(&shared.cte));
            self.shared_rows.insert(shared.id, rows);
            return self.columns(&shared.continuation);
        }
        let inputs = plan.inputs().into_iter().map(|input| (input.schema().as_ref(), self.columns(input)));
        let inputs = inputs.collect::<Vec<_>>();
        let subqueries = self.subqueries(plan);
        let operands = Operands { inputs: &inputs, subqueries: &subqueries };
        let input = inputs.first().map_or(&[][..], |(_, columns)| columns.as_slice());
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan).unwrap_or_default(),
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => {
                self.shared_rows.get(&scan.id).cloned().unwrap_or_default()
            }
            LogicalPlan::Values(own) => self.listed(&own.values, plan, operands),
            LogicalPlan::EmptyRelation(own) if !own.produce_one_row => self.listed(&[], plan, operands),
            LogicalPlan::Filter(filter) => {
                self.require(&filter.predicate, operands);
                input.to_vec()
            }
            LogicalPlan::Join(join) => self.join(join, operands),
            LogicalPlan::Projection(own) => own.expr.iter().map(|it| operands.origin(it, &mut self.graph)).collect(),
            LogicalPlan::Aggregate(own)
                if own.group_expr.len() + own.aggr_expr.len() == own.schema.fields().len()
                    && !own.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) =>
            {
                let keys = own.group_expr.iter().map(|key| operands.origin(key, &mut self.graph)).collect::<Vec<_>>();
                keys.into_iter().chain(own.aggr_expr.iter().map(|call| self.picked(call, operands))).collect()
            }
            LogicalPlan::Window(window) => partitioned(window, input),
            LogicalPlan::Unnest(unnest) if unnest.struct_type_columns.is_empty() => self.unnested(unnest, input),
            LogicalPlan::Union(_) => (0..input.len()).map(|at| self.united(operands, at)).collect(),
            LogicalPlan::SubqueryAlias(_) => input.to_vec(),
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => input.to_vec(),
            LogicalPlan::Sort(_) | LogicalPlan::Limit(_) => only_values(input),
            LogicalPlan::Extension(own) if is_barrier(&*own.node) || is_in_order(&*own.node) => input.to_vec(),
            _ => Apply::of(plan).map_or_else(Vec::new, |apply| self.applied(apply, operands)),
        }
    }

    fn subqueries(&mut self, plan: &LogicalPlan) -> Vec<(Arc<LogicalPlan>, Origin)> {
        let mut found = Vec::new();
        let walk = plan.visit_subqueries(&mut |node| {
            if let LogicalPlan::Subquery(own) = node {
                let columns = self.columns(&own.subquery);
                found.extend(columns.first().map(|first| (Arc::clone(&own.subquery), self.or_null(first.values))));
            }
            Ok(TreeNodeRecursion::Continue)
        });
        walk.expect("looking does not fail");
        found
    }

    fn require(&mut self, condition: &Expr, operands: Operands) {
        let clauses = operands.clauses(condition, &mut self.graph);
        self.graph.clauses.extend(clauses);
    }

    fn scan(&mut self, scan: &TableScan) -> Option<Vec<Origin>> {
        let Some(number) = (self.number_of)(scan) else {
            let row = self.outer_rows.get(&outer_row_number(scan)?)?;
            return scan.projection.as_ref()?.iter().map(|at| row.get(*at).cloned()).collect();
        };
        let places = (0..scan.projected_schema.fields().len()).map(|position| Place {
            scan: number,
            position,
            form: Form::Plain,
        });
        Some(places.map(|it| Origin { values: Some(self.graph.add(Source::Column(it))), places: vec![it] }).collect())
    }

    fn listed(&mut self, rows: &[Vec<Expr>], plan: &LogicalPlan, operands: Operands) -> Vec<Origin> {
        let column = |at: usize| operands.union(rows.iter().map(|row| &row[at]), &mut self.graph);
        (0..plan.schema().fields().len()).map(column).map(|values| Origin { values, places: Vec::new() }).collect()
    }

    fn join(&mut self, join: &Join, operands: Operands) -> Vec<Origin> {
        use JoinType::{Full, Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
        // The sides whose rows matter even without a partner.
        let is_preserved = match join.join_type {
            _ if join.null_aware => [true, true],
            Inner | LeftSemi | RightSemi => [false, false],
            Left | LeftAnti | LeftMark => [true, false],
            Right | RightAnti | RightMark => [false, true],
            Full => [true, true],
        };
        let sides = [0, 1].map(|side: usize| {
            let (schema, columns) = &operands.inputs[side];
            (*schema, if is_preserved[side] { only_values(columns) } else { columns.clone() })
        });
        let subqueries = operands.subqueries;
        for (left, right) in join.on.iter().filter(|_| join.null_equality == NullEquality::NullEqualsNothing) {
            let left = Operands { inputs: &sides[..1], subqueries }.origin(left, &mut self.graph);
            let right = Operands { inputs: &sides[1..], subqueries }.origin(right, &mut self.graph);
            self.graph.clauses.extend(equal(&left, &right));
        }
        if let (true, LeftAnti | LeftMark, [(value, listed)]) = (join.null_aware, join.join_type, &join.on[..]) {
            let value = Operands { inputs: &sides[..1], subqueries }.origin(value, &mut self.graph);
            let listed = Operands { inputs: &operands.inputs[1..], subqueries }.origin(listed, &mut self.graph);
            let clauses = not_in(&value, &listed, &mut self.graph);
            self.graph.clauses.extend(clauses);
        }
        if let Some(condition) = &join.filter {
            self.require(condition, Operands { inputs: &sides, subqueries });
        }
        let (left, right) = (operands.inputs[0].1.clone(), operands.inputs[1].1.clone());
        match join.join_type {
            Inner => [left, right].concat(),
            Left => [left, self.padded(&right)].concat(),
            Right => [self.padded(&left), right].concat(),
            Full => self.padded(&[left, right].concat()),
            LeftSemi | LeftAnti | LeftMark => left,
            RightSemi | RightAnti | RightMark => right,
        }
    }

    /// Some aggregates give one of the values of their argument.
    fn picked(&mut self, call: &Expr, operands: Operands) -> Origin {
        match call {
            Expr::Alias(alias) => self.picked(&alias.expr, operands),
            Expr::AggregateFunction(own) if matches!(Kind::of(&own.func), Kind::Min | Kind::Max | Kind::FirstValue) => {
                let values = operands.origin(&own.params.args[0], &mut self.graph).values;
                self.or_null(values)
            }
            _ => Origin::default(),
        }
    }

    fn applied(&mut self, apply: &Apply, operands: Operands) -> Vec<Origin> {
        let keys = apply.keys.iter().map(|key| operands.origin(&Expr::Column(key.clone()), &mut self.graph));
        let row = only_values(&keys.collect::<Vec<_>>());
        self.outer_rows.insert(apply.number, row);
        let (outer, inner) = (&operands.inputs[0].1, self.columns(&apply.inner));
        self.outer_rows.remove(&apply.number);
        [if apply.repeatable { outer.clone() } else { only_values(outer) }, self.padded(&inner)].concat()
    }

    fn unnested(&mut self, unnest: &Unnest, input: &[Origin]) -> Vec<Origin> {
        let column = |from: &usize| match unnest.list_type_columns.iter().find(|(at, _)| at == from) {
            Some((_, list)) => {
                let arrays = input[*from].values.filter(|_| list.depth == 1);
                let elements = arrays.map(|arrays| self.graph.add(Source::Elements(arrays)));
                self.or_null(elements)
            }
            None => input[*from].clone(),
        };
        unnest.dependency_indices.iter().map(column).collect()
    }

    fn united(&mut self, operands: Operands, at: usize) -> Origin {
        let parts = || operands.inputs.iter().map(|(_, columns)| &columns[at]);
        let values = parts().map(|part| part.values).collect::<Option<Vec<_>>>();
        let places = parts().flat_map(|part| part.places.iter().copied()).collect();
        Origin { values: values.map(|parts| self.graph.add(Source::Union(parts))), places }
    }

    /// Columns that are NULL where a row is missing.
    fn padded(&mut self, columns: &[Origin]) -> Vec<Origin> {
        columns.iter().map(|column| self.or_null(column.values)).collect()
    }

    fn or_null(&mut self, values: Option<SourceId>) -> Origin {
        Origin { values: values.map(|own| self.graph.add(Source::Union(vec![own, self.null]))), places: Vec::new() }
    }
}

/// For an operator that needs all rows of its input, whatever conditions stand above it.
fn only_values(columns: &[Origin]) -> Vec<Origin> {
    columns.iter().map(|column| Origin { values: column.values, places: Vec::new() }).collect()
}

/// Only whole partitions may be missing.
fn partitioned(window: &Window, input: &[Origin]) -> Vec<Origin> {
    let calls = window.window_expr.iter().map(|call| call.clone().unalias()).collect::<Vec<_>>();
    let columns = window.input.schema().columns().into_iter().map(Expr::Column).zip(input).map(|(column, origin)| {
        let divides =
            |call: &Expr| matches!(call, Expr::WindowFunction(own) if own.params.partition_by.contains(&column));
        Origin {
            values: origin.values,
            places: if calls.iter().all(divides) { origin.places.clone() } else { Vec::new() },
        }
    });
    columns.collect()
}
