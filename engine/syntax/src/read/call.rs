//! Calls of functions and procedures, with their arguments and windows.

use super::cursor::{Cursor, Read};
use crate::marks::{VARIADIC, exclusion_name, function_of};
use crate::parse::fold;
use sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentClause,
    FunctionArgumentList, FunctionArguments, Ident, NullTreatment, Statement, UnaryOperator, Value, WindowFrame,
    WindowFrameBound, WindowSpec, WindowType,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

pub(super) fn statement(parser: &mut Parser<'_>) -> Read<Statement> {
    parser.require("CALL")?;
    match parser.sees_at(super::from::name_length(parser), "(") {
        true => call(parser).map(Statement::Call),
        false => parser.parse_call(),
    }
}

pub(super) fn call(parser: &mut Parser<'_>) -> Read<Function> {
    let name = parser.parse_object_name(false)?;
    parser.require("(")?;
    let duplicate_treatment =
        parser.choose([("DISTINCT", DuplicateTreatment::Distinct), ("ALL", DuplicateTreatment::All)]);
    let mut list = FunctionArgumentList { duplicate_treatment, args: arguments(parser)?, clauses: Vec::new() };
    if parser.eat("ORDER BY") {
        list.clauses.push(FunctionArgumentClause::OrderBy(parser.list(Parser::parse_order_by_expr)?));
    }
    parser.require(")")?;
    let mut call = function_of(name, FunctionArguments::List(list));
    if parser.eat("WITHIN GROUP ( ORDER BY") {
        call.within_group = parser.list(Parser::parse_order_by_expr)?;
        parser.require(")")?;
    }
    if let Some(filter) = parser.expr_after("FILTER ( WHERE")? {
        call.filter = Some(Box::new(filter));
        parser.require(")")?;
    }
    call.null_treatment =
        parser.choose([("IGNORE NULLS", NullTreatment::IgnoreNulls), ("RESPECT NULLS", NullTreatment::RespectNulls)]);
    if parser.eat("OVER") {
        call.over = Some(match parser.sees("(") {
            true => WindowType::WindowSpec(window(parser)?),
            false => WindowType::NamedWindow(parser.parse_identifier()?),
        });
    }
    Ok(call)
}

pub(super) fn arguments(parser: &mut Parser<'_>) -> Read<Vec<FunctionArg>> {
    let (mut arguments, mut has_more) = (Vec::new(), !parser.sees(")"));
    while has_more {
        if let Some(array) = parser.expr_after("VARIADIC")? {
            arguments.extend(variadic(array));
            break;
        }
        arguments.push(parser.parse_function_args()?);
        has_more = parser.eat(",");
    }
    Ok(arguments)
}

/// The elements of an array of texts or of whole numbers are the arguments. Any other array would bring its elements to one type.
fn variadic(array: Expr) -> Vec<FunctionArg> {
    let is_text = |it: &Expr| matches!(it, Expr::Value(it) if matches!(it.value, Value::SingleQuotedString(_)));
    let is_spread = |all: &[Expr]| !all.is_empty() && (all.iter().all(is_text) || all.iter().all(is_whole_number));
    match array {
        Expr::Array(array) if is_spread(&array.elem) => {
            array.elem.into_iter().map(|element| FunctionArg::Unnamed(FunctionArgExpr::Expr(element))).collect()
        }
        other => vec![FunctionArg::ExprNamed {
            name: Expr::Identifier(Ident::with_quote('"', VARIADIC)),
            arg: FunctionArgExpr::Expr(other),
            operator: FunctionArgOperator::RightArrow,
        }],
    }
}

fn is_whole_number(expr: &Expr) -> bool {
    match expr {
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => is_whole_number(expr),
        Expr::Value(value) => matches!(&value.value, Value::Number(digits, _) if digits.parse::<i64>().is_ok()),
        _ => false,
    }
}

pub(super) fn window(parser: &mut Parser<'_>) -> Read<WindowSpec> {
    parser.require("(")?;
    let has_name = !parser.sees_any(&["PARTITION", "ORDER", "ROWS", "RANGE", "GROUPS", ")"]);
    let mut window_name = has_name.then(|| parser.parse_identifier()).transpose()?;
    let partition_by = parser.list_after("PARTITION BY", Parser::parse_expr)?;
    let order_by = parser.list_after("ORDER BY", Parser::parse_order_by_expr)?;
    let window_frame = (!parser.sees(")")).then(|| frame(parser)).transpose()?;
    if !parser.eat("EXCLUDE NO OTHERS")
        && let Some(exclusion) = parser.choose([("EXCLUDE CURRENT ROW", 1), ("EXCLUDE GROUP", 2), ("EXCLUDE TIES", 3)])
    {
        let base = window_name.as_ref().map(fold).unwrap_or_default();
        window_name = Some(Ident::with_quote('"', exclusion_name(&base, exclusion)));
    }
    parser.require(")")?;
    Ok(WindowSpec { window_name, partition_by, order_by, window_frame })
}

fn frame(parser: &mut Parser<'_>) -> Read<WindowFrame> {
    let (units, has_end) = (parser.parse_window_frame_units()?, parser.eat("BETWEEN"));
    let start_bound = bound(parser)?;
    let end_bound = has_end.then(|| parser.require("AND").and_then(|()| bound(parser))).transpose()?;
    Ok(WindowFrame { units, start_bound, end_bound })
}

/// sqlparser reads `CURRENT ROW`, `UNBOUNDED PRECEDING` and `'1' day PRECEDING`, but no other offset that begins like them.
fn bound(parser: &mut Parser<'_>) -> Read<WindowFrameBound> {
    if matches!(parser.peek_nth_token_ref(1).token, Token::Word(_)) {
        return parser.parse_window_frame_bound();
    }
    let offset = Some(Box::new(parser.parse_expr()?));
    match parser.eat("PRECEDING") {
        true => Ok(WindowFrameBound::Preceding(offset)),
        false => parser.require("FOLLOWING").map(|()| WindowFrameBound::Following(offset)),
    }
}
