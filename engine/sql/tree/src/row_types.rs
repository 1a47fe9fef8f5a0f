//! A stored tree has the row types that it was bound with. Once its whole rows have their tables' present columns, the types of
//! everything that is computed from them are derived again, in the order of evaluation.

use crate::{
    Aggregate, Body, Column, ColumnRef, Computed, Constant, CteRef, Expr, ExprKind, FromItem, Function, JoinKind,
    Query, Rows, Select, SetCall, SubqueryKind,
};
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use types::PgType;

/// What a routine returns today for these arguments, if that is known.
pub type RoutineResult<'a> = &'a dyn Fn(&Function, &[Expr]) -> Option<PgType>;

/// Gives each row, and each array of rows, the fields of the values that it is computed from.
///
/// # Errors
/// [`outdated_row`] where rows that must be alike no longer are.
pub fn follow_rows(expr: &mut Expr, routine_result: RoutineResult) -> Result<()> {
    Follower { routine_result, columns: HashMap::new(), ctes: HashMap::new() }.expression(expr)
}

/// `what` is the thing that the row no longer fits.
pub fn outdated_row(what: &str) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("a row in a stored definition no longer fits {what}"))
        .detail("The columns of a table have changed since the view or the expression was defined.")
        .hint("Create the view or the expression again.")
}

struct Follower<'a> {
    routine_result: RoutineResult<'a>,
    /// Only those that hold rows.
    columns: HashMap<ColumnRef, PgType>,
    ctes: HashMap<CteRef, Vec<Column>>,
}

