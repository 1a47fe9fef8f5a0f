//! The SET list of UPDATE, of ON CONFLICT DO UPDATE and of MERGE: whole columns, rows of columns, single elements and slices.

use super::assign::is_default;
use super::target::{Generation, TableColumn, Target};
use crate::errors::{self, type_name};
use crate::names::{bare, parts};
use crate::scope::Clause;
use crate::{Binder, expr};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, AssignmentTarget, FunctionArg, FunctionArgExpr, FunctionArguments};
use syntax::marks::{SET_ELEMENT, SLICE};
use tree::{Assignments, Body, Distinct, Expr, ExprKind, Query, Right, SortKey, Subquery, SubqueryKind, Volatility};
use types::PgType;

/// The new value of the column at `position` of the table.
struct Item {
    position: usize,
    value: Expr,
    /// Only single elements were set, so further ones may follow.
    is_partial: bool,
}

/// What stands for one column on the right side.
enum Given<'a> {
    Written(&'a ast::Expr),
    Bound(Expr),
}

impl Binder<'_> {
    /// The values are bound with the names of the innermost level.
    pub(super) fn set_list(&mut self, written: &[ast::Assignment], target: &mut Target) -> Result<Assignments> {
        let mut items = Vec::new();
        self.in_clause(Clause::Update, |binder| {
            for assignment in written {
                let (names, values) = match &assignment.target {
                    AssignmentTarget::ColumnName(name) => {
                        (std::slice::from_ref(name), vec![Given::Written(&assignment.value)])
                    }
                    AssignmentTarget::Tuple(names) => (&names[..], binder.row_to_set(&assignment.value, names.len())?),
                };
                for (name, given) in names.iter().zip(values) {
                    binder.set_item(&mut items, target, name, given).map_err(|error| errors::at_name(error, name))?;
                }
            }
            Ok(())
        })?;
        target.note_written(Right::Update, items.iter().map(|item| item.position));
        target.note_read(items.iter().map(|item| &item.value));
        Ok(items.into_iter().map(|item| (target.table.columns[item.position].id, item.value)).collect())
    }

    fn set_item(&mut self, items: &mut Vec<Item>, target: &Target, name: &ast::ObjectName, given: Given) -> Result<()> {
        let names = parts(name);
        let position = target.position(names.first().map_or("", String::as_str), Right::Update)?;
        let column = &target.table.columns[position];
        if let [name, field, ..] = &names[..] {
            let ty = type_name(&column.ty);
            return Err(errors::mismatch(format!(
                "cannot assign to field \"{field}\" of column \"{name}\" because its type {ty} is not a composite type"
            )));
        }
        if !matches!(given, Given::Written(written) if is_default(written)) {
            check_settable(column)?;
        }
        let element = if let Given::Written(written) = given { arguments_of(written, SET_ELEMENT) } else { None };
        let is_partial = element.is_some();
        let before = match items.iter().position(|item| item.position == position) {
            None => target.bound.columns[position].read(),
            Some(at) if is_partial && items[at].is_partial => items.remove(at).value,
            Some(_) => return Err(errors::syntax(format!("multiple assignments to same column \"{}\"", column.name))),
        };
        let value = match (element.as_deref(), given) {
            (Some([value, ..]), _) if is_default(value) => return Err(default_element()),
            (Some([value, subscripts @ ..]), _) => {
                let value = self.assigned(value, &part_of(column, subscripts)?)?;
                self.with_element(column, before, subscripts, value)?
            }
            (_, Given::Written(written)) => self.assigned(written, column)?,
            (_, Given::Bound(value)) => self.assign_to(value, column)?,
        };
        items.push(Item { position, value, is_partial });
        Ok(())
    }

    /// `before`, which is a value of `column`, with `value` in the place that the subscripts name. [`part_of`] has
    /// accepted them, and has given `value` its type.
    pub(super) fn with_element(
        &mut self,
        column: &TableColumn,
        before: Expr,
        subscripts: &[&ast::Expr],
        value: Expr,
    ) -> Result<Expr> {
        let mut arguments = vec![before, value];
        let function = if column.ty == PgType::Jsonb {
            for subscript in subscripts {
                arguments.push(self.value(subscript)?);
            }
            "jsonb_put"
        } else if let Some(bounds) = arguments_of(subscripts[0], SLICE) {
            for (bound, open) in bounds.into_iter().zip([i64::MIN, i64::MAX]) {
                arguments.push(match is_default(bound) {
                    true => Expr::integer(PgType::Int8, open),
                    false => self.assigned_subscript(bound)?,
                });
            }
            "array_put_slice"
        } else {
            arguments.insert(1, self.assigned_subscript(subscripts[0])?);
            "array_put"
        };
        let whole = self.call_by_name(function, arguments)?;
        self.assign_to(whole, column)
    }

    fn assigned_subscript(&mut self, written: &ast::Expr) -> Result<Expr> {
        let index = self.expression(written)?;
        self.assign(index, &PgType::Int4, |_| errors::mismatch("array subscript must have type integer"))
    }

    /// The right side of `(a, b) = …`.
    fn row_to_set<'a>(&mut self, written: &'a ast::Expr, width: usize) -> Result<Vec<Given<'a>>> {
        let is_row = |call: &ast::Function| parts(&call.name) == ["row"];
        let values: Vec<_> = match (bare(written), arguments_of(bare(written), "row")) {
            (ast::Expr::Tuple(values), _) => values.iter().map(Given::Written).collect(),
            (_, Some(values)) => values.into_iter().map(Given::Written).collect(),
            // `ROW(other.*)`
            (ast::Expr::Function(call), None) if is_row(call) => {
                expr::fields_of(self.expression(written)?).into_iter().map(Given::Bound).collect()
            }
            (ast::Expr::Subquery(query), _) => self.each_column(query)?.into_iter().map(Given::Bound).collect(),
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                return Err(self.located(
                    errors::not_allowed(message).hint("Write SET (a, b) = ROW(x, y), or assign each column by itself."),
                    written,
                ));
            }
        };
        match values.len() == width {
            true => Ok(values),
            false => Err(self.located(errors::syntax("number of columns does not match number of values"), written)),
        }
    }

    /// A sub-query for each column of the query. All of them find the same row.
    fn each_column(&mut self, written: &ast::Query) -> Result<Vec<Expr>> {
        let mut query = self.query(written)?;
        if query.columns.len() > 1 {
            make_repeatable(&mut query)?;
        }
        let column = |at: usize| {
            let query = self.over(query.clone(), |_, columns| Ok(vec![columns[at].read()]))?;
            let ty = query.columns[0].ty.clone();
            Ok(Expr::new(ty, ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Scalar, query }))))
        };
        (0..query.columns.len()).map(column).collect()
    }
}

