//! Operators, resolved as PostgreSQL resolves them: operand types decide, untyped literals and parameters take the
//! type of the other side, and an operator that PostgreSQL has not got is an error instead of a silent cast.

use super::aggregates;
use super::argument::argument;
use super::arithmetic::{divide, minus, modulo, plus, times};
use super::array_types;
use super::comparison::{arrays, bytes_first, compare, concat, matches, own_text, quantified, read_as, searched};
use super::equality::{extreme, key_function, orders_only};
use super::filters::within_argument;
use super::json;
use super::labels::labelled;
use super::numerics::numeric_arguments;
use super::operands::{Pair, Planned, give_type, operand_type};
use super::rewrite::{INTEGER_LITERAL, LABELLED_CAST};
use super::untyped::{UNIFORM, comparable, nullif, settled, unified};
use super::{money, network, time_with_zone};
use crate::PgType;
use crate::functions::bytes::OF_TEXT;
use crate::functions::quantified::{ALL, ANY};
use crate::functions::scalar::{no_function, raise, type_name};
use crate::functions::types::{Class, NUMERIC, class};
use crate::functions::{call, planned};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawScalarExpr, RawWindowExpr,
};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, TypeSignature};
use proto::{Error, SqlState};
use sqlparser::ast::BinaryOperator;

#[derive(Debug)]
pub struct PgOperators;

impl ExprPlanner for PgOperators {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        if matches!(raw.op, BinaryOperator::And | BinaryOperator::Or) {
            let left = condition(raw.left, &raw.op, schema)?;
            let right = condition(raw.right, &raw.op, schema)?;
            return Ok(PlannerResult::Original(RawBinaryExpr { op: raw.op, left, right }));
        }
        let raw = RawBinaryExpr { op: raw.op, left: settled(raw.left, schema)?, right: settled(raw.right, schema)? };
        let (Ok(left_type), Ok(right_type)) = (operand_type(&raw.left, schema), operand_type(&raw.right, schema))
        else {
            return Ok(PlannerResult::Original(raw));
        };
        let pair = Pair { left: raw.left, right: raw.right, left_type, right_type };
        match plan(&raw.op, pair, schema)? {
            Planned::Expr(expr) => Ok(PlannerResult::Planned(expr)),
            Planned::AsBefore(pair) => {
                Ok(PlannerResult::Original(RawBinaryExpr { op: raw.op, left: pair.left, right: pair.right }))
            }
        }
    }

    /// Before DataFusion looks whether the types fit.
    fn plan_scalar(&self, mut raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        raw.args = raw.args.into_iter().map(|arg| settled(arg, schema)).collect::<Result<_>>()?;
        if let Some(planned) = without_hook(raw.func.name(), &raw.args, schema)? {
            return Ok(PlannerResult::Planned(planned));
        }
        match raw.func.name() {
            name if UNIFORM.contains(&name) => {
                raw.args = unified(raw.args, schema);
                if matches!(name, "greatest" | "least")
                    && let Some(found) = extreme(&raw.args, name == "greatest", schema)?
                {
                    return Ok(PlannerResult::Planned(found));
                }
                // The call would forget what its text was, and with it how it is sorted.
                if let Some(own) = raw
                    .args
                    .iter()
                    .find_map(|arg| own_text(arg, schema))
                    .filter(|ty| key_function(ty).is_some_and(orders_only))
                {
                    return Ok(PlannerResult::Planned(read_as(call(name, raw.args), &own)));
                }
            }
            ANY | ALL => quantified(&mut raw.args, schema)?,
            "array_remove" | "array_replace" => array_types::with_common_element(&mut raw.args, schema),
            "array_position" | "array_positions" => searched(&mut raw.args, schema),
            "encode" | "get_byte" => bytes_first(&mut raw.args),
            name => {
                json::arguments(name, &mut raw.args, schema)?;
                network::arguments(name, &mut raw.args, schema)?;
            }
        }
        if raw.func.signature().type_signature == TypeSignature::UserDefined {
            array_types::read_literals(&mut raw.args, schema, |types| raw.func.coerce_types(types));
        }
        if raw.func.signature().type_signature == TypeSignature::UserDefined
            && let Some(args) = numeric_arguments(&raw.args, schema, |types| raw.func.coerce_types(types))
        {
            raw.args = args;
        }
        Ok(PlannerResult::Original(raw))
    }

    fn plan_array_literal(&self, exprs: Vec<Expr>, schema: &DFSchema) -> Result<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(array_types::literal(exprs, schema)))
    }

    fn plan_extract(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        if let [Expr::Literal(ScalarValue::Utf8(Some(mark)), _), cast] = args.as_slice()
            && mark == LABELLED_CAST
        {
            return Ok(PlannerResult::Planned(labelled(cast.clone())));
        }
        Ok(match integer_literal(&args) {
            Some(literal) => PlannerResult::Planned(literal),
            None => PlannerResult::Original(args),
        })
    }

    fn plan_substring(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(call("substr", args)))
    }

    fn plan_aggregate(&self, raw: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        aggregates::plan(raw)
    }

    fn plan_window(&self, raw: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        let raw = within_argument(raw)?;
        if raw.func_def.name() != "ntile" {
            return Ok(PlannerResult::Original(raw));
        }
        let params = WindowFunctionParams {
            args: raw.args,
            partition_by: raw.partition_by,
            order_by: raw.order_by,
            window_frame: raw.window_frame,
            filter: raw.filter,
            null_treatment: raw.null_treatment,
            distinct: raw.distinct,
        };
        let ntile = Expr::WindowFunction(Box::new(WindowFunction { fun: raw.func_def, params }));
        Ok(PlannerResult::Planned(cast(ntile, DataType::Int32)))
    }
}

