//! `ctid` and `xmax`. They can be named like hidden columns, and cost nothing in a statement that does not name them.

use crate::Binder;
use crate::scope::{NamedColumn, Namespace, Role};
use std::rc::Rc;
use tree::{Column, RelationName, Rows, Source};
use types::PgType;

pub(crate) struct SystemColumn {
    pub column: Column,
    named: Rc<NamedColumn>,
}

impl Binder<'_> {
    /// Gives the one relation in `names` a system column.
    pub(crate) fn system_column(&mut self, names: &mut Namespace, name: &str, ty: PgType) -> SystemColumn {
        let column = self.new_column(name, ty, Role::Input);
        self.facts_mut(column.id).label = format!("{}.{name}", names.relations[0].name);
        let named = Rc::new(NamedColumn { hidden: true, ..NamedColumn::new(name.to_owned(), column.read()) });
        names.relations[0].columns.push(Rc::clone(&named));
        names.columns.push(Rc::clone(&named));
        SystemColumn { column, named }
    }
}

impl SystemColumn {
    /// Lets the table's source introduce this `ctid`, if the statement has named it.
    pub fn add_to(&self, source: &mut Source) {
        if let (true, Rows::Relation(table)) = (self.named.is_named.get(), &source.rows) {
            source.rows = Rows::Relation(RelationName::WithCtid(Box::new(table.clone())));
            source.columns.push(self.column.clone());
        }
    }
}
