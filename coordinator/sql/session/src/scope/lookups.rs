//! What the binder asks a session about, besides the columns of relations, which the engine knows.

use super::programs::{awaits_objects, routine_body};
use super::relations::StatementRelations;
use catalog::Relation;
use ddl::routines;
use pgcatalog::SystemCatalog;
use proto::{ColumnId, Result};
use std::sync::Arc;
use tree::{BodyRole, RelationName, StoredRelation};
use types::{Collation, PgType, UserType};

/// `last_value`, `log_cnt` and `is_called`.
const SEQUENCE_COLUMNS_COUNT: u32 = 3;

impl binder::Catalog for StatementRelations {
    fn relation(&self, _: &RelationName) -> Result<Option<binder::Relation>> {
        Ok(None)
    }

    fn collations(&self, name: &RelationName) -> Vec<Option<Collation>> {
        let found =
            if let RelationName::Target(id) = name { self.catalog.relation_by_id(*id) } else { self.find(name) };
        match found {
            Some(Relation::Table(table)) => table.columns.iter().map(|column| column.collation).collect(),
            Some(Relation::View(view)) => view.columns.iter().map(|column| column.collation).collect(),
            Some(Relation::Sequence(_)) | None => Vec::new(),
        }
    }

    fn field_collations(&self, relation: proto::TableId) -> Vec<Option<Collation>> {
        match self.catalog.type_by_oid(relation.0) {
            Some(composite) => composite.collations.clone(),
            None => self.collations(&RelationName::Target(relation)),
        }
    }

    fn user_type(&self, schema: Option<&str>, name: &str) -> Result<Option<PgType>> {
        let role = self.role();
        catalog::search_path::find_type(&self.catalog, (&role, &self.database), &self.search_path, schema, name)
    }

    fn domain(&self, schema: Option<&str>, name: &str) -> Result<Option<binder::Domain>> {
        let role = self.role();
        let path = catalog::search_path::path_for_type(&self.catalog, (&role, &self.database), &self.search_path, name);
        // An enum of the same name hides the domains of later schemas.
        let found = catalog::search_path::in_schemas(&path, schema, |schema| {
            let domain = self.catalog.find_domain(&self.database, schema, name);
            (domain.is_some() || self.catalog.find_user_type(&self.database, schema, name).is_some()).then_some(domain)
        });
        let Some(domain) = found.flatten() else { return Ok(None) };
        self.catalog.check_usage(&role, &self.database, &domain.schema)?;
        Ok(self.domain_by_oid(domain.oid))
    }

    fn domain_by_oid(&self, oid: u32) -> Option<binder::Domain> {
        let domain = self.catalog.domain(oid).filter(|domain| domain.database == self.database)?;
        let (chain, mut checks) = (self.catalog.domain_chain(oid).collect::<Vec<_>>(), Vec::new());
        for def in chain.iter().rev() {
            let first = checks.len();
            checks.extend(def.checks.iter().map(|check| (check.name.clone(), check.condition.clone())));
            checks[first..].sort_by(|(left, _), (right, _)| String::cmp(left, right));
        }
        Some(binder::Domain {
            oid,
            elements: chain.last()?.base,
            name: domain.name.clone(),
            ty: domain.ty.clone(),
            collation: domain.collation,
            nullable: chain.iter().all(|def| def.nullable),
            checks,
        })
    }