/// What `functions::planned` names, and `nullif` where it has to compare in another type than it returns.
fn without_hook(name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    Ok(match (name, args) {
        ("nullif", args) => nullif(args, schema)?,
        (name, args) if of_bytes(name).is_some() && args.iter().any(|arg| is_bytes(arg, schema)) => {
            of_bytes(name).map(|function| call(function, args.to_vec()))
        }
        ("array_subscript", [document, steps @ ..]) => json::subscripted(document, steps, schema)?,
        ("array_range", [document, ..]) if own_text(document, schema) == Some(PgType::Jsonb) => {
            return Err(raise(Error::new(SqlState::DATATYPE_MISMATCH, "jsonb subscript does not support slices")));
        }
        (planned::MINUS, [operand]) => {
            signed("-", operand, schema)?;
            Some(match operand.get_type(schema)? == NUMERIC {
                true => call("numeric_neg", vec![operand.clone()]),
                false => Expr::Negative(Box::new(operand.clone())),
            })
        }
        (planned::PLUS, [operand]) => {
            signed("+", operand, schema)?;
            Some(operand.clone())
        }
        (planned::DISTINCT, [left, right]) => Some(distinct(left, Operator::IsDistinctFrom, right, schema)),
        (planned::NOT_DISTINCT, [left, right]) => Some(distinct(left, Operator::IsNotDistinctFrom, right, schema)),
        (planned::ARGUMENT, [value, cast, function]) => Some(argument(value, cast, function, schema)?),
        (planned::MERGED, [_, _]) => unified(args.to_vec(), schema).into_iter().next(),
        (name, args) => time_with_zone::called(name, args, schema)?,
    })
}

/// The form for `bytea` of a function of text.
fn of_bytes(name: &str) -> Option<&'static str> {
    OF_TEXT.iter().find(|(text, _)| *text == name).map(|(_, bytes)| *bytes)
}

fn is_bytes(arg: &Expr, schema: &DFSchema) -> bool {
    arg.get_type(schema).is_ok_and(|ty| class(&ty) == Class::Bytes)
}

/// # Errors
/// 42883 for an operand that has no sign, 42725 for one of unknown type.
fn signed(symbol: &str, operand: &Expr, schema: &DFSchema) -> Result<()> {
    let ty = operand_type(operand, schema)?;
    match class(&ty) {
        Class::Integer | Class::Numeric | Class::Float => Ok(()),
        Class::Interval if symbol == "-" => Ok(()),
        Class::Unknown => {
            let error = Error::new(SqlState::new("42725"), format!("operator is not unique: {symbol} unknown"));
            let hint = "Could not choose a best candidate operator. You might need to add explicit type casts.";
            Err(raise(error.hint(hint)))
        }
        _ => Err(raise(no_function(symbol, &[ty]))),
    }
}

fn distinct(left: &Expr, op: Operator, right: &Expr, schema: &DFSchema) -> Expr {
    let [left, right] = comparable([left.clone(), right.clone()], schema);
    Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)))
}

