//! One plan in the place of several copies that differ in their names, columns and conditions. It is built from the scans up.
//! Each function gives `None` for copies that it cannot merge.
//!
//! Invariants, after each operator
//! - A copy's rows are the merged rows that pass its reader's conditions, and each merged row belongs to some copy.
//! - A reader's conditions cannot fail, and have no subquery.

use crate::rewrites::share_subplans::sites::{is_step, source_of};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema, JoinType, TableReference};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::logical_plan::TableScanBuilder;
use datafusion::logical_expr::utils::{conjunction, disjunction, split_conjunction};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Join, LogicalPlan, SubqueryAlias, TableScan, Union, Window, build_join_schema,
};
use functions::effects::{Rewrite, may};
use lowering::lower::{numbered_name, without_numbers};
use semantics::plans::{TreeWalk, filtered, projected, replace_columns};
use std::sync::Arc;

pub(crate) struct Merged<'a> {
    /// Its operators keep columns that nobody reads.
    pub plan: LogicalPlan,
    pub readers: Vec<Reader<'a>>,
    /// The scans whose conditions have become an `OR`, which may skip no rows. Here they are without it.
    pub widened: Vec<LogicalPlan>,
}

/// How a copy's rows follow from the merged ones.
#[derive(Clone)]
pub(crate) struct Reader<'a> {
    pub copy: &'a LogicalPlan,
    /// For each column of the copy.
    pub columns: Vec<Column>,
    pub conditions: Vec<Expr>,
}

/// Gives each table and each computed column a name that nothing else in the statement has.
#[derive(Default)]
pub(crate) struct Merger {
    names_count: usize,
}

/// The nodes of one kind that the copies consist of.
macro_rules! all {
    ($kind:ident, $copies:expr) => {
        $copies
            .iter()
            .map(|copy| if let LogicalPlan::$kind(own) = copy { Some(own) } else { None })
            .collect::<Option<Vec<_>>>()?
    };
}

