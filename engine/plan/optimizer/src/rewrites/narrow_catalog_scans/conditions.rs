//! The expressions of one operator: where their values come from, and which clauses follow if one is true.

use crate::rewrites::narrow_catalog_scans::graph::{Clause, Form, Graph, Place, Source, SourceId, Test};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, ScalarUDF, ident, when};
use exec::parameter::placeholder::is_parameter;
use functions::ScalarKind;
use functions::scalar::Function;
use semantics::host::HostFunction;
use semantics::plans::TreeWalk;
use semantics::registry::FUNCTIONS;
use std::sync::Arc;
use tree::stack::with_large_stack;

/// An OR multiplies the clauses of its sides. Leaving some out is always right.
const CLAUSES_OF_OR_MAX: usize = 16;

/// What is known of a column or an expression.
#[derive(Clone, Default)]
pub(crate) struct Origin {
    pub values: Option<SourceId>,
    /// If a scan leaves out the rows with some value at one of these, the only effect here is that rows with that value are missing.
    pub places: Vec<Place>,
}

/// What the expressions of an operator can read.
#[derive(Clone, Copy)]
pub(crate) struct Operands<'a> {
    pub inputs: &'a [(&'a DFSchema, Vec<Origin>)],
    pub subqueries: &'a [(Arc<LogicalPlan>, Origin)],
}

impl<'a> Operands<'a> {
    pub fn origin(self, expr: &Expr, graph: &mut Graph) -> Origin {
        let values = match expr {
            Expr::Alias(alias) => return self.origin(&alias.expr, graph),
            Expr::ScalarFunction(call) if ScalarKind::of(&call.func) == ScalarKind::ColumnType => {
                return self.origin(&call.args[0], graph);
            }
            Expr::Cast(cast)
                if let Some((field, origin)) = self.operand(&cast.expr)
                    && keeps_values(field.data_type(), cast.field.data_type()) =>
            {
                return origin.clone();
            }
            _ if let Some((_, origin)) = self.operand(expr) => return origin.clone(),
            Expr::Literal(value, _) => Some(Source::Constant(value.clone())),
            _ => self.computed(expr),
        };
        let places = match expr {
            Expr::ScalarFunction(call) if let Some(form) = form_of(kind_of(&call.func), &call.args) => {
                let plain =
                    self.origin(&call.args[0], graph).places.into_iter().filter(|place| place.form == Form::Plain);
                plain.map(|place| Place { form, ..place }).collect()
            }
            _ => Vec::new(),
        };
        Origin { values: values.map(|source| graph.add(source)), places }
    }

    /// The values of any of the expressions.
    pub fn union<'e>(self, exprs: impl IntoIterator<Item = &'e Expr>, graph: &mut Graph) -> Option<SourceId> {
        let parts = exprs.into_iter().map(|expr| self.origin(expr, graph).values).collect::<Option<_>>()?;
        Some(graph.add(Source::Union(parts)))
    }

    /// What holds for each row for which `condition` is true.
    pub fn clauses(self, condition: &Expr, graph: &mut Graph) -> Vec<Clause> {
        let (operand, test) = match condition {
            Expr::Alias(alias) => return self.clauses(&alias.expr, graph),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                let [left, right] = [left, right].map(|side| with_large_stack(|| self.clauses(side, graph)));
                return if *op == Operator::And {
                    left.into_iter().chain(right).collect()
                } else {
                    either(&left, &right)
                };
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
                return equal(&self.origin(left, graph), &self.origin(right, graph));
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
                let branches = results.map(|result| with_large_stack(|| self.clauses(result, graph)));
                return branches.reduce(|left, right| either(&left, &right)).unwrap_or_default();
            }
            Expr::InList(list) if !list.negated => (&*list.expr, self.union(&list.list, graph).map(Test::Among)),
            Expr::Like(like) if !like.negated && !like.case_insensitive && like.escape_char.is_none() => {
                (&*like.expr, self.origin(&like.pattern, graph).values.map(Test::Like))
            }
            Expr::ScalarFunction(call) => match (kind_of(&call.func), &call.args[..]) {
                (ScalarKind::RegexpIsMatch, [text, regex]) => (text, self.origin(regex, graph).values.map(Test::Regex)),
                (ScalarKind::PgTableIsVisible, [oid]) => (oid, Some(Test::Visible)),
                (ScalarKind::CompareAny, [value, array, operator]) if text_of(operator) == Some("=") => {
                    let arrays = self.origin(array, graph).values;
                    (value, arrays.map(|arrays| Test::Among(graph.add(Source::Elements(arrays)))))
                }
                _ => (condition, None),
            },
            _ => (condition, None),
        };
        let tried = if matches!(test, Some(Test::Among(_))) { None } else { self.tried(condition, graph) };
        let tested = test.map(|test| passing(&self.origin(operand, graph), Some(test)));
        tested.into_iter().chain(tried).flatten().collect()
    }

    /// Any condition on a single column of names can be tried on each name that the column may have.
    fn tried(self, condition: &Expr, graph: &mut Graph) -> Option<Vec<Clause>> {
        let column = Expr::Column(condition.column_refs().into_iter().next()?.clone());
        let (_, origin) = self.operand(&column).filter(|(field, _)| field.data_type().is_string())?;
        let Source::Computed(expr, inputs) = self.computed(&when(condition.clone(), column).end().ok()?)? else {
            return None;
        };
        let [(field, _)] = &inputs[..] else { return None };
        let clauses = origin.places.iter().map(|place| {
            let names = graph.add(Source::Possible(*place));
            let passed = graph.add(Source::Computed(expr.clone(), vec![(Arc::clone(field), names)]));
            Clause { scan: place.scan, tests: vec![(place.position, Test::AmongPossible(passed))] }
        });
        origin.places.iter().all(|place| place.form == Form::Plain).then(|| clauses.collect())
    }

    /// A column, or the result of a subquery.
    fn operand(self, expr: &Expr) -> Option<(FieldRef, &'a Origin)> {
        match expr {
            Expr::Column(column) => {
                let mut found = self.inputs.iter().filter_map(|(schema, origins)| {
                    let at = schema.maybe_index_of_column(column)?;
                    Some((Arc::clone(schema.field(at)), &origins[at]))
                });
                found.next().filter(|_| found.next().is_none())
            }
            Expr::ScalarSubquery(own) => {
                let (plan, origin) = self.subqueries.iter().find(|(plan, _)| Arc::ptr_eq(plan, &own.subquery))?;
                Some((Arc::clone(plan.schema().field(0)), origin))
            }
            // The origin of an outcome is that of the value in it.
            Expr::ScalarFunction(call) if ScalarKind::of(&call.func) == ScalarKind::SubqueryOutcome => {
                Some((expr.to_field(&DFSchema::empty()).ok()?.1, self.operand(&call.args[0])?.1))
            }
            _ => None,
        }
    }

    fn computed(self, expr: &Expr) -> Option<Source> {
        let (mut operands, mut inputs, mut is_known) = (Vec::new(), Vec::new(), true);
        let renamed = expr.clone().transform_down(|part| {
            let Some((field, Origin { values: Some(values), .. })) = self.operand(&part) else {
                is_known &= match &part {
                    Expr::Column(_) | Expr::ScalarSubquery(_) => false,
                    Expr::ScalarFunction(call) => {
                        is_parameter(&part) || (is_built_in(&call.func) && !part.is_volatile_node())
                    }
                    _ => true,
                };
                return Ok(Transformed::no(part));
            };
            let number = operands.iter().position(|known| *known == part).unwrap_or(operands.len());
            if number == operands.len() {
                let field = field.as_ref().clone().with_name(number.to_string()).with_nullable(true);
                inputs.push((Arc::new(field), *values));
                operands.push(part);
            }
            Ok(Transformed::new(ident(number.to_string()), true, TreeNodeRecursion::Jump))
        });
        is_known.then_some(Source::Computed(renamed.ok()?.data, inputs))
    }
}

