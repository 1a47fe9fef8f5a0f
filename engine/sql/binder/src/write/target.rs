//! The table that a statement writes to: what the catalog says about it, its names, and the privileges that the statement takes.

use crate::folded_names::position_of;
use crate::scope::{NamedColumn, NamedRelation, Namespace, Role};
use crate::{Binder, Origin, errors};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::rc::Rc;
use syntax::ast;
use tree::{Column, Expr, RelationName, Right, Stored};
use types::PgType;

/// A relation that a statement may name as its target.
#[derive(Debug, Clone)]
pub enum Writable {
    Table(Table),
    /// The table has only the names and the columns of the view.
    View(Table),
}

#[derive(Debug, Clone)]
pub struct Table {
    pub id: TableId,
    pub schema: String,
    pub name: String,
    pub columns: Vec<TableColumn>,
    pub keys: Vec<TableKey>,
}

#[derive(Debug, Clone)]
pub struct TableColumn {
    pub id: ColumnId,
    pub name: String,
    pub ty: PgType,
    pub default: Option<Stored>,
    /// That of its domain. The column of a view has no other default.
    pub type_default: Option<Stored>,
    pub generation: Generation,
}

/// Whether a column makes its own values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Generation {
    No,
    Identity { always: bool },
    Computed,
}

/// A unique key or an exclusion constraint.
#[derive(Debug, Clone)]
pub struct TableKey {
    pub oid: u32,
    pub name: String,
    /// It is more than an index.
    pub is_constraint: bool,
    /// ON CONFLICT never infers an exclusion constraint, so its columns, expressions and condition are left out.
    pub is_exclusion: bool,
    /// ON CONFLICT refuses it.
    pub is_deferrable: bool,
    pub columns: Vec<ColumnId>,
    pub expressions: Vec<Stored>,
    /// Of a partial index.
    pub condition: Option<Stored>,
    /// All columns that its value depends on.
    pub reads: Vec<ColumnId>,
}

/// The target of the statement that is being bound.
pub(crate) struct Target {
    pub table: Table,
    pub bound: tree::Target,
    /// The name of the table or view that the statement names.
    pub name: String,
    /// What the statement's expressions see of it.
    pub relation: NamedRelation,
    /// The columns that the statement can name to give them values, each with its position in the table. A column that a view
    /// computes has none.
    pub settable: Vec<(String, Option<usize>)>,
    /// Those of the views, the innermost first. Rows for which one does not hold are not to be changed.
    pub conditions: Vec<Expr>,
    /// The statement's own expressions must not see the rows that `conditions` leave out.
    pub is_barrier: bool,
}

impl Target {
    pub fn names(&self) -> Namespace {
        Namespace::of(self.relation.clone())
    }

    /// The position in the table of a column that is to get a value. `right` is INSERT or UPDATE.
    pub fn position(&self, name: &str, right: Right) -> Result<usize> {
        let at = position_of(self.settable.iter().map(|(own, _)| own.as_str()), name);
        self.settable[at.ok_or_else(|| no_column(&self.name, name))?].1.ok_or_else(|| {
            let verb = if right == Right::Insert { "insert into" } else { "update" };
            errors::not_allowed(format!("cannot {verb} column \"{name}\" of view \"{}\"", self.name))
                .hint("Write to the columns that it is computed from.")
                .detail("View columns that are not columns of their base relation are not updatable.")
        })
    }

    /// The statement gives values to the columns at these positions, or deletes rows.
    pub fn note_written(&mut self, right: Right, positions: impl IntoIterator<Item = usize>) {
        self.bound.needs.push((right, positions.into_iter().map(|at| self.table.columns[at].id).collect()));
    }

    /// The statement needs SELECT on the columns of the target that these expressions read.
    pub fn note_read<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) {
        let read = read_of(&self.table, &self.bound.columns, exprs);
        if !read.is_empty() {
            self.bound.needs.push((Right::Select, read));
        }
    }

    /// The column of the stored row that has this id.
    pub fn read(&self, id: ColumnId) -> Expr {
        let at = self.table.columns.iter().position(|column| column.id == id);
        self.bound.columns[at.expect("a definition reads the columns of its table")].read()
    }
}

/// The columns of `table` that the expressions read, where `columns` stand for them.
pub(super) fn read_of<'e>(
    table: &Table,
    columns: &[Column],
    exprs: impl IntoIterator<Item = &'e Expr>,
) -> Vec<ColumnId> {
    let mut read = std::collections::HashSet::new();
    exprs.into_iter().for_each(|expr| expr.visit(&mut |part| read.extend(part.as_column())));
    let pairs = columns.iter().zip(&table.columns);
    pairs.filter(|(column, _)| read.contains(&column.id)).map(|(_, stored)| stored.id).collect()
}