impl Follower<'_> {
    fn expressions<'e>(&mut self, all: impl IntoIterator<Item = &'e mut Expr>) -> Result<()> {
        all.into_iter().try_for_each(|expr| self.expression(expr))
    }

    fn expression(&mut self, expr: &mut Expr) -> Result<()> {
        self.expressions(expr.children_mut())?;
        let ty = &mut expr.ty;
        match &mut expr.kind {
            ExprKind::Column(id) => self.columns.get(id).into_iter().for_each(|now| take_fields(ty, now)),
            ExprKind::Call(call) => self.call(ty, &call.function, &mut call.args)?,
            ExprKind::Cast(value, _) => cast(ty, &value.ty)?,
            ExprKind::Checked(value, _)
            | ExprKind::Element { array: value, .. }
            | ExprKind::Slice { array: value, .. } => take_fields(ty, &value.ty),
            ExprKind::Compare { left, right, .. } | ExprKind::Quantified { value: left, array: right, .. } => {
                unify(ty, [&mut **left, &mut **right])?;
            }
            ExprKind::InList { value, items, .. } => unify(ty, items.iter_mut().chain([&mut **value]))?,
            ExprKind::Array(elements) => unify(ty, elements.iter_mut())?,
            ExprKind::Case(case) => {
                let case = &mut **case;
                let tested = case.branches.iter_mut().map(|(when, _)| when);
                unify(&mut PgType::Bool, tested.chain(&mut case.operand))?;
                unify(ty, case.branches.iter_mut().map(|(_, then)| then).chain(&mut case.otherwise))?;
            }
            ExprKind::Row { fields, .. } => {
                if let PgType::Composite(types) = ty {
                    types.iter_mut().zip(fields.iter()).for_each(|((_, own), field)| take_fields(own, &field.ty));
                }
            }
            ExprKind::Field(row, at) => {
                if let Some((_, now)) = row.ty.row_fields().and_then(|fields| fields.get(*at)) {
                    take_fields(ty, now);
                }
            }
            ExprKind::Subquery(subquery) => {
                self.query(&mut subquery.query, None)?;
                let columns = &subquery.query.columns;
                if let SubqueryKind::Quantified { values, .. } = &subquery.kind {
                    values.iter().zip(columns).try_for_each(|(value, column)| check_fit(&value.ty, &column.ty))?;
                } else if let Some(column) = columns.first() {
                    take_fields(ty, &column.ty);
                }
            }
            ExprKind::Parameter(_)
            | ExprKind::Constant(_)
            | ExprKind::And(_)
            | ExprKind::Or(_)
            | ExprKind::Not(_)
            | ExprKind::Is { .. } => {}
        }
        Ok(())
    }

    /// A built-in function that takes rows and returns rows is polymorphic.
    fn call(&self, ty: &mut PgType, function: &Function, args: &mut [Expr]) -> Result<()> {
        if !holds_rows(ty) {
            return Ok(());
        }
        if function.routine().is_none() {
            return unify(ty, args);
        }
        if let Some(now) = (self.routine_result)(function, args) {
            take_fields(ty, &now);
        }
        Ok(())
    }

    fn aggregate(&mut self, column: &mut Column, call: &mut Aggregate) -> Result<()> {
        if call.function.routine().is_some() || matches!(call.function.name, "lag" | "lead") {
            self.call(&mut column.ty, &call.function, &mut call.args)?;
        } else if let Some(rows) = call.expressions().into_iter().find(|value| holds_rows(&value.ty)) {
            // Any further rows only order these.
            take_fields(&mut column.ty, &rows.ty);
        }
        self.note(column);
        Ok(())
    }

    fn set_call(&mut self, set: &mut SetCall) -> Result<()> {
        self.expressions(&mut set.call.args)?;
        if let [column] = &mut set.columns[..] {
            self.call(&mut column.ty, &set.call.function, &mut set.call.args)?;
            self.note(column);
        }
        Ok(())
    }

    fn note(&mut self, column: &Column) {
        if holds_rows(&column.ty) {
            self.columns.insert(column.id, column.ty.clone());
        }
    }

    /// `columns` have the values of `from`, by position.
    fn pass_on<'c>(&mut self, columns: &mut [Column], from: impl IntoIterator<Item = &'c Column>) {
        columns.iter_mut().zip(from).for_each(|(column, from)| take_fields(&mut column.ty, &from.ty));
        columns.iter().for_each(|column| self.note(column));
    }

    fn computed(&mut self, all: &mut [Computed<Expr>]) -> Result<()> {
        for Computed { column, value } in all {
            self.expression(value)?;
            take_fields(&mut column.ty, &value.ty);
            self.note(column);
        }
        Ok(())
    }

    /// `cte` is its id in a WITH, by which the right side of a recursion reads the left one.
    fn query(&mut self, query: &mut Query, cte: Option<CteRef>) -> Result<()> {
        for own in &mut query.with {
            self.query(&mut own.query, Some(own.id))?;
            self.ctes.insert(own.id, own.query.columns.clone());
        }
        match &mut query.body {
            Body::Select(select) => {
                self.select(select)?;
                self.pass_on(&mut query.columns, select.outputs.iter().map(|output| &output.column));
            }
            Body::Values(rows) => {
                self.expressions(rows.iter_mut().flatten())?;
                for (at, column) in query.columns.iter_mut().enumerate() {
                    unify(&mut column.ty, rows.iter_mut().filter_map(|row| row.get_mut(at)))?;
                    self.note(column);
                }
            }
            Body::SetOperation(operation) => {
                self.query(&mut operation.left, None)?;
                self.pass_on(&mut query.columns, &operation.left.columns);
                self.ctes.extend(cte.map(|id| (id, query.columns.clone())));
                self.query(&mut operation.right, None)?;
                for (left, right) in query.columns.iter().zip(&operation.right.columns) {
                    check_fit(&left.ty, &right.ty)?;
                }
            }
        }
        self.expressions(query.order_by.iter_mut().map(|key| &mut key.expr))?;
        self.expressions(query.offset.iter_mut().chain(&mut query.limit))
    }

    fn select(&mut self, select: &mut Select) -> Result<()> {
        select.from.iter_mut().try_for_each(|from| self.sources(from))?;
        self.expressions(&mut select.filter)?;
        if let Some(grouping) = &mut select.grouping {
            self.computed(&mut grouping.keys)?;
            for Computed { column, value } in &mut grouping.aggregates {
                self.expressions(value.expressions_mut())?;
                self.aggregate(column, value)?;
            }
        }
        self.expressions(&mut select.having)?;
        for Computed { column, value } in &mut select.windows {
            self.expressions(value.expressions_mut())?;
            self.aggregate(column, &mut value.call)?;
        }
        self.expressions(&mut select.qualify)?;
        select.sets.iter_mut().flatten().try_for_each(|set| self.set_call(set))?;
        self.computed(&mut select.outputs)
    }

    fn sources(&mut self, from: &mut FromItem) -> Result<()> {
        let source = match from {
            FromItem::Source(source) => &mut **source,
            FromItem::Join(join) => {
                self.sources(&mut join.left)?;
                self.sources(&mut join.right)?;
                if let JoinKind::AsOf(nearest) = &mut join.kind {
                    self.expression(nearest)?;
                }
                return self.expressions(&mut join.condition);
            }
        };
        match &mut source.rows {
            Rows::Relation(_) | Rows::Stored { .. } => source.columns.iter().for_each(|column| self.note(column)),
            Rows::Query(query) => {
                self.query(query, None)?;
                self.pass_on(&mut source.columns, &query.columns);
            }
            Rows::Cte(id) => {
                let columns = self.ctes.get(id).cloned().unwrap_or_default();
                self.pass_on(&mut source.columns, &columns);
            }
            Rows::Functions { calls, .. } => {
                calls.iter_mut().try_for_each(|set| self.set_call(set))?;
                self.pass_on(&mut source.columns, calls.iter().flat_map(|set| &set.columns));
            }
        }
        Ok(())
    }
}

