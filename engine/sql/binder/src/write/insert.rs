//! INSERT. Its source becomes a query that gives every column of the table.

use super::assign::{check_given, is_default};
use super::set::{self, Part};
use super::target::{Generation, TableColumn, Target, column_positions};
use crate::expr::fields_of;
use crate::query::selection;
use crate::scope::{Clause, Level, Role};
use crate::{Binder, errors};
use proto::{Error, Result};
use syntax::ast::{self, OverridingKind, SetTarget};
use tree::{Action, Body, Expr, FromItem, Insert, Query, Right, Select, Write};
use types::PgType;

const PARTS_MAX: usize = 100;

/// The positions in the table of the columns that `width` values go to.
///
/// # Errors
/// For a column that cannot get a value, and when the numbers of columns and values differ.
fn insert_positions(target: &Target, named: &[String], width: usize) -> Result<Vec<usize>> {
    let all = target.settable.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>();
    let places = column_positions(&target.name, &all, named)?;
    if width > places.len() {
        return Err(errors::syntax("INSERT has more expressions than target columns"));
    }
    if width < named.len() {
        return Err(errors::syntax("INSERT has more target columns than expressions"));
    }
    let mut positions = Vec::with_capacity(width);
    for place in &places[..width] {
        let position = target.position(all[*place], Right::Insert)?;
        if positions.contains(&position) {
            let name = &target.table.columns[position].name;
            return Err(errors::syntax(format!("multiple assignments to same column \"{name}\"")));
        }
        positions.push(position);
    }
    Ok(positions)
}

/// The columns that an INSERT gives values to.
pub(super) struct Given<'a> {
    columns: &'a [TableColumn],
    /// In `columns`, in the order of the values.
    pub positions: Vec<usize>,
    /// For each value its part of the column, and what takes it there. Empty if all columns get whole values.
    parts: Vec<(Part<'a>, TableColumn)>,
    overriding: Option<OverridingKind>,
}

