//! `rank(3) WITHIN GROUP (ORDER BY x)` and its kin: where a further row would stand among those of the group. That is a matter
//! of counting the rows before it, which is pushed down like any count.

use super::set_returning::template;
use proto::{Error, SqlState};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, OrderByExpr, OrderBySort, Value,
};
use std::ops::ControlFlow;
use syntax::walk::visit_expressions;

/// # Errors
/// 42883 for more or fewer values than keys, 0A000 for `dense_rank` by several keys and for values that are columns.
pub fn rewrite(expr: &mut Expr) -> Result<(), Error> {
    let Expr::Function(Function {
        name, args: FunctionArguments::List(list), within_group, filter, over: None, ..
    }) = &*expr
    else {
        return Ok(());
    };
    if within_group.is_empty() {
        return Ok(());
    }
    let name = name.to_string().to_ascii_lowercase();
    // `$1`: a row comes before the further one; `$2`: before it or beside it; `$3`: it is counted; `$4`: its first key.
    let counted = match name.as_str() {
        "rank" => "1 + count(*) FILTER (WHERE $3 AND $1)",
        "percent_rank" => "CAST(count(*) FILTER (WHERE $3 AND $1) AS float8) / greatest(count(*) FILTER (WHERE $3), 1)",
        "cume_dist" => "CAST(1 + count(*) FILTER (WHERE $3 AND $2) AS float8) / (1 + count(*) FILTER (WHERE $3))",
        "dense_rank" if within_group.len() > 1 => {
            return Err(Error::unsupported("dense_rank WITHIN GROUP by several keys"));
        }
        "dense_rank" => {
            "1 + count(DISTINCT $4) FILTER (WHERE $3 AND $1) + least(count(*) FILTER (WHERE $3 AND $1 AND $4 IS NULL), 1)"
        }
        _ => return Ok(()),
    };
    let values = list.args.iter().filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    let values = values.collect::<Vec<_>>();
    if values.len() != within_group.len() {
        let error =
            Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {name} does not exist for these arguments"));
        return Err(error.hint("It takes as many values as there are keys in ORDER BY."));
    }
    let column = |part: &Expr| match part {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    // Within the counts it would be that of each row, not that of the group.
    if values.iter().any(|value| visit_expressions(*value, column).is_break()) {
        return Err(Error::unsupported(format!("{name} WITHIN GROUP of a column")));
    }
    let truth = |value: bool| Expr::value(Value::Boolean(value));
    let comes_first = |if_equal: bool| {
        let mut keys = within_group.iter().zip(&values).rev();
        keys.try_fold(truth(if_equal), |rest, (key, value)| by_key(key, value, &rest))
    };
    let counts = filter.as_deref().cloned().unwrap_or_else(|| truth(true));
    *expr = template(counted, &[&comes_first(false)?, &comes_first(true)?, &counts, &within_group[0].expr])?;
    Ok(())
}

/// Whether a row comes before one that has `value`; `rest` decides where the key does not.
fn by_key(key: &OrderByExpr, value: &Expr, rest: &Expr) -> Result<Expr, Error> {
    let descends = matches!(key.options.sort, Some(OrderBySort::Desc));
    let order = if descends { "$1 > $2" } else { "$1 < $2" };
    let nulls = match key.options.nulls_first.unwrap_or(descends) {
        true => "$1 IS NULL AND $2 IS NOT NULL",
        false => "$1 IS NOT NULL AND $2 IS NULL",
    };
    template(&format!("{order} OR {nulls} OR ($1 IS NOT DISTINCT FROM $2) AND $3"), &[&key.expr, value, rest])
}
