//! Literals that SQL leaves untyped take the type of what they stand beside, before DataFusion looks for common types:
//! in BETWEEN, IN, CASE and COALESCE, which are not planned as operators.

use super::array_types;
use super::comparison::{own_text, padded, read_as};
use super::equality::{equality_key_of, key_function, keyed};
use super::numerics::{Arithmetic, Purpose, arithmetic, numeric_arguments, numeric_operand, united};
use super::operands::{give_type, is_unknown, operand_type};
use super::reals;
use super::rewrite::output_name;
use super::times;
use super::unions::unite;
use crate::PgType;
use crate::functions::call;
use crate::functions::floats;
use crate::functions::scalar::cast_to;
use crate::functions::types::{Class, NUMERIC, class, is_exact, wider_integer};
use arrow::datatypes::DataType;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{Between, Case, InList, Like, ScalarFunction};
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, TypeSignature, Union};
use datafusion::optimizer::AnalyzerRule;

#[derive(Debug)]
pub struct UntypedLiterals;

impl AnalyzerRule for UntypedLiterals {
    fn name(&self) -> &str {
        "untyped_literals"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        let mut changed = false;
        let typed = plan.transform_up_with_subqueries(|plan| {
            let typed = match plan {
                LogicalPlan::Union(union) => unite(union)?,
                plan => node(plan)?.transform_data(array_types::aggregated)?,
            };
            // The types below may be others now.
            let above = changed && !typed.transformed;
            changed |= typed.transformed;
            Ok(match typed.data {
                LogicalPlan::Union(union) if above => {
                    Transformed::yes(LogicalPlan::Union(Union::try_new_with_loose_types(union.inputs)?))
                }
                plan if above => Transformed::yes(plan.recompute_schema()?),
                plan => Transformed::new_transformed(plan, typed.transformed),
            })
        })?;
        Ok(typed.data)
    }
}

fn node(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Limit(_) = plan {
        return Ok(Transformed::no(plan));
    }
    let mut schema = merge_schema(&plan.inputs());
    if let LogicalPlan::TableScan(scan) = &plan {
        schema.merge(&DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?);
    }
    let names = NamePreserver::new(&plan);
    let rewritten = plan.map_expressions(|expr| {
        let name = names.save(&expr);
        let typed = expr.transform_up(|expr| give_types(expr, &schema))?;
        Ok(typed.update_data(|expr| name.restore(expr)))
    })?;
    match rewritten.transformed {
        true => Ok(Transformed::yes(rewritten.data.recompute_schema()?)),
        false => Ok(rewritten),
    }
}

/// The same for one expression that is an operand, whose type is wanted before the plan is complete. The planner asks about
/// calls, but not about CASE.
pub fn settled(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    match &expr {
        Expr::Case(_) => Ok(expr.transform_up(|expr| give_types(expr, schema))?.data),
        _ => Ok(expr),
    }
}

/// `nullif` of values that are compared by a key, or have to be brought to one type first: it compares them so, and gives the
/// first as it was.
pub fn nullif(args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    let [first, second] = args else { return Ok(None) };
    let has_key = args.iter().any(|arg| equality_key_of(arg, schema).is_some());
    if has_numeric(args, schema) || (has_key && !is_unknown(first)) {
        let equal = all_comparable(args.to_vec(), schema).into_iter().reduce(Expr::eq);
        let equal = Box::new(equal.expect("there are two arguments"));
        let null = Box::new(Expr::Literal(ScalarValue::Null, None));
        let else_expr = Some(Box::new(first.clone()));
        return Ok(Some(Expr::Case(Case { expr: None, when_then_expr: vec![(equal, null)], else_expr })));
    }
    match is_unknown(first) || is_unknown(second) {
        true => Ok(None),
        false => times::nullif(first.clone(), second.clone(), schema),
    }
}

