//! The SET list of UPDATE, of ON CONFLICT DO UPDATE and of MERGE: whole columns, rows of columns, fields, elements and slices.
//! PL/pgSQL assigns to the parts of a variable in the same way.

use super::assign::is_default;
use super::target::{Generation, TableColumn, Target};
use crate::errors::{self, type_name};
use crate::scope::Clause;
use crate::{Binder, BoundQuery, Environment, Meaning, expr};
use proto::{ColumnId, Error, Result, SqlState};
use syntax::ast::{self, ExprKind as Form, Indices, Selector, SetClause, SubLinkKind};
use tree::{
    Assignments, Body, Distinct, Expr, ExprKind, Query, Right, SortKey, Subquery, SubqueryKind, Volatility, program,
};
use types::PgType;

const ELEMENT_PARTS_MAX: usize = 500;

/// The new value of the column at `position` of the table.
struct Item {
    position: usize,
    value: Expr,
    /// Only single elements were set, so further ones may follow.
    is_partial: bool,
    /// If it is partial, its values and subscripts. Keeping the rest of the column does not count as reading it.
    parts: Vec<Expr>,
}

/// What stands for one column on the right side.
enum Given<'a> {
    Written(&'a ast::Expr),
    Bound(Expr),
}

/// As [`crate::bind_expression`], for the new value of a variable after `target := value`. `target` is the variable with subscripts,
/// and perhaps with fields after them.
///
/// # Errors
/// Those of the expressions, and of a part that the variable does not have.
pub fn bind_assignment(
    target: &ast::Expr,
    value: &ast::Expr,
    ty: Option<&PgType>,
    environment: &Environment,
) -> Result<BoundQuery> {
    let Form::Indirection { arg: variable, path } = &target.kind else {
        return Err(errors::syntax("the target of an assignment must be a variable, or a part of one"));
    };
    let (mut subscripts, mut fields) = (Vec::new(), Vec::new());
    for step in path {
        match step {
            Selector::Indices(indices) if fields.is_empty() => subscripts.push(indices.clone()),
            Selector::Field(name) => fields.push(name.clone()),
            _ => {
                return Err(Error::unsupported("an assignment to a part of a field of an array's element")
                    .hint("Copy the element into a variable, change that, and assign it to the element."));
            }
        }
    }
    let mut binder = Binder::new(environment, &[]);
    let query = binder.selected(variable, |binder, before| {
        let column = TableColumn {
            id: ColumnId(0),
            name: binder.column_name(variable),
            ty: before.ty.clone(),
            default: None,
            type_default: None,
            generation: Generation::No,
        };
        let part = Part { fields: &[], subscripts: &subscripts, of_element: &fields };
        let wanted = part.of(&column)?.ty;
        let given = binder.expression_for(value, &wanted)?;
        let mut given = binder.assign_through_text(given, &wanted)?;
        if !fields.is_empty() {
            let replaced = binder.expression(target)?;
            given = given.checked(binder.domain_of(&replaced));
        }
        let after = binder.with_part(&column, before, part, given)?;
        binder.assign_through_text(after, ty.unwrap_or(&column.ty))
    })?;
    binder.finish(query, 0)
}

