//! `CatalogState::apply` routes each change to its subject: `databases`, `roles`, `nodes`, relations in `tables`, their `columns` and `chunks`,
//! constraints and indexes in `constraints`, `jobs`, replicas in `placement`, and the console's `saved_queries`.
//!
//! Every branch checks first and changes last, so that a refused change leaves no trace.

mod chunks;
mod columns;
mod constraints;
mod databases;
mod jobs;
mod nodes;
mod roles;
mod saved_queries;
mod tables;

use crate::objects::Settings;
use crate::{CatalogChange, CatalogState, SettingScope, errors};
use proto::{CommitSeq, Result, SqlState};
use std::sync::Arc;

impl CatalogState {
    /// All changes of one commit, or none.
    pub fn apply_commit(&mut self, seq: CommitSeq, changes: &[CatalogChange]) -> Result<()> {
        let mut next = self.clone();
        next.replay(seq, changes)?;
        *self = next;
        Ok(())
    }

    /// # Errors
    /// PostgreSQL's error for what the change runs into; the state is then as it was.
    pub fn apply(&mut self, change: &CatalogChange) -> Result<()> {
        self.check_expressions(change)?;
        self.check_in_tree(change)?;
        self.apply_alone(change)?;
        self.follow_in_tree(change)?;
        self.follow_in_partials(change)?;
        self.settle_indexes();
        Ok(())
    }

