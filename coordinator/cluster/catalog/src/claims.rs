//! What each change needs of the objects that are already there: how it must hold them, and what it assumes about them.
//!
//! `ddl` turns the first into locks, so that other changes wait. `assumptions` checks the second, which also stops a transaction
//! that decided on an old snapshot, or that took no lock.

use crate::change::Aspect;
use crate::{
    CatalogChange, CatalogState, CommentTarget, FIRST_USER_OID, FunctionDef, Grantee, PartitionChange,
    PublicationChange, Securable, SequenceDef, SettingScope, Subject, TierChange, TypeDef, ViewDef, expressions,
};
use definitions::{ColumnDef, ColumnSource, IndexItem};
use proto::TableId;
use proto::failpoint::Bug;
use std::collections::BTreeSet;
use tree::{Dependencies, Stored};
use types::PgType;

/// What a change does to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// It refers to the object.
    Use,
    /// It stores results of the object, whose definition must therefore stay.
    Materialize,
    /// It changes the object in a way that does not concern those who use it.
    Amend,
    /// It changes what others rely on, or drops the object.
    Redefine,
}

#[derive(Debug, Default)]
pub struct Claims {
    pub accesses: BTreeSet<(Subject, Access)>,
    pub(crate) assumed: BTreeSet<(Subject, Aspect)>,
}

impl CatalogState {
    pub fn claims(&self, changes: &[CatalogChange]) -> Claims {
        let mut claims = Claims::default();
        changes.iter().for_each(|change| claims.add(self, change));
        claims
    }

    /// The number under which an object is locked; objects of all kinds draw their oids from one counter. `None` for one that
    /// does not exist here, or is never locked.
    pub fn lock_key(&self, subject: &Subject) -> Option<TableId> {
        let oid = self.oid_of(subject)?;
        match subject {
            Subject::Relation(id) => Some(self.root_of(*id)),
            // The schema `public` has the same oid in every database.
            Subject::Schema { database, .. } if oid < FIRST_USER_OID => {
                Some(TableId(self.database(database).ok()?.oid))
            }
            Subject::Role(_) if oid < FIRST_USER_OID => None,
            Subject::Schema { .. }
            | Subject::Role(_)
            | Subject::Type(_)
            | Subject::Routine(_)
            | Subject::Publication(_) => Some(TableId(oid)),
            Subject::Database(_) | Subject::Job(_) => None,
        }
    }

    /// `None` if there is no such object.
    pub(crate) fn oid_of(&self, subject: &Subject) -> Option<u32> {
        match subject {
            Subject::Database(name) => Some(self.databases.get(name)?.oid),
            Subject::Schema { database, name } => Some(self.databases.get(database)?.schemas.get(name)?.oid),
            Subject::Role(name) => Some(self.role(name).ok()?.oid),
            Subject::Relation(id) => self.relation_by_id(*id).map(|_| id.0),
            Subject::Type(oid) => (self.enums.contains_key(oid) || self.domains.contains_key(oid)).then_some(*oid),
            Subject::Routine(oid) => self.function(*oid).map(|_| *oid),
            Subject::Job(id) => self.job(*id).map(|_| *id),
            Subject::Publication(oid) => self.publications.get(oid).map(|own| own.oid),
        }
    }
}

