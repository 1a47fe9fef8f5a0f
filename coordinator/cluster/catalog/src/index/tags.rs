//! The tags of each kind of object.

use crate::indexed::{Tag, Tagged};
use crate::schema::extensions::tag_of;
use crate::{
    Action, DefaultGrant, DomainDef, FunctionDef, Grantee, Grants, Job, JobRuns, Publication, Role, Schema,
    SequenceDef, TypeDef, ViewDef, expressions,
};
use definitions::continuous::ContinuousDef;
use definitions::{ChunkIndex, SharedMap, TableDef};
use tree::Dependencies;
use types::PgType;

type Add<'a> = &'a mut dyn FnMut(Tag<'_>);

impl Tagged for TableDef {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        placed(&self.database, &self.schema, &self.name, &self.owner, add);
        let parts = self
            .keys
            .iter()
            .map(|it| (it.oid, &it.name))
            .chain(self.indexes.iter().map(|it| (it.oid, &it.name)))
            .chain(self.checks.iter().map(|it| (it.oid, &it.name)))
            .chain(self.foreign_keys.iter().map(|it| (it.oid, &it.name)))
            .chain(self.triggers.iter().map(|it| (it.oid, &it.name)))
            .chain(self.security.policies.iter().map(|it| (it.oid, &it.name)));
        parts.clone().for_each(|(oid, _)| add(Tag::Oid(oid)));
        self.not_null_constraints().iter().for_each(|(_, name)| add(Tag::PartName(name)));
        for name in parts.map(|(_, name)| name).chain(self.default_indexes().iter().map(|(name, _)| name)) {
            add(Tag::PartName(name));
            add(Tag::Part(&self.database, &self.schema, name));
        }
        if self.is_measurement() {
            add(Tag::Measurement(&self.database, &self.name));
            if self.policies_may_call_session() {
                add(Tag::CallingMeasurements(&self.database));
            }
        }
        if let Some(own) = &self.hypertable {
            add(Tag::Hypertable(own.id));
            add(Tag::Hypertables(&self.database));
            add(Tag::ChunkSchema(&self.database, &own.chunk_schema));
            add(Tag::ChunkStem(&format!("{}_", own.chunk_prefix)));
            own.integer_now.iter().for_each(|(schema, name)| add(Tag::Calls(&self.database, schema, name)));
        }
        self.security.policies.iter().flat_map(|policy| &policy.roles).for_each(|role| add(Tag::Role(role)));
        if self.indexes.iter().any(|index| !index.trigram_items.is_empty()) {
            add(tag_of(types::Extension::Trigrams));
        }
        for own in &self.publishing.memberships {
            add(Tag::Oid(own.oid));
            add(Tag::Uses(own.publication));
        }
        self.triggers.iter().for_each(|trigger| add(Tag::Uses(trigger.function)));
        self.query.iter().for_each(|own| used(own.query.dependencies(), add));
        expressions(self).iter().for_each(|(_, stored)| used(stored.dependencies(), add));
        used(&Dependencies::of_types(self.columns.iter().map(|column| (&column.ty, column.domain.get()))), add);
    }
}

impl Tagged for ViewDef {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        placed(&self.database, &self.schema, &self.name, &self.owner, add);
        used(self.query.dependencies(), add);
        for trigger in &self.triggers {
            add(Tag::Oid(trigger.oid));
            add(Tag::PartName(&trigger.name));
            add(Tag::Uses(trigger.function));
        }
    }
}

impl Tagged for SequenceDef {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        placed(&self.database, &self.schema, &self.name, &self.owner, add);
        self.owned_by.iter().for_each(|(table, _)| add(Tag::Uses(table.0)));
    }
}

impl Tagged for TypeDef {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        placed(&self.database, &self.schema, &self.ty.name, &self.owner, add);
        add(Tag::Oid(self.ty.array_oid));
        used(&self.uses(), add);
    }
}

impl Tagged for DomainDef {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        placed(&self.database, &self.schema, &self.name, &self.owner, add);
        self.checks.iter().flat_map(|check| [Tag::Oid(check.oid), Tag::PartName(&check.name)]).for_each(&mut *add);
        self.expressions().for_each(|stored| used(stored.dependencies(), add));
        used(&self.uses(), add);
    }
}

impl Tagged for FunctionDef {
    fn tags(&self, other: Option<&Self>, add: Add<'_>) {
        placed(&self.database, &self.schema, &self.name, &self.owner, add);
        self.grants.tags(other.map(|other| &other.grants), add);
        used(&self.uses(), add);
        words(&self.body).for_each(|word| add(Tag::Word(word)));
        self.row_types().for_each(|id| add(Tag::Uses(id.0)));
        self.domains().flatten().for_each(|domain| add(Tag::Uses(domain.oid)));
        self.arguments.iter().flat_map(|it| &it.default).for_each(|stored| used(stored.dependencies(), add));
        typed(self.arguments.iter().map(|it| &it.ty).chain(self.columns.iter().map(|(_, ty)| ty)), add);
    }
}

