//! A GROUP BY in a normal form: the rows of one source, conditions on them, joins, and then keys and calls. Aliases and
//! projections on the way are resolved and constants are folded, so that equal things look equal.
//!
//! Only operators that treat each row of the source by itself are looked through. The rows may therefore be grouped before them.

use super::guards::{Guard, behind_barrier};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, JoinType, NullEquality, Result, TableReference};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Aggregate, Between, Expr, Join, LogicalPlan, LogicalPlanBuilder, Projection, ident};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use functions::error::raise;
use lowering::lower::numbered_name;
use proto::{Error, SqlState};
use semantics::plans::{TreeWalk, filtered, has_part, projected};
use std::sync::Arc;

/// The relation of the source's columns. Those of joined tables have none.
pub(super) const SOURCE: &str = "source";
/// DataFusion's name for the column in which a mark join says whether a row has a match.
const MARK: &str = "mark";
/// Resolving projections may double an expression at each of them.
const EXPRESSION_PARTS_MAX: usize = 2000;

pub(super) struct Grouping {
    pub source: LogicalPlan,
    /// Its columns, as the expressions here name them.
    pub schema: DFSchema,
    /// They come before all else, the innermost first.
    pub guards: Vec<Guard>,
    /// Over the source alone.
    pub filters: Vec<Expr>,
    pub steps: Vec<Step>,
    pub keys: Vec<Expr>,
    pub calls: Vec<Expr>,
    /// Of the GROUP BY as it stood.
    pub output: DFSchemaRef,
}

#[derive(Clone)]
pub(super) enum Step {
    /// With the rows so far on the left.
    Join {
        other: Arc<LogicalPlan>,
        kind: JoinType,
        condition: Option<Expr>,
    },
    Filter(Expr),
}

impl Step {
    pub fn condition_mut(&mut self) -> Option<&mut Expr> {
        match self {
            Step::Join { condition, .. } => condition.as_mut(),
            Step::Filter(condition) => Some(condition),
        }
    }
}

/// What an operator yields.
pub(super) struct Rows<'a> {
    pub source: &'a LogicalPlan,
    guards: Vec<Guard>,
    pub filters: Vec<Expr>,
    pub steps: Vec<Step>,
    pub columns: Vec<Expr>,
}

type IsSource<'a> = &'a dyn Fn(&LogicalPlan) -> bool;

impl Grouping {
    /// `None` when it has no such form.
    pub fn of(groups: &Aggregate, state: &SessionState, is_source: IsSource<'_>) -> Option<Grouping> {
        let has_sets = groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)));
        if has_sets || groups.schema.fields().len() != groups.group_expr.len() + groups.aggr_expr.len() {
            return None;
        }
        let Rows { source, mut guards, filters, mut steps, columns } = Rows::of(&groups.input, is_source)?;
        // Only a guard can ask a subquery under an OR, because no call reads its answer.
        if steps.iter().any(|step| matches!(step, Step::Join { kind: JoinType::LeftMark, .. })) {
            return None;
        }
        let simplifier = ExprSimplifier::new(
            SimplifyContext::builder().with_config_options(Arc::clone(state.config_options())).build(),
        );
        let normal = |exprs: &[Expr]| -> Option<Vec<Expr>> {
            exprs
                .iter()
                .map(|expr| Some(folded(resolved(expr, groups.input.schema(), &columns)?, &simplifier)))
                .collect()
        };
        let all_steps = guards.iter_mut().flat_map(|guard| &mut guard.0).chain(&mut steps);
        for condition in all_steps.filter_map(Step::condition_mut) {
            *condition = folded(std::mem::take(condition), &simplifier);
        }
        Some(Grouping {
            source: source.clone(),
            schema: DFSchema::try_from_qualified_schema(SOURCE, source.schema().as_arrow()).ok()?,
            guards,
            filters: filters.into_iter().map(|filter| folded(filter, &simplifier)).collect(),
            steps,
            keys: normal(&groups.group_expr)?,
            calls: normal(&groups.aggr_expr)?,
            output: Arc::clone(&groups.schema),
        })
    }

    /// The columns of the source and of all that is joined to it.
    pub fn joined_schema(&self) -> Result<DFSchema> {
        self.steps.iter().try_fold(self.schema.clone(), |schema, step| match step {
            Step::Join { other, .. } => schema.join(other.schema()),
            Step::Filter(_) => Ok(schema),
        })
    }

    /// All that keys and steps want to know of a row of the source: rows that agree in these may be grouped first.
    pub fn source_keys(&self) -> Vec<Expr> {
        let conditions = self.steps.iter().filter_map(|step| match step {
            Step::Join { condition, .. } => condition.as_ref(),
            Step::Filter(condition) => Some(condition),
        });
        let mut found = Vec::new();
        for expr in self.keys.iter().chain(conditions) {
            replaced(expr.clone(), |part| {
                let is_key = part.any_column_refs() && is_of_source(part);
                if is_key && !found.contains(part) {
                    found.push(part.clone());
                }
                is_key.then(Expr::default)
            });
        }
        found
    }
}