/// The functions that PostgreSQL resolves as it resolves CASE: one type for all arguments.
pub const UNIFORM: &[&str] = &["coalesce", "greatest", "least", "nullif"];

fn give_types(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let typed = match expr {
        Expr::Between(Between { expr, negated, low, high }) => {
            let [expr, low, high] = comparable([*expr, *low, *high], schema);
            Expr::Between(Between { expr: Box::new(expr), negated, low: Box::new(low), high: Box::new(high) })
        }
        Expr::InList(InList { expr, list, negated }) => {
            let mut exprs = reals::in_list(&expr, list, schema);
            exprs.push(*expr);
            let mut list = all_comparable(exprs, schema);
            let expr = list.pop().expect("the operand was put last");
            Expr::InList(InList { expr: Box::new(expr), list, negated })
        }
        Expr::Case(Case { expr, when_then_expr, else_expr }) => {
            let (whens, mut thens): (Vec<Expr>, Vec<Expr>) =
                when_then_expr.into_iter().map(|(when, then)| (*when, *then)).unzip();
            let has_else = else_expr.is_some();
            thens.extend(else_expr.map(|expr| *expr));
            let mut thens = unified(thens, schema);
            let own = thens.iter().find_map(|then| own_text(then, schema)).filter(|ty| key_function(ty).is_some());
            let else_expr = if has_else { thens.pop().map(Box::new) } else { None };
            // With an operand the WHENs are values that it is compared with.
            let (expr, whens) = match expr {
                None => (None, whens),
                Some(operand) => {
                    let mut exprs = whens;
                    exprs.push(*operand);
                    let mut whens = all_comparable(exprs, schema);
                    (whens.pop().map(Box::new), whens)
                }
            };
            let when_then_expr =
                whens.into_iter().zip(thens).map(|(when, then)| (Box::new(when), Box::new(then))).collect();
            let case = Expr::Case(Case { expr, when_then_expr, else_expr });
            // CASE forgets what its text was, and with it how it is sorted.
            own.iter().fold(case, read_as)
        }
        Expr::ScalarFunction(call) if UNIFORM.contains(&call.func.name()) => {
            if call.func.name() == "nullif"
                && let Some(nullif) = nullif(&call.args, schema)?
            {
                return Ok(Transformed::yes(nullif));
            }
            let args = unified(call.args, schema);
            Expr::ScalarFunction(ScalarFunction::new_udf(call.func, args))
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::IsDistinctFrom | Operator::IsNotDistinctFrom),
            right,
        }) => {
            let [left, right] = comparable([*left, *right], schema);
            Expr::BinaryExpr(BinaryExpr { left: Box::new(left), op, right: Box::new(right) })
        }
        // A UNION below, or another change of type, has made computed numerics of decimals.
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() || is_arithmetic(op) => {
            let types = [left.get_type(schema), right.get_type(schema)];
            let known = |ty: &Result<DataType>| ty.as_ref().is_ok_and(is_exact);
            if !types.iter().all(known) || !types.iter().flatten().any(|ty| *ty == NUMERIC) {
                return Ok(Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })));
            }
            if is_arithmetic(op)
                && let [Ok(left_type), Ok(right_type)] = &types
                && let Arithmetic::Numeric(function) = arithmetic(op, left_type, right_type)
            {
                return Ok(Transformed::yes(call(function, vec![*left, *right])));
            }
            let [left, right] = comparable([*left, *right], schema);
            Expr::BinaryExpr(BinaryExpr { left: Box::new(left), op, right: Box::new(right) })
        }
        Expr::Negative(value) if value.get_type(schema).is_ok_and(|ty| ty == NUMERIC) => {
            call("numeric_neg", vec![*value])
        }
        Expr::Like(like) => match own_like(like, schema) {
            Ok(expr) => expr,
            Err(like) => return Ok(Transformed::no(Expr::Like(like))),
        },
        Expr::WindowFunction(mut window) if matches!(window.fun.name(), "lag" | "lead") => {
            let args = &mut window.params.args;
            if let Some(offset) = args.get_mut(1).filter(|offset| is_unknown(offset)) {
                *offset = give_type(std::mem::take(offset), &DataType::Int32);
            }
            // The value that stands for a missing row decides the type too.
            if let [value, _, default] = args.as_mut_slice() {
                [*value, *default] = in_one_type([std::mem::take(value), std::mem::take(default)], schema);
            }
            Expr::WindowFunction(window)
        }
        Expr::ScalarFunction(call) if call.func.name() == "pg_typeof" && call.args.iter().all(is_unknown) => {
            let field = PgType::Regtype.field("", false);
            let metadata = FieldMetadata::from(field.metadata().clone());
            Expr::Literal(ScalarValue::from(PgType::Unknown.to_string()), Some(metadata))
        }
        Expr::ScalarFunction(call) if call.func.name() == "make_array" && has_computed(&call.args, schema) => {
            let args = unified(call.args, schema);
            Expr::ScalarFunction(ScalarFunction::new_udf(call.func, args))
        }
        Expr::ScalarFunction(mut call) if call.func.signature().type_signature == TypeSignature::UserDefined => {
            match numeric_arguments(&call.args, schema, |types| call.func.coerce_types(types)) {
                Some(args) => call.args = args,
                None => return Ok(Transformed::no(Expr::ScalarFunction(call))),
            }
            Expr::ScalarFunction(call)
        }
        Expr::AggregateFunction(mut call) if floats::computes(call.func.name()) => {
            let changed = numerics_as_doubles(&mut call.params.args, schema);
            return Ok(Transformed::new_transformed(Expr::AggregateFunction(call), changed));
        }
        Expr::WindowFunction(mut window) if floats::computes(output_name(window.fun.name())) => {
            let changed = numerics_as_doubles(&mut window.params.args, schema);
            return Ok(Transformed::new_transformed(Expr::WindowFunction(window), changed));
        }
        Expr::AggregateFunction(mut call) if call.func.signature().type_signature == TypeSignature::UserDefined => {
            match numeric_arguments(&call.params.args, schema, |types| call.func.coerce_types(types)) {
                Some(args) => call.params.args = args,
                None => return Ok(Transformed::no(Expr::AggregateFunction(call))),
            }
            Expr::AggregateFunction(call)
        }
        other => return Ok(Transformed::no(other)),
    };
    Ok(Transformed::yes(typed))
}

