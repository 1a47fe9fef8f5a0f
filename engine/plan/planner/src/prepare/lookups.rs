//! The [`Planner`] as the binder's catalog. It knows relations itself, and asks the session's catalog for everything else.

use super::inside::ask_inside;
use super::planner::Planner;
use crate::context::{Relation, session_catalog};
use binder::{Catalog, RelationColumn, Writable};
use proto::{Error, Result};
use resources::interrupt;
use std::sync::Arc;
use tree::{BodyRole, RelationName, StoredRelation};
use types::{Collation, PgType, UserType};

impl Planner<'_> {
    pub(super) fn session(&self) -> &dyn Catalog {
        match &self.inside {
            Some(inside) => inside.session,
            None => session_catalog(&*self.scope.context.relations),
        }
    }

    /// Asks the session's catalog. The plan is good only while the question gets the same answer. `key` tells questions apart.
    pub(crate) fn asked<T, Q>(&self, key: String, question: Q) -> T
    where
        T: Clone + PartialEq + Send + Sync + 'static,
        Q: Fn(&dyn Catalog) -> T + Send + Sync + 'static,
    {
        let answer = question(self.session());
        let routines = self.inside.as_ref().map(|inside| inside.routines.clone()).unwrap_or_default();
        let key = if routines.is_empty() { key } else { format!("{routines:?} {key}") };
        self.scope.note_answer(key, || {
            let answer = answer.clone();
            Arc::new(move |catalog: &dyn Catalog| {
                ask_inside(catalog, &routines, &|inner| question(inner) == answer) == Some(true)
            })
        });
        answer
    }
}

