//! Operators of `inet` and `cidr`: `<<`, `<<=`, `>>`, `>>=`, `&&`; and which arguments of their functions are addresses.

use super::comparison::{own_text, read_as};
use super::operands::{Pair, Planned, is_unknown};
use crate::PgType;
use crate::functions::call;
use crate::functions::scalar::{no_function_of, raise};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, ExprSchemable};
use sqlparser::ast::BinaryOperator;

fn is_address(expr: &Expr, schema: &DFSchema) -> bool {
    matches!(own_text(expr, schema), Some(PgType::Inet | PgType::Cidr))
}

/// Untyped literals in the place of an address are read as one.
///
/// # Errors
/// 42883 for a value of another type.
pub(super) fn arguments(function: &str, args: &mut [Expr], schema: &DFSchema) -> Result<()> {
    let addresses = match function {
        "host" | "family" | "masklen" | "network" | "broadcast" | "netmask" | "hostmask" | "set_masklen" => 1,
        "inet_same_family" => 2,
        _ => return Ok(()),
    };
    for arg in args.iter_mut().take(addresses) {
        if is_unknown(arg) {
            *arg = read_as(std::mem::take(arg), &PgType::Inet);
        } else if !is_address(arg, schema) {
            let (_, field) = arg.to_field(schema)?;
            let ty = PgType::from_field(&field).map_or_else(|| field.data_type().to_string(), |ty| ty.to_string());
            return Err(raise(no_function_of(function, &[ty])));
        }
    }
    Ok(())
}

/// The call for an operator between addresses; the pair as it was when there is none.
#[expect(clippy::result_large_err, reason = "the pair is handed back as it came")]
pub(super) fn plan(op: &BinaryOperator, pair: Pair, schema: &DFSchema) -> std::result::Result<Planned, Pair> {
    let (function, is_swapped) = match op {
        BinaryOperator::PGBitwiseShiftLeft => ("network_sub", false),
        BinaryOperator::PGBitwiseShiftRight => ("network_sub", true),
        BinaryOperator::PGOverlap => ("network_overlap", false),
        BinaryOperator::Custom(symbol) if symbol == "<<=" => ("network_subeq", false),
        BinaryOperator::Custom(symbol) if symbol == ">>=" => ("network_subeq", true),
        _ => return Err(pair),
    };
    let fits = |expr: &Expr| is_unknown(expr) || is_address(expr, schema);
    let has_address = is_address(&pair.left, schema) || is_address(&pair.right, schema);
    if !has_address || !fits(&pair.left) || !fits(&pair.right) {
        return Err(pair);
    }
    let read = |expr: Expr| if is_unknown(&expr) { read_as(expr, &PgType::Inet) } else { expr };
    let (left, right) = (read(pair.left), read(pair.right));
    let args = if is_swapped { vec![right, left] } else { vec![left, right] };
    Ok(Planned::Expr(call(function, args)))
}
