//! `ctid`, `tableoid` and `xmax`. They can be named like hidden columns, and cost nothing in a statement that does not name them.

use crate::Binder;
use crate::scope::{NamedColumn, Namespace, Role};
use proto::{Error, Result};
use std::rc::Rc;
use tree::{Column, FromEntry, FromItem, RelationName, Returning, Rows};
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
    pub fn is_named(&self) -> bool {
        self.named.is_named.get()
    }

    /// A statement that has named it needs SELECT on the whole target, because no grant on columns covers it.
    pub fn note_read(&self, target: &mut tree::Target) {
        if self.is_named() {
            target.needs.push((tree::Right::Select, vec![proto::ColumnId::CTID]));
        }
    }

    fn position_in(&self, returning: &Returning) -> Option<usize> {
        returning.carried.iter().position(|column| column.id == self.column.id)
    }
}

impl ScannedColumns {
    /// Has the session compute `tableoid` for the rows that `command` has written, if RETURNING reads it.
    ///
    /// # Errors
    /// `0A000` if it reads `ctid`, because a new row has no address yet.
    pub fn compute_for(&self, command: &str, returning: &mut Option<Returning>) -> Result<()> {
        let Some(returning) = returning else { return Ok(()) };
        if self.ctid.position_in(returning).is_some() {
            let feature = format!("ctid in RETURNING of {command}");
            return Err(Error::unsupported(feature).hint("Return the key of the row instead."));
        }
        if let Some(at) = self.table_oid.position_in(returning) {
            returning.table_oid = Some((at, returning.carried.remove(at)));
        }
        Ok(())
    }

    pub fn note_read(&self, target: &mut tree::Target) {
        self.ctid.note_read(target);
        self.table_oid.note_read(target);
    }

    /// Like [`Self::add_to`], for the scan of a statement's target.
    pub fn add_to_target(&self, scan: &mut FromItem, target: &mut tree::Target) {
        if let FromItem::Source(source) = scan {
            self.add_to(source);
            self.note_read(target);
        }
    }

    /// Lets the table's source introduce both, if the statement has named one.
    pub fn add_to(&self, source: &mut FromEntry) {
        let both = [&self.ctid, &self.table_oid];
        if let (true, Rows::Relation(table)) = (both.iter().any(|own| own.is_named()), &source.rows) {
            source.rows = Rows::Relation(RelationName::WithCtid(Box::new(table.clone())));
            source.columns.extend(both.map(|own| own.column.clone()));
        }
    }
}
