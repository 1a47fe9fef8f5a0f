//! Which statements can run by key, and their programs.

use super::{PROGRAM_BYTES_MAX, Program};
use datafusion::scalar::ScalarValue;
use definitions::Constraint::{Check, Exclusion, ForeignKey, Key};
use definitions::{ColumnDef, Demand, KeyDef, TableDef};
use functions::ScalarKind;
use functions::scalar_value::parse_scalar;
use proto::ColumnId;
use std::convert::Infallible;
use tree::signatures::Place;
use tree::{Builder, Change, Column, Comparison, Conflict, Constant, Expr, ExprKind, StoredColumn, Target, Volatility};
use types::{PgType, TimeContext};

/// Operators and functions whose time and result are small if their arguments are. These are names in SQL, not kinds of functions:
/// each stands for all its signatures.
const CHEAP: &str = "+ - * / % & | # || -> ->> abs round coalesce nullif greatest least length char_length lower upper btrim \
                     jsonb_set array_append array_remove date_trunc timezone";

/// A statement that changes at most one row, which it names by a unique key.
pub struct KeyedWrite {
    pub(super) program: String,
    /// With the positions of the columns.
    pub(super) key: Vec<(usize, KeyValue)>,
    /// The parameters that the program reads, by their numbers.
    pub(super) parameters: Vec<(usize, Column)>,
    /// The new row may have other values in an exclusion constraint or a deferrable key, so the session must get it and check it.
    pub needs_check: bool,
}

#[derive(Clone)]
pub(super) enum KeyValue {
    Constant(ScalarValue),
    Parameter(usize, PgType),
    /// That of the proposed row.
    Proposed,
}

/// The part of a program that depends on the kind of statement.
struct Parts<'a> {
    key: Vec<(usize, KeyValue)>,
    proposed: Vec<Column>,
    condition: Option<Expr>,
    set: Option<&'a [(ColumnId, Expr)]>,
}

impl KeyedWrite {
    /// For an UPDATE or a DELETE. `None` if it needs a query.
    pub fn of_change(table: &TableDef, target: &Target, change: &Change) -> Option<KeyedWrite> {
        if change.cursor.is_some() || change.from != target.source() {
            return None;
        }
        let mut conditions = Vec::new();
        conjuncts(change.filter.as_ref()?, &mut conditions);
        let equalities = conditions.iter().map(|part| equality(&target.columns, part)).collect::<Vec<_>>();
        let naming = |at: usize| equalities.iter().position(|found| found.as_ref().is_some_and(|found| found.0 == at));
        let used = table
            .valid_keys()
            .find_map(|key| key_positions(table, key)?.into_iter().map(naming).collect::<Option<Vec<_>>>())?;
        let key = used.iter().filter_map(|at| equalities[*at].clone()).collect();
        let rest = conditions.into_iter().enumerate().filter(|(at, _)| !used.contains(at));
        let rest = rest.map(|(_, part)| part.clone()).collect::<Vec<_>>();
        let condition = (!rest.is_empty()).then(|| Expr::all(rest));
        compiled(table, target, Parts { key, proposed: Vec::new(), condition, set: change.set.as_deref() })
    }

    /// For an INSERT with ON CONFLICT, whenever it has a single row. `None` if it needs a query.
    pub fn of_upsert(table: &TableDef, target: &Target, conflict: &Conflict) -> Option<KeyedWrite> {
        let key = table.valid_keys().find(|key| conflict.arbiters == [key.oid])?;
        let key = key_positions(table, key)?.into_iter().map(|at| (at, KeyValue::Proposed)).collect();
        let parts = match &conflict.update {
            Some(update) => {
                let (proposed, condition) = (update.excluded.clone(), update.condition.clone());
                Parts { key, proposed, condition, set: Some(&update.set[..]) }
            }
            None => {
                let mut builder = Builder::after(&target.columns);
                let proposed = table.columns.iter().map(|column| builder.column("", column.ty.clone())).collect();
                Parts { key, proposed, condition: Some(Expr::boolean(false)), set: Some(&[][..]) }
            }
        };
        (parts.proposed.len() == table.columns.len()).then(|| compiled(table, target, parts))?
    }
}