/// The fields of a row without a named type, or of those in an array.
fn fields(ty: &PgType) -> Option<&[(String, PgType)]> {
    if let PgType::Composite(fields) = ty.innermost().0 { Some(fields) } else { None }
}

/// Whether it is a row without a named type, or an array of them.
pub fn holds_rows(ty: &PgType) -> bool {
    fields(ty).is_some()
}

/// Whether the rows have as many fields at each depth, and with `by_name` the same names. It holds for other types.
fn are_alike(left: &PgType, right: &PgType, by_name: bool) -> bool {
    let (Some(left), Some(right)) = (fields(left), fields(right)) else { return true };
    left.len() == right.len()
        && left.iter().zip(right).all(|(a, b)| (!by_name || a.0 == b.0) && are_alike(&a.1, &b.1, by_name))
}

/// # Errors
/// [`outdated_row`] if both are rows, and one has fields that the other lacks.
pub fn check_fit(left: &PgType, right: &PgType) -> Result<()> {
    if are_alike(left, right, false) { Ok(()) } else { Err(outdated_row("the row type that it must have")) }
}

/// `ty` keeps its dimensions.
fn take_fields(ty: &mut PgType, from: &PgType) {
    match ty {
        PgType::Array(element) => take_fields(element, from),
        _ if are_alike(ty, from, true) => {}
        _ => *ty = from.innermost().0.clone(),
    }
}

/// The rows among `values` must be alike. If `ty` holds rows, these are the same.
fn unify<'e>(ty: &mut PgType, values: impl IntoIterator<Item = &'e mut Expr>) -> Result<()> {
    let rows = values.into_iter().filter(|value| holds_rows(&value.ty));
    let (nulls, rows): (Vec<_>, Vec<_>) = rows.partition(|row| row.as_constant() == Some(&Constant::Null));
    let Some(lead) = rows.iter().find(|row| are_alike(ty, &row.ty, true)).or(rows.first()) else { return Ok(()) };
    take_fields(ty, &lead.ty);
    nulls.into_iter().for_each(|null| take_fields(&mut null.ty, &lead.ty));
    rows.iter().try_for_each(|row| check_fit(&row.ty, &lead.ty))
}

/// A cast to a row without a named type follows its operand if it converts no field.
fn cast(to: &mut PgType, from: &PgType) -> Result<()> {
    let (given, wanted) = (from.innermost().0, to.innermost().0);
    let (Some(own), Some(kept)) = (given.row_fields(), wanted.row_fields()) else { return Ok(()) };
    let is_of_table = matches!(given, PgType::Row(row) if row.is_of_relation());
    let has_grown = own.len() > kept.len();
    if holds_rows(to) && (has_grown || is_of_table) && own.iter().zip(kept).all(|(a, b)| a.1.same_as(&b.1)) {
        take_fields(to, &from.unpacked());
    } else if has_grown && holds_rows(from) {
        return Err(outdated_row("the type that it is cast to"));
    }
    Ok(())
}
