//! UPDATE and DELETE.

use super::target::Target;
use crate::Binder;
use crate::query::selection;
use crate::scope::{Clause, Role};
use crate::system_columns::ScannedColumns;
use proto::Result;
use syntax::ast;
use tree::{
    Action, Assignments, Change, Column, CursorName, Expr, FromEntry, FromItem, JoinKind, Returning, Right, Rows,
    Select, Write,
};

/// The clauses of either statement.
struct Clauses<'a> {
    /// `None` for DELETE.
    set: Option<&'a [ast::SetClause]>,
    from: &'a [ast::TableRef],
    condition: Option<&'a ast::Expr>,
    returning: &'a [ast::ResTarget],
}

/// The same clauses when they are bound.
pub(super) struct BoundClauses {
    pub set: Option<Assignments>,
    pub others: Option<FromItem>,
    pub filter: Option<Expr>,
    pub cursor: Option<CursorName>,
    pub returning: Option<Returning>,
}

impl Binder<'_> {
    pub(super) fn update(&mut self, written: &ast::UpdateStmt) -> Result<Write> {
        let ast::UpdateStmt { relation, set, from, condition, returning, .. } = written;
        let target = self.target(relation, "UPDATE")?;
        self.change(target, &Clauses { set: Some(set), from, condition: condition.as_ref(), returning })
    }

    pub(super) fn delete(&mut self, written: &ast::DeleteStmt) -> Result<Write> {
        let ast::DeleteStmt { relation, using, condition, returning, .. } = written;
        let mut target = self.target(relation, "DELETE")?;
        target.note_written(Right::Delete, []);
        self.change(target, &Clauses { set: None, from: using, condition: condition.as_ref(), returning })
    }

    /// The clauses are bound in PostgreSQL's order. The relations of FROM cannot read the target.
    fn change(&mut self, mut target: Target, clauses: &Clauses) -> Result<Write> {
        let others = self.sources(clauses.from)?;
        let mut names = target.names();
        let scanned = target.bound.names_table().then(|| self.scanned_columns(&mut names));
        names.extend(std::mem::take(&mut self.level().namespace))?;
        self.level().namespace = names;

        let (cursor, filter) = match clauses.condition {
            None => (None, None),
            Some(ast::Expr { kind: ast::ExprKind::CurrentOfExpr(name), .. }) => {
                (Some(self.cursor_name(name, &target)?), None)
            }
            Some(written) => (None, Some(self.in_clause(Clause::Where, |it| it.condition("WHERE", written))?)),
        };
        let mut returning = self.returning(clauses.returning, &mut target)?;
        if let (Some(scanned), Some(_)) = (&scanned, clauses.set) {
            scanned.compute_for("UPDATE", &mut returning)?;
        }
        let set = clauses.set.map(|written| self.set_list(written, &mut target)).transpose()?;
        self.change_of(target, scanned.as_ref(), BoundClauses { set, others, filter, cursor, returning })
    }

    pub(super) fn change_of(
        &mut self,
        mut target: Target,
        scanned: Option<&ScannedColumns>,
        clauses: BoundClauses,
    ) -> Result<Write> {
        let BoundClauses { set, others, filter, cursor, mut returning } = clauses;
        let mut conditions = std::mem::take(&mut target.conditions);
        target.note_read(conditions.iter().chain(&filter));

        let mut from = match target.is_barrier && !conditions.is_empty() {
            true => self.behind_barriers(&target.bound, std::mem::take(&mut conditions)),
            false => target.bound.source(),
        };
        if let Some(scanned) = scanned {
            scanned.add_to_target(&mut from, &mut target.bound);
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
        let own = target.scanned();
        let copies = |binder: &mut Self| -> Vec<Column> {
            own.iter().map(|column| binder.new_column(&column.name, column.ty.clone(), Role::Output)).collect()
        };
        let (mut columns, last) = (copies(self), conditions.len() - 1);
        let mut from = target.source_as(columns.clone());
        for (number, mut condition) in conditions.into_iter().enumerate() {
            condition.visit_mut(&mut |part| {
                if let Some(at) = own.iter().position(|column| Some(column.id) == part.as_column()) {
                    *part = columns[at].read();
                }
            });
            let outputs = columns.iter().map(|column| self.computed(&column.name, column.read())).collect();
            let select =
                Select { from: Some(from), filter: Some(condition), is_barrier: true, outputs, ..Select::default() };
            columns = if number == last { own.clone() } else { copies(self) };
            let (name, rows) = (target.alias.clone(), Rows::Query(selection(select)));
            from = FromItem::Source(Box::new(FromEntry { name, rows, columns: columns.clone(), presence: None }));
        }
        from
    }
}