impl<'a> Given<'a> {
    /// A column may be named again if it has a field or subscripts each time.
    pub fn new(
        target: &'a Target,
        names: &'a [SetTarget],
        width: usize,
        overriding: Option<OverridingKind>,
    ) -> Result<Given<'a>> {
        let (mut distinct, mut places, mut partial) = (Vec::new(), Vec::new(), std::collections::HashMap::new());
        let mut parts = Vec::with_capacity(names.len());
        for (at, SetTarget { name, subscripts, fields }) in names.iter().enumerate() {
            // As an extension, the name of the column may be qualified.
            let has_fields = name.0.len() > 1 && target.settable.iter().any(|(own, _)| *own == name.0[0].value);
            let first = if has_fields { 0 } else { name.0.len() - 1 };
            parts.push(Part { fields: &name.0[first + 1..], subscripts, of_element: fields });
            let name = name.0[first].value.clone();
            places.push(match !parts[at].is_whole() {
                true => *partial.entry(name.clone()).or_insert(distinct.len()),
                false => distinct.len(),
            });
            if places[at] == distinct.len() {
                distinct.push(name);
            }
        }
        // Each part nests the column's expression one level deeper.
        if names.len() - distinct.len() >= PARTS_MAX {
            let message = format!("an INSERT can set at most {PARTS_MAX} single elements");
            return Err(Error::new(proto::SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        let mut positions = insert_positions(target, &distinct, (width + distinct.len()).saturating_sub(names.len()))?;
        if !names.is_empty() {
            positions = places.iter().map(|place| positions[*place]).collect();
        }
        let columns = &target.table.columns[..];
        let parts = parts.into_iter().filter(|_| !partial.is_empty());
        let parts = parts.zip(&positions).map(|(own, at)| own.of(&columns[*at]).map(|receiver| (own, receiver)));
        let parts = parts.collect::<Result<_>>()?;
        Ok(Given { columns, positions, parts, overriding })
    }

    /// For whole values that go to the columns at these positions.
    pub fn at(target: &'a Target, positions: Vec<usize>, overriding: Option<OverridingKind>) -> Given<'a> {
        Given { columns: &target.table.columns, positions, parts: Vec::new(), overriding }
    }

    /// What takes the value at this place.
    fn receiver(&self, place: usize) -> &TableColumn {
        self.parts.get(place).map_or(&self.columns[self.positions[place]], |(_, part)| part)
    }

    fn part(&self, place: usize) -> Option<Part<'a>> {
        self.parts.get(place).map(|(own, _)| *own).filter(|own| !own.is_whole())
    }

    fn named(&self) -> impl Iterator<Item = &TableColumn> {
        (0..self.positions.len()).map(|place| self.receiver(place))
    }

    /// Under OVERRIDING USER VALUE, an identity column makes its own values whatever it is given.
    fn is_ignored(&self, column: &TableColumn) -> bool {
        self.overriding == Some(OverridingKind::User) && matches!(column.generation, Generation::Identity { .. })
    }

    /// The column gets something other than DEFAULT.
    pub fn check(&self, column: &TableColumn) -> Result<()> {
        match column.generation {
            Generation::Identity { .. } if self.overriding.is_some() => Ok(()),
            _ => check_given(column),
        }
    }
}

impl Binder<'_> {
    pub(super) fn insert(&mut self, written: &ast::InsertStmt) -> Result<Write> {
        let mut target = self.target(&written.relation, "INSERT")?;
        if target.table.columns.is_empty() {
            return Err(
                Error::unsupported("INSERT into a table without columns").hint("Add a column to the table first.")
            );
        }
        let (rows, positions) = self.inserted_rows(written, &target)?;
        target.note_written(Right::Insert, positions);
        let conflict = written.on_conflict.as_ref().map(|clause| self.conflict(clause, &mut target)).transpose()?;
        let mut names = target.names();
        // RETURNING carries it if it reads it.
        let xmax = target.bound.names_table().then(|| self.system_column(&mut names, "xmax", types::PgType::Xid));
        let scanned = target.bound.names_table().then(|| self.scanned_columns(&mut names));
        self.level().namespace = names;
        let mut returning = self.returning(&written.returning, &mut target)?;
        if let (Some(xmax), Some(scanned)) = (xmax, scanned) {
            xmax.note_read(&mut target.bound);
            scanned.note_read(&mut target.bound);
            scanned.compute_for("INSERT", &mut returning)?;
        }
        let action = Action::Insert(Box::new(Insert { rows, conflict }));
        self.return_drawn_numbers(&target, &action, returning.as_mut())?;
        Ok(Write { with: Vec::new(), target: target.bound, action, returning })
    }

    /// Also the positions of the columns that the statement gives values to.
    pub(super) fn inserted_rows(&mut self, written: &ast::InsertStmt, target: &Target) -> Result<(Query, Vec<usize>)> {
        let given = |width: usize| Given::new(target, &written.columns, width, written.overriding);
        let Some(source) = written.source.as_deref() else {
            return Ok((self.one_row(&[], &given(0)?)?, Vec::new()));
        };
        let Some(values) = source.bare_values() else {
            let query = self.open_query(source)?;
            let given = given(query.columns.len())?;
            return Ok((self.selected_rows(query, &given)?, given.positions));
        };
        let width = self.width(&values[0])?;
        for row in values {
            if self.width(row)? != width {
                return Err(errors::syntax("VALUES lists must all be the same length"));
            }
        }
        let given = given(width)?;
        let rows = match values {
            [row] => self.one_row(row, &given)?,
            _ => self.listed_rows(values, &given)?,
        };
        Ok((rows, given.positions))
    }

    /// How many values a row has. `NEW.*` is one for each field.
    pub(super) fn width(&mut self, written: &[ast::Expr]) -> Result<usize> {
        let count =
            |cell: &ast::Expr| if is_spread(cell) { self.value(cell).map(|row| fields_of(row).len()) } else { Ok(1) };
        written.iter().map(count).sum()
    }

    /// Each value goes to its column by itself: those of several rows need no type in common.
    pub(super) fn cells(&mut self, written: &[ast::Expr], given: &Given) -> Result<Vec<Expr>> {
        let mut cells = Vec::with_capacity(written.len());
        for cell in written {
            if is_spread(cell) {
                let columns = given.named().skip(cells.len());
                for (field, column) in fields_of(self.value(cell)?).into_iter().zip(columns) {
                    cells.push(self.assign_to(field, column)?);
                    given.check(column)?;
                }
                continue;
            }
            if is_default(cell) && given.part(cells.len()).is_some() {
                return Err(set::default_element());
            }
            let column = given.receiver(cells.len());
            let value = self.inserted(cell, column)?;
            // A DEFAULT that is ignored must not take a number.
            cells.push(if given.is_ignored(column) { Expr::null(column.ty.clone()) } else { value });
            if !is_default(cell) {
                given.check(column)?;
            }
        }
        Ok(cells)
    }

    /// A single row of VALUES is like a select list: it may call functions that return rows.
    fn one_row(&mut self, written: &[ast::Expr], given: &Given) -> Result<Query> {
        self.in_level(Level { clause: Clause::Select, ..Level::default() }, |binder| {
            let cells = binder.cells(written, given)?;
            let level = binder.level();
            if !level.aggregates.is_empty() || !level.masks.is_empty() {
                return Err(errors::grouping("aggregate functions are not allowed in VALUES"));
            }
            if !level.windows.is_empty() {
                return Err(errors::windowing("window functions are not allowed in VALUES"));
            }
            let sets = std::mem::take(&mut level.sets);
            binder.whole_rows(Select { sets, ..Select::default() }, cells, given)
        })
    }

    fn listed_rows(&mut self, written: &[Vec<ast::Expr>], given: &Given) -> Result<Query> {
        let query = self.in_level(Level { clause: Clause::Values, ..Level::default() }, |binder| {
            let mut rows = Vec::with_capacity(written.len());
            for row in written {
                binder.environment.catalog.check_interrupt()?;
                rows.push(binder.cells(row, given)?);
            }
            let column = |(column, number): (&TableColumn, usize)| {
                binder.new_column(format!("column{number}"), column.ty.clone(), Role::Output)
            };
            let columns = given.named().zip(1..).map(column);
            Ok(Query::new(Body::Values(rows), columns.collect()))
        })?;
        self.rows_of_query(query, given)
    }

    /// An untyped literal of the select list is read as a value of its column.
    fn selected_rows(&mut self, query: Query, given: &Given) -> Result<Query> {
        let ty = |(own, column): (&tree::Column, &TableColumn)| match own.ty {
            PgType::Unknown => column.ty.without_modifiers(),
            _ => own.ty.clone(),
        };
        let types = query.columns.iter().zip(given.named()).map(ty).collect::<Vec<_>>();
        let query = self.with_types(query, &types)?;
        let rows = self.rows_of_query(query, given)?;
        given.named().try_for_each(|column| given.check(column)).map(|()| rows)
    }

    fn rows_of_query(&mut self, query: Query, given: &Given) -> Result<Query> {
        self.in_level(Level::default(), |binder| {
            let source = binder.derived(query);
            let cells =
                source.columns.iter().zip(given.named()).map(|(own, column)| binder.assign_to(own.read(), column));
            let cells = cells.collect::<Result<_>>()?;
            binder.whole_rows(
                Select { from: Some(FromItem::Source(Box::new(source))), ..Select::default() },
                cells,
                given,
            )
        })
    }

    /// `select` with an output for each column of the table.
    pub(super) fn whole_rows(&mut self, mut select: Select, cells: Vec<Expr>, given: &Given) -> Result<Query> {
        for (column, value) in given.columns.iter().zip(self.with_defaults(cells, given)?) {
            select.outputs.push(self.computed(&column.name, value));
        }
        Ok(selection(select))
    }

    /// A value for each column of the table: what `cells` give it, or its default.
    pub(super) fn with_defaults(&mut self, cells: Vec<Expr>, given: &Given) -> Result<Vec<Expr>> {
        let mut values: Vec<Option<Expr>> = vec![None; given.columns.len()];
        for (place, (&at, mut cell)) in given.positions.iter().zip(cells).enumerate() {
            if let Some(part) = given.part(place) {
                let before = values[at].take().unwrap_or_else(|| Expr::null(given.columns[at].ty.clone()));
                cell =
                    self.in_clause(Clause::Values, |binder| binder.with_part(&given.columns[at], before, part, cell))?;
            }
            values[at] = Some(cell);
        }
        let columns = given.columns.iter().zip(values);
        columns
            .map(|(column, value)| {
                value.filter(|_| !given.is_ignored(column)).map_or_else(|| self.default_of(column), Ok)
            })
            .collect()
    }
}

/// Whether the cell stands for all fields of a row.
fn is_spread(cell: &ast::Expr) -> bool {
    !cell.is_parenthesized && (matches!(cell.kind, ast::ExprKind::Star(Some(_))) || crate::expr::is_expanded(cell))
}