impl Merger {
    /// The highest filters and projections of a copy are left out if they cannot be merged. Its reader says where it ends.
    pub fn merged<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        let (mut steps, mut operators) = (vec![Vec::new(); copies.len()], copies.to_vec());
        for (steps, operator) in steps.iter_mut().zip(&mut operators) {
            while is_step(operator) {
                let step: &'a LogicalPlan = operator;
                steps.push(step);
                *operator = step.inputs()[0];
            }
        }
        let mut merged = self.operator(&operators)?;
        merged.readers.iter_mut().zip(&operators).for_each(|(reader, operator)| reader.copy = *operator);
        let is_filter = |step: &LogicalPlan| matches!(step, LogicalPlan::Filter(_));
        while steps.iter().any(|steps| !steps.is_empty()) {
            // Filters wait for each other, so that a common condition is seen as one.
            let precedes_filter =
                |steps: &[&LogicalPlan]| steps.iter().rev().position(|step| is_filter(step)).map(|at| at > 0);
            let next = steps.iter().map(|steps| precedes_filter(steps)).max().flatten();
            let taken = steps.iter_mut().map(|steps| if precedes_filter(steps) == next { steps.pop() } else { None });
            let taken = taken.collect::<Vec<_>>();
            let higher = if next == Some(false) { filters(&merged, &taken) } else { self.projections(&merged, &taken) };
            let Some((plan, readers)) = higher else {
                // A scan gives more rows than its estimate, which counts on the filter.
                return (next.is_none() || !matches!(operators[0], LogicalPlan::TableScan(_))).then_some(merged);
            };
            (merged.plan, merged.readers) = (plan, readers);
        }
        Some(merged)
    }

    /// The whole input at one position of each operator.
    fn input<'a>(&mut self, operators: &[&'a LogicalPlan], at: usize) -> Option<Merged<'a>> {
        let copies = operators.iter().map(|operator| operator.inputs().get(at).copied()).collect::<Option<Vec<_>>>()?;
        let merged = self.merged(&copies)?;
        merged.readers.iter().zip(copies).all(|(reader, copy)| std::ptr::eq(reader.copy, copy)).then_some(merged)
    }

    fn operator<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        match copies[0] {
            LogicalPlan::TableScan(_) => self.scans(copies),
            LogicalPlan::Join(_) => self.joins(copies),
            LogicalPlan::Aggregate(_) => self.aggregates(copies),
            LogicalPlan::Window(_) => self.windows(copies),
            LogicalPlan::Union(_) => self.unions(copies),
            LogicalPlan::Values(_) => {
                let values = Arc::new(same(copies.iter().copied().map(Some))?.clone());
                let plan = SubqueryAlias::try_new(values, TableReference::bare(self.name("values"))).ok()?;
                let readers = copies.iter().map(|copy| Reader::new(copy, plan.schema.columns())).collect();
                Some(Merged { plan: LogicalPlan::SubqueryAlias(plan), readers, widened: Vec::new() })
            }
            // A barrier.
            _ => {
                let input = self.input(copies, 0)?;
                let plan =
                    same(copies.iter().map(|copy| copy.with_new_exprs(Vec::new(), vec![input.plan.clone()]).ok()))?;
                Some(Merged { plan, ..input })
            }
        }
    }

    /// The conditions of a scan only let it skip rows. A filter above has them too.
    fn scans<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        let scans = all!(TableScan, copies);
        same(scans.iter().map(|scan| Some(source_of(scan))))?;
        let all = || (0..scans[0].source.schema().fields().len()).collect::<Vec<_>>();
        let mut projection = distinct(scans.iter().flat_map(|scan| scan.projection.clone().unwrap_or_else(all)));
        projection.sort_unstable();
        let conditions = scans.iter().map(|scan| scan.filters.iter().cloned().map(unnormalize_col).collect());
        let (common, own) = factored(conditions.collect());
        let name = TableReference::bare(self.name(scans[0].table_name.table()));
        let scan = TableScanBuilder::new(name.clone(), Arc::clone(&scans[0].source));
        let mut scan: TableScan = scan.with_projection(Some(projection)).with_filters(common).build().ok()?;
        let either = any_of(own.iter());
        let widened = either.iter().map(|_| LogicalPlan::TableScan(scan.clone())).collect();
        scan.filters.extend(either);
        let columns = |copy: &LogicalPlan| {
            copy.schema().columns().iter().map(|column| column.with_relation(name.clone())).collect()
        };
        let readers = copies.iter().map(|copy| Reader::new(copy, columns(copy))).collect();
        Some(Merged { plan: LogicalPlan::TableScan(scan), readers, widened })
    }

    /// `steps` has the next projection or alias of each copy that takes one now.
    fn projections<'a>(
        &mut self,
        input: &Merged<'a>,
        steps: &[Option<&'a LogicalPlan>],
    ) -> Option<(LogicalPlan, Vec<Reader<'a>>)> {
        let lists = input.readers.iter().zip(steps).map(|(reader, step)| match step {
            Some(LogicalPlan::Projection(own)) => reader.all_mapped(&own.expr),
            _ => Some(reader.columns.iter().cloned().map(Expr::Column).collect()),
        });
        let (lists, mut readers, mut outputs) =
            (lists.collect::<Option<Vec<_>>>()?, input.readers.clone(), Outputs::default());
        for ((reader, step), list) in readers.iter_mut().zip(steps).zip(&lists) {
            reader.copy = step.unwrap_or(reader.copy);
            reader.columns = outputs.add(list, reader.copy.schema(), 0, self);
        }
        let schema = input.plan.schema();
        if !outputs.computed().all(|expr| is_harmless(expr, schema) || input.may_compute(expr, &lists)) {
            return None;
        }
        if outputs.computed().next().is_none() {
            return Some((input.plan.clone(), readers));
        }
        let computed = outputs.exprs().into_iter().filter(|expr| expr.try_as_col().is_none());
        let exprs = schema.columns().into_iter().map(Expr::Column).chain(computed).collect();
        Some((projected(input.plan.clone(), exprs).ok()?, readers))
    }

    fn joins<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        use JoinType::{Full, Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
        let joins = all!(Join, copies);
        let (kind, ..) = same(
            joins.iter().map(|own| Some((own.join_type, own.null_equality, own.null_aware, own.null_aware_value_keys))),
        )?;
        let (left, right) = (self.input(copies, 0)?, self.input(copies, 1)?);
        let sides = || left.readers.iter().zip(&right.readers);
        let (on, filter) = same(joins.iter().zip(sides()).map(|(join, (left, right))| {
            let on = join.on.iter().map(|(own, other)| Some((mapped(own, &[left])?, mapped(other, &[right])?)));
            let filter = join.filter.iter().map(|filter| mapped(filter, &[left, right]));
            Some((on.collect::<Option<Vec<_>>>()?, filter.collect::<Option<Vec<_>>>()?))
        }))?;
        // A further row on one side must not change what becomes of a row on the other.
        let is_sound = match (left.has_conditions(), right.has_conditions()) {
            (false, false) => true,
            (true, false) => matches!(kind, Inner | Left | LeftSemi | LeftAnti | LeftMark),
            (false, true) => matches!(kind, Inner | Right | RightSemi | RightAnti | RightMark),
            (true, true) => kind == Inner,
        };
        let both = left.plan.schema().join(right.plan.schema()).ok().filter(|_| is_sound)?;
        if (left.has_conditions() || right.has_conditions())
            && !filter.iter().all(|filter| may(Rewrite::Move, filter, &both))
        {
            return None;
        }
        let schema = Arc::new(build_join_schema(left.plan.schema(), right.plan.schema(), &kind).ok()?);
        let mark = schema.columns().pop().filter(|_| matches!(kind, LeftMark | RightMark));
        let readers = sides().map(|(left, right)| {
            let columns = match kind {
                Inner | Left | Right | Full => [&left.columns[..], &right.columns[..]],
                LeftSemi | LeftAnti | LeftMark => [&left.columns[..], mark.as_slice()],
                RightSemi | RightAnti | RightMark => [&right.columns[..], mark.as_slice()],
            };
            Reader {
                copy: left.copy,
                columns: columns.concat(),
                conditions: [&left.conditions[..], &right.conditions[..]].concat(),
            }
        });
        let readers = readers.collect::<Vec<_>>();
        let either = any_of(readers.iter().map(|reader| &reader.conditions))
            .filter(|_| left.has_conditions() && right.has_conditions());
        let filter = conjunction(filter.into_iter().chain(either));
        let join =
            Join { left: Arc::new(left.plan), right: Arc::new(right.plan), on, filter, schema, ..joins[0].clone() };
        Some(Merged { plan: LogicalPlan::Join(join), readers, widened: [left.widened, right.widened].concat() })
    }

    fn aggregates<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        let (aggregates, input) = (all!(Aggregate, copies), self.input(copies, 0)?);
        let pairs = || aggregates.iter().zip(&input.readers);
        let key_list = same(pairs().map(|(own, reader)| reader.all_mapped(&own.group_expr)))?;
        let lists = pairs().map(|(own, reader)| reader.all_mapped(&own.aggr_expr)).collect::<Option<Vec<_>>>()?;
        if key_list.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
            || (key_list.is_empty() && input.has_conditions())
        {
            return None;
        }
        let (mut keys, mut calls, mut readers) = (Outputs::default(), Outputs::default(), Vec::new());
        for ((own, reader), list) in pairs().zip(&lists) {
            let columns =
                [keys.add(&key_list, &own.schema, 0, self), calls.add(list, &own.schema, key_list.len(), self)];
            let conditions = reader.conditions.iter().map(|condition| keys.over_groups(condition, input.plan.schema()));
            readers.push(Reader {
                copy: reader.copy,
                columns: columns.concat(),
                conditions: conditions.collect::<Option<_>>()?,
            });
        }
        // Any aggregate may fail, if only by an overflow.
        calls.computed().all(|call| input.may_compute(call, &lists)).then_some(())?;
        let plan = Aggregate::try_new(Arc::new(input.plan), keys.exprs(), calls.exprs()).ok()?;
        Some(Merged { plan: LogicalPlan::Aggregate(plan), readers, widened: input.widened })
    }

    fn windows<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        let (windows, mut input) =
            (all!(Window, copies), self.input(copies, 0).filter(|input| !input.has_conditions())?);
        let list = same(windows.iter().zip(&input.readers).map(|(own, reader)| reader.all_mapped(&own.window_expr)))?;
        let mut calls = Outputs::default();
        let columns = calls.add(&list, &windows[0].schema, input.readers[0].columns.len(), self);
        input.readers.iter_mut().for_each(|reader| reader.columns.extend_from_slice(&columns));
        input.plan = LogicalPlan::Window(Window::try_new(calls.exprs(), Arc::new(input.plan)).ok()?);
        Some(input)
    }

    fn unions<'a>(&mut self, copies: &[&'a LogicalPlan]) -> Option<Merged<'a>> {
        let count = same(all!(Union, copies).iter().map(|union| Some(union.inputs.len())))?;
        let inputs = (0..count).map(|at| self.input(copies, at).filter(|input| !input.has_conditions()));
        let inputs = inputs.collect::<Option<Vec<_>>>()?;
        // Each column of the result with its source in each input.
        let (mut outputs, mut readers) = (Vec::<(Vec<&Column>, String)>::new(), Vec::new());
        for (number, copy) in copies.iter().enumerate() {
            let mut columns = Vec::new();
            for (at, field) in copy.schema().fields().iter().enumerate() {
                let sources =
                    inputs.iter().map(|input| input.readers[number].columns.get(at)).collect::<Option<Vec<_>>>()?;
                let known = outputs.iter().position(|(known, _)| *known == sources).unwrap_or(outputs.len());
                if known == outputs.len() {
                    outputs.push((sources, self.name(field.name())));
                }
                columns.push(Column::new_unqualified(&outputs[known].1));
            }
            readers.push(Reader::new(copy, columns));
        }
        let plans = inputs.iter().enumerate().map(|(at, input)| {
            let exprs = outputs.iter().map(|(sources, name)| Expr::Column(sources[at].clone()).alias(name));
            projected(input.plan.clone(), exprs.collect()).ok().map(Arc::new)
        });
        let plan = LogicalPlan::Union(Union::try_new(plans.collect::<Option<_>>()?).ok()?);
        Some(Merged { plan, readers, widened: inputs.iter().flat_map(|input| input.widened.clone()).collect() })
    }

    /// No name that lowering makes has the number 0 and then another.
    fn name(&mut self, name: &str) -> String {
        self.names_count += 1;
        numbered_name(&numbered_name(&without_numbers(name), 0), self.names_count)
    }
}

