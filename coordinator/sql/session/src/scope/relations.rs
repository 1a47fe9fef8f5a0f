//! Names to relations, as one statement sees them: tables and views of the session's database along its search path,
//! then the system's own relations, read as rows.
//!
//! A stored definition names its relations by id. What a view reads is read with the rights of the view's owner, unless
//! it has `security_invoker`.

use super::host::StatementHost;
use super::locked::LockedRelations;
use super::past::Present;
use crate::state::{Client, TransactionState};
use catalog::search_path::find;
use catalog::{CatalogState, Privilege, Relation as Found, Securable, Tag};
use cluster::{Reads, Snapshot};
use definitions::continuous::ContinuousDef;
use definitions::measurement::Measurements;
use definitions::{SharedMap, TableDef};
use functions::sequences::Sequences;
use gateway::{ChangeView, ReplicaChoice};
use parking_lot::Mutex;
use pgcatalog::SystemCatalog;
use planner::{Aggregates, Relation, Relations};
use proto::{Error, Result, SqlState, TableId, TimeRanges};
use semantics::host::Host;
use std::sync::Arc;
use tree::{Reader, RelationName};
use write::LocalRelations;

pub struct StatementRelations {
    own: LocalRelations,
    pub catalog: Arc<CatalogState>,
    pub database: String,
    pub search_path: Vec<String>,
    pub host: Arc<StatementHost>,
    pub replicas: Arc<ReplicaChoice>,
    pub(super) changes: Arc<ChangeView>,
    /// Every table and view the statement named, for the check of its rights; those a definition named with their reader.
    named: Mutex<Vec<(TableId, Option<String>)>>,
    /// Held by whoever removes entries from `named`.
    forgetting: Mutex<()>,
    pub locked: Mutex<LockedRelations>,
    /// Why a policy could not be applied; its table then shows no rows.
    pub failure: Mutex<Option<Error>>,
    /// Of a SERIALIZABLE transaction.
    pub(super) reads: Option<Arc<Reads>>,
    sequences: Arc<dyn Sequences>,
    /// Tables that lack rows which the statement should see.
    unstored: Vec<TableId>,
    present: Present,
    /// Set if it only answers the lookups of a routine's body.
    pub(super) inside: Option<Inside>,
}

/// The routine whose body looks names up.
pub(super) struct Inside {
    pub routine: u32,
    pub role: String,
    /// The value of the setting.
    pub search_path: String,
}

impl StatementRelations {
    /// For a statement that reads at `snapshot`. The tables that it reads are noted in `reads`.
    ///
    /// # Errors
    /// Of the choice of replicas.
    pub async fn new(
        txn: &mut TransactionState,
        client: &Client,
        host: Arc<StatementHost>,
        snapshot: &Arc<Snapshot>,
        own: LocalRelations,
        unstored: Vec<TableId>,
        reads: Option<Arc<Reads>>,
    ) -> Result<StatementRelations> {
        let (catalog, transaction) = (Arc::clone(&host.system.catalog), txn.handle());
        let replicas = Arc::new(transaction.lock().await.replica_choice_showing(host.own).await?);
        let changes = Arc::new(transaction.lock().await.change_view());
        if let Some(reads) = &reads {
            own.iter().filter_map(|(_, relation)| relation.table()).for_each(|table| reads.note_table(table.id));
        }
        let search_path = txn.caller().usable_path(&catalog);
        Ok(StatementRelations {
            database: txn.database.clone(),
            sequences: client.sequences(txn, &catalog, search_path.clone()),
            search_path,
            present: Present { cluster: Arc::clone(&txn.cluster), snapshot: Arc::downgrade(snapshot) },
            named: Mutex::default(),
            forgetting: Mutex::default(),
            locked: Mutex::default(),
            failure: Mutex::default(),
            own,
            catalog,
            host,
            replicas,
            changes,
            reads,
            unstored,
            inside: None,
        })
    }

    /// The same statement, as the body of a routine sees it.
    pub(super) fn for_body(&self, inside: Inside, search_path: Vec<String>) -> StatementRelations {
        StatementRelations {
            own: LocalRelations::default(),
            catalog: Arc::clone(&self.catalog),
            database: self.database.clone(),
            search_path,
            host: Arc::clone(&self.host),
            replicas: Arc::clone(&self.replicas),
            changes: Arc::clone(&self.changes),
            named: Mutex::default(),
            forgetting: Mutex::default(),
            locked: Mutex::default(),
            failure: Mutex::default(),
            reads: self.reads.clone(),
            sequences: Arc::clone(&self.sequences),
            unstored: self.unstored.clone(),
            present: self.present.clone(),
            inside: Some(inside),
        }
    }

