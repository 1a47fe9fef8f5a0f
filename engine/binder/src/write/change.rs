//! UPDATE and DELETE.

use super::target::Target;
use crate::query::selection;
use crate::scope::{Clause, Role};
use crate::{Binder, errors};
use proto::Result;
use sqlparser::ast::{self, FromTable, UpdateTableFromKind};
use std::convert::Infallible;
use tree::{Action, Change, Column, Expr, FromItem, JoinKind, RelationName, Right, Rows, Select, Source, Write};

/// The clauses of either statement.
struct Clauses<'a> {
    /// `None` for DELETE.
    set: Option<&'a [ast::Assignment]>,
    from: &'a [ast::TableWithJoins],
    selection: Option<&'a ast::Expr>,
    returning: Option<&'a [ast::SelectItem]>,
}

impl Binder<'_> {
    pub(super) fn update(&mut self, written: &ast::Update) -> Result<Write> {
        let from = match &written.from {
            None => &[][..],
            Some(UpdateTableFromKind::AfterSet(from)) => from,
            Some(UpdateTableFromKind::BeforeSet(_)) => return Err(errors::syntax("FROM comes after SET")),
        };
        if !written.table.joins.is_empty() {
            return Err(errors::syntax("UPDATE changes one table"));
        }
        let target = self.target_in(&written.table.relation, "UPDATE")?;
        let (selection, returning) = (written.selection.as_ref(), written.returning.as_deref());
        self.change(target, &Clauses { set: Some(&written.assignments), from, selection, returning })
    }

    pub(super) fn delete(&mut self, written: &ast::Delete) -> Result<Write> {
        let (FromTable::WithFromKeyword(tables) | FromTable::WithoutKeyword(tables)) = &written.from;
        let table = match &tables[..] {
            [only] if only.joins.is_empty() && written.tables.is_empty() => &only.relation,
            _ => return Err(errors::syntax("DELETE changes one table")),
        };
        let mut target = self.target_in(table, "DELETE")?;
        target.note_written(Right::Delete, []);
        let from = written.using.as_deref().unwrap_or_default();
        let (selection, returning) = (written.selection.as_ref(), written.returning.as_deref());
        self.change(target, &Clauses { set: None, from, selection, returning })
    }

    /// The clauses are bound in PostgreSQL's order. The relations of FROM cannot read the target.
    fn change(&mut self, mut target: Target, clauses: &Clauses) -> Result<Write> {
        let others = self.sources(clauses.from)?;
        let mut names = target.names();
        let scanned = target.bound.views.is_empty().then(|| self.scanned_columns(&mut names));
        names.extend(std::mem::take(&mut self.level().namespace))?;
        self.level().namespace = names;

        let filter = |binder: &mut Self, written| binder.in_clause(Clause::Where, |it| it.condition("WHERE", written));
        let cursor = clauses.selection.and_then(syntax::marks::current_of);
        let cursor = cursor.map(|name| self.cursor_name(name, &target)).transpose()?;
        let filter = clauses.selection.filter(|_| cursor.is_none()).map(|written| filter(self, written)).transpose()?;
        let mut returning = self.returning(clauses.returning, &mut target)?;
        if let (Some(scanned), Some(_)) = (&scanned, clauses.set) {
            // The new version of a row has no address yet.
            if returning.iter().flat_map(|it| &it.carried).any(|column| column.id == scanned.ctid.column.id) {
                return Err(
                    proto::Error::unsupported("ctid in RETURNING of UPDATE").hint("Return the key of the row instead.")
                );
            }
            scanned.table_oid.compute_for(&mut returning);
        }
        let set = clauses.set.map(|written| self.set_list(written, &mut target)).transpose()?;
        let mut conditions = std::mem::take(&mut target.conditions);
        target.note_read(conditions.iter().chain(&filter));

        let mut from = match target.is_barrier && !conditions.is_empty() {
            true => self.behind_barriers(&target.bound, std::mem::take(&mut conditions)),
            false => target.bound.source(),
        };
        if let (Some(scanned), FromItem::Source(source)) = (&scanned, &mut from) {
            scanned.add_to(source);
            scanned.ctid.note_read(&mut target.bound);
            scanned.table_oid.note_read(&mut target.bound);
        }
        let is_joined = others.is_some();
        if let Some(mut right) = others {
            self.keep_presences_read(&mut right);
            from = FromItem::join(JoinKind::Inner, from, right, None);
        }
        conditions.extend(filter);
        let filter = (!conditions.is_empty()).then(|| Expr::all(conditions));
        let action = Action::Change(Box::new(Change { from, filter, is_joined, set, cursor }));
        self.return_drawn_numbers(&target, &action, returning.as_mut())?;
        Ok(Write { with: Vec::new(), target: target.bound, action, returning })
    }

    /// The rows of the target that pass the conditions of its views. Each condition has a barrier of its own, because the
    /// owner of one view may not be allowed to see what the view below it hides.
    fn behind_barriers(&mut self, target: &tree::Target, conditions: Vec<Expr>) -> FromItem {
        let own = target.columns.iter().chain(&target.address).cloned().collect::<Vec<_>>();
        let copies = |binder: &mut Self| -> Vec<Column> {
            own.iter().map(|column| binder.new_column(&column.name, column.ty.clone(), Role::Output)).collect()
        };
        let (mut columns, last) = (copies(self), conditions.len() - 1);
        let mut from = FromItem::relation(&target.alias, RelationName::Target(target.table), columns.clone());
        for (number, mut condition) in conditions.into_iter().enumerate() {
            let Ok(()) = condition.rewrite::<Infallible>(&mut |part| {
                if let Some(at) = own.iter().position(|column| Some(column.id) == part.as_column()) {
                    *part = columns[at].read();
                }
                Ok(true)
            });
            let outputs = columns.iter().map(|column| self.computed(&column.name, column.read())).collect();
            let select =
                Select { from: Some(from), filter: Some(condition), is_barrier: true, outputs, ..Select::default() };
            columns = if number == last { own.clone() } else { copies(self) };
            let (name, rows) = (target.alias.clone(), Rows::Query(selection(select)));
            from = FromItem::Source(Box::new(Source { name, rows, columns: columns.clone(), presence: None }));
        }
        from
    }
}