impl Catalog for Planner<'_> {
    fn relation(&self, name: &RelationName) -> Result<Option<binder::Relation>> {
        let Some(name) = &self.read_as(name) else { return Ok(None) };
        let Some(relation) = self.scope.relation(name) else {
            if name.is_of_past() {
                self.scope.context.relations.past(name)?;
            }
            return Ok(None);
        };
        let source = self.source(name)?;
        let shown_count = match (name, &relation) {
            (_, Relation::Catalog(table)) => source.columns.len() - table.system_columns_count(),
            (RelationName::Target(_), _) => source.columns.len() - crate::target::ADDRESS.len(),
            _ => source.columns.len(),
        };
        let column = |(at, (name, ty)): (usize, &(String, PgType))| RelationColumn {
            name: name.clone(),
            ty: ty.clone(),
            hidden: at >= shown_count,
        };
        let columns = source.columns.iter().enumerate().map(column).collect();
        let primary_key = relation.table().and_then(|table| {
            let position = |id: &proto::ColumnId| table.columns.iter().position(|column| column.id == *id);
            table.primary_key()?.columns.iter().map(position).collect::<Option<Vec<_>>>()
        });
        let are_changes = matches!(relation, Relation::Changed { .. }) || matches!(name, RelationName::Changes { .. });
        let has_ctid = relation.table().is_some() && !are_changes;
        let schema = relation.table().map(|table| match &table.hypertable {
            Some(hypertable) if self.is_chunk(name) => hypertable.chunk_schema.clone(),
            _ => table.schema.clone(),
        });
        Ok(Some(binder::Relation { schema, columns, primary_key: primary_key.unwrap_or_default(), has_ctid }))
    }

    /// The plan depends on the definition of a table already, and the columns of a view keep their order when it is replaced.
    fn collations(&self, name: &RelationName) -> Vec<Option<Collation>> {
        let Some(name) = &self.read_as(name) else { return Vec::new() };
        let relation = if matches!(name, RelationName::Target(_)) { None } else { self.scope.relation(name) };
        match relation.as_ref().and_then(|relation| relation.table()) {
            Some(table) => table.columns.iter().map(|column| column.collation).collect(),
            None => self.session().collations(name),
        }
    }

    fn field_collations(&self, relation: proto::TableId) -> Vec<Option<Collation>> {
        self.asked(format!("collations of {relation:?}"), move |catalog| catalog.field_collations(relation))
    }

    fn default_collation(&self) -> Option<Collation> {
        self.scope.context.settings.default_collation
    }

    fn user_type(&self, schema: Option<&str>, name: &str) -> Result<Option<PgType>> {
        let (schema, name) = (schema.map(str::to_owned), name.to_owned());
        self.asked(format!("type {schema:?} {name}"), move |catalog| catalog.user_type(schema.as_deref(), &name))
    }

    fn domain(&self, schema: Option<&str>, name: &str) -> Result<Option<binder::Domain>> {
        let (schema, name) = (schema.map(str::to_owned), name.to_owned());
        self.asked(format!("domain {schema:?} {name}"), move |catalog| catalog.domain(schema.as_deref(), &name))
    }

    fn domain_by_oid(&self, oid: u32) -> Option<binder::Domain> {
        self.asked(format!("domain {oid}"), move |catalog| catalog.domain_by_oid(oid))
    }

    fn domain_trace(&self) -> Option<Box<dyn binder::DomainTrace + '_>> {
        self.session().domain_trace()
    }

    fn object(&self, ty: &PgType, name: &str) -> Result<u32> {
        // The system's catalogs know only the search path of the session.
        if let Some(inside) = &self.inside {
            inside.refuse();
            return Err(Error::internal("the name of an object was looked up inside a routine"));
        }
        let (ty, name) = (ty.clone(), name.to_owned());
        self.asked(format!("object {ty} {name}"), move |catalog| catalog.object(&ty, &name))
    }

    fn type_by_oid(&self, oid: u32) -> Option<UserType> {
        self.asked(format!("enum {oid}"), move |catalog| catalog.type_by_oid(oid))
    }

    fn routines(&self, schema: Option<&str>, name: &str) -> Result<Vec<(usize, Arc<binder::Routine>)>> {
        let (schema, name) = (schema.map(str::to_owned), name.to_owned());
        self.asked(format!("routines {schema:?} {name}"), move |catalog| catalog.routines(schema.as_deref(), &name))
    }

    fn notice(&self, message: &str) {
        self.session().notice(message);
    }

    fn holds_extensions(&self, schema: &str) -> bool {
        let schema = schema.to_owned();
        self.asked(format!("extensions in {schema:?}"), move |it| it.holds_extensions(&schema))
    }

    fn has_extension(&self, schema: Option<&str>, extension: types::Extension) -> bool {
        let schema = schema.map(str::to_owned);
        self.asked(format!("{extension:?} in {schema:?}"), move |it| it.has_extension(schema.as_deref(), extension))
    }

    fn operators(&self, schema: Option<&str>, symbol: &str) -> Result<Vec<(usize, Arc<binder::Routine>)>> {
        let (schema, symbol) = (schema.map(str::to_owned), symbol.to_owned());
        self.asked(format!("operators {schema:?} {symbol}"), move |catalog| {
            catalog.operators(schema.as_deref(), &symbol)
        })
    }

    fn casts(&self) -> Vec<Arc<binder::Routine>> {
        self.asked("casts".to_owned(), |catalog| catalog.casts())
    }

    fn returned_relation(&self, routine: u32) -> Option<proto::TableId> {
        self.asked(format!("returned by {routine}"), move |catalog| catalog.returned_relation(routine))
    }

    fn would_escalate(&self, routine: u32) -> bool {
        self.asked(format!("escalates {routine}"), move |catalog| catalog.would_escalate(routine))
    }

    fn trusts_owner(&self, routine: u32) -> bool {
        self.asked(format!("trusts {routine}"), move |catalog| catalog.trusts_owner(routine))
    }

    fn check_trusted(&self, name: &RelationName) -> Result<()> {
        let name = name.clone();
        self.asked(format!("trusted {name:?}"), move |catalog| catalog.check_trusted(&name))
    }

    fn routine(&self, oid: u32) -> Result<Arc<binder::Routine>> {
        self.asked(format!("routine {oid}"), move |catalog| catalog.routine(oid))
    }

    fn routine_body(
        &self,
        routine: &binder::Routine,
        environment: &binder::Environment,
    ) -> Result<binder::RoutineBody> {
        self.session().routine_body(routine, environment)
    }

    fn inside(&self, routine: u32, bind: &mut dyn FnMut(&dyn Catalog, BodyRole)) -> bool {
        self.enter(routine, bind)
    }

    fn open_table(&self, name: &RelationName) -> Option<proto::TableId> {
        self.opened(name)
    }

    fn defines_aggregate(&self) -> bool {
        self.is_in_aggregate.get()
    }

    fn has_own_rows(&self, name: &RelationName) -> bool {
        let name = name.clone();
        self.asked(format!("own rows {name:?}"), move |catalog| catalog.has_own_rows(&name))
    }

    fn is_chunk(&self, name: &RelationName) -> bool {
        self.session().is_chunk(name)
    }

    fn is_continuous_aggregate(&self, view: proto::TableId) -> bool {
        self.scope.context.relations.aggregates().is_some_and(|known| known.all().contains_key(&view))
    }

    fn stored_relation(&self, name: &RelationName) -> Option<StoredRelation> {
        self.session().stored_relation(name)
    }

    /// The plan depends on what the name means. The session compares the definitions of the table once it has the lock.
    fn writable(&self, name: &RelationName) -> Result<Option<Writable>> {
        let own = name.clone();
        self.asked(format!("target {name:?}"), move |catalog| catalog.stored_relation(&own));
        self.session().writable(name)
    }

    fn note_volatile_read(&self, relation: proto::TableId) {
        self.inside.iter().for_each(|inside| inside.check_volatile_read(self, relation));
        self.scope.volatile_reads.lock().push(relation);
    }

    fn view(&self, id: proto::TableId) -> Result<binder::View> {
        self.asked(format!("view {id:?}"), move |catalog| catalog.view(id))
    }

    fn check_interrupt(&self) -> Result<()> {
        interrupt::check()
    }
}