    /// Whether the table lacks rows which the statement should see.
    pub(super) fn is_unstored(&self, table: TableId) -> bool {
        self.unstored.iter().any(|other| self.catalog.ancestors(*other).any(|it| it.id == table))
    }

    /// # Errors
    /// `42501` for the first named relation that the role, or the owner of the view around it, may not read.
    pub fn check_readable(&self, role: &str) -> Result<()> {
        self.check_accessible(role)?;
        let named = self.named.lock();
        let is_empty = |table: &TableDef| table.query.as_ref().is_some_and(|query| !query.is_populated);
        let mut tables = named.iter().filter_map(|(id, _)| self.catalog.table_by_id(*id));
        if let Some(view) = tables.find(|table| is_empty(table)) {
            let text = format!("materialized view \"{}\" has not been populated", view.name);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
                .hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        named.iter().try_for_each(|(id, _)| self.check_loaded(*id))
    }

    /// As [`Self::check_readable`], for a statement that names relations while it runs. Those that have passed are not checked again.
    pub(super) fn check_and_forget(&self, role: &str) -> Result<()> {
        let _alone = self.forgetting.lock();
        let count = self.named.lock().len();
        self.check_readable(role)?;
        self.named.lock().drain(..count);
        Ok(())
    }

    /// As [`Self::check_readable`], for a query that is not going to run: its materialized views need no rows.
    pub fn check_accessible(&self, role: &str) -> Result<()> {
        pgcatalog::SystemCatalog::check_complete(&*self.host.system)?;
        let named = self.named.lock();
        if !named.is_empty() {
            self.catalog.check_not_restoring()?;
        }
        let own = self
            .own
            .iter()
            .filter_map(|(_, relation)| relation.table().filter(|_| matches!(relation, Relation::Target { .. })));
        let mut read = named.iter().map(|(id, _)| *id).chain(own.map(|table| table.id));
        if let Some(table) = read.find(|id| self.is_unstored(*id)).and_then(|id| self.catalog.table_by_id(id)) {
            let what = format!("this statement over several rows of \"{}\", whose trigger reads them,", table.name);
            return Err(Error::unsupported(what)
                .hint("Declare its function STABLE if the rows may be seen as they were before the statement."));
        }
        let unreachable = named.iter().find(|(id, owner)| owner.is_none() && !self.catalog.may_reach(role, *id));
        if let Some(found) = unreachable.and_then(|(id, _)| self.catalog.relation_by_id(*id)) {
            let text = format!("permission denied for schema {}", found.place().1);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
        let may = |id: TableId, reader: &str| self.catalog.may_with_columns(reader, id, Privilege::Select, &[]);
        match named.iter().find(|(id, owner)| !may(*id, owner.as_deref().unwrap_or(role))) {
            None => self.check_lockable().and(self.failure.lock().clone().map_or(Ok(()), Err)),
            Some((id, _)) => Err(self.catalog.denied(Securable::Relation(*id))),
        }
    }

    /// The table, view or sequence that a name means. The catalogs of `pg_catalog` come before every search path, and a
    /// user's schema that is named like one of the system's hides nothing.
    pub fn find(&self, name: &RelationName) -> Option<Found<'_>> {
        let (schema, name) = match name {
            RelationName::Written { schema, name }
                if schema.as_deref().is_none_or(pgcatalog::is_system_schema)
                    && pgcatalog::relation_exists(schema.as_deref(), name) =>
            {
                return None;
            }
            RelationName::Written { schema, name } => (schema.as_deref(), name),
            RelationName::Id { id, .. } => return self.catalog.relation_by_id(*id),
            _ => return None,
        };
        let of_partials =
            || self.catalog.relation_by_id(self.catalog.aggregate_named(&self.database, schema?, name)?.view);
        find(&self.catalog, &self.database, &self.search_path, schema, name).or_else(of_partials)
    }

    /// As much of it as the reader may see.
    pub fn found(&self, found: Found<'_>, name: &RelationName) -> Option<Relation> {
        let reader = name.reader();
        let (owner, sees_all_rows) = match reader {
            Reader::Session => (None, false),
            // The partials of a continuous aggregate are of all rows of its source.
            Reader::OwnerOf(view) => {
                let owner = self.catalog.relation_by_id(view)?.definer().map(str::to_owned);
                (owner, self.catalog.aggregates().get(&view).is_some_and(|own| own.source == found.id()))
            }
            Reader::System => return Some(self.opened(found)),
        };
        let role = owner.unwrap_or_else(|| self.host.system.current_user());
        // Only a written name is looked up in a schema.
        self.named.lock().push((found.id(), matches!(name, RelationName::Id { .. }).then(|| role.clone())));
        Some(self.restricted(found, reader, &role, sees_all_rows).unwrap_or_else(|| self.opened(found)))
    }

    pub fn opened(&self, found: Found<'_>) -> Relation {
        match found {
            Found::Table(def) => {
                self.reads.iter().for_each(|reads| reads.note_table(def.id));
                self.at_replicas(Relation::Table { def: def.clone(), chunks: self.catalog.table_chunks(def) })
            }
            Found::View(view) => Relation::View { id: view.id, query: view.query.clone() },
            Found::Sequence(sequence) => pgcatalog::sequence_rows(&*self.host.system, sequence.id),
        }
    }

    /// With the replicas that are to be read.
    fn at_replicas(&self, mut relation: Relation) -> Relation {
        if let Relation::Table { def, chunks }
        | Relation::Target { def, chunks, .. }
        | Relation::Window { def, chunks, .. } = &mut relation
        {
            *chunks = self.replicas.of_table(def.id, chunks, self.reads.clone());
        }
        relation
    }
}

impl Aggregates for StatementRelations {
    fn using(&self, relation: TableId) -> Vec<&Arc<ContinuousDef>> {
        self.catalog.aggregates_with(Tag::Uses(relation.0)).collect()
    }

