//! Who may put an object into a schema, apart from creating it with the privilege `CREATE`.
//!
//! Statements find objects by name, so a new name or a move takes that privilege too. A role that was granted a data node by name
//! may have tables in `public` without it, as TimescaleDB's tutorial and the agents expect. It may put no code there, which would
//! run with the rights of other roles.

use crate::temporary::is_temporary;
use crate::{CatalogChange, CatalogState, FunctionDef, Grantee, Relation, Right, expressions};
use definitions::TableDef;
use proto::{Error, Result, SqlState, TableId};
use types::quote_ident;

const PUBLIC: &str = "public";

impl CatalogState {
    /// Whether the role may create tables and sequences in the schema, but nothing else.
    pub fn creates_only_tables(&self, role: &str, database: &str, schema: &str) -> bool {
        let may = |right: Right| self.may_in_schema(role, database, schema, right);
        schema == PUBLIC && !may(Right::Create) && may(Right::Usage) && self.was_granted_node(role)
    }

    /// Whether the role, or one that it inherits from, was granted a data node by name.
    pub(super) fn was_granted_node(&self, role: &str) -> bool {
        let held = self.inherited(role);
        let is_held = |grantee: &Grantee| grantee.name().is_some_and(|name| held.contains(name));
        self.nodes().any(|node| node.usage.iter().any(is_held))
    }

    /// `older` is the catalog before a statement of the role. Code that a table had then may stay.
    ///
    /// # Errors
    /// `42501` if the role may create only tables in `public`, and one of its tables there has gained code.
    pub fn check_no_new_code(&self, role: &str, database: &str, older: &CatalogState) -> Result<()> {
        if !older.creates_only_tables(role, database, PUBLIC) {
            return Ok(());
        }
        let is_there = |table: &TableDef| table.database == database && table.schema == PUBLIC;
        for id in self.changed_tables(older) {
            let Some(table) = self.table_by_id(id).filter(|table| is_there(table) && self.acts_as(role, &table.owner))
            else {
                continue;
            };
            let former = older.table_by_id(id).map(|former| &**former).filter(|former| is_there(former));
            if let Some(code) = self.new_code(table, former) {
                return Err(denied(PUBLIC)
                    .detail(format!("The {code} could run with the rights of other roles."))
                    .hint(format!(
                        "USAGE on a data node allows only tables without code. For more, GRANT CREATE ON SCHEMA public TO {}.",
                        quote_ident(role)
                    )));
            }
        }
        Ok(())
    }

    /// Describes a piece of code that the table has, and its `former` version lacks.
    fn new_code(&self, table: &TableDef, former: Option<&TableDef>) -> Option<String> {
        let had_trigger =
            |function: u32| former.is_some_and(|former| former.triggers.iter().any(|own| own.function == function));
        if let Some(trigger) = table.triggers.iter().find(|trigger| !had_trigger(trigger.function)) {
            return Some(format!("trigger {} on table {}", trigger.name, table.name));
        }
        if self.has_code_in_domains(table) && !former.is_some_and(|former| self.has_code_in_domains(former)) {
            return Some(format!("check of a domain in table {}", table.name));
        }
        let known = former.map(expressions).unwrap_or_default();
        let mut added = expressions(table).into_iter().filter(|own| !known.contains(own));
        added.find(|(part, stored)| self.is_code_of(table, *part, stored)).map(|(part, _)| part.described(table))
    }

    /// # Errors
    /// `42501` if the change gives an object a name in a schema or a database in which the role could not create it.
    pub(crate) fn check_naming(&self, role: &str, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        match change {
            C::RenameRelation { relation, .. } => self.check_relation_in(role, *relation, None),
            C::SetSchema { relation, schema } => self.check_relation_in(role, *relation, Some(schema)),
            C::AlterFunction(def) if self.function(def.oid).is_some_and(|former| former.name != def.name) => {
                self.check_may_create(role, &def.database, &def.schema)
            }
            C::CreateFunction(def) if def.is_cast() => self.check_cast(role, def),
            C::RenameSchema { database, .. } if !self.may_in_database(role, database, Right::Create) => {
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for database {database}")))
            }
            _ => Ok(()),
        }
    }

    /// Without a `schema`, the relation stays in its own.
    ///
    /// # Errors
    /// `42501` if the role could not create the relation there.
    pub fn check_relation_in(&self, role: &str, relation: TableId, schema: Option<&String>) -> Result<()> {
        let Some(found) = self.relation_by_id(relation) else { return Ok(()) };
        let (database, own, _) = found.place();
        let schema = schema.map_or(own, String::as_str);
        let has_query = match found {
            Relation::Table(table) => table.query.is_some(),
            Relation::View(_) => true,
            Relation::Sequence(_) => false,
        };
        if !has_query && self.creates_only_tables(role, database, schema) {
            return Ok(());
        }
        self.check_may_create(role, database, schema)
    }

    /// A cast is in no schema, but the owner of a table may define one for its row type.
    fn check_cast(&self, role: &str, cast: &FunctionDef) -> Result<()> {
        let oids = [cast.arguments[0].ty.innermost().0.oid(), cast.result().innermost().0.oid()];
        let mut tables = oids.into_iter().filter_map(|oid| self.table_by_id(TableId(oid)));
        match tables.find(|table| self.creates_only_tables(role, &table.database, &table.schema)) {
            Some(table) => Err(denied(&table.schema)),
            None => Ok(()),
        }
    }

    /// # Errors
    /// `42501` unless the role has the privilege `CREATE` on the schema.
    pub fn check_may_create(&self, role: &str, database: &str, schema: &str) -> Result<()> {
        if is_temporary(schema) || self.may_in_schema(role, database, schema, Right::Create) {
            return Ok(());
        }
        Err(denied(schema))
    }
}

fn denied(schema: &str) -> Error {
    Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for schema {schema}"))
}
