//! RETURNING: a query over the rows that were changed, beside those columns of FROM or USING that it reads.

use super::target::Target;
use crate::Binder;
use crate::scope::{Clause, Role};
use proto::Result;
use std::collections::HashSet;
use syntax::ast::ResTarget;
use tree::{Body, Column, Computed, Expr, FromItem, Query, RelationName, Returning, Select};

impl Binder<'_> {
    /// The innermost level has the names of the target and of the relations beside it. The statement's FROM must then still
    /// introduce the columns of [`Returning::carried`], among which may be a presence.
    pub(crate) fn returning(&mut self, items: &[ResTarget], target: &mut Target) -> Result<Option<Returning>> {
        let outputs = self.returned_values(items)?;
        Ok(self.returning_of(outputs, target))
    }

    pub(super) fn returned_values(&mut self, items: &[ResTarget]) -> Result<Vec<Computed<Expr>>> {
        if items.is_empty() {
            return Ok(Vec::new());
        }
        let mut outputs = self.in_clause(Clause::Returning, |binder| binder.select_list(items))?.all;
        outputs.iter_mut().try_for_each(|output| self.type_output(output))?;
        Ok(outputs)
    }

    /// As [`Binder::returning`], for values that are bound already.
    pub(super) fn returning_of(&mut self, outputs: Vec<Computed<Expr>>, target: &mut Target) -> Option<Returning> {
        if outputs.is_empty() {
            return None;
        }
        target.note_read(outputs.iter().map(|output| &output.value));
        let mut seen = target.bound.columns.iter().map(|column| column.id).collect::<HashSet<_>>();
        let mut carried = Vec::new();
        for output in &outputs {
            output.value.visit(&mut |part| {
                let Some(id) = part.as_column() else { return };
                let facts = self.facts(id);
                if facts.level == self.depth() && facts.role == Role::Input && seen.insert(id) {
                    carried.push(Column { id, name: facts.label.clone(), ty: part.ty.clone() });
                }
            });
        }
        let changed = target.bound.columns.iter().chain(&carried).cloned().collect();
        let from = Some(FromItem::relation(&target.bound.alias, RelationName::CHANGED, changed));
        let columns = outputs.iter().map(|output| output.column.clone()).collect();
        let query = Query::new(Body::Select(Box::new(Select { from, outputs, ..Select::default() })), columns);
        self.note_query(&query);
        Some(Returning { query, drawn: Vec::new(), carried, table_oid: None })
    }
}