    fn all(&self) -> &SharedMap<TableId, Arc<ContinuousDef>> {
        self.catalog.aggregates()
    }

    fn name(&self, relation: TableId) -> String {
        self.catalog.relation_by_id(relation).map(|found| found.name().to_owned()).unwrap_or_default()
    }

    fn unchecked(&self, name: &RelationName) -> Option<Relation> {
        match name {
            RelationName::Id { .. } => self.find(name).map(|found| self.opened(found)),
            _ => self.relation(name),
        }
    }

    fn dirty(&self, aggregate: &ContinuousDef) -> TimeRanges {
        if let Some(reads) = &self.reads {
            reads.note_whole(aggregate.hypertable);
        }
        let dirty = self.changes.dirty(&self.catalog, aggregate);
        match aggregate.is_always_dirty(self.catalog.aggregates()) || self.catalog.has_former_partials(aggregate) {
            true => dirty.union(&self.catalog.extent(aggregate)),
            false => dirty,
        }
    }
}

impl Relations for StatementRelations {
    fn aggregates(&self) -> Option<&dyn Aggregates> {
        Some(self)
    }

    fn past(&self, name: &RelationName) -> Result<Option<Relation>> {
        match name {
            RelationName::AsOf { table, time } => self.present.table(self, table, time),
            RelationName::Changes { table, since } => self.present.changes(self, table, since),
            _ => Ok(None),
        }
    }

    fn measurements(&self) -> Option<&dyn Measurements> {
        Some(self)
    }

    fn sequences(&self) -> Option<Arc<dyn Sequences>> {
        Some(Arc::clone(&self.sequences))
    }

    fn host(&self) -> Option<Arc<dyn Host>> {
        Some(self.host.clone())
    }

    fn catalog(&self) -> Option<&dyn binder::Catalog> {
        Some(self)
    }

    fn relation(&self, name: &RelationName) -> Option<Relation> {
        if let Some((_, own)) = self.own.iter().find(|(own, _)| own == name) {
            return Some(self.at_replicas(own.clone()));
        }
        if let RelationName::Locked(name) = name {
            return self.lockable(name);
        }
        if let Some(found) = self.chunk_relation(name).or_else(|| self.dump_relation(name)) {
            return Some(found);
        }
        match (self.find(name), name) {
            (Some(found), _) => self.found(found, name),
            (None, RelationName::Written { schema, name }) => {
                pgcatalog::relation(schema.as_deref(), name, None, &self.host.catalogs)
            }
            (None, RelationName::System { schema, name, reader }) => {
                let view = if let Reader::OwnerOf(view) = reader { self.catalog.relation_by_id(*view) } else { None };
                pgcatalog::relation(Some(schema), name, view.and_then(Found::definer), &self.host.catalogs)
            }
            (None, _) => None,
        }
    }
}