impl<'a> Rows<'a> {
    pub fn of(plan: &'a LogicalPlan, is_source: IsSource<'_>) -> Option<Rows<'a>> {
        if is_source(plan) {
            let columns = plan.schema().fields().iter().map(|field| source_column(field.name())).collect();
            return Some(Rows { source: plan, guards: Vec::new(), filters: Vec::new(), steps: Vec::new(), columns });
        }
        match plan {
            LogicalPlan::SubqueryAlias(alias) => Rows::of(&alias.input, is_source),
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => Rows::of(&sort.input, is_source),
            LogicalPlan::Projection(Projection { expr, input, .. }) => {
                let rows = Rows::of(input, is_source)?;
                let columns =
                    expr.iter().map(|expr| resolved(expr, input.schema(), &rows.columns)).collect::<Option<_>>()?;
                Some(Rows { columns, ..rows })
            }
            LogicalPlan::Filter(filter) => {
                let mut rows = Rows::of(&filter.input, is_source)?;
                for condition in
                    split_conjunction_owned(resolved(&filter.predicate, filter.input.schema(), &rows.columns)?)
                {
                    match condition {
                        condition if !is_of_source(&condition) => rows.steps.push(Step::Filter(condition)),
                        Expr::Between(Between { expr, negated: false, low, high }) => {
                            rows.filters.extend([expr.clone().gt_eq(*low), expr.lt_eq(*high)])
                        }
                        condition => rows.filters.push(condition),
                    }
                }
                Some(rows)
            }
            LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNothing && !join.null_aware => {
                Rows::joined(join, true, is_source).or_else(|| Rows::joined(join, false, is_source))
            }
            LogicalPlan::Extension(_) => {
                let Rows { source, mut guards, filters, steps, columns } = Rows::of(behind_barrier(plan)?, is_source)?;
                guards.push(Guard(filters.into_iter().map(Step::Filter).chain(steps).collect()));
                // A guard passes on only the source's columns.
                let is_plain = columns.iter().all(is_of_source);
                is_plain.then_some(Rows { source, guards, filters: Vec::new(), steps: Vec::new(), columns })
            }
            _ => None,
        }
    }

    fn joined(join: &'a Join, source_is_left: bool, is_source: IsSource<'_>) -> Option<Rows<'a>> {
        let (own, other, kind) = match (join.join_type, source_is_left) {
            (kind @ (JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti), true) => {
                (&join.left, &join.right, kind)
            }
            (JoinType::LeftMark, true) => (&join.left, &join.right, JoinType::LeftMark),
            (kind @ (JoinType::Inner | JoinType::Right), false) => (&join.right, &join.left, kind.swap()),
            _ => return None,
        };
        let mut rows = Rows::of(own, is_source)?;
        let name = |at: usize| numbered_name(&numbered_name(other.schema().field(at).name(), rows.steps.len()), at);
        let renamed =
            other.schema().columns().into_iter().enumerate().map(|(at, column)| Expr::Column(column).alias(name(at)));
        let renamed = Projection::try_new(renamed.collect(), Arc::clone(other)).ok()?;
        let others = (0..other.schema().fields().len()).map(|at| ident(name(at))).collect::<Vec<_>>();
        let (left, right) = if source_is_left { (&rows.columns, &others) } else { (&others, &rows.columns) };
        let mut both = [&left[..], right].concat();
        let mut conditions = Vec::new();
        for (a, b) in &join.on {
            conditions.push(resolved(a, join.left.schema(), left)?.eq(resolved(b, join.right.schema(), right)?));
        }
        if let Some(filter) = &join.filter {
            conditions.push(resolved(filter, &join.left.schema().join(join.right.schema()).ok()?, &both)?);
        }
        if kind == JoinType::LeftMark {
            if rows.source.schema().has_column_with_unqualified_name(MARK) {
                return None;
            }
            both.truncate(rows.columns.len());
            both.push(ident(mark_name(&renamed.schema)?));
        }
        rows.steps.push(Step::Join {
            other: Arc::new(LogicalPlan::Projection(renamed)),
            kind,
            condition: conjunction(conditions),
        });
        both.truncate(join.schema.fields().len());
        Some(Rows { columns: both, ..rows })
    }
}