/// Only a boolean, or an untyped literal that is one, may stand beside AND and OR.
fn condition(operand: Expr, op: &BinaryOperator, schema: &DFSchema) -> Result<Expr> {
    // The common case, without a walk through all that is below.
    if let Expr::BinaryExpr(BinaryExpr { op, .. }) = &operand
        && (op.is_logic_operator() || op.supports_propagation())
    {
        return Ok(operand);
    }
    if let Expr::Literal(ScalarValue::Utf8(_), _) = operand {
        return Ok(give_type(operand, &DataType::Boolean));
    }
    match operand_type(&operand, schema) {
        Ok(ty) if !matches!(class(&ty), Class::Bool | Class::Unknown | Class::Other) => {
            let message = format!("argument of {op} must be type boolean, not type {}", type_name(&ty));
            Err(raise(Error::new(SqlState::DATATYPE_MISMATCH, message)))
        }
        _ => Ok(operand),
    }
}

/// The literal behind the mark that `rewrite` put on a small whole number.
fn integer_literal(args: &[Expr]) -> Option<Expr> {
    match args {
        [Expr::Literal(ScalarValue::Utf8(Some(mark)), _), Expr::Literal(ScalarValue::Int64(Some(value)), _)]
            if mark == INTEGER_LITERAL =>
        {
            Some(Expr::Literal(ScalarValue::Int32(Some(i32::try_from(*value).ok()?)), None))
        }
        _ => None,
    }
}

fn plan(op: &BinaryOperator, pair: Pair, schema: &DFSchema) -> Result<Planned> {
    let pair = match json::plan(op, pair, schema) {
        Ok(planned) => return Ok(planned),
        Err(pair) => pair,
    };
    let pair = match network::plan(op, pair, schema) {
        Ok(planned) => return Ok(planned),
        Err(pair) => pair,
    };
    if let Some(expr) = money::plan(op, &pair, schema)?.or_else(|| time_with_zone::plan(op, &pair, schema)) {
        return Ok(Planned::Expr(expr));
    }
    match op {
        BinaryOperator::Plus => plus(pair),
        BinaryOperator::Minus => minus(pair),
        BinaryOperator::Multiply => times(pair),
        BinaryOperator::Divide => divide(pair),
        BinaryOperator::Modulo => modulo(pair),
        BinaryOperator::PGExp => Ok(pair.call("power")),
        BinaryOperator::StringConcat => concat(pair, schema),
        BinaryOperator::Eq => compare(pair, Operator::Eq, schema),
        BinaryOperator::NotEq => compare(pair, Operator::NotEq, schema),
        BinaryOperator::Lt => compare(pair, Operator::Lt, schema),
        BinaryOperator::LtEq => compare(pair, Operator::LtEq, schema),
        BinaryOperator::Gt => compare(pair, Operator::Gt, schema),
        BinaryOperator::GtEq => compare(pair, Operator::GtEq, schema),
        BinaryOperator::PGRegexMatch => matches(pair, "~", schema),
        BinaryOperator::PGRegexIMatch => matches(pair, "~*", schema),
        BinaryOperator::PGRegexNotMatch => matches(pair, "!~", schema),
        BinaryOperator::PGRegexNotIMatch => matches(pair, "!~*", schema),
        BinaryOperator::AtArrow | BinaryOperator::ArrowAt | BinaryOperator::PGOverlap => arrays(op, pair, schema),
        _ => Ok(Planned::AsBefore(pair)),
    }
}

/// `left op right`, as if it stood in a statement.
///
/// # Errors
/// 42883 for types that PostgreSQL does not compare.
pub fn compared(left: Expr, op: Operator, right: Expr, schema: &DFSchema) -> Result<Expr> {
    let binary = |left, right| Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)));
    let (left, right) = (settled(left, schema)?, settled(right, schema)?);
    let types = (operand_type(&left, schema), operand_type(&right, schema));
    let (true, (Ok(left_type), Ok(right_type))) = (op.supports_propagation(), types) else {
        return Ok(binary(left, right));
    };
    Ok(match compare(Pair { left, right, left_type, right_type }, op, schema)? {
        Planned::Expr(expr) => expr,
        Planned::AsBefore(pair) => binary(pair.left, pair.right),
    })
}