/// The clauses of `left = right`.
pub(crate) fn equal(left: &Origin, right: &Origin) -> Vec<Clause> {
    [passing(left, right.values.map(Test::Among)), passing(right, left.values.map(Test::Among))].concat()
}

/// The clauses of `value NOT IN (SELECT listed …)`. Without NULLs on either side, only the listed rows that equal a value matter.
pub(crate) fn not_in(value: &Origin, listed: &Origin, graph: &mut Graph) -> Vec<Clause> {
    let clauses = listed.places.iter().flat_map(|place| {
        let values = value.values.map(|values| graph.add(Source::WithoutNulls(values, *place)));
        passing(&Origin { values: None, places: vec![*place] }, values.map(Test::Among))
    });
    clauses.collect()
}

/// As [`ScalarKind::of`], but it also knows the functions that the coordinator computes from the catalog.
fn kind_of(function: &ScalarUDF) -> ScalarKind {
    HostFunction::of(function).map_or_else(|| ScalarKind::of(function), HostFunction::kind)
}

fn form_of(function: ScalarKind, args: &[Expr]) -> Option<Form> {
    match (function, args) {
        (ScalarKind::QuoteIdent, _) => Some(Form::Quoted),
        (ScalarKind::ObjectName, [_, Expr::Literal(ScalarValue::UInt32(ty), _)]) => ty.map(Form::Printed),
        _ => None,
    }
}

fn passing(operand: &Origin, test: Option<Test>) -> Vec<Clause> {
    let clause = |place: &Place| {
        let test = match (test.clone()?, place.form) {
            (test, Form::Plain) => test,
            (Test::Among(names), Form::Quoted) => Test::Quoted(names),
            (Test::Among(names), Form::Printed(ty)) => Test::Printed(ty, names),
            _ => return None,
        };
        Some(Clause { scan: place.scan, tests: vec![(place.position, test)] })
    };
    operand.places.iter().filter_map(clause).collect()
}

/// The clauses of an OR. One about a column is paired with another about that column, if there is one.
fn either(left: &[Clause], right: &[Clause]) -> Vec<Clause> {
    let paired = left.iter().flat_map(|own| {
        let others = right.iter().filter(move |other| other.scan == own.scan);
        let is_alike = move |other: &Clause| other.tests[0].0 == own.tests[0].0;
        let has_alike = others.clone().any(is_alike);
        let partners = others.filter(move |other| !has_alike || is_alike(other));
        partners.map(move |other| Clause { scan: own.scan, tests: [&own.tests[..], &other.tests[..]].concat() })
    });
    paired.take(CLAUSES_OF_OR_MAX).collect()
}

fn keeps_values(from: &DataType, to: &DataType) -> bool {
    (from.is_integer() && to.is_integer()) || (from.is_string() && to.is_string())
}

/// A user's function is never computed in advance, and may have the name of a built-in one.
fn is_built_in(function: &ScalarUDF) -> bool {
    function.inner().is::<Function>()
        || HostFunction::of(function).is_some_and(|own| !own.needs_session())
        || FUNCTIONS.scalar(function.name()).is_some_and(|known| **known == *function)
}

fn text_of(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}