fn compiled(table: &TableDef, target: &Target, parts: Parts<'_>) -> Option<KeyedWrite> {
    let is_handled = table.demands().all(|demand| match demand {
        Demand::Constraint(Key(key)) => key.computed.is_none(),
        // The node tests the checks, the session tests the exclusions, and `assignments` lets no key change.
        Demand::Constraint(Check(_) | Exclusion(_) | ForeignKey(_)) => true,
        Demand::ReferencedBy(_) => parts.set.is_some(),
        _ => false,
    });
    if !is_handled || !target.views.is_empty() {
        return None;
    }
    let Parts { key, proposed, mut condition, set } = parts;
    let needs_check = table
        .exclusions()
        .any(|index| !proposed.is_empty() || set.unwrap_or_default().iter().any(|(id, _)| index.reads(*id)));
    let (mut set, checks) = match set {
        Some(set) => (Some(assignments(table, set)?), checks(table, &target.columns, set)?),
        None => (None, Vec::new()),
    };
    let mut inputs = [&target.columns[..], &proposed].concat();
    let (mut builder, mut parameters) = (Builder::after(&inputs), Vec::new());
    for expr in condition.iter_mut().chain(set.iter_mut().flatten().map(|(_, value)| value)) {
        is_cheap(expr, &inputs).then_some(())?;
        let Ok(()) = expr.rewrite::<Infallible>(&mut |part| {
            if let ExprKind::Parameter(number) = part.kind {
                let column = builder.column("", part.ty.clone());
                *part = column.read();
                parameters.push((number, column));
            }
            Ok(true)
        });
    }
    inputs.extend(parameters.iter().map(|(_, column)| column.clone()));
    inputs.iter_mut().for_each(|input| input.name.clear());
    let bare = |column: &ColumnDef| ColumnDef { default: None, comment: None, ..column.clone() };
    let program = Program {
        columns: table.columns.iter().map(bare).collect(),
        key: key.iter().map(|(at, _)| *at).collect(),
        inputs,
        inserts: !proposed.is_empty(),
        condition,
        set,
        checks,
    };
    let program = serde_json::to_string(&program).ok().filter(|text| text.len() <= PROGRAM_BYTES_MAX)?;
    Some(KeyedWrite { program, key, parameters, needs_check })
}

/// `None` unless equal values of all columns have equal bytes.
pub fn key_positions(table: &TableDef, key: &KeyDef) -> Option<Vec<usize>> {
    let is_exact = |at: &usize| {
        let ty = table.columns[*at].ty.unlimited();
        matches!(ty, PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Text | PgType::Varchar(_) | PgType::Uuid)
            || matches!(ty, PgType::Date | PgType::Timestamp | PgType::Timestamptz | PgType::Bool | PgType::Bytea)
    };
    key.columns.iter().map(|id| table.position(*id).filter(is_exact)).collect()
}

/// `None` if a column of a unique or a foreign key is set.
fn assignments(table: &TableDef, set: &[(ColumnId, Expr)]) -> Option<Vec<(usize, Expr)>> {
    let is_of_key = |id: ColumnId| {
        table.keys.iter().any(|key| key.reads(id)) || table.foreign_keys.iter().any(|key| key.columns.contains(&id))
    };
    set.iter().map(|(id, value)| Some((table.position(*id).filter(|_| !is_of_key(*id))?, value.clone()))).collect()
}

