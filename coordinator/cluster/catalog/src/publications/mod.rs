//! Publications: how they are found and changed, and which tables they cover. `published` says what a stream of changes sends.
//!
//! A membership is a part of its table, like a check, so it follows renames and goes with the table.

mod published;
#[cfg(test)]
mod tests;

pub use published::{PublishedRows, PublishedTable};

use crate::temporary::is_temporary;
use crate::{CatalogState, Publication, PublicationChange, RuleGroup, Tag, errors};
use definitions::{Membership, TableDef};
use proto::{Error, Result, SqlState, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl CatalogState {
    pub fn publications_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<Publication>> + use<'a> {
        self.publications.values_with(tag)
    }

    /// # Errors
    /// `42704`.
    pub fn publication(&self, database: &str, name: &str) -> Result<&Arc<Publication>> {
        let found = self.publications_with(Tag::Name(name)).find(|own| own.database == database);
        found.ok_or_else(|| errors::missing(SqlState::UNDEFINED_OBJECT, "publication", name))
    }

    /// The tables that the publication with this oid names.
    pub fn members(&self, publication: u32) -> impl Iterator<Item = (&Arc<TableDef>, &Membership)> {
        self.tables_with(Tag::Uses(publication)).filter_map(move |table| Some((table, table.membership(publication)?)))
    }

    pub fn is_publishable(&self, table: &TableDef) -> bool {
        table.query.is_none()
            && !is_temporary(&table.schema)
            && self.aggregate_in(table.id).is_none()
            && !is_internal(&table.name)
    }

    /// Whether a publication covers some of the table's rows.
    pub fn is_published(&self, table: &TableDef) -> bool {
        let mut all = self.publications_with(Tag::Database(&table.database));
        all.any(|own| self.tree(table.id).iter().any(|table| self.published_as(own, table.id).is_some()))
    }

    /// The tables under whose names the publication sends changes, by id, each with the membership that restricts it.
    pub fn publication_tables(&self, publication: &Publication) -> Vec<(&Arc<TableDef>, Option<&Membership>)> {
        let is_named = |table: &&Arc<TableDef>| match publication.via_root {
            true => self.published_as(publication, table.id).is_some_and(|top| top.id == table.id),
            false => !table.is_partitioned(),
        };
        let named = self.covered(publication).into_values().filter(is_named);
        named.map(|table| (table, self.restriction(publication, table))).collect()
    }

    /// `action` completes the message.
    ///
    /// # Errors
    /// `42501` unless the role is a superuser or has the attribute `REPLICATION`, which is not inherited.
    pub fn check_replication_role(&self, role: &str, action: &str) -> Result<()> {
        if self.role(role).is_ok_and(|role| role.superuser || role.replication) {
            return Ok(());
        }
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be superuser or replication role to {action}")))
    }

    /// The names of its `TABLES IN SCHEMA`.
    pub(crate) fn published_schemas<'a>(&'a self, publication: &'a Publication) -> impl Iterator<Item = &'a str> {
        let database = self.databases.get(&publication.database);
        publication
            .schemas
            .keys()
            .filter_map(move |oid| Some(database?.schemas.with(Tag::Oid(*oid)).next()?.0.as_str()))
    }

    /// Its tables and all their partitions.
    fn covered(&self, publication: &Publication) -> BTreeMap<TableId, &Arc<TableDef>> {
        let database = publication.database.as_str();
        let whole = if publication.all_tables { Tag::Database(database) } else { Tag::Uses(publication.oid) };
        let tags = self.published_schemas(publication).map(|name| Tag::Schema(database, name)).chain([whole]);
        let tables = tags.flat_map(|tag| self.tables_with(tag)).filter(|table| self.includes(publication, table));
        tables.flat_map(|table| self.tree(table.id)).map(|table| (table.id, table)).collect()
    }

    /// The table itself or an ancestor. `None` if the publication does not cover it.
    fn published_as(&self, publication: &Publication, table: TableId) -> Option<&Arc<TableDef>> {
        let top = self.ancestors(table).filter(|table| self.includes(publication, table)).last()?;
        if publication.via_root { Some(top) } else { self.table_by_id(table) }
    }

    /// Whether it has the table in its own right, and not only as a partition.
    fn includes(&self, publication: &Publication, table: &TableDef) -> bool {
        (self.includes_schema(publication, table) || table.membership(publication.oid).is_some())
            && self.is_publishable(table)
    }

    fn includes_schema(&self, publication: &Publication, table: &TableDef) -> bool {
        let schema = self.databases.get(&table.database).and_then(|database| database.schemas.get(&table.schema));
        publication.all_tables || schema.is_some_and(|schema| publication.schemas.contains_key(&schema.oid))
    }

    /// A row filter has no effect in a publication that also has the table's schema.
    fn restriction<'a>(&self, publication: &Publication, table: &'a TableDef) -> Option<&'a Membership> {
        table.membership(publication.oid).filter(|_| !self.includes_schema(publication, table))
    }

    pub(crate) fn change_publication(&mut self, change: &PublicationChange) -> Result<()> {
        let leave = |table: &mut TableDef, oid: u32| table.publishing.memberships.retain(|own| own.publication != oid);
        match change {
            PublicationChange::Put(new) => self.put_publication(new)?,
            PublicationChange::Drop(oid) => {
                self.publications.remove(oid).ok_or_else(|| errors::changed_meanwhile("the publication"))?;
                self.tables.edit_with(Tag::Uses(*oid), |table| leave(table, *oid));
            }
            PublicationChange::AddTable(table, membership) => self.add_member(*table, membership)?,
            PublicationChange::DropTable(table, oid) => leave(self.edit_table(*table)?, *oid),
            PublicationChange::SetIdentity(table, identity) => self.edit_table(*table)?.publishing.identity = *identity,
        }
        Ok(())
    }

    /// A stream could not tell the transaction's own writes from the rewritten rows.
    pub(crate) fn check_rewrite(&self, table: TableId, has_writes: bool) -> Result<()> {
        let Some(table) = self.table_by_id(table).filter(|table| has_writes && self.is_published(table)) else {
            return Ok(());
        };
        let feature = format!("rewriting published table \"{}\" in a transaction that also writes to it", table.name);
        Err(Error::unsupported(feature).hint("Change the table and its rows in separate transactions."))
    }

    fn put_publication(&mut self, new: &Publication) -> Result<()> {
        self.database(&new.database)?;
        self.role(&new.owner)?;
        if self.publication(&new.database, &new.name).is_ok_and(|other| other.oid != new.oid) {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "publication", &new.name));
        }
        self.publications.insert(new.oid, Arc::new(new.clone()));
        self.oid_taken(new.schemas.values().copied().fold(new.oid, u32::max));
        Ok(())
    }

    fn add_member(&mut self, id: TableId, membership: &Membership) -> Result<()> {
        let (table, publication) = (self.existing_table(id)?, self.publications.get(&membership.publication));
        let publication = publication.ok_or_else(|| errors::changed_meanwhile("the publication"))?;
        if table.membership(publication.oid).is_some() {
            let text = format!("relation \"{}\" is already member of publication \"{}\"", table.name, publication.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
        }
        self.edit_table(id)?.publishing.memberships.push(membership.clone());
        self.oid_taken(membership.oid);
        Ok(())
    }
}

/// The server and the importer create these tables when they first need them, which would stop a subscriber of all tables.
fn is_internal(name: &str) -> bool {
    matches!(name, RuleGroup::STATE_TABLE | "_prometheus_metadata" | "_prometheus_senders" | "seriatim_imports")
        || name.strip_prefix("seriatim_imports_").is_some_and(|role| role.parse::<u32>().is_ok())
}