impl Claims {
    /// The match has no default, so that a new kind of change must say what it needs.
    fn add(&mut self, catalog: &CatalogState, change: &CatalogChange) {
        use Access::{Amend, Redefine, Use};
        use Aspect::{Aggregates, Columns, Definition, Dependents, Keys, Naming, Placement};
        use CatalogChange as C;
        use Subject::{Relation, Routine, Type};
        match change {
            C::CreateDatabase(database) => self.role(&database.owner),
            C::DropDatabase(name) | C::DropExtension { database: name, .. } => self.database(name),
            C::SetDatabaseOwner { name, owner } => {
                self.database(name);
                self.role(owner);
            }
            C::SetRight { database, schema, grantee, .. } => {
                self.database(database);
                schema.iter().for_each(|name| self.schema(database, name, Use));
                self.grantee(grantee);
            }
            C::SetDefaultGrant { database, grant, .. } => {
                self.database(database);
                grant.schema.iter().for_each(|name| self.schema(database, name, Use));
            }
            C::CreateExtension { database, extension, .. } => self.schema(database, &extension.schema, Use),
            C::CreateSchema { database, schema, .. } => {
                self.database(database);
                self.role(&schema.owner);
            }
            C::RenameSchema { database, name, .. } | C::DropSchema { database, name } => {
                self.claim(Subject::Schema { database: database.clone(), name: name.clone() }, Redefine, &[Naming]);
            }
            C::SetSchemaOwner { database, name, owner } => {
                self.schema(database, name, Amend);
                self.role(owner);
            }
            C::SetSetting { scope, .. } => match scope {
                SettingScope::System => {}
                SettingScope::Database(name) => self.database(name),
                SettingScope::Role(name) => self.role(name),
                SettingScope::RoleInDatabase { role, database } => {
                    self.role(role);
                    self.database(database);
                }
            },
            C::SaveQuery { role, database, .. } => {
                self.role(role);
                self.database(database);
            }
            C::CreateRole(role) => role.member_of.iter().for_each(|name| self.role(name)),
            C::AlterRole { name, .. } => self.role(name),
            C::DropRole(name) => self.claim(Subject::Role(name.clone()), Redefine, &[]),
            C::GrantRole { role, member } | C::RevokeRole { role, member } | C::SetAdminOption { role, member, .. } => {
                self.role(role);
                self.role(member);
            }
            C::GrantNode { grantee, .. } | C::RevokeNode { grantee, .. } => self.grantee(grantee),
            C::Grant { relation, grantee, .. } | C::Revoke { relation, grantee, .. } => {
                self.assume(Relation(*relation), &[]);
                self.grantee(grantee);
            }
            C::AddGrant { object, grant } | C::RemoveGrant { object, grant, .. } => {
                match (*object, grant.column) {
                    (Securable::Relation(id), Some(_)) => self.claim(Relation(id), Use, &[Columns]),
                    (Securable::Relation(id), None) => self.assume(Relation(id), &[]),
                    (Securable::Function(oid), _) => self.claim(Routine(oid), Use, &[]),
                    (Securable::Type(oid), _) => match catalog.relation_by_id(TableId(oid)) {
                        Some(found) => self.assume(Relation(found.id()), &[]),
                        None => self.claim(Type(oid), Use, &[]),
                    },
                }
                self.grantee(&grant.grantee);
            }

            C::CreateTable(table) => {
                self.place(&table.database, &table.schema, &table.owner);
                self.columns(&table.columns);
                self.expressions(expressions(table).into_iter().map(|(_, stored)| stored));
                table.query.iter().for_each(|own| self.dependencies(own.query.dependencies()));
            }
            C::DropTable(id) | C::DropSequence(id) => self.claim(Relation(*id), Redefine, &[Dependents, Naming]),
            C::Truncate(_) if Bug::TruncateSharesChunks.is_on() => {}
            // It removes all rows, also those that its snapshot does not show.
            C::Truncate(id) => self.claim(Relation(*id), Redefine, &[]),
            C::AddColumn { table, column } => {
                self.claim(Relation(*table), Redefine, &[Definition]);
                self.columns(std::slice::from_ref(column));
                self.expressions(column.expression());
            }
            C::AlterColumn { table, alteration, .. } => {
                self.claim(Relation(*table), Redefine, &[Definition]);
                self.expressions(alteration.default.iter().flatten());
                if let Some(domain) = alteration.domain.and_then(definitions::ColumnDomain::get) {
                    self.claim(Type(domain.oid), Use, &[Definition]);
                }
                if let Some(ty) = &alteration.ty {
                    self.assume(Relation(*table), &[Dependents]);
                    self.ty(ty);
                }
            }
            C::SetColumnSource { table, source, .. } => {
                self.claim(Relation(*table), Redefine, &[Definition]);
                if let ColumnSource::Computed(stored) = source {
                    self.dependencies(stored.dependencies());
                }
            }
            C::DropColumn { table, .. } | C::DropKey { table, .. } | C::DropView(table) => {
                self.claim(Relation(*table), Redefine, &[Definition, Dependents]);
            }
            C::MakeHypertable { table, .. } => {
                self.claim(Relation(*table), Redefine, &[Definition, Placement, Dependents]);
            }
            C::RenameColumn { table, .. }
            | C::DropForeignKey { table, .. }
            | C::DropCheck { table, .. }
            | C::DropTrigger { table, .. }
            | C::DropPolicy { table, .. }
            | C::SetRowSecurity { table, .. }
            | C::MarkPopulated { table, .. }
            | C::RetireChunk { table, .. }
            | C::RenameRelation { relation: table, .. } => self.claim(Relation(*table), Redefine, &[Definition]),
            C::SetSchema { relation, schema } => {
                self.claim(Relation(*relation), Redefine, &[Definition]);
                if let Some(found) = catalog.relation_by_id(*relation) {
                    self.schema(found.place().0, schema, Use);
                }
            }
            C::SetOwner { relation, owner } => {
                self.claim(Relation(*relation), Redefine, &[Definition]);
                self.role(owner);
            }
            C::AddKey { table, key } => {
                self.claim(Relation(*table), Amend, &[Definition]);
                self.expressions(key.computed.iter().flat_map(|key| key.expressions().chain(&key.condition)));
            }
            C::AddForeignKey { table, key } => {
                self.claim(Relation(*table), Amend, &[Definition]);
                self.claim(Relation(key.references), Use, &[Columns, Keys]);
            }
            // Several indexes can be added to a table at once.
            C::AddIndex { table, index } => {
                self.claim(Relation(*table), Use, &[Columns]);
                self.expressions(index.items.iter().filter_map(IndexItem::expression).chain(&index.condition));
            }
            C::AddCheck { table, check } => {
                self.claim(Relation(*table), Amend, &[Definition]);
                self.dependencies(check.condition.dependencies());
            }
            C::AddTrigger { table, trigger } => {
                self.claim(Relation(*table), Amend, &[Definition]);
                self.claim(Routine(trigger.function), Use, &[]);
                self.expressions(&trigger.condition);
            }
            C::SetDisabledKeys { table, .. } | C::MarkValid { table, .. } => {
                self.claim(Relation(*table), Amend, &[Definition])
            }
            C::PutPolicy { table, policy } => {
                self.claim(Relation(*table), Redefine, &[Definition]);
                self.expressions(policy.conditions());
                policy.roles.iter().for_each(|name| self.role(name));
            }
            C::ReplaceExpression { table, expression, .. } => {
                self.claim(Relation(*table), Amend, &[Definition]);
                self.dependencies(expression.dependencies());
            }
            C::SetQuery { table, query } => {
                self.claim(Relation(*table), Amend, &[Definition]);
                self.dependencies(query.dependencies());
            }
            C::SetSlicing { table, .. }
            | C::SetFurtherDimension { table, .. }
            | C::SetCompression { table, .. }
            | C::SetIntegerNow { table, .. }
            | C::DropIndex { table, .. }
            | C::ForgetDefaultIndexes(table) => self.claim(Relation(*table), Amend, &[Definition]),
            C::SetDataNodes { table, .. }
            | C::SetHashSlices { table, .. }
            | C::SetReplicationFactor { table: Some(table), .. } => self.claim(Relation(*table), Amend, &[Placement]),
            C::Partition(table, change) => {
                self.claim(Relation(*table), Amend, &[Definition]);
                if let PartitionChange::Attach { parent, .. } = change {
                    self.claim(Relation(*parent), Amend, &[Definition]);
                }
            }
            // These are refused if their chunk is gone. The lock keeps a rewrite from bringing its rows back.
            C::DropChunk { table, .. } | C::CloseGap { table, .. } | C::MarkChunk { table, .. } => {
                self.claim(Relation(*table), Use, &[])
            }
            C::Tier(TierChange::Chunk(chunk, _)) => self.claim(Relation(chunk.table), Use, &[]),

            C::CreateSequence(sequence) => self.sequence(sequence),
            C::AlterSequence(sequence) => {
                self.claim(Relation(sequence.id), Amend, &[Definition]);
                // A drop of the table that owns it so far would take it along.
                if let Some(crate::Relation::Sequence(known)) = catalog.relation_by_id(sequence.id) {
                    self.accesses.extend(known.owned_by.map(|(table, _)| (Relation(table), Use)));
                }
                self.sequence(sequence);
            }
            C::CreateEnum(def) => self.user_type(def),
            // Definitions that use the type have a copy of it, which only committed ones would update.
            C::AlterEnum(_) if Bug::DefinitionsUnchecked.is_on() => {}
            C::AlterEnum(def) => {
                self.claim(Type(def.ty.oid), Redefine, &[Definition, Dependents]);
                self.user_type(def);
            }
            C::PutDomain(def) => {
                self.claim(Type(def.oid), Redefine, &[Definition, Dependents]);
                self.place(&def.database, &def.schema, &def.owner);
                self.dependencies(&def.uses());
                self.expressions(def.expressions());
            }
            C::DropEnum(oid) | C::DropDomain(oid) => self.claim(Type(*oid), Redefine, &[Dependents, Naming]),
            C::CreateFunction(def) => self.function(def),
            C::AlterFunction(def) => {
                self.claim(Routine(def.oid), Amend, &[Definition, Aggregates]);
                self.function(def);
            }
            C::DropFunction(oid) => self.claim(Routine(*oid), Redefine, &[Dependents, Naming]),
            C::CreateView(view) => self.view(view),
            C::ReplaceView(view) => {
                self.claim(Relation(view.id), Redefine, &[Definition]);
                self.view(view);
            }
            C::PutAggregate { aggregate, partials, .. } => {
                self.claim(Relation(aggregate.view), Amend, &[Definition]);
                self.claim(Relation(partials.id), Amend, &[Definition, Placement]);
                self.claim(Relation(aggregate.hypertable), Use, &[Columns]);
                let view = catalog.views.get(&aggregate.view);
                for oid in view.iter().flat_map(|view| &view.query.dependencies().routines) {
                    self.claim(Routine(*oid), Access::Materialize, &[Definition]);
                }
            }

            C::AddJob(job) => {
                job.table.iter().for_each(|table| self.claim(Relation(*table), Use, &[]));
                job.own_place().iter().for_each(|(_, owner)| self.role(owner));
            }
            C::AlterJob(job) => {
                self.assume(Subject::Job(job.id), &[Definition]);
                job.own_place().iter().for_each(|(_, owner)| self.role(owner));
            }
            C::DropJob(id) => self.assume(Subject::Job(*id), &[]),
            C::SetComment { target, .. } => self.comment(target),
            C::Publication(change) => self.publication(catalog, change),

            // These carry their own conditions, or are right in every state that accepts them.
            C::AddNode(_)
            | C::AlterNode { .. }
            | C::DropNode(_)
            | C::RenewNode { .. }
            | C::Server(_)
            | C::AddChunk(_)
            | C::ChangeReplica { .. }
            | C::ForgetGarbage { .. }
            | C::Tier(_)
            | C::SetReplicationFactor { table: None, .. }
            | C::MoveSequence { .. }
            | C::SetCoverage { .. }
            | C::RenewRefreshPoint { .. }
            | C::RecordRuns { .. }
            | C::EndRun { .. }
            | C::RaiseClusterVersion(_)
            | C::NoteBackup(_)
            | C::ForgetBackup(_)
            | C::SetLastBackup(_)
            | C::SetRestorable(..)
            | C::SetMockSecret(_)
            | C::BeginRestore(_)
            | C::ContinueRestore(_)
            | C::EndRestore
            | C::AddRestored(_)
            | C::MarkRewrite { .. }
            | C::MarkActions { .. }
            | C::MarkRevert { .. }
            | C::MarkTransientRows(_)
            | C::Assume(_) => {}
        }
    }