/// Casts the computed numerics among `args`, and says whether there was one.
fn numerics_as_doubles(args: &mut [Expr], schema: &DFSchema) -> bool {
    let mut changed = false;
    for arg in args.iter_mut().filter(|arg| arg.get_type(schema).is_ok_and(|ty| ty == NUMERIC)) {
        *arg = cast(std::mem::take(arg), DataType::Float64);
        changed = true;
    }
    changed
}

fn is_arithmetic(op: Operator) -> bool {
    matches!(op, Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide | Operator::Modulo)
}

fn has_computed(args: &[Expr], schema: &DFSchema) -> bool {
    args.iter().any(|arg| arg.get_type(schema).is_ok_and(|ty| ty == NUMERIC))
}

/// Whether `nullif` must compare numerics, whose zeros at the end do not count.
fn has_numeric(args: &[Expr], schema: &DFSchema) -> bool {
    args.len() == 2 && args.iter().any(|arg| arg.get_type(schema).is_ok_and(|ty| class(&ty) == Class::Numeric))
}

/// Untyped literals get the type of the first typed expression, and times that of the richest. Beside `double precision` a
/// `numeric` becomes one: DataFusion would go the other way and lose digits.
pub fn unified(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    united(settled_types(exprs, schema), Purpose::Value, schema)
}