impl Binder<'_> {
    /// The values are bound with the names of the innermost level.
    pub(super) fn set_list(&mut self, written: &[ast::SetClause], target: &mut Target) -> Result<Assignments> {
        let mut items = Vec::new();
        self.in_clause(Clause::Update, |binder| {
            for assignment in written {
                let (names, part, values) = match assignment {
                    SetClause::Single(column, value) => (
                        std::slice::from_ref(&column.name),
                        Part { fields: &[], subscripts: &column.subscripts, of_element: &column.fields },
                        vec![Given::Written(value)],
                    ),
                    SetClause::Multiple(names, row) => {
                        (&names[..], Part::default(), binder.row_to_set(row, names.len())?)
                    }
                };
                for (name, given) in names.iter().zip(values) {
                    binder
                        .set_item(&mut items, target, name, Part { fields: &name.0[1..], ..part }, given)
                        .map_err(|error| errors::at_name(error, name))?;
                }
            }
            Ok(())
        })?;
        target.note_written(Right::Update, items.iter().map(|item| item.position));
        target.note_read(
            items
                .iter()
                .flat_map(|item| if item.is_partial { &item.parts[..] } else { std::slice::from_ref(&item.value) }),
        );
        Ok(items.into_iter().map(|item| (target.table.columns[item.position].id, item.value)).collect())
    }

    fn set_item(
        &mut self,
        items: &mut Vec<Item>,
        target: &Target,
        name: &ast::QualifiedName,
        part: Part,
        given: Given,
    ) -> Result<()> {
        let names = name.parts();
        let position = target.position(names.first().map_or("", String::as_str), Right::Update)?;
        let column = &target.table.columns[position];
        let receiver = part.of(column)?;
        // The stored value lists the other fields, so it would erase those that the type gains later.
        let sets_field = !part.fields.is_empty() || !part.of_element.is_empty();
        if sets_field && matches!(self.environment.variables.meaning, Meaning::ToStore) {
            return Err(Error::unsupported("an assignment to a field in a body with BEGIN ATOMIC")
                .hint("Assign the whole column, or write the body as a string: LANGUAGE sql AS $$ … $$."));
        }
        if !matches!(given, Given::Written(written) if is_default(written)) {
            check_settable(column)?;
        }
        let is_partial = !part.is_whole();
        let (before, mut parts) = match items.iter().position(|item| item.position == position) {
            None => (target.bound.columns[position].read(), Vec::new()),
            Some(at) if is_partial && items[at].is_partial => {
                let earlier = items.remove(at);
                (earlier.value, earlier.parts)
            }
            Some(_) => return Err(errors::syntax(format!("multiple assignments to same column \"{}\"", column.name))),
        };
        let value = match (is_partial, given) {
            (true, Given::Written(value)) if is_default(value) => return Err(default_element()),
            (true, given) => {
                let value = match given {
                    Given::Written(value) => self.assigned(value, &receiver)?,
                    Given::Bound(value) => self.assign_to(value, &receiver)?,
                };
                parts.push(self.with_part(column, Expr::null(column.ty.clone()), part, value.clone())?);
                self.with_part(column, before, part, value)?
            }
            (false, Given::Written(written)) if is_default(written) => self.default_to_set(target, column)?,
            (false, Given::Written(written)) => self.assigned(written, column)?,
            (false, Given::Bound(value)) => self.assign_to(value, column)?,
        };
        items.push(Item { position, value, is_partial, parts });
        Ok(())
    }

    /// The value of `SET column = DEFAULT`. The column of a view has only the default of its domain.
    pub(super) fn default_to_set(&mut self, target: &Target, column: &TableColumn) -> Result<Expr> {
        match target.bound.names_table() || check_settable(column).is_err() {
            true => self.default_of(column),
            false => self.default_of(&TableColumn { default: column.type_default.clone(), ..column.clone() }),
        }
    }

    /// `before`, which is a value of `column`, with `value` in that part. [`Part::of`] has given `value` its type.
    pub(super) fn with_part(
        &mut self,
        column: &TableColumn,
        before: Expr,
        part: Part,
        mut value: Expr,
    ) -> Result<Expr> {
        let Some((name, fields)) = part.fields.split_first() else {
            if !part.of_element.is_empty() {
                let element = self.subscripted(before.clone(), &part.subscripts.iter().collect::<Vec<_>>())?;
                // The array and its subscript are computed again for each field.
                if element.volatility() == Volatility::Volatile || is_long(&element) {
                    return Err(Error::unsupported(
                        "an assignment to a field of a volatile element, or to many such fields",
                    )
                    .hint("Assign the whole element."));
                }
                value = self.with_part(
                    &part_of(column, part.subscripts)?,
                    element,
                    Part { fields: part.of_element, ..Part::default() },
                    value,
                )?;
            }
            return if part.is_whole() { Ok(value) } else { self.with_element(column, before, part.subscripts, value) };
        };
        let (position, inner) = field_of(column, name)?;
        let old = program::field(&before, position).expect("the value has the column's type");
        Ok(program::with_field(&before, position, self.with_part(&inner, old, Part { fields, ..part }, value)?))
    }

    fn with_element(
        &mut self,
        column: &TableColumn,
        before: Expr,
        subscripts: &[Indices],
        value: Expr,
    ) -> Result<Expr> {
        // A point cannot hold NULL, so assigning NULL to a coordinate leaves the point as it is.
        let kept = (column.ty == PgType::Point).then(|| before.clone());
        if kept.as_ref().is_some_and(is_long) {
            return Err(Error::unsupported("an assignment to a coordinate after many or very long ones")
                .hint("Assign the whole point."));
        }
        let mut arguments = vec![before, value];
        let function = match &subscripts[0] {
            _ if column.ty == PgType::Jsonb => {
                for subscript in subscripts {
                    if let Indices::Index(key) = subscript {
                        arguments.push(self.value(key)?);
                    }
                }
                "jsonb_put"
            }
            Indices::Slice(lower, upper) => {
                for (bound, open) in [(lower, i64::MIN), (upper, i64::MAX)] {
                    arguments.push(match bound {
                        Some(bound) => self.assigned_subscript(bound)?,
                        None => Expr::integer(PgType::Int8, open),
                    });
                }
                "array_put_slice"
            }
            Indices::Index(index) => {
                arguments.insert(1, self.assigned_subscript(index)?);
                "array_put"
            }
        };
        let mut whole = self.call_by_name(function, arguments)?;
        if let Some(point) = kept {
            whole = self.call_by_name("coalesce", vec![whole, point])?;
        }
        self.assign_to(whole, column)
    }

    fn assigned_subscript(&mut self, written: &ast::Expr) -> Result<Expr> {
        let index = self.expression(written)?;
        self.assign(index, &PgType::Int4, |_| errors::mismatch("array subscript must have type integer"))
    }

    /// The right side of `(a, b) = …`.
    fn row_to_set<'a>(&mut self, written: &'a ast::Expr, width: usize) -> Result<Vec<Given<'a>>> {
        let values: Vec<_> = match &written.kind {
            // `ROW(other.*)`
            Form::RowExpr { fields, has_keyword: true }
                if fields.iter().any(|it| matches!(it.kind, Form::Star(_)) || expr::is_expanded(it)) =>
            {
                expr::fields_of(self.expression(written)?).into_iter().map(Given::Bound).collect()
            }
            Form::RowExpr { fields, .. } => fields.iter().map(Given::Written).collect(),
            Form::SubLink { kind: SubLinkKind::Scalar, query } => {
                self.each_column(query)?.into_iter().map(Given::Bound).collect()
            }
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
    fn each_column(&mut self, written: &ast::SelectStmt) -> Result<Vec<Expr>> {
        let mut query = self.query(written)?;
        if query.columns.len() > 1 {
            if is_choice_volatile(&query) {
                query.expressions_mut().into_iter().try_for_each(|expr| self.stop_clock(expr))?;
            }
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

/// What follows the name of a column that is assigned to: `.field.field[subscript].field`.
#[derive(Clone, Copy, Default)]
pub(super) struct Part<'a> {
    pub fields: &'a [ast::Ident],
    pub subscripts: &'a [Indices],
    pub of_element: &'a [ast::Ident],
}

impl Part<'_> {
    pub fn is_whole(self) -> bool {
        self.fields.is_empty() && self.subscripts.is_empty()
    }

    /// The column with the type of this part.
    pub fn of(self, column: &TableColumn) -> Result<TableColumn> {
        match self.fields.split_first() {
            Some((name, fields)) => Part { fields, ..self }.of(&field_of(column, name)?.1),
            None if self.of_element.is_empty() => part_of(column, self.subscripts),
            None => Part { fields: self.of_element, ..Part::default() }.of(&part_of(column, self.subscripts)?),
        }
    }
}

/// Whether the value is too long to be written twice. Each further assignment would double it again.
fn is_long(value: &Expr) -> bool {
    let mut parts_count = 0;
    value.visit(&mut |_| parts_count += 1);
    parts_count > ELEMENT_PARTS_MAX
}

fn field_of(column: &TableColumn, name: &ast::Ident) -> Result<(usize, TableColumn)> {
    let (name, ty) = (name.folded(), type_name(&column.ty));
    let refused = format!("cannot assign to field \"{name}\" of column \"{}\" because", column.name);
    let fields = column
        .ty
        .row_fields()
        .ok_or_else(|| errors::mismatch(format!("{refused} its type {ty} is not a composite type")))?;
    let missing = || errors::undefined_column(format!("{refused} there is no such column in data type {ty}"));
    let position = fields.iter().position(|(own, _)| *own == name).ok_or_else(missing)?;
    Ok((position, TableColumn { name, ty: fields[position].1.clone(), ..column.clone() }))
}

/// The column with the type of the part that the subscripts name.
fn part_of(column: &TableColumn, subscripts: &[Indices]) -> Result<TableColumn> {
    let is_slice = subscripts.iter().any(|subscript| matches!(subscript, Indices::Slice(..)));
    let refused = |what: &str| Err(Error::unsupported(what).hint("Assign the whole array."));
    match (&column.ty, subscripts, is_slice) {
        (PgType::Array(_), [_], true) if column.ty.innermost().1 > 1 => {
            refused("an assignment to a slice of an array with several dimensions")
        }
        (_, [], _) | (PgType::Array(_), [_], true) | (PgType::Jsonb, _, false) => Ok(column.clone()),
        (PgType::Array(element), [_], false) => Ok(TableColumn { ty: (**element).clone(), ..column.clone() }),
        (PgType::Point, [_], false) => Ok(TableColumn { ty: PgType::Float8, ..column.clone() }),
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

/// Whether more than the values of its columns may differ from run to run.
fn is_choice_volatile(query: &Query) -> bool {
    let is_volatile = |expr: &&Expr| expr.volatility() == Volatility::Volatile;
    let shown = if let Body::Select(select) = &query.body { &select.outputs[..query.columns.len()] } else { &[] };
    let shown_count = shown.iter().map(|output| &output.value).filter(is_volatile).count();
    query.expressions().into_iter().filter(is_volatile).count() > shown_count
}

/// Breaks the ties among which a LIMIT or DISTINCT ON chooses.
fn make_repeatable(query: &mut Query) -> Result<()> {
    let distinct = if let Body::Select(select) = &query.body { &select.distinct } else { &Distinct::No };
    if is_choice_volatile(query) {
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

/// # Errors
/// `428C9` if the column makes its own values.
pub(super) fn check_settable(column: &TableColumn) -> Result<()> {
    let kind = match column.generation {
        Generation::No | Generation::Identity { always: false } => return Ok(()),
        Generation::Identity { always: true } => "an identity column defined as GENERATED ALWAYS",
        Generation::Computed => "a generated column",
    };
    let name = &column.name;
    let error = Error::new(SqlState::GENERATED_ALWAYS, format!("column \"{name}\" can only be updated to DEFAULT"));
    Err(error.detail(format!("Column \"{name}\" is {kind}.")))
}