impl Tagged for ContinuousDef {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        [self.hypertable, self.source, self.partials].iter().for_each(|id| add(Tag::Uses(id.0)));
    }
}

impl Tagged for Job {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        self.table.iter().for_each(|table| add(Tag::Uses(table.0)));
        if let Some((database, owner)) = self.own_place() {
            add(Tag::Database(database));
            add(Tag::Role(owner));
        }
        match &self.action {
            Action::Call(call) => {
                add(Tag::Calls(&call.database, &call.schema, &call.name));
                call.check.iter().for_each(|(schema, name)| add(Tag::Calls(&call.database, schema, name)));
            }
            Action::Backup(_) => add(Tag::Backup),
            Action::Rules(_) => add(Tag::Rules),
            Action::Retention(_)
            | Action::Compression(_)
            | Action::Tiering(_)
            | Action::Refresh { .. }
            | Action::Cron(_) => {}
        }
    }
}

impl Tagged for Publication {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        add(Tag::Database(&self.database));
        add(Tag::Name(&self.name));
        add(Tag::Role(&self.owner));
    }
}

impl Tagged for JobRuns {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        if self.last_succeeded == Some(false) {
            add(Tag::Failed);
        }
    }
}

impl Tagged for Role {
    fn tags(&self, other: Option<&Self>, add: Add<'_>) {
        add(Tag::Oid(self.oid));
        self.database_settings.keys().chain(self.saved_queries.keys()).for_each(|name| add(Tag::Database(name)));
        self.member_of.beyond(other.map(|other| &other.member_of)).iter().for_each(|name| add(Tag::Role(name)));
    }
}

impl Tagged for Schema {
    fn tags(&self, other: Option<&Self>, add: Add<'_>) {
        add(Tag::Oid(self.oid));
        add(Tag::Role(&self.owner));
        let others = other.and_then(|other| other.rights.as_ref());
        self.rights.iter().flat_map(|rights| rights.beyond(others)).for_each(|(grantee, _)| granted(grantee, add));
    }
}

impl Tagged for Grants {
    fn tags(&self, other: Option<&Self>, add: Add<'_>) {
        for grant in self.0.beyond(other.map(|other| &other.0)) {
            granted(&grant.grantee, add);
            grant.grantor.iter().for_each(|name| add(Tag::Role(name)));
        }
    }
}

impl Tagged for DefaultGrant {
    fn tags(&self, _: Option<&Self>, add: Add<'_>) {
        add(Tag::Role(&self.maker));
        granted(&self.grantee, add);
        self.schema.iter().for_each(|name| add(Tag::Name(name)));
    }
}

impl Tagged for ChunkIndex {
    fn tags(&self, other: Option<&Self>, add: Add<'_>) {
        let none = SharedMap::new();
        let differences = self.by_id().differences(other.map_or(&none, ChunkIndex::by_id));
        for chunk in differences.into_iter().filter_map(|(_, own, _)| own) {
            add(Tag::Chunk(chunk.id));
            chunk.replicas.iter().for_each(|replica| add(Tag::Replica(replica.id)));
        }
    }
}

/// The runs of ASCII letters, digits and underscores. One after a backslash also counts without its first character.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_gap = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    let after_escapes = text.split('\\').skip(1).filter_map(move |rest| rest.get(1..)?.split(is_gap).next());
    text.split(is_gap).chain(after_escapes).filter(|word| !word.is_empty())
}

fn placed(database: &str, schema: &str, name: &str, owner: &str, add: Add<'_>) {
    add(Tag::Database(database));
    add(Tag::Schema(database, schema));
    add(Tag::Name(name));
    add(Tag::Place(database, schema, name));
    add(Tag::Role(owner));
}

fn used(dependencies: &Dependencies, add: Add<'_>) {
    let Dependencies { relations, named, primary_keys, types, routines, extensions } = dependencies;
    relations.keys().chain(named).chain(primary_keys).for_each(|id| add(Tag::Uses(id.0)));
    extensions.iter().for_each(|own| add(tag_of(*own)));
    types.iter().chain(routines).for_each(|oid| add(Tag::Uses(*oid)));
}

fn typed<'a>(types: impl IntoIterator<Item = &'a PgType>, add: Add<'_>) {
    let mut dependencies = Dependencies::default();
    types.into_iter().for_each(|ty| dependencies.note_type(ty));
    used(&dependencies, add);
}

fn granted(grantee: &Grantee, add: Add<'_>) {
    if let Grantee::Role(name) = grantee {
        add(Tag::Role(name));
    }
}