/// The plan with the joins and conditions of a grouping. `above` says how it names what those read of the source.
pub(super) fn joined(mut plan: LogicalPlan, steps: &[Step], above: impl Fn(&Expr) -> Expr) -> Result<LogicalPlan> {
    for step in steps {
        plan = match step {
            Step::Filter(condition) => filtered(plan, vec![above(condition)])?,
            Step::Join { other, kind, condition } => LogicalPlanBuilder::from(plan)
                .join_on(LogicalPlan::clone(other), *kind, condition.iter().map(&above))?
                .build()?,
        };
        if let Step::Join { other, kind: JoinType::LeftMark, .. } = step {
            let mut columns = plan.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
            let mark = columns.pop().zip(mark_name(other.schema())).map(|(mark, name)| mark.alias(name));
            plan = projected(plan, columns.into_iter().chain(mark).collect())?;
        }
    }
    Ok(plan)
}

/// The name that the mark of a join with these rows gets, so that the marks of several joins differ.
fn mark_name(other: &DFSchema) -> Option<String> {
    Some(format!("{}_{MARK}", other.fields().first()?.name()))
}

pub(super) fn source_column(name: &str) -> Expr {
    Expr::Column(Column::new(Some(TableReference::bare(SOURCE)), name))
}

/// Whether it depends on a row of the source at most.
pub(super) fn is_of_source(expr: &Expr) -> bool {
    !has_part(expr, |part| match part {
        Expr::Column(column) => column.relation.is_none(),
        other => matches!(
            other,
            Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::OuterReferenceColumn(..)
        ),
    })
}

pub(super) fn reads_source(expr: &Expr) -> bool {
    has_part(expr, |part| matches!(part, Expr::Column(column) if column.relation.is_some()))
}

/// With its outermost parts that have a replacement replaced.
pub(super) fn replaced(expr: Expr, mut replacement: impl FnMut(&Expr) -> Option<Expr>) -> Expr {
    let replace = |part: Expr| {
        Ok(replacement(&part)
            .map_or_else(|| Transformed::no(part), |other| Transformed::new(other, true, TreeNodeRecursion::Jump)))
    };
    expr.transform_down(replace).data().expect("replacing does not fail")
}

/// With what the columns of `schema` stand for in their place.
fn resolved(expr: &Expr, schema: &DFSchema, columns: &[Expr]) -> Option<Expr> {
    let resolved = expr.clone().transform_up(|part| match part {
        Expr::Column(column) => Ok(Transformed::yes(columns[schema.index_of_column(&column)?].clone())),
        Expr::Alias(alias) => Ok(Transformed::yes(*alias.expr)),
        other => Ok(Transformed::no(other)),
    });
    let mut parts = 0..EXPRESSION_PARTS_MAX;
    resolved.data().ok().filter(|expr| !has_part(expr, |part| part.is_volatile_node() || parts.next().is_none()))
}

fn folded(expr: Expr, simplifier: &ExprSimplifier) -> Expr {
    replaced(expr, |part| {
        let is_computed = !matches!(part, Expr::Literal(..) | Expr::AggregateFunction(_));
        (is_computed && !part.any_column_refs() && is_of_source(part))
            .then(|| simplifier.simplify(part.clone()).ok())?
    })
}

pub(super) fn invalid(detail: impl Into<String>) -> DataFusionError {
    raise(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid continuous aggregate query").hint("Group the hypertable by time_bucket() with plain aggregates, and compute the rest in a view on top of the aggregate.").detail(detail))
}

pub(super) fn paired(pairs: &[(Expr, Expr)], first: &Expr) -> Option<Expr> {
    pairs.iter().find(|(own, _)| own == first).map(|(_, second)| second.clone())
}

/// The arguments and the sort keys.
pub(super) fn inputs(call: &AggregateFunction) -> impl Iterator<Item = &Expr> {
    call.params.args.iter().chain(call.params.order_by.iter().map(|key| &key.expr))
}
