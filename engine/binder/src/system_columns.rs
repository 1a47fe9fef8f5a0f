//! `ctid`, `tableoid` and `xmax`. They can be named like hidden columns, and cost nothing in a statement that does not name them.

use crate::Binder;
use crate::scope::{NamedColumn, Namespace, Role};
use std::rc::Rc;
use tree::{Column, FromEntry, RelationName, Returning, Rows};
use types::PgType;

pub(crate) struct SystemColumn {
    pub column: Column,
    named: Rc<NamedColumn>,
}

/// The system columns that a scan can produce.
pub(crate) struct ScannedColumns {
    pub ctid: SystemColumn,
    pub table_oid: SystemColumn,
}

impl Binder<'_> {
    pub(crate) fn scanned_columns(&mut self, names: &mut Namespace) -> ScannedColumns {
        let ctid = self.system_column(names, "ctid", PgType::Tid);
        ScannedColumns { ctid, table_oid: self.system_column(names, "tableoid", PgType::Oid) }
    }

    /// Gives the one relation in `names` a system column.
    pub(crate) fn system_column(&mut self, names: &mut Namespace, name: &str, ty: PgType) -> SystemColumn {
        let column = self.new_column(name, ty, Role::Input);
        self.facts_mut(column.id).label = format!("{}.{name}", names.relations[0].name);
        let named = Rc::new(NamedColumn { hidden: true, ..NamedColumn::new(name.to_owned(), column.read()) });
        if names.columns.iter().all(|own| own.name != name) {
            names.relations[0].columns.push(Rc::clone(&named));
            names.columns.push(Rc::clone(&named));
        }
        SystemColumn { column, named }
    }
}

impl SystemColumn {
    /// A statement that has named it needs SELECT on the whole target, because no grant on columns covers it.
    pub fn note_read(&self, target: &mut tree::Target) {
        if self.named.is_named.get() {
            target.needs.push((tree::Right::Select, vec![proto::ColumnId::CTID]));
        }
    }

    /// Has the session compute this `tableoid` for the rows that were written, if RETURNING reads it.
    pub fn compute_for(&self, returning: &mut Option<Returning>) {
        if let Some(returning) = returning
            && let Some(at) = returning.carried.iter().position(|column| column.id == self.column.id)
        {
            returning.table_oid = Some((at, returning.carried.remove(at)));
        }
    }
}

impl ScannedColumns {
    /// Lets the table's source introduce both, if the statement has named one.
    pub fn add_to(&self, source: &mut FromEntry) {
        let both = [&self.ctid, &self.table_oid];
        if let (true, Rows::Relation(table)) = (both.iter().any(|own| own.named.is_named.get()), &source.rows) {
            source.rows = Rows::Relation(RelationName::WithCtid(Box::new(table.clone())));
            source.columns.extend(both.map(|own| own.column.clone()));
        }
    }
}