    fn claim(&mut self, subject: Subject, access: Access, aspects: &[Aspect]) {
        self.accesses.insert((subject.clone(), access));
        self.assume(subject, aspects);
    }

    /// The subject's identity is always assumed.
    fn assume(&mut self, subject: Subject, aspects: &[Aspect]) {
        self.assumed.extend(aspects.iter().map(|aspect| (subject.clone(), *aspect)));
        self.assumed.insert((subject, Aspect::Identity));
    }

    fn database(&mut self, name: &str) {
        self.assume(Subject::Database(name.to_owned()), &[]);
    }

    fn schema(&mut self, database: &str, name: &str, access: Access) {
        self.claim(Subject::Schema { database: database.to_owned(), name: name.to_owned() }, access, &[]);
    }

    fn role(&mut self, name: &str) {
        self.claim(Subject::Role(name.to_owned()), Access::Use, &[]);
    }

    fn grantee(&mut self, grantee: &Grantee) {
        if let Grantee::Role(name) = grantee {
            self.role(name);
        }
    }

    fn place(&mut self, database: &str, schema: &str, owner: &str) {
        self.schema(database, schema, Access::Use);
        self.role(owner);
    }

    fn dependencies(&mut self, used: &Dependencies) {
        used.relations.keys().for_each(|id| self.claim(Subject::Relation(*id), Access::Use, &[Aspect::Columns]));
        used.named.iter().for_each(|id| self.claim(Subject::Relation(*id), Access::Use, &[]));
        used.primary_keys.iter().for_each(|id| self.assume(Subject::Relation(*id), &[Aspect::Keys]));
        used.row_types().for_each(|id| self.assume(Subject::Relation(id), &[Aspect::Columns]));
        used.types
            .iter()
            .filter(|oid| !used.named.contains(&TableId(**oid)))
            .for_each(|oid| self.claim(Subject::Type(*oid), Access::Use, &[Aspect::Definition]));
        used.routines.iter().for_each(|oid| self.claim(Subject::Routine(*oid), Access::Use, &[]));
    }

