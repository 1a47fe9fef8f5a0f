//! Rows: comparisons of row values, and the cells of VALUES.

use super::operators::{distinct, not_distinct};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    SelectItem, SetExpr, Statement, UnaryOperator, Value, ValueWithSpan, Values,
};
use std::ops::ControlFlow;
use syntax::walk::visit_expressions_mut;

/// The planner takes `(a + 1, b)` for a row only when it is spelled `STRUCT(…)`: it looks at the first part. Before IN it
/// must be a tuple, and gets a first part that is equal in all rows. At the end, when nobody asks for tuples any more.
pub fn spell_out(statement: &mut Statement) {
    let plain = |part: &Expr| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_));
    let truth = || Expr::Value(ValueWithSpan::from(Value::Boolean(true)));
    // What is within an expression is visited before it.
    let _: ControlFlow<()> = visit_expressions_mut(statement, |expr| {
        if let Expr::Tuple(values) = expr
            && values.first().is_some_and(|first| !plain(first))
        {
            *expr = Expr::Struct { values: std::mem::take(values), fields: Vec::new() };
        } else if let Expr::InSubquery { expr: row, subquery, .. } = expr
            && let Expr::Struct { values, .. } = row.as_mut()
        {
            let mut values = std::mem::take(values);
            let counts_columns = subquery.order_by.is_some() && subquery.limit_clause.is_some();
            if !counts_columns && can_begin_with(&subquery.body) {
                begin_with(&mut subquery.body, &truth);
                subquery.order_by = None;
                values.insert(0, truth());
            }
            **row = Expr::Tuple(values);
        }
        ControlFlow::Continue(())
    });
}

fn can_begin_with(body: &SetExpr) -> bool {
    match body {
        SetExpr::Select(_) | SetExpr::Values(_) => true,
        SetExpr::SetOperation { left, right, .. } => can_begin_with(left) && can_begin_with(right),
        _ => false,
    }
}

/// Puts a column before those of the query.
fn begin_with(body: &mut SetExpr, column: &impl Fn() -> Expr) {
    match body {
        SetExpr::Select(select) => select.projection.insert(0, SelectItem::UnnamedExpr(column())),
        SetExpr::Values(values) => values.rows.iter_mut().for_each(|row| row.content.insert(0, column())),
        SetExpr::SetOperation { left, right, .. } => {
            begin_with(left, column);
            begin_with(right, column);
        }
        _ => (),
    }
}

/// The parts of `(a, b)` or `ROW(a, b)`.
fn parts(expr: &Expr) -> Option<Vec<Expr>> {
    match expr {
        Expr::Tuple(parts) => Some(parts.clone()),
        Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
            let FunctionArguments::List(list) = &call.args else { return None };
            let part = |arg: &FunctionArg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(part)) => Some(part.clone()),
                _ => None,
            };
            list.args.iter().map(part).collect()
        }
        _ => None,
    }
    .filter(|parts| !parts.is_empty())
}

/// Rows are compared part by part, each of which may be NULL.
pub fn comparison(expr: &mut Expr) {
    let compared = match expr {
        Expr::BinaryOp { left, op, right } => compared(left, op, right),
        Expr::IsDistinctFrom(left, right) => {
            pairs(left, right).and_then(|pairs| joined(pairs, distinct, BinaryOperator::Or))
        }
        Expr::IsNotDistinctFrom(left, right) => {
            pairs(left, right).and_then(|pairs| joined(pairs, not_distinct, BinaryOperator::And))
        }
        // A row with NULLs and others is neither NULL nor not.
        Expr::IsNull(row) => parts(row).and_then(|parts| all(parts, Expr::IsNull)),
        Expr::IsNotNull(row) => parts(row).and_then(|parts| all(parts, Expr::IsNotNull)),
        Expr::InList { expr: row, list, negated } => {
            let any = list.iter().map(|other| compared(row, &BinaryOperator::Eq, other)).collect::<Option<Vec<_>>>();
            any.and_then(any_of).map(|found| match negated {
                true => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(Expr::Nested(Box::new(found))) },
                false => found,
            })
        }
        Expr::Between { expr: row, negated, low, high } => {
            let (above, below) =
                (compared(row, &BinaryOperator::GtEq, low), compared(row, &BinaryOperator::LtEq, high));
            above.zip(below).map(|(above, below)| {
                let within = Expr::Nested(Box::new(binary(above, BinaryOperator::And, below)));
                if *negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(within) } } else { within }
            })
        }
        _ => None,
    };
    if let Some(compared) = compared {
        *expr = Expr::Nested(Box::new(compared));
    }
}

type Pairs = Vec<(Expr, Expr)>;

fn pairs(left: &Expr, right: &Expr) -> Option<Pairs> {
    let (left, right) = (parts(left)?, parts(right)?);
    (left.len() == right.len()).then(|| left.into_iter().zip(right).collect())
}