/// `steps` has the next filter of each copy that has one. Conditions that can fail must be the same in all, and come last.
fn filters<'a>(input: &Merged<'a>, steps: &[Option<&'a LogicalPlan>]) -> Option<(LogicalPlan, Vec<Reader<'a>>)> {
    let (mut readers, mut harmless, mut others) = (input.readers.clone(), Vec::new(), Vec::new());
    for (reader, step) in readers.iter_mut().zip(steps) {
        let conditions = match step {
            Some(LogicalPlan::Filter(filter)) => reader.all_mapped(split_conjunction(&filter.predicate))?,
            _ => Vec::new(),
        };
        let (first, last) = conditions.into_iter().partition::<Vec<_>, _>(|it| is_harmless(it, input.plan.schema()));
        harmless.push(first);
        others.push(Some(last));
        reader.copy = step.unwrap_or(reader.copy);
    }
    let (mut conditions, own) = factored(harmless);
    if own.iter().any(|own| !own.is_empty()) {
        readers.iter_mut().zip(own).for_each(|(reader, own)| reader.conditions.extend(own));
        conditions.extend(any_of(readers.iter().map(|reader| &reader.conditions)));
    }
    conditions.extend(same(others.into_iter())?);
    Some((filtered(input.plan.clone(), conditions).ok()?, readers))
}