/// Without those that held for the row before, and read nothing that changes.
fn checks(table: &TableDef, row: &[Column], set: &[(ColumnId, Expr)]) -> Option<Vec<Expr>> {
    let column =
        |read: StoredColumn| row[table.position(read.id).expect("a check reads the columns of its table")].read();
    let mut needed = Vec::new();
    for check in &table.checks {
        let condition = check.condition.over(&column).ok()?;
        let still_holds = !check.is_unvalidated
            && condition.volatility() == Volatility::Immutable
            && !condition.needs_inlining()
            && set.iter().all(|(id, _)| !check.condition.reads(*id));
        if !still_holds {
            needed.push(is_cheap(&condition, row).then_some(condition)?);
        }
    }
    Some(needed)
}

/// Whether a node can compute it from the inputs and the parameters alone, in little time.
fn is_cheap(expr: &Expr, inputs: &[Column]) -> bool {
    let mut is_cheap = true;
    expr.visit(&mut |part| {
        let ty = part.ty.innermost().0;
        is_cheap &= !matches!(ty, PgType::Regclass | PgType::Regtype | PgType::Regproc | PgType::Regprocedure)
            && !matches!(ty, PgType::Regnamespace | PgType::Regrole);
        is_cheap &= match &part.kind {
            ExprKind::Column(id) => inputs.iter().any(|input| input.id == *id),
            ExprKind::Checked(..) => false,
            ExprKind::Call(tree::Call { function, .. }) => {
                function.routine().is_none()
                    && function.place == Place::Anywhere
                    && function.extension.is_none()
                    && function.volatility != Volatility::Volatile
                    && (ScalarKind::named(function.implementation) == ScalarKind::Now
                        || CHEAP.split(' ').any(|name| name == function.name))
            }
            ExprKind::Subquery(_) | ExprKind::Quantified { op: tree::ArrayTest::Operator(_), .. } => false,
            _ => true,
        };
    });
    is_cheap
}

/// Adds the operands of all its nested ANDs to `found`.
pub fn conjuncts<'a>(condition: &'a Expr, found: &mut Vec<&'a Expr>) {
    match &condition.kind {
        ExprKind::And(parts) => parts.iter().for_each(|part| conjuncts(part, found)),
        _ => found.push(condition),
    }
}

/// The position of the column and its value, if the condition says that they are equal.
fn equality(row: &[Column], condition: &Expr) -> Option<(usize, KeyValue)> {
    let ExprKind::Compare { left, op: Comparison::Eq, right } = &condition.kind else { return None };
    let (left, right) = (unwidened(left), unwidened(right));
    let (id, value) = left.as_column().zip(Some(right)).or(right.as_column().zip(Some(left)))?;
    let value = match &value.kind {
        ExprKind::Parameter(number) => KeyValue::Parameter(*number, value.ty.clone()),
        ExprKind::Constant(Constant::Bool(flag)) => KeyValue::Constant(ScalarValue::from(*flag)),
        ExprKind::Constant(Constant::Integer(number)) => KeyValue::Constant(ScalarValue::from(*number)),
        ExprKind::Constant(Constant::Text(text)) => {
            KeyValue::Constant(parse_scalar(&value.ty, text, &TimeContext::UTC).ok()?)
        }
        _ => return None,
    };
    Some((row.iter().position(|column| column.id == id)?, value))
}

/// Without the casts that change no value.
fn unwidened(expr: &Expr) -> &Expr {
    let ExprKind::Cast(inner, _) = &expr.kind else { return expr };
    match (inner.ty.unlimited(), &expr.ty) {
        (PgType::Int2 | PgType::Int4, PgType::Int4 | PgType::Int8)
        | (PgType::Text | PgType::Varchar(_), PgType::Text | PgType::Varchar(None)) => unwidened(inner),
        (from, to) if from == to => unwidened(inner),
        _ => expr,
    }
}

#[cfg(test)]
mod tests {
    use super::CHEAP;

    #[test]
    fn each_cheap_name_has_a_signature() {
        for name in CHEAP.split(' ') {
            assert!(tree::signatures::all().any(|signature| signature.name == name), "{name}");
        }
    }
}