fn settled_types(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let known = |expr: &Expr| if is_unknown(expr) { None } else { expr.get_type(schema).ok() };
    let types: Vec<Option<DataType>> = exprs.iter().map(known).collect();
    let first = types.iter().flatten().find(|ty| !ty.is_null()).cloned();
    let own_text = match first.as_ref().map(class) {
        Some(Class::Text) => exprs.iter().find_map(|expr| own_text(expr, schema)).map(|ty| match ty {
            // Its length is a column's, and none of a literal.
            PgType::Bpchar(_) => PgType::Bpchar(None),
            ty => ty,
        }),
        _ => None,
    };
    let floats = types.iter().flatten().any(|ty| class(ty) == Class::Float);
    let time = times::common(types.iter().flatten());
    let is_mixed_time = time.is_some();
    let first = time.or(first);
    let convert = |(expr, ty): (Expr, Option<DataType>)| match (ty.as_ref().map(class), &first) {
        (None, _) if own_text.is_some() => own_text.iter().fold(expr, read_as),
        // NULL beside a numeric leaves it the digits it has.
        (None, Some(first)) if class(first) == Class::Numeric => match expr {
            Expr::Literal(ScalarValue::Null, _) => expr,
            expr => numeric_operand(expr).0,
        },
        (None, Some(first)) if !matches!(class(first), Class::Text | Class::Unknown) => give_type(expr, first),
        (Some(Class::Numeric), _) if floats => cast(expr, DataType::Float64),
        (Some(_), Some(time)) if is_mixed_time && ty.as_ref() != Some(time) => cast(expr, time.clone()),
        _ => expr,
    };
    exprs.into_iter().zip(types).map(convert).collect()
}

/// The same for expressions that are compared with each other.
fn all_comparable(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let exprs = united(settled_types(reals::compared(exprs, schema), schema), Purpose::Comparison, schema);
    exprs.into_iter().map(|expr| keyed(expr, schema)).collect()
}

pub fn comparable<const N: usize>(exprs: [Expr; N], schema: &DFSchema) -> [Expr; N] {
    let exprs = all_comparable(Vec::from(exprs), schema);
    exprs.try_into().unwrap_or_else(|_| unreachable!("as many come out as went in"))
}

/// Two values in the type that holds both. Unlike `unified`, it leaves nothing for DataFusion to bring together.
fn in_one_type(exprs: [Expr; 2], schema: &DFSchema) -> [Expr; 2] {
    let types = exprs.each_ref().map(|expr| operand_type(expr, schema).unwrap_or(DataType::Null));
    let [a, b] = &types;
    let common = match (class(a), class(b)) {
        (Class::Integer, Class::Integer) => wider_integer(a, b),
        (Class::Float, Class::Float) if a != b => DataType::Float64,
        (Class::Float, Class::Integer | Class::Numeric) => a.clone(),
        (Class::Integer | Class::Numeric, Class::Float) => b.clone(),
        _ => {
            let exprs = unified(Vec::from(exprs), schema);
            return exprs.try_into().unwrap_or_else(|_| unreachable!("as many come out as went in"));
        }
    };
    let [first, second] = exprs;
    [cast_to(first, a, &common), cast_to(second, b, &common)]
}

/// LIKE over `bytea`, and over a `character(n)` with its blanks.
fn own_like(like: Like, schema: &DFSchema) -> Result<Expr, Like> {
    let ty = if is_unknown(&like.expr) { None } else { like.expr.get_type(schema).ok() };
    if ty.as_ref().map(class) == Some(Class::Bytes) && like.escape_char.is_none() && !like.case_insensitive {
        let found = call("bytea_like", vec![*like.expr, give_type(*like.pattern, &DataType::Binary)]);
        return Ok(if like.negated { Expr::Not(Box::new(found)) } else { found });
    }
    match own_text(&like.expr, schema) {
        Some(PgType::Bpchar(Some(_))) => Ok(Expr::Like(Like { expr: Box::new(padded(*like.expr, schema)), ..like })),
        _ => Err(like),
    }
}
