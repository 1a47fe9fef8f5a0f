//! Copies the objects that are restored, with their new oids, names and nodes.

use super::{Extraction, NAME_BYTES_MAX};
use crate::objects::CronCommand;
use crate::schema::expressions_mut;
use crate::{
    Action, Call, CatalogChange, CommentTarget, DomainDef, FunctionDef, Job, KEY_CONSTRAINT_BITS, Publication,
    PublicationChange, Restored, RuleGroup, Securable, SequenceDef, TypeDef, ViewDef,
};
use definitions::continuous::ContinuousDef;
use definitions::partition::{Partition, Scheme};
use definitions::view::{UnboundQuery, ViewQuery};
use definitions::{ColumnDef, ColumnDomain, ReplicaIdentity, TableDef};
use proto::{Result, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Extraction<'_> {
    pub(super) fn changes(mut self) -> Result<Vec<CatalogChange>> {
        self.give_oids()?;
        let (backup, taken) = (self.backup, self.taken.clone());
        let (mut before, mut after, mut type_grants) = (Vec::new(), Vec::new(), Vec::new());
        for oid in &taken {
            if let Some(def) = backup.type_by_oid(*oid) {
                before.push(CatalogChange::CreateEnum(self.user_type(def)));
                type_grants.push(self.type_grants(*oid, &def.schema, &def.schema));
            } else if let Some(def) = backup.function(*oid) {
                before.push(CatalogChange::CreateFunction(self.function(def)?));
            } else if let Some(def) = backup.publications.get(oid) {
                before.push(CatalogChange::Publication(PublicationChange::Put(self.publication(def))));
            } else if let Some(def) = backup.domains.get(oid) {
                // Its expressions may name relations and later domains.
                let domain = self.domain(def)?;
                before.push(CatalogChange::PutDomain(DomainDef {
                    default: None,
                    checks: Vec::new(),
                    ..domain.clone()
                }));
                after.push(CatalogChange::PutDomain(domain));
                type_grants.push(self.type_grants(*oid, &def.schema, &def.schema));
            }
        }
        let mut restored = self.relations()?;
        restored.type_grants.extend(type_grants);
        after.extend(backup.jobs().filter_map(|job| self.job(job)).map(CatalogChange::AddJob));
        for (class, oid, part, text) in backup.comments() {
            let bits = if class == "pg_constraint" { oid & KEY_CONSTRAINT_BITS } else { 0 };
            if taken.contains(&(oid ^ bits)) {
                let target =
                    CommentTarget::Object { class: class.to_owned(), oid: self.new.oid(oid ^ bits) | bits, part };
                after.push(CatalogChange::SetComment { target, text: Some(text.to_owned()) });
            }
        }
        let mut changes = self.surroundings()?;
        restored.next_oid = self.numbers.oid();
        restored.new_oids = self.oids_for_values();
        restored.roles = self.roles;
        restored.notes = self.notes;
        changes.extend(before.into_iter().chain([CatalogChange::AddRestored(Box::new(restored))]).chain(after));
        Ok(changes)
    }

    fn give_oids(&mut self) -> Result<()> {
        let (backup, target, numbers) = (self.backup, self.target, self.numbers);
        for table in &mut self.tables {
            self.taken.extend(oids_of_parts(table).map(|oid| *oid));
        }
        let views = self.taken.iter().filter_map(|oid| backup.views.get(&TableId(*oid)));
        let triggers = views.flat_map(|view| &view.triggers).map(|trigger| trigger.oid).collect::<Vec<_>>();
        self.taken.extend(triggers);
        self.new.oids.extend(self.taken.iter().map(|oid| (*oid, numbers.oid())));
        for role in backup.roles() {
            self.new.oids.insert(role.oid, target.role(&role.name).map_or_else(|_| numbers.oid(), |now| now.oid));
        }
        let database = target.database(&self.selection.new_database).ok();
        for (name, schema) in backup.database(&self.selection.database)?.schemas.iter() {
            let now = database.and_then(|database| database.schemas.get(name));
            self.new.oids.insert(schema.oid, now.map_or_else(|| numbers.oid(), |now| now.oid));
        }
        for def in self.taken.iter().filter_map(|oid| backup.type_by_oid(*oid)) {
            let ty = self.new.user_type(&def.ty);
            self.new.types.insert(def.ty.oid, ty);
        }
        Ok(())
    }

    fn relations(&mut self) -> Result<Restored> {
        let mut restored = Restored { types: self.new.types.values().cloned().collect(), ..Restored::default() };
        let (backup, mut schemas) = (self.backup, Vec::new());
        for mut table in std::mem::take(&mut self.tables) {
            let (former, schema) = (table.id, table.schema.clone());
            self.rename(&mut table);
            self.keep_restrictions(&mut table);
            self.renumber(&mut table)?;
            self.place(&mut table, former)?;
            restored.new_ids.insert(former, table.id);
            schemas.push((former, schema, table.schema.clone()));
            restored.tables.push(table);
        }
        for id in self.taken.clone().into_iter().map(TableId) {
            if let Some(former) = backup.sequence(id) {
                let sequence = self.sequence(former);
                schemas.push((id, former.schema.clone(), sequence.schema.clone()));
                restored.sequences.push(sequence);
            } else if let Some(view) = backup.views.get(&id) {
                schemas.push((id, view.schema.clone(), view.schema.clone()));
                restored.views.push(self.view(view)?);
                restored.aggregates.extend(backup.aggregates.get(&id).map(|aggregate| self.aggregate(aggregate)));
            }
        }
        for (id, schema, new_schema) in schemas {
            let grants = self.grants(Securable::Relation(id), &schema, &new_schema);
            // A relation without an entry shows the default privileges.
            if backup.grants.contains_key(&id) {
                restored.grants.insert(self.new.relation(id), grants);
            }
            if backup.type_grants.contains_key(&id.0) {
                restored.type_grants.extend([self.type_grants(id.0, &schema, &new_schema)]);
            }
            self.schemas.insert(new_schema);
        }
        Ok(restored)
    }

    fn rename(&mut self, table: &mut TableDef) {
        table.database.clone_from(&self.selection.new_database);
        table.schema = self.new_schema(&table.schema);
        let keys = table.keys.iter_mut().map(|key| &mut key.name);
        let indexes = table.indexes.iter_mut().map(|index| &mut index.name);
        for name in [&mut table.name].into_iter().chain(keys).chain(indexes) {
            *name = self.free_name(&table.schema, name);
        }
    }

    /// The partitions and sequences in the schema of the selected table move with it.
    fn new_schema(&self, schema: &str) -> String {
        let moved = self.selection.table.as_ref().filter(|table| table.schema == schema);
        moved.map_or_else(|| schema.to_owned(), |table| table.new_schema.clone())
    }

    /// A name that begins with the table's gets the table's new name instead, and a number if it is taken.
    fn free_name(&mut self, schema: &str, name: &str) -> String {
        let Some(table) = &self.selection.table else { return name.to_owned() };
        let rest = name.strip_prefix(table.name.as_str()).filter(|rest| rest.is_empty() || rest.starts_with('_'));
        let stem = rest.map_or_else(|| name.to_owned(), |rest| format!("{}{rest}", table.new_name));
        let mut candidates = (0_u64..).map(|count| {
            let suffix = if count == 0 { String::new() } else { count.to_string() };
            format!("{}{suffix}", &stem[..stem.floor_char_boundary(NAME_BYTES_MAX - suffix.len())])
        });
        let free = candidates.find(|name| {
            !self.target.has_name(&self.selection.new_database, schema, name)
                && self.names.insert((schema.to_owned(), name.clone()))
        });
        free.expect("a schema has fewer names than there are numbers")
    }

    fn renumber(&self, table: &mut TableDef) -> Result<()> {
        let new = &self.new;
        table.id = new.relation(table.id);
        oids_of_parts(table).for_each(|oid| *oid = new.oid(*oid));
        expressions_mut(table).into_iter().try_for_each(|(_, stored)| new.stored(stored))?;
        table.columns.iter_mut().for_each(|column| self.column(column));
        for key in table.keys.iter_mut().filter_map(|key| key.computed.as_mut()) {
            key.stored.iter_mut().for_each(|(_, ty)| new.ty(ty));
        }
        table.triggers.iter_mut().for_each(|trigger| trigger.function = new.oid(trigger.function));
        table.foreign_keys.iter_mut().for_each(|key| key.references = new.relation(key.references));
        table.referenced_by = table.referenced_by.iter().map(|id| new.relation(*id)).collect();
        table.referenced_by.remove(&TableId(0));
        table.disabled_keys = table.disabled_keys.iter().filter_map(|oid| new.oids.get(oid).copied()).collect();
        if let Some(materialized) = &mut table.query {
            materialized.query = self.query(&materialized.query)?;
        }
        table.publishing.memberships.iter_mut().for_each(|own| own.publication = new.oid(own.publication));
        if let ReplicaIdentity::Index(oid) = &mut table.publishing.identity {
            *oid = new.oid(*oid);
        }
        let partition = &mut table.partition;
        partition.scheme = partition.scheme.as_ref().map(|scheme| self.scheme(scheme));
        partition.of.iter_mut().for_each(|(parent, _)| *parent = new.relation(*parent));
        partition.inherited = partition.inherited.iter().map(|(own, of)| (new.oid(*own), new.oid(*of))).collect();
        partition.invalid = partition.invalid.iter().map(|oid| new.oid(*oid)).collect();
        Ok(())
    }

    /// A temporary domain is not restored.
    fn column(&self, column: &mut ColumnDef) {
        self.new.ty(&mut column.ty);
        let ColumnDomain::Of { domain, .. } = &mut column.domain else { return };
        match self.new.oids.get(&domain.oid) {
            Some(oid) => domain.oid = *oid,
            None => column.domain = ColumnDomain::Unrecorded,
        }
    }

    fn scheme(&self, scheme: &Scheme) -> Arc<Scheme> {
        Arc::new(scheme.with_tables(&|partition| Partition {
            table: self.new.relation(partition.table),
            scheme: partition.scheme.as_ref().map(|lower| self.scheme(lower)),
            ..partition.clone()
        }))
    }

    /// Gives a hypertable its number and its nodes. In its own cluster it returns to those that it had.
    fn place(&self, table: &mut TableDef, former: TableId) -> Result<()> {
        let Some(hypertable) = &mut table.hypertable else { return Ok(()) };
        let (nodes, id) = (self.target.nodes_for_restore()?, self.numbers.hypertable());
        if self.backup.cluster != self.target.cluster || !hypertable.data_nodes.iter().all(|node| nodes.contains(node))
        {
            self.target.fit_hypertable(hypertable, self.backup.default_replication_factor(), &nodes);
        }
        if let Some(stem) = hypertable.chunk_prefix.strip_suffix(&format!("_hyper_{}", hypertable.id)) {
            hypertable.chunk_prefix = format!("{stem}_hyper_{id}");
        }
        hypertable.id = id;
        if self.backup.aggregate_in(former).is_some() {
            table.name = format!("_materialized_hypertable_{id}");
        }
        Ok(())
    }

    fn sequence(&mut self, former: &SequenceDef) -> SequenceDef {
        let owned_by = former.owned_by.filter(|(table, _)| self.takes(*table));
        let mut sequence = SequenceDef {
            id: self.new.relation(former.id),
            database: self.selection.new_database.clone(),
            owned_by: owned_by.map(|(table, column)| (self.new.relation(table), column)),
            is_identity: former.is_identity && owned_by.is_some(),
            ..former.clone()
        };
        if owned_by.is_some() {
            sequence.schema = self.new_schema(&former.schema);
            sequence.name = self.free_name(&sequence.schema, &former.name);
        }
        sequence
    }

    fn view(&self, former: &ViewDef) -> Result<ViewDef> {
        let (id, database) = (self.new.relation(former.id), self.selection.new_database.clone());
        let mut view = ViewDef { id, database, query: self.query(&former.query)?, ..former.clone() };
        view.columns.iter_mut().for_each(|column| self.column(column));
        for trigger in &mut view.triggers {
            (trigger.oid, trigger.function) = (self.new.oid(trigger.oid), self.new.oid(trigger.function));
        }
        Ok(view)
    }

    /// A text that could not be bound names relations by their former oids, so it must never be bound here.
    pub(super) fn query(&self, query: &ViewQuery) -> Result<ViewQuery> {
        Ok(match query.unbound() {
            Some(text) => {
                ViewQuery::of_text(UnboundQuery { bound: String::new(), reads: BTreeMap::new(), ..text.clone() })
            }
            None => ViewQuery::new(self.new.tree(query.bound()?)?),
        })
    }

    fn aggregate(&self, former: &ContinuousDef) -> ContinuousDef {
        let coverage = if self.target.keeps_history() {
            self.backup.coverage_with_periods(former)
        } else {
            former.coverage.clone()
        };
        ContinuousDef {
            view: self.new.relation(former.view),
            source: self.new.relation(former.source),
            hypertable: self.new.relation(former.hypertable),
            partials: self.new.relation(former.partials),
            coverage: ContinuousDef { coverage, ..former.clone() }.restored_coverage(),
            layout: Default::default(),
            ..former.clone()
        }
    }

    fn user_type(&mut self, former: &TypeDef) -> TypeDef {
        self.roles.insert(former.owner.clone());
        self.schemas.insert(former.schema.clone());
        let ty = self.new.types[&former.ty.oid].clone();
        let mut def = TypeDef { ty, database: self.selection.new_database.clone(), ..former.clone() };
        if let Some(tree::derived::Support::Routine(oid)) = &mut def.subtype_diff {
            *oid = self.new.oid(*oid);
        }
        def
    }

    fn domain(&mut self, former: &DomainDef) -> Result<DomainDef> {
        self.roles.insert(former.owner.clone());
        self.schemas.insert(former.schema.clone());
        let (new, database) = (&self.new, self.selection.new_database.clone());
        let mut domain = DomainDef { oid: new.oid(former.oid), database, ..former.clone() };
        new.ty(&mut domain.ty);
        domain.base.iter_mut().for_each(|base| base.oid = new.oid(base.oid));
        domain.checks.iter_mut().for_each(|check| check.oid = new.oid(check.oid));
        domain.expressions_mut().try_for_each(|stored| new.stored(stored))?;
        Ok(domain)
    }

    fn function(&mut self, former: &FunctionDef) -> Result<FunctionDef> {
        self.schemas.extend((!former.is_cast()).then(|| former.schema.clone()));
        let grants = match former.is_callable() {
            true => self.grants(Securable::Function(former.oid), &former.schema, &former.schema),
            false => former.grants.clone(),
        };
        let (new, database) = (&self.new, self.selection.new_database.clone());
        let row_of = former.row_of.map(|id| new.relation(id));
        let mut def = FunctionDef { oid: new.oid(former.oid), database, grants, row_of, ..former.clone() };
        def.stored = former.stored.as_ref().map(|body| body.changed(|statement| new.tree(statement))).transpose()?;
        def.columns.iter_mut().for_each(|(_, ty)| new.ty(ty));
        def.column_domains.iter_mut().flatten().for_each(|domain| domain.oid = new.oid(domain.oid));
        if let Some(derived) = &mut def.derived {
            derived.routines_mut().for_each(|oid| *oid = new.oid(*oid));
            derived.states_mut().into_iter().for_each(|ty| new.ty(ty));
        }
        for argument in &mut def.arguments {
            argument.domain.iter_mut().for_each(|domain| domain.oid = new.oid(domain.oid));
            new.ty(&mut argument.ty);
            argument.row_of = argument.row_of.map(|id| new.relation(id));
            argument.default.iter_mut().try_for_each(|default| new.stored(default))?;
        }
        Ok(def)
    }

    fn publication(&mut self, former: &Publication) -> Publication {
        self.roles.insert(former.owner.clone());
        let (new, database) = (&self.new, self.selection.new_database.clone());
        let schemas = former.schemas.iter().map(|(schema, own)| (new.oid(*schema), new.oid(*own))).collect();
        Publication { oid: new.oid(former.oid), database, schemas, ..former.clone() }
    }

    /// It is paused: a retention policy would drop the very rows that were asked for.
    fn job(&mut self, former: &Job) -> Option<Job> {
        let paused = if former.scheduled { former.paused("a restore") } else { former.clone() };
        let mut job = Job { table: former.table.map(|id| self.new.relation(id)), ..paused };
        match &mut job.action {
            Action::Call(Call { database, owner, .. })
            | Action::Rules(RuleGroup { database, owner, .. })
            | Action::Cron(CronCommand { database, owner, .. })
                if self.selection.table.is_none() && *database == self.selection.database =>
            {
                database.clone_from(&self.selection.new_database);
                self.roles.insert(owner.clone());
            }
            _ if former.table.is_some_and(|id| self.takes(id)) => {}
            _ => return None,
        }
        job.id = self.numbers.job();
        let (name, id, database) = (job.application_name(), job.id, &self.selection.new_database);
        self.notes.push(format!(
            "job {name} is paused; alter_job({id}, scheduled => true) in database {database} resumes it"
        ));
        Some(job)
    }
}

fn oids_of_parts(table: &mut TableDef) -> impl Iterator<Item = &mut u32> {
    let keys = table.keys.iter_mut().map(|it| &mut it.oid);
    keys.chain(table.checks.iter_mut().map(|it| &mut it.oid))
        .chain(table.indexes.iter_mut().map(|it| &mut it.oid))
        .chain(table.triggers.iter_mut().map(|it| &mut it.oid))
        .chain(table.foreign_keys.iter_mut().map(|it| &mut it.oid))
        .chain(table.security.policies.iter_mut().map(|it| &mut it.oid))
        .chain(table.publishing.memberships.iter_mut().map(|it| &mut it.oid))
}