    fn apply_alone(&mut self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        match change {
            C::CreateDatabase(database) => self.create_database(database),
            C::DropDatabase(name) => self.drop_database(name),
            C::SetDatabaseOwner { name, owner } => {
                self.role(owner)?;
                self.edit_database(name)?.owner.clone_from(owner);
                Ok(())
            }
            C::SetRight { database, schema, grantee, right, held } => {
                self.grant_right((database, schema.as_deref()), grantee, *right, *held)
            }
            C::SetDefaultGrant { database, grant, held } => self.set_default_grant(database, grant, *held),
            C::CreateExtension { database, name, extension } => {
                if self.database(database)?.extensions.contains_key(name) {
                    return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "extension", name));
                }
                self.edit_database(database)?.extensions.insert(name.clone(), extension.clone());
                self.oid_taken(extension.oid);
                Ok(())
            }
            C::DropExtension { database, name } => {
                let gone = self.edit_database(database)?.extensions.remove(name);
                gone.map(drop).ok_or_else(|| errors::missing(SqlState::UNDEFINED_OBJECT, "extension", name))
            }
            C::CreateSchema { database, name, schema } => {
                if self.database(database)?.schemas.contains_key(name) {
                    return Err(errors::exists(SqlState::DUPLICATE_SCHEMA, "schema", name));
                }
                self.edit_database(database)?.schemas.insert(name.clone(), schema.clone());
                self.oid_taken(schema.oid);
                Ok(())
            }
            C::RenameSchema { database, name, to } => self.rename_schema(database, name, to),
            C::SetSchemaOwner { database, name, owner } => {
                self.role(owner)?;
                let schema = self.edit_database(database)?.schemas.get_mut(name);
                schema.ok_or_else(|| errors::no_schema(name))?.owner.clone_from(owner);
                Ok(())
            }
            C::DropSchema { database, name } => self.drop_schema(database, name),
            C::SetSetting { scope, name, value } => self.set_setting(scope, name, value.as_ref()),
            C::CreateRole(role) => self.create_role(role),
            C::AlterRole { name, alteration } => self.alter_role(name, alteration),
            C::SaveQuery { role, database, name, definition } => self.save_query(role, database, name, definition),
            C::DropRole(name) => self.drop_role(name),
            C::GrantRole { role, member } => self.grant_role(role, member),
            C::RevokeRole { role, member } => {
                self.role(role)?;
                let member = self.edit_role(member)?;
                member.member_of.remove(role);
                member.admin_of.remove(role);
                Ok(())
            }
            C::SetAdminOption { role, member, held } => {
                let member = self.edit_role(member)?;
                member.admin_of.remove(role);
                member.admin_of.extend((*held && member.member_of.contains(role)).then(|| role.clone()));
                Ok(())
            }
            C::AddGrant { object, grant } => self.add_grant(*object, grant),
            C::RemoveGrant { object, grant, cascade } => self.remove_grant(*object, grant, *cascade),
            C::AddNode(node) => self.add_node(node),
            C::AlterNode { name, alteration } => self.alter_node(name, alteration),
            C::DropNode(name) => self.drop_node(name),
            C::Server(change) => self.change_servers(change),
            C::GrantNode { name, grantee } => {
                self.check_grantee(grantee)?;
                self.edit_node(name)?.usage.insert(grantee.clone());
                Ok(())
            }
            C::RevokeNode { name, grantee } => {
                self.edit_node(name)?.usage.remove(grantee);
                Ok(())
            }
            C::ForgetGarbage { node, chunks } => {
                self.forget_garbage(node, chunks);
                Ok(())
            }
            C::ChangeReplica { chunk, replica, change } => self.change_replica(*chunk, *replica, change),
            C::SetReplicationFactor { table, factor } => self.set_replication_factor(*table, *factor),
            C::RenewNode { name, incarnation } => self.renew_node(name, *incarnation),
            C::RaiseClusterVersion(version) => self.raise_cluster_version(*version),
            C::NoteBackup(id) => {
                self.note_backup(*id);
                Ok(())
            }
            C::ForgetBackup(id) => {
                Arc::make_mut(&mut self.backups).retain(|other| other != id);
                Ok(())
            }
            C::SetLastBackup(time_us) => {
                self.last_backup_us = Some(*time_us);
                Ok(())
            }
            C::SetRestorable(job, period) => self.set_restorable(*job, *period),
            C::SetMockSecret(secret) => {
                self.mock_secret = Some(*secret);
                Ok(())
            }
            C::BeginRestore(backup) => self.begin_restore(backup),
            C::ContinueRestore(restorer) => self.check_restorer(*restorer),
            C::EndRestore => self.end_restore(),
            C::AddRestored(restored) => self.add_restored(restored),
            C::PutAggregate { aggregate, partials, chunks } => self.put_aggregate(aggregate, partials, chunks),
            C::SetCoverage { view, coverage } => self.set_coverage(*view, coverage),
            C::RenewRefreshPoint { view, stale, doubtful } => {
                self.note_doubtful(*view, doubtful);
                self.renew_refresh_points(vec![*view], stale);
                Ok(())
            }
            C::SetIntegerNow { table, function } => {
                self.edit_hypertable(*table).map(|own| own.integer_now = Some(function.clone()))
            }
            C::EndRun { job, run, runs } => {
                self.end_run(*job, run, runs)?;
                self.rewritten = self.seq;
                Ok(())
            }
            C::AddJob(job) => self.add_job(job),
            C::AlterJob(job) => self.alter_job(job),
            C::DropJob(id) => self.drop_job(*id),
            C::RecordRuns { job, runs } => {
                self.record_runs(*job, runs);
                Ok(())
            }
            C::CreateSequence(sequence) => {
                self.create_sequence(sequence)?;
                self.grant_defaults(sequence.id, true);
                Ok(())
            }
            C::AlterSequence(sequence) => self.alter_sequence(sequence),
            C::MoveSequence { sequence, position } => {
                self.move_sequence(*sequence, *position);
                Ok(())
            }
            C::DropSequence(id) => self.drop_sequence(*id),
            C::Partition(table, change) => self.change_partition(*table, change),
            C::Publication(change) => self.change_publication(change),
            C::MarkRewrite { table, has_writes } => self.check_rewrite(*table, *has_writes),
            C::MarkActions { .. } | C::MarkRevert { .. } | C::MarkTransientRows(_) => Ok(()),
            C::CreateEnum(def) => self.create_type(def),
            C::AlterEnum(def) => self.alter_type(def),
            C::DropEnum(oid) => self.drop_type(*oid),
            C::PutDomain(def) => self.put_domain(def),
            C::DropDomain(oid) => self.drop_domain(*oid),
            C::CreateFunction(def) => self.create_function(def),
            C::AlterFunction(def) => self.alter_function(def),
            C::DropFunction(oid) => self.drop_function(*oid),
            _ => self.apply_with_row_type(change),
        }
    }

    pub(crate) fn oid_taken(&mut self, oid: u32) {
        self.next_oid = self.next_oid.max(oid.saturating_add(1));
    }

    fn set_setting(&mut self, scope: &SettingScope, name: &str, value: Option<&String>) -> Result<()> {
        let settings: &mut Settings = match scope {
            SettingScope::System => Arc::make_mut(&mut self.settings),
            SettingScope::Database(database) => &mut self.edit_database(database)?.settings,
            SettingScope::Role(role) => &mut self.edit_role(role)?.settings,
            SettingScope::RoleInDatabase { role, database } => {
                self.database(database)?;
                self.edit_role(role)?.database_settings.entry(database.clone()).or_default()
            }
        };
        match value {
            Some(value) => settings.insert(name.to_owned(), value.clone()),
            None => settings.remove(name),
        };
        Ok(())
    }
}