    fn expressions<'a>(&mut self, all: impl IntoIterator<Item = &'a Stored>) {
        all.into_iter().for_each(|stored| self.dependencies(stored.dependencies()));
    }

    fn ty(&mut self, ty: &PgType) {
        let mut used = Dependencies::default();
        used.note_type(ty);
        self.dependencies(&used);
    }

    fn columns(&mut self, columns: &[ColumnDef]) {
        self.dependencies(&Dependencies::of_types(columns.iter().map(|column| (&column.ty, column.domain.get()))));
    }

    fn sequence(&mut self, sequence: &SequenceDef) {
        self.place(&sequence.database, &sequence.schema, &sequence.owner);
        if let Some((table, _)) = sequence.owned_by {
            self.claim(Subject::Relation(table), Access::Use, &[Aspect::Columns]);
        }
    }

    fn user_type(&mut self, def: &TypeDef) {
        self.dependencies(&def.uses());
        self.place(&def.database, &def.schema, &def.owner);
    }

    fn function(&mut self, def: &FunctionDef) {
        self.place(&def.database, &def.schema, &def.owner);
        self.dependencies(&def.uses());
        def.arguments.iter().for_each(|argument| self.ty(&argument.ty));
        def.columns.iter().for_each(|(_, ty)| self.ty(ty));
        self.expressions(def.arguments.iter().filter_map(|argument| argument.default.as_ref()));
        def.domains().flatten().for_each(|domain| self.claim(Subject::Type(domain.oid), Access::Use, &[]));
        def.row_types().for_each(|id| self.claim(Subject::Relation(id), Access::Use, &[]));
    }

    fn view(&mut self, view: &ViewDef) {
        self.place(&view.database, &view.schema, &view.owner);
        self.dependencies(view.query.dependencies());
    }

    fn publication(&mut self, catalog: &CatalogState, change: &PublicationChange) {
        use Aspect::{Columns, Definition, Dependents, Naming};
        let (oid, tables) = match change {
            PublicationChange::Put(new) => {
                self.database(&new.database);
                self.role(&new.owner);
                catalog.published_schemas(new).for_each(|name| self.schema(&new.database, name, Access::Use));
                (new.oid, Vec::new())
            }
            PublicationChange::Drop(oid) => (*oid, catalog.members(*oid).map(|(table, _)| table.id).collect()),
            PublicationChange::AddTable(table, membership) => {
                self.assume(Subject::Relation(*table), &[Columns, Naming]);
                self.expressions(&membership.filter);
                (membership.publication, vec![*table])
            }
            PublicationChange::DropTable(table, oid) => {
                // Its memberships are part of its definition.
                self.assume(Subject::Relation(*table), &[Definition]);
                (*oid, vec![*table])
            }
            PublicationChange::SetIdentity(table, _) => {
                return self.claim(Subject::Relation(*table), Access::Amend, &[Definition]);
            }
        };
        self.claim(Subject::Publication(oid), Access::Amend, &[Definition, Dependents]);
        tables.into_iter().for_each(|table| self.claim(Subject::Relation(table), Access::Amend, &[]));
    }

    fn comment(&mut self, target: &CommentTarget) {
        let subject = match target {
            CommentTarget::Database(name) => Subject::Database(name.clone()),
            CommentTarget::Schema { database, name } => {
                Subject::Schema { database: database.clone(), name: name.clone() }
            }
            CommentTarget::Role(name) => Subject::Role(name.clone()),
            CommentTarget::Relation(table) => Subject::Relation(*table),
            CommentTarget::Column { table, .. } => {
                return self.claim(Subject::Relation(*table), Access::Amend, &[Aspect::Columns]);
            }
            CommentTarget::Object { class, oid, .. } => match class.as_str() {
                "pg_class" => Subject::Relation(TableId(*oid)),
                "pg_type" => Subject::Type(*oid),
                "pg_proc" => Subject::Routine(*oid),
                "pg_publication" => Subject::Publication(*oid),
                // A comment on a constraint or a trigger that is gone is never shown.
                _ => return,
            },
        };
        self.claim(subject, Access::Amend, &[]);
    }
}