fn joined(pairs: Pairs, compare: fn(Expr, Expr) -> Expr, by: BinaryOperator) -> Option<Expr> {
    let parts = pairs.into_iter().map(|(a, b)| Expr::Nested(Box::new(compare(a, b))));
    parts.reduce(|before, part| binary(before, by.clone(), part))
}

fn all(parts: Vec<Expr>, is: fn(Box<Expr>) -> Expr) -> Option<Expr> {
    parts.into_iter().map(|part| is(Box::new(part))).reduce(|before, part| binary(before, BinaryOperator::And, part))
}

/// As deep as the logarithm of their count.
fn any_of(mut exprs: Vec<Expr>) -> Option<Expr> {
    if exprs.len() < 2 {
        return exprs.pop();
    }
    let second = exprs.split_off(exprs.len() / 2);
    Some(Expr::Nested(Box::new(binary(any_of(exprs)?, BinaryOperator::Or, any_of(second)?))))
}

/// `(a, b) = (c, d)` compares part by part, `(a, b) < (c, d)` by the first parts that differ.
fn compared(left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<Expr> {
    if !matches!(left, Expr::Tuple(_) | Expr::Function(_)) {
        return None;
    }
    let (left, right): (Vec<Expr>, Vec<Expr>) = pairs(left, right)?.into_iter().unzip();
    let all = |op: BinaryOperator, joined_by: BinaryOperator| {
        let parts = left.iter().zip(&right).map(|(a, b)| binary(a.clone(), op.clone(), b.clone()));
        parts.reduce(|before, part| binary(before, joined_by.clone(), part))
    };
    let compared = match op {
        BinaryOperator::Eq => all(BinaryOperator::Eq, BinaryOperator::And),
        BinaryOperator::NotEq => all(BinaryOperator::NotEq, BinaryOperator::Or),
        BinaryOperator::Lt | BinaryOperator::LtEq => ordered(&left, &right, &BinaryOperator::Lt, op),
        BinaryOperator::Gt | BinaryOperator::GtEq => ordered(&left, &right, &BinaryOperator::Gt, op),
        _ => None,
    };
    compared.map(|compared| Expr::Nested(Box::new(compared)))
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

fn ordered(left: &[Expr], right: &[Expr], strict: &BinaryOperator, last: &BinaryOperator) -> Option<Expr> {
    let ((a, left_rest), (b, right_rest)) = (left.split_first()?, right.split_first()?);
    let (a, b) = (a.clone(), b.clone());
    let Some(rest) = ordered(left_rest, right_rest, strict, last) else {
        return Some(binary(a, last.clone(), b));
    };
    let equal = binary(binary(a.clone(), BinaryOperator::Eq, b.clone()), BinaryOperator::And, rest);
    Some(Expr::Nested(Box::new(binary(binary(a, strict.clone(), b), BinaryOperator::Or, equal))))
}

/// A column of VALUES has one type: where one cell is cast, literals of the same column are read as that type.
pub fn values(body: &mut SetExpr) {
    let SetExpr::Values(Values { rows, .. }) = body else { return };
    let columns = rows.first().map_or(0, |row| row.content.len());
    for column in 0..columns {
        let cast_type = rows.iter().filter_map(|row| row.content.get(column)).find_map(|cell| match cell {
            Expr::Cast { data_type, .. } => Some(data_type.clone()),
            Expr::TypedString(typed) => Some(typed.data_type.clone()),
            _ => None,
        });
        let Some(cast_type) = cast_type else { continue };
        let cells = || rows.iter().filter_map(|row| row.content.get(column));
        // A length belongs to the column only when all its cells have it.
        let ty = match cells().any(|cell| takes(&cast_type, cell)) {
            true => without_length(cast_type.clone()),
            false => continue,
        };
        for cell in rows.iter_mut().filter_map(|row| row.content.get_mut(column)) {
            let has_length = matches!(cell, Expr::Cast { data_type, .. } if *data_type == cast_type && ty != cast_type);
            if has_length || takes(&ty, cell) {
                let literal = std::mem::replace(cell, Expr::Value(ValueWithSpan::from(Value::Null)));
                *cell =
                    Expr::Cast { kind: CastKind::Cast, expr: Box::new(literal), data_type: ty.clone(), format: None };
            }
        }
    }
}

fn without_length(ty: DataType) -> DataType {
    match ty {
        DataType::Varchar(_) | DataType::CharacterVarying(_) | DataType::CharVarying(_) => DataType::Varchar(None),
        DataType::Char(_) | DataType::Character(_) => {
            DataType::Custom(ObjectName::from(vec![Ident::new("bpchar")]), Vec::new())
        }
        other => other,
    }
}

/// Quoted literals take any type; numbers take the types that PostgreSQL prefers over theirs.
fn takes(ty: &DataType, cell: &Expr) -> bool {
    let Expr::Value(value) = cell else { return false };
    match &value.value {
        Value::SingleQuotedString(_) => true,
        Value::Number(..) => {
            matches!(ty, DataType::Float(_) | DataType::Double(_) | DataType::DoublePrecision | DataType::Float8)
                || matches!(ty, DataType::Real | DataType::Float4)
        }
        _ => false,
    }
}
