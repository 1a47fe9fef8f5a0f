//! `SET a[1] = x` and `SET doc['key'] = x`: the column with another value in one place.

use super::assign::{check_literal, type_literal, type_parameter};
use super::new_row::cast_to;
use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::PUT;
use engine::{ColumnDef, PgType};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments};
use syntax::call;

/// The value and the subscripts; `None`: the whole column is set.
pub(super) fn parts(value: &Expr) -> Option<Vec<Expr>> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = value else { return None };
    if object_name(name) != (None, PUT.to_owned()) {
        return None;
    }
    let expr = |argument: &FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    };
    list.args.iter().map(expr).collect()
}

/// `column` with that, where `before` is what it has.
///
/// # Errors
/// `42804` for a type without elements, `0A000` for several subscripts of an array.
pub(super) fn put(
    column: &ColumnDef,
    before: &Expr,
    parts: &[Expr],
    declared: &mut Vec<Option<PgType>>,
) -> Result<Expr> {
    let [value, subscripts @ ..] = parts else { return Err(Error::internal("an assignment has a value")) };
    let ty = match (&column.ty, subscripts) {
        (PgType::Array(element), [_]) => (**element).clone(),
        (PgType::Array(_), _) => return Err(Error::unsupported("an assignment with several subscripts")),
        (PgType::Jsonb, _) => PgType::Jsonb,
        (ty, _) => {
            let text = format!("cannot subscript type {ty} because it does not support subscripting");
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
        }
    };
    let (element, mut value) = (ColumnDef { ty, ..column.clone() }, value.clone());
    type_parameter(&value, &element.ty, declared);
    check_literal(&value, &element)?;
    type_literal(&mut value, &element)?;
    let value = cast_to(&element, &value)?;
    Ok(match column.ty {
        PgType::Jsonb => call("jsonb_put", [&[before.clone(), value], subscripts].concat()),
        _ => call("array_put", vec![before.clone(), subscripts[0].clone(), value]),
    })
}