    fn domain_trace(&self) -> Option<Box<dyn binder::DomainTrace + '_>> {
        ddl::domain_trace(&self.catalog, &self.database, &self.search_path)
    }

    fn returned_relation(&self, routine: u32) -> Option<proto::TableId> {
        self.catalog.function(routine)?.row_of
    }

    fn type_by_oid(&self, oid: u32) -> Option<UserType> {
        self.catalog.any_type(oid).filter(|own| own.database == self.database).map(|own| own.ty.clone())
    }

    fn routines(&self, schema: Option<&str>, name: &str) -> Result<Vec<(usize, Arc<binder::Routine>)>> {
        routines::named(&self.catalog, &self.database, &self.search_path, &self.role(), schema, name)
    }

    fn notice(&self, message: &str) {
        self.host.system.notice_once(service::Notice::notice(message));
    }

    fn holds_extensions(&self, schema: &str) -> bool {
        self.catalog.extensions(&self.database).any(|(_, own)| own.schema == schema)
    }

    fn has_extension(&self, schema: Option<&str>, extension: types::Extension) -> bool {
        let Some(home) = self.catalog.home_of(&self.database, extension) else { return false };
        home == schema.unwrap_or("pg_catalog") || (schema.is_none() && self.search_path.iter().any(|own| own == home))
    }

    fn operators(&self, schema: Option<&str>, symbol: &str) -> Result<Vec<(usize, Arc<binder::Routine>)>> {
        let path = catalog::temporary::functions_path(&self.search_path, schema);
        routines::of_class(&self.catalog, "pg_operator", &self.database, &path, &self.role(), symbol)
    }

    fn casts(&self) -> Vec<Arc<binder::Routine>> {
        let (schema, name) = catalog::FunctionDef::CASTS;
        let all = self.catalog.routines_of_class("pg_cast", &self.database, schema, name);
        all.map(|def| Arc::new(routines::declared(&self.catalog.current_function(def)))).collect()
    }

    fn would_escalate(&self, routine: u32) -> bool {
        let role = self.role();
        self.catalog.function(routine).is_some_and(|def| self.catalog.would_escalate(&role, &def.owner))
    }

    fn trusts_owner(&self, routine: u32) -> bool {
        let role = self.role();
        self.catalog.function(routine).is_some_and(|def| self.catalog.trusts(&role, &def.owner))
    }

    fn check_trusted(&self, name: &RelationName) -> Result<()> {
        let role = self.role();
        self.find(name).map_or(Ok(()), |found| self.catalog.check_trusted_source(&role, found))
    }

    fn check_readable_source(&self, name: &RelationName) -> Result<()> {
        let role = self.role();
        self.find(name).map_or(Ok(()), |found| self.catalog.check_readable_source(&role, found))
    }

    fn measurements_call_session(&self) -> bool {
        self.catalog.measurements_call_session(&self.role(), &self.database)
    }

    fn routine(&self, oid: u32) -> Result<Arc<binder::Routine>> {
        let def = routines::executable(&self.catalog, &self.role(), oid)?;
        Ok(Arc::new(routines::declared(&def)))
    }

    fn routine_body(
        &self,
        routine: &binder::Routine,
        environment: &binder::Environment,
    ) -> Result<binder::RoutineBody> {
        let is_inside = self.inside.as_ref().is_some_and(|inside| inside.routine == routine.oid);
        let body = routine_body(&self.catalog, routine, is_inside, environment)?;
        let checks_bodies = self.host.system.setting("check_function_bodies").is_none_or(|value| value == "on");
        if !checks_bodies && awaits_objects(routine, &body, environment) {
            return Ok(binder::RoutineBody::Statements);
        }
        Ok(body)
    }

    fn inside(&self, routine: u32, bind: &mut dyn FnMut(&dyn binder::Catalog, BodyRole)) -> bool {
        let Some((relations, role)) = self.entered(routine) else { return false };
        bind(&relations, role);
        true
    }

    fn open_table(&self, name: &RelationName) -> Option<proto::TableId> {
        self.find_open(name)
    }

    fn has_own_rows(&self, name: &RelationName) -> bool {
        let Some(Relation::Table(table)) = self.find(name) else { return true };
        // To a subscriber and to `pg_dump --inserts` a hypertable is one table, which they copy with ONLY.
        let is_copied = || self.host.system.is_replication || pgcatalog::dump::is_dumping(&*self.host.system);
        !table.is_partitioned() && (table.hypertable.is_none() || is_copied())
    }

    fn is_chunk(&self, name: &RelationName) -> bool {
        self.find_chunk(name).is_some()
    }

    fn stored_relation(&self, name: &RelationName) -> Option<StoredRelation> {
        let found = self.find(name)?;
        let columns = match found {
            Relation::Sequence(_) => (1..=SEQUENCE_COLUMNS_COUNT).map(ColumnId).collect(),
            Relation::Table(_) | Relation::View(_) => found.column_names().into_iter().map(|(id, _)| id).collect(),
        };
        Some(StoredRelation::Id { id: found.id(), columns })
    }

    fn object(&self, ty: &PgType, name: &str) -> Result<u32> {
        self.host.catalogs.object_oid(ty, name).map(|oid| oid as u32)
    }

    fn view(&self, id: proto::TableId) -> Result<binder::View> {
        let Some(Relation::View(view)) = self.catalog.relation_by_id(id) else {
            return Err(proto::Error::new(proto::SqlState::UNDEFINED_TABLE, "the view no longer exists"));
        };
        Ok(binder::View {
            query: view.query.bound_as(&view.name)?.clone(),
            is_barrier: view.is_barrier,
            check_option: view.check_option,
            triggered: view
                .triggers
                .iter()
                .filter(|trigger| trigger.instead)
                .flat_map(definitions::TriggerDef::commands)
                .collect(),
        })
    }

    fn writable(&self, name: &RelationName) -> Result<Option<binder::Writable>> {
        if let Some((table, _)) = self.find_chunk(name) {
            return Err(ddl::unchangeable_chunk(table));
        }
        write::writable(&self.catalog, &self.database, &self.search_path, name)
    }
}
