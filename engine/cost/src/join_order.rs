//! The order of joins. A tree of joins is taken apart, and put together greedily: the next join is always the one that gives the
//! fewest rows. The new order is used if it costs less.
//!
//! Inner joins may be made in any order. A left, semi or anti join treats each row of its left input by itself, so it may be
//! *attached* to any input that has the columns which it reads. Its right input stays as it is.

use crate::formulas::joined;
use crate::logical::{Estimator, column_of};
use crate::{ROWS_MIN, has_effects, unprojected};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, JoinConstraint, JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, merge_schema, split_conjunction};
use datafusion::logical_expr::{Expr, ExprSchemable, Filter, Join, LogicalPlan, Projection};
use exec::fragment::estimate::Estimate;
use std::sync::Arc;

/// The search is cubic in the inputs. Of a larger tree, the lower parts are ordered.
const INPUTS_MAX: usize = 16;
/// Estimates are too rough to change a plan for less.
const COST_SHARE_MAX: f64 = 0.9;

/// `None`: `plan` is no join, or stays as it is.
pub(crate) fn reordered(plan: &LogicalPlan, estimator: &Estimator<'_>) -> Result<Option<LogicalPlan>> {
    if !matches!(plan, LogicalPlan::Join(_)) {
        return Ok(None);
    }
    let mut graph =
        Graph { estimator, inputs: Vec::new(), attached: Vec::new(), keys: Vec::new(), conditions: Vec::new() };
    graph.add(plan);
    if !graph.is_worth_ordering() {
        return Ok(None);
    }
    while let Some(step) = graph.next_step() {
        graph.take(step)?;
    }
    let is_complete = graph.attached.is_empty() && graph.keys.is_empty() && graph.conditions.is_empty();
    let Input { plan: ordered, estimate } = graph.inputs.swap_remove(0);
    if !is_complete || estimate.cost > COST_SHARE_MAX * estimator.of(plan).cost {
        return Ok(None);
    }
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, ordered)?)))
}

