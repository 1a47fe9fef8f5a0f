//! Operators of `json` and `jsonb`: `->`, `->>`, `#>`, `#>>`, `?`, `?|`, `?&`, `@>`, `<@`, `-`, `#-`; and which arguments of their
//! functions are documents.

use super::comparison::read_as;
use super::operands::{Pair, Planned, is_unknown};
use crate::PgType;
use crate::functions::call;
use crate::functions::json_rows::{ELEMENT_TEXTS, ELEMENTS, FIELD, NAMES, VALUE_TEXTS, VALUES};
use crate::functions::scalar::{no_function_of, raise};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::{Expr, ExprSchemable};
use sqlparser::ast::BinaryOperator;

/// The positions of a function's documents.
fn documents(function: &str) -> &'static [usize] {
    match function {
        "jsonb_set" | "jsonb_set_lax" | "jsonb_insert" => &[0, 2],
        "jsonb_contains" | "jsonb_contained" | "jsonb_concat" => &[0, 1],
        "json_extract_path" | "json_extract_path_text" | "json_typeof" | "json_array_length" | "json_strip_nulls" => {
            &[0]
        }
        "jsonb_extract_path" | "jsonb_extract_path_text" | "jsonb_typeof" | "jsonb_array_length" => &[0],
        "jsonb_strip_nulls" | "jsonb_pretty" | "jsonb_delete" | "jsonb_delete_path" => &[0],
        "jsonb_exists" | "jsonb_exists_any" | "jsonb_exists_all" => &[0],
        ELEMENTS | ELEMENT_TEXTS | NAMES | VALUES | VALUE_TEXTS | FIELD => &[0],
        _ => &[],
    }
}

/// Untyped literals in the place of a document are read as one.
///
/// # Errors
/// 42883 for a value of another type.
pub(super) fn arguments(function: &str, args: &mut [Expr], schema: &DFSchema) -> Result<()> {
    let positions = documents(function);
    if positions.is_empty() {
        return Ok(());
    }
    // The functions behind those that return rows are told last which of them somebody called.
    let called = match (function, args.last()) {
        (
            ELEMENTS | ELEMENT_TEXTS | NAMES | VALUES | VALUE_TEXTS | FIELD,
            Some(Expr::Literal(ScalarValue::Utf8(Some(called)), _)),
        ) => called.clone(),
        _ => function.to_owned(),
    };
    let wanted = if called.starts_with("jsonb_") { PgType::Jsonb } else { PgType::Json };
    for position in positions {
        let Some(arg) = args.get_mut(*position) else { continue };
        let (_, field) = arg.to_field(schema)?;
        match PgType::from_field(&field) {
            Some(ty) if ty == wanted && !is_unknown(arg) => {}
            // An expression may have lost what its text was.
            ty if ty == Some(PgType::Text) || is_unknown(arg) => *arg = read_as(std::mem::take(arg), &wanted),
            ty => {
                let ty = ty.map_or_else(|| field.data_type().to_string(), |ty| ty.to_string());
                return Err(raise(no_function_of(&called, &[ty])));
            }
        }
    }
    Ok(())
}

/// `document['a'][1]`; `None` when it is an array that is subscripted.
pub(super) fn subscripted(document: &Expr, steps: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    if document_type(document, schema) != Some(PgType::Jsonb) {
        return Ok(None);
    }
    let texts = steps.iter().map(|step| match is_unknown(step) {
        true => step.clone(),
        false => cast(step.clone(), DataType::Utf8),
    });
    Ok(Some(call("json_get_path", vec![document.clone(), call("make_array", texts.collect())])))
}

fn document_type(expr: &Expr, schema: &DFSchema) -> Option<PgType> {
    if is_unknown(expr) {
        return None;
    }
    let (_, field) = expr.to_field(schema).ok()?;
    PgType::from_field(&field).filter(|ty| matches!(ty, PgType::Json | PgType::Jsonb))
}

/// The call for an operator between a document and something else; the pair as it was when there is no document.
#[expect(clippy::result_large_err, reason = "the pair is handed back as it came")]
pub(super) fn plan(op: &BinaryOperator, pair: Pair, schema: &DFSchema) -> std::result::Result<Planned, Pair> {
    use BinaryOperator as Op;
    let names = || PgType::Array(Box::new(PgType::Text));
    let (function, operand, of_both) = match op {
        Op::Arrow => ("json_get", PgType::Text, true),
        Op::LongArrow => ("json_get_text", PgType::Text, true),
        Op::HashArrow => ("json_get_path", names(), true),
        Op::HashLongArrow => ("json_get_path_text", names(), true),
        Op::Question => ("jsonb_exists", PgType::Text, false),
        Op::QuestionPipe => ("jsonb_exists_any", names(), false),
        Op::QuestionAnd => ("jsonb_exists_all", names(), false),
        Op::AtArrow | Op::ArrowAt => ("jsonb_contains", PgType::Jsonb, false),
        Op::Minus => ("jsonb_delete", PgType::Text, false),
        Op::AtQuestion => ("jsonb_path_exists_opr", PgType::Text, false),
        Op::AtAt => ("jsonb_path_match_opr", PgType::Text, false),
        Op::HashMinus => ("jsonb_delete_path", names(), false),
        _ => return Err(pair),
    };
    let is_swapped = *op == Op::ArrowAt;
    // Beside a document an untyped literal is one, too, where both operands are documents.
    let types = (document_type(&pair.left, schema), document_type(&pair.right, schema));
    let found = match types {
        (left, right) if operand == PgType::Jsonb => left.or(right),
        (left, _) => left,
    };
    match found {
        Some(PgType::Jsonb) => {}
        Some(PgType::Json) if of_both => {}
        _ => return Err(pair),
    }
    let (document, other) = if is_swapped { (pair.right, pair.left) } else { (pair.left, pair.right) };
    let document = if is_unknown(&document) { read_as(document, &operand) } else { document };
    let other = if is_unknown(&other) { read_as(other, &operand) } else { other };
    Ok(Planned::Expr(call(function, vec![document, other])))
}