impl Merged<'_> {
    /// Those that any reader needs, in the order of the plan.
    pub fn used_columns(&self) -> Vec<Column> {
        let needs = |reader: &Reader<'_>, column: &Column| {
            reader.columns.contains(column) || reader.conditions.iter().any(|it| it.column_refs().contains(column))
        };
        let all = self.plan.schema().columns().into_iter();
        all.filter(|column| self.readers.iter().any(|reader| needs(reader, column))).collect()
    }

    fn has_conditions(&self) -> bool {
        self.readers.iter().any(|reader| !reader.conditions.is_empty())
    }

    /// Whether each row belongs to a copy that computes `expr` for it. `lists` has the expressions of each copy.
    fn may_compute(&self, expr: &Expr, lists: &[Vec<Expr>]) -> bool {
        let has_all_rows =
            |(reader, list): (&Reader<'_>, &Vec<Expr>)| reader.conditions.is_empty() && list.contains(expr);
        // The subquery of one copy may be another copy.
        lists.iter().all(|list| list.contains(expr))
            || (!expr.contains_scalar_subquery() && self.readers.iter().zip(lists).any(has_all_rows))
    }
}

impl<'a> Reader<'a> {
    pub fn new(copy: &'a LogicalPlan, columns: Vec<Column>) -> Reader<'a> {
        Reader { copy, columns, conditions: Vec::new() }
    }

    fn all_mapped<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Option<Vec<Expr>> {
        exprs.into_iter().map(|expr| mapped(expr, &[self])).collect()
    }
}

/// An expression over the copies of `inputs` as one over the merged plans, without its names.
fn mapped(expr: &Expr, inputs: &[&Reader<'_>]) -> Option<Expr> {
    let mut is_known = true;
    let mapped = replace_columns(expr.clone().unalias_nested().data, |column| {
        let found =
            inputs.iter().find_map(|input| input.columns.get(input.copy.schema().maybe_index_of_column(column)?));
        is_known &= found.is_some();
        Ok(Expr::Column(found.unwrap_or(column).clone()))
    });
    mapped.ok().filter(|_| is_known)
}

/// The different expressions of a merged operator, and their columns.
#[derive(Default)]
struct Outputs(Vec<(Expr, Column)>);

impl Outputs {
    /// The columns for the `exprs` of one copy, which begin at `start` in its `schema`.
    fn add(&mut self, exprs: &[Expr], schema: &DFSchema, start: usize, merger: &mut Merger) -> Vec<Column> {
        let columns = exprs.iter().zip(schema.fields().iter().skip(start)).map(|(expr, field)| {
            if let Some((_, column)) = self.0.iter().find(|(known, _)| known == expr) {
                return column.clone();
            }
            let column =
                expr.try_as_col().cloned().unwrap_or_else(|| Column::new_unqualified(merger.name(field.name())));
            self.0.push((expr.clone(), column.clone()));
            column
        });
        columns.collect()
    }

    fn computed(&self) -> impl Iterator<Item = &Expr> {
        self.0.iter().map(|(expr, _)| expr).filter(|expr| expr.try_as_col().is_none())
    }

    fn exprs(&self) -> Vec<Expr> {
        let named = |(expr, column): &(Expr, Column)| match expr.clone() {
            Expr::Alias(alias) => alias.expr.alias_with_metadata(&column.name, alias.metadata),
            expr @ Expr::Column(_) => expr,
            expr => expr.alias(&column.name),
        };
        self.0.iter().map(named).collect()
    }

    /// A condition on rows as one on the groups of these keys. `None` if it may tell the rows of a group apart, as those with 0 and -0.
    fn over_groups(&self, condition: &Expr, rows: &DFSchema) -> Option<Expr> {
        let is_exact = |key: &Expr| key.get_type(rows).is_ok_and(|ty| !ty.is_floating() && !ty.is_nested());
        let keys = || self.0.iter().filter(|(key, _)| is_exact(key));
        let replaced = condition.clone().transform_down(|part| {
            let key = keys().find(|(key, _)| *key == part);
            Ok(key.map_or(Transformed::no(part), |(_, column)| Transformed::yes(Expr::Column(column.clone()))))
        });
        replaced
            .data()
            .ok()
            .filter(|it| it.column_refs().into_iter().all(|read| keys().any(|(_, column)| column == read)))
    }
}

/// Whether it may be computed for the rows of other copies.
fn is_harmless(expr: &Expr, schema: &DFSchema) -> bool {
    may(Rewrite::Move, expr, schema) && !expr.contains_scalar_subquery()
}

/// The conditions that all lists have, and the rest of each.
fn factored(mut lists: Vec<Vec<Expr>>) -> (Vec<Expr>, Vec<Vec<Expr>>) {
    let common = lists[0].iter().filter(|it| lists.iter().all(|list| list.contains(it))).cloned().collect::<Vec<_>>();
    lists.iter_mut().for_each(|list| list.retain(|it| !common.contains(it)));
    (common, lists)
}

/// What holds if all conditions of any list do. `None` if that is always.
fn any_of<'e>(lists: impl Iterator<Item = &'e Vec<Expr>>) -> Option<Expr> {
    disjunction(distinct(lists.map(|list| conjunction(list.iter().cloned())).collect::<Option<Vec<_>>>()?))
}

fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for item in items {
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept
}

/// The value that all copies have.
fn same<T: PartialEq>(mut values: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = values.next()??;
    values.all(|value| value.as_ref() == Some(&first)).then_some(first)
}