/// The same join of other inputs.
pub(crate) fn with_inputs(join: &Join, left: Arc<LogicalPlan>, right: Arc<LogicalPlan>) -> Result<LogicalPlan> {
    left.schema().join(right.schema())?.check_names()?;
    let (on, filter) = (join.on.clone(), join.filter.clone());
    let mut new = Join::try_new(
        left,
        right,
        on,
        filter,
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?;
    new.null_aware_value_keys = join.null_aware_value_keys;
    Ok(LogicalPlan::Join(new))
}

struct Input {
    plan: Arc<LogicalPlan>,
    estimate: Estimate,
}

/// What is still to be joined.
struct Graph<'a, 'b> {
    estimator: &'a Estimator<'b>,
    inputs: Vec<Input>,
    /// Each with its right input.
    attached: Vec<(Join, Input)>,
    /// Of the inner joins.
    keys: Vec<(Expr, Expr)>,
    conditions: Vec<Expr>,
}

#[derive(Clone, Copy)]
enum Step {
    /// `left` is below `right`.
    Inner {
        left: usize,
        right: usize,
    },
    Attach {
        input: usize,
        join: usize,
    },
}

impl Graph<'_, '_> {
    fn input(&self, plan: LogicalPlan) -> Input {
        Input { estimate: self.estimator.of(&plan), plan: Arc::new(plan) }
    }

    fn add(&mut self, plan: &LogicalPlan) {
        use JoinType::{Inner, Left, LeftAnti, LeftSemi};
        match Some(unprojected(plan)).filter(|node| !has_effects(node) && !parses_texts(node)) {
            Some(LogicalPlan::Join(join))
                if join.join_type == Inner && join.null_equality == NullEquality::NullEqualsNothing =>
            {
                self.add(&join.left);
                self.add(&join.right);
                self.keys.extend(join.on.iter().cloned());
                self.conditions.extend(join.filter.iter().flat_map(split_conjunction).cloned());
            }
            Some(LogicalPlan::Join(join)) if matches!(join.join_type, Left | LeftSemi | LeftAnti) => {
                self.add(&join.left);
                let right = self.input(LogicalPlan::clone(&join.right));
                self.attached.push((join.clone(), right));
            }
            _ => {
                let input = self.input(plan.clone());
                self.inputs.push(input);
            }
        }
    }

    fn is_worth_ordering(&self) -> bool {
        let all = || self.inputs.iter().chain(self.attached.iter().map(|(_, right)| right));
        // Conditions find their inputs by the names of columns.
        let columns = || all().try_fold(DFSchema::empty(), |columns, input| columns.join(input.plan.schema()));
        (3..=INPUTS_MAX).contains(&all().count())
            && all().all(|input| !input.estimate.is_guessed())
            && all().any(|input| input.estimate.rows >= ROWS_MIN)
            && columns().is_ok_and(|columns| columns.check_names().is_ok())
    }

    /// Inputs that no condition connects are joined last.
    fn next_step(&self) -> Option<Step> {
        let mut steps = Vec::new();
        for (at, left) in self.inputs.iter().enumerate() {
            for (other, right) in self.inputs.iter().enumerate().skip(at + 1) {
                let keys = self.keys.iter().filter_map(|key| oriented(key, left, right)).collect::<Vec<_>>();
                let is_filtered = self.conditions.iter().any(|condition| is_over(condition, &[left, right]));
                let rows = rows_of(JoinType::Inner, (left, right), &keys, is_filtered);
                steps.push((keys.is_empty() && !is_filtered, rows, Step::Inner { left: at, right: other }));
            }
            for (number, (join, right)) in self.attached.iter().enumerate() {
                let mut read = join.on.iter().map(|(own, _)| own).chain(&join.filter);
                if read.all(|expr| is_over(expr, &[left, right])) {
                    let rows = rows_of(join.join_type, (left, right), &join.on, join.filter.is_some());
                    steps.push((false, rows, Step::Attach { input: at, join: number }));
                }
            }
        }
        steps.into_iter().min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))).map(|(.., step)| step)
    }

    fn take(&mut self, step: Step) -> Result<()> {
        let plan = match step {
            Step::Inner { left, right } => {
                let (right, left) = (self.inputs.remove(right), self.inputs.remove(left));
                let on = self.keys.iter().filter_map(|key| oriented(key, &left, &right)).collect();
                self.keys.retain(|key| oriented(key, &left, &right).is_none());
                let (filter, nulls) = (self.take_conditions(&[&left, &right]), NullEquality::NullEqualsNothing);
                LogicalPlan::Join(Join::try_new(
                    left.plan,
                    right.plan,
                    on,
                    filter,
                    JoinType::Inner,
                    JoinConstraint::On,
                    nulls,
                    false,
                )?)
            }
            Step::Attach { input, join } => {
                let (left, (join, right)) = (self.inputs.remove(input), self.attached.remove(join));
                let condition = self.take_conditions(&[&left, &right]);
                let plan = with_inputs(&join, left.plan, right.plan)?;
                match condition {
                    Some(condition) => LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?),
                    None => plan,
                }
            }
        };
        let input = self.input(plan);
        self.inputs.insert(0, input);
        Ok(())
    }

    /// Removes the conditions of inner joins that these inputs can decide together.
    fn take_conditions(&mut self, inputs: &[&Input]) -> Option<Expr> {
        let keys = self.keys.extract_if(.., |(left, right)| is_over(left, inputs) && is_over(right, inputs));
        let conditions = self.conditions.extract_if(.., |condition| is_over(condition, inputs));
        conjunction(keys.map(|(left, right)| left.eq(right)).chain(conditions))
    }
}

/// Whether it is a join that casts a text. The joins below it may be what removes the texts that do not parse, so it keeps its inputs.
fn parses_texts(plan: &LogicalPlan) -> bool {
    let is_text = |expr: &Expr| matches!(expr.get_type(&merge_schema(&plan.inputs())), Ok(DataType::Utf8));
    let parses = |part: &Expr| match part {
        Expr::Cast(cast) => is_text(&cast.expr),
        Expr::ScalarFunction(call) => call.name().starts_with("cast_") && call.args.iter().any(is_text),
        _ => false,
    };
    matches!(plan, LogicalPlan::Join(_))
        && plan.expressions().iter().any(|expr| expr.exists(|part| Ok(parses(part))).unwrap_or(true))
}

fn is_over(expr: &Expr, inputs: &[&Input]) -> bool {
    expr.column_refs().into_iter().all(|column| inputs.iter().any(|input| input.plan.schema().has_column(column)))
}

/// The pair as a key of the join of `left` and `right`.
fn oriented((one, other): &(Expr, Expr), left: &Input, right: &Input) -> Option<(Expr, Expr)> {
    let found = [(one, other), (other, one)].into_iter().find(|(a, b)| is_over(a, &[left]) && is_over(b, &[right]));
    found.map(|(a, b)| (a.clone(), b.clone()))
}

fn rows_of(kind: JoinType, (left, right): (&Input, &Input), keys: &[(Expr, Expr)], is_filtered: bool) -> f64 {
    let column = |key: &Expr, input: &Input| column_of(key, input.plan.schema(), &input.estimate);
    let keys = keys.iter().map(|(own, other)| (column(own, left), column(other, right))).collect::<Vec<_>>();
    joined(kind, (&left.estimate, &right.estimate), &keys, is_filtered).rows
}
