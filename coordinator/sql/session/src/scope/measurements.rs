//! The measurements of line protocol, which a call of PromQL looks up while it runs.

use super::relations::StatementRelations;
use catalog::{Privilege, Securable};
use definitions::TableDef;
use definitions::measurement::{Measurements, SCHEMA};
use pgcatalog::SystemCatalog;
use proto::Result;

impl Measurements for StatementRelations {
    fn named(&self, name: &str) -> Option<&TableDef> {
        self.catalog.table(&self.database, SCHEMA, name).map(|table| &**table).filter(|table| table.is_measurement())
    }

    fn starting_with(&self, prefix: &str) -> Vec<&TableDef> {
        self.catalog.measurements_starting_with(&self.database, prefix)
    }

    fn belongs_to_stranger(&self, table: &TableDef) -> bool {
        let role = self.host.system.current_user();
        self.catalog.relation_by_id(table.id).is_none_or(|found| self.catalog.belongs_to_stranger(&role, found))
    }

    fn hidden_columns<'a>(&self, table: &'a TableDef) -> Result<Vec<&'a str>> {
        let (role, object) = (self.host.system.current_user(), Securable::Relation(table.id));
        let found = self.catalog.relation_by_id(table.id).expect("the table is from this catalog");
        self.catalog.check_readable_source(&role, found)?;
        if self.catalog.may(&role, table.id, Privilege::Select) {
            return Ok(Vec::new());
        }
        let hidden =
            table.columns.iter().filter(|it| !self.catalog.may_on(&role, object, Privilege::Select, Some(it.id)));
        Ok(hidden.map(|column| column.name.as_str()).collect())
    }

    fn check_new_reads(&self) -> Result<()> {
        self.check_and_forget(&self.host.system.current_user())
    }
}
