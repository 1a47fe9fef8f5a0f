//! What a new definition must not do to another relation: hide its row type, or keep its owner from adding columns.
//!
//! Statements are checked, and the log is not, because it may have such definitions from earlier releases.

use crate::{CatalogChange, CatalogState, Part, Relation, errors};
use definitions::KeyDef;
use proto::{Error, Result, SqlState};
use tree::Dependencies;

impl CatalogState {
    /// `role` is about to make the change.
    ///
    /// # Errors
    /// `42710` for a type with the name of a relation, and `42501` for a definition that freezes the row type of a table whose
    /// owner does not trust the role, or for a name that the role may not give.
    pub fn check_interference(&self, role: &str, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        self.check_naming(role, change)?;
        match change {
            C::CreateEnum(def) | C::AlterEnum(def) => {
                let has_name = self.find_user_type(&def.database, &def.schema, &def.ty.name).is_some();
                if has_name { Ok(()) } else { self.check_no_row_type(&def.database, &def.schema, &def.ty.name) }
            }
            C::PutDomain(def) if self.find_domain(&def.database, &def.schema, &def.name).is_none() => {
                self.check_no_row_type(&def.database, &def.schema, &def.name)
            }
            C::CreateTable(table) => table.keys.iter().try_for_each(|key| self.check_row_types_of_key(role, key)),
            C::AddKey { key, .. } => self.check_row_types_of_key(role, key),
            C::ReplaceExpression { part: Part::Key(_), expression, .. } => {
                self.check_may_freeze(role, expression.dependencies(), "a unique index")
            }
            C::PutAggregate { aggregate, .. } => match self.relation_by_id(aggregate.view) {
                Some(Relation::View(view)) => {
                    self.check_may_freeze(role, view.query.dependencies(), "a continuous aggregate")
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn check_no_row_type(&self, database: &str, schema: &str, name: &str) -> Result<()> {
        match self.relation(database, schema, name) {
            Some(Relation::Table(_) | Relation::View(_)) => {
                Err(errors::exists(SqlState::DUPLICATE_OBJECT, "type", name))
            }
            Some(Relation::Sequence(_)) | None => Ok(()),
        }
    }

    fn check_row_types_of_key(&self, role: &str, key: &KeyDef) -> Result<()> {
        let mut all = key.computed.iter().flat_map(|key| key.expressions().chain(&key.condition));
        all.try_for_each(|stored| self.check_may_freeze(role, stored.dependencies(), "a unique index"))
    }

    /// `what` stores results that it has computed from rows, so their types can gain no field while it exists.
    fn check_may_freeze(&self, role: &str, used: &Dependencies, what: &str) -> Result<()> {
        let mut tables = used.row_types().filter_map(|id| self.table_by_id(id));
        let Some(table) = tables.find(|table| !self.acts_as(role, &table.owner) && !self.trusts(&table.owner, role))
        else {
            return Ok(());
        };
        let text = format!("permission denied to use the row type of table {} in {what}", table.name);
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text)
            .detail("The table's owner could no longer add columns to it.")
            .hint("Use a composite type of your own, or keep the fields in ordinary columns."))
    }
}