/// The column with the type of the part that the subscripts name.
pub(super) fn part_of(column: &TableColumn, subscripts: &[&ast::Expr]) -> Result<TableColumn> {
    let is_slice = subscripts.iter().any(|subscript| arguments_of(subscript, SLICE).is_some());
    let refused = |what: &str| Err(Error::unsupported(what).hint("Assign the whole array."));
    match (&column.ty, subscripts, is_slice) {
        (PgType::Array(_), [_], true) if column.ty.innermost().1 > 1 => {
            refused("an assignment to a slice of an array with several dimensions")
        }
        (_, [], _) | (PgType::Array(_), [_], true) | (PgType::Jsonb, _, false) => Ok(column.clone()),
        (PgType::Array(element), [_], false) => Ok(TableColumn { ty: (**element).clone(), ..column.clone() }),
        (PgType::Array(_), ..) => refused("an assignment with several subscripts"),
        (PgType::Jsonb, ..) => Err(errors::mismatch("jsonb subscript does not support slices")),
        (ty, ..) => {
            let ty = type_name(ty);
            Err(errors::mismatch(format!("cannot subscript type {ty} because it does not support subscripting")))
        }
    }
}

pub(super) fn default_element() -> Error {
    errors::not_allowed("cannot set an array element to DEFAULT")
        .hint("Write the value of the element, or set the whole column to DEFAULT.")
}

/// Breaks the ties among which a LIMIT or DISTINCT ON chooses. Only the value of a column itself may differ from run to run.
fn make_repeatable(query: &mut Query) -> Result<()> {
    let is_volatile = |expr: &&Expr| expr.volatility() == Volatility::Volatile;
    let (shown, distinct) = match &query.body {
        Body::Select(select) => (&select.outputs[..query.columns.len()], &select.distinct),
        Body::Values(_) | Body::SetOperation(_) => (&[][..], &Distinct::No),
    };
    let shown_count = shown.iter().map(|output| &output.value).filter(is_volatile).count();
    if query.expressions().into_iter().filter(is_volatile).count() > shown_count {
        return Err(Error::unsupported("a volatile function that chooses the row of a multiple-column UPDATE")
            .hint("Move the subquery into the FROM of the UPDATE, and assign its columns."));
    }
    let picks = query.limit.is_some() || query.offset.is_some() || matches!(distinct, Distinct::On(_));
    if !picks || query.with_ties {
        return Ok(());
    }
    let mut keys = Vec::new();
    if let (Distinct::On(on), Body::Select(select)) = (distinct, &query.body) {
        keys.extend(
            on.iter().filter_map(|id| select.outputs.iter().find(|it| it.column.id == *id)).map(|it| it.column.read()),
        );
    }
    keys.extend(query.columns.iter().map(tree::Column::read));
    for expr in keys {
        if query.order_by.iter().all(|key| key.expr != expr) {
            query.order_by.push(SortKey { expr, descending: false, nulls_first: false });
        }
    }
    Ok(())
}

/// The arguments, if `written` is a call of this name whose arguments are plain expressions.
fn arguments_of<'a>(written: &'a ast::Expr, name: &str) -> Option<Vec<&'a ast::Expr>> {
    let ast::Expr::Function(ast::Function { name: called, args: FunctionArguments::List(list), .. }) = written else {
        return None;
    };
    let plain = |argument: &'a FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) if !matches!(expr, ast::Expr::QualifiedWildcard(..)) => {
            Some(expr)
        }
        _ => None,
    };
    if parts(called) == [name] { list.args.iter().map(plain).collect() } else { None }
}

/// # Errors
/// `428C9` if the column makes its own values.
fn check_settable(column: &TableColumn) -> Result<()> {
    let kind = match column.generation {
        Generation::No | Generation::Identity { always: false } => return Ok(()),
        Generation::Identity { always: true } => "an identity column defined as GENERATED ALWAYS",
        Generation::Computed => "a generated column",
    };
    let name = &column.name;
    let error = Error::new(SqlState::new("428C9"), format!("column \"{name}\" can only be updated to DEFAULT"));
    Err(error.detail(format!("Column \"{name}\" is {kind}.")))
}