fn no_column(relation: &str, name: &str) -> Error {
    errors::undefined_column(format!("column \"{name}\" of relation \"{relation}\" does not exist"))
}

/// The positions of the `named` columns among `all` of the relation. If none is named, all are meant.
///
/// # Errors
/// `42703` for a column that it does not have, `42701` for one that is named twice.
pub fn column_positions(relation: &str, all: &[&str], named: &[String]) -> Result<Vec<usize>> {
    if named.is_empty() {
        return Ok((0..all.len()).collect());
    }
    let mut positions = Vec::with_capacity(named.len());
    for name in named {
        let at = position_of(all.iter().copied(), name).ok_or_else(|| no_column(relation, name))?;
        if positions.contains(&at) {
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        positions.push(at);
    }
    Ok(positions)
}

impl Binder<'_> {
    /// Its columns belong to the innermost level, which does not get its names yet. It needs no privilege so far.
    pub(crate) fn target(&mut self, written: &ast::RangeVar, command: &'static str) -> Result<Target> {
        let (found, alias) = self.written_target(written)?;
        let mut target = self.found_target(found, alias, command)?;
        target.relation.takes_schema = written.alias.is_none();
        if written.only {
            self.leave_out_children(&mut target);
        }
        Ok(target)
    }

    /// The relation that the statement names, and the name under which it knows it.
    pub(super) fn written_target(&mut self, written: &ast::RangeVar) -> Result<(Writable, String)> {
        let writable =
            |schema: Option<&str>, name: &str| self.environment.catalog.writable(&RelationName::written(schema, name));
        let (schema, name) = self.object_name(&written.name, writable)?;
        if self.environment.variables.table(schema.as_deref(), &name).is_some() {
            return Err(errors::not_allowed(format!(
                "relation \"{name}\" cannot be the target of a modifying statement"
            )).hint("A transition table can only be read. Write to the trigger's table, and join the transition table by its key."));
        }
        let Some(found) = writable(schema.as_deref(), &name)? else {
            let schema = schema.map(|schema| schema + ".").unwrap_or_default();
            let error = errors::undefined_table(format!("relation \"{schema}{name}\" does not exist"));
            return Err(errors::at_name(error, &written.name));
        };
        Ok((found, written.alias.as_ref().map_or(name, |alias| alias.name.value.clone())))
    }

    /// Applies ONLY.
    pub(super) fn leave_out_children(&self, target: &mut Target) {
        let name = RelationName::unchecked(target.table.id);
        if target.bound.names_table() && !self.environment.catalog.has_own_rows(&name) {
            target.conditions.push(Expr::boolean(false));
        }
    }

    pub(crate) fn found_target(&mut self, found: Writable, alias: String, command: &'static str) -> Result<Target> {
        let table = match found {
            Writable::Table(table) => table,
            Writable::View(view) => return self.view_target(view, alias, command),
        };
        let (columns, mut relation) = self.row_of_table(&table, &alias);
        relation.schema = Some(table.schema.clone());
        for (at, column) in columns.iter().enumerate() {
            let stored = Some((RelationName::Target(table.id), at));
            self.facts_mut(column.id).origin = Some(Origin { source: alias.clone(), stored });
        }
        let address = ["\0chunk", "\0part", "\0row"].map(|name| self.new_column(name, PgType::Int8, Role::Input));
        Ok(Target {
            bound: tree::Target {
                table: table.id,
                alias,
                views: Vec::new(),
                is_view: false,
                columns,
                address,
                needs: Vec::new(),
                checks: Vec::new(),
            },
            name: table.name.clone(),
            relation,
            settable: table.columns.iter().enumerate().map(|(at, column)| (column.name.clone(), Some(at))).collect(),
            conditions: Vec::new(),
            is_barrier: false,
            table,
        })
    }

    /// New columns for a row of the table, and their names.
    pub(super) fn row_of_table(&mut self, table: &Table, alias: &str) -> (Vec<Column>, NamedRelation) {
        let mut columns = Vec::with_capacity(table.columns.len());
        for stored in &table.columns {
            let column = self.new_column(&stored.name, stored.ty.clone(), Role::Input);
            self.facts_mut(column.id).label = format!("{alias}.{}", stored.name);
            columns.push(column);
        }
        self.collations.note(&columns, &self.environment.catalog.collations(&RelationName::Target(table.id)));
        if let Some(trace) = &mut self.trace {
            let rows = tree::Rows::Relation(RelationName::Target(table.id));
            trace.get_mut().note_source(
                &tree::FromEntry { name: alias.to_owned(), rows, columns: columns.clone(), presence: None },
                &[],
            );
        }
        let named =
            columns.iter().map(|column| Rc::new(NamedColumn::new(column.name.clone(), column.read()))).collect();
        (columns, NamedRelation { name: alias.to_owned(), columns: named, ..NamedRelation::default() })
    }
}
