//! `CatalogState::apply`: databases, roles and nodes here, relations in `tables`, their `chunks`,
//! constraints and indexes in `constraints`, jobs in `jobs`, replicas in `placement`, and the console's `saved_queries`.
//!
//! Every branch checks first and changes last, so that a refused change leaves no trace.

mod chunks;
mod constraints;
mod jobs;
mod saved_queries;
mod tables;

use crate::objects::Settings;
use crate::{
    CatalogChange, CatalogState, Database, DefaultGrant, Grantee, NodeAlteration, NodeDef, Role, RoleAlteration,
    SettingScope, Tag, errors,
};
use definitions::{ChunkDef, Replica};
use proto::{CommitSeq, Error, NodeName, ReplicaId, Result, SqlState, TableId};
use std::sync::Arc;

/// A server that starts checks its password against each of them.
const CONFIGURED_VERIFIERS_MAX: usize = 8;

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
            C::RenewRefreshPoint { view, stale } => {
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

    pub(crate) fn edit_database(&mut self, name: &str) -> Result<&mut Database> {
        let database = self.databases.get_mut(name);
        database.map(Arc::make_mut).ok_or_else(|| errors::no_database(name))
    }

    pub(crate) fn edit_role(&mut self, name: &str) -> Result<&mut Role> {
        let role = self.roles.edit().get_mut(name);
        role.map(Arc::make_mut).ok_or_else(|| errors::no_role(name))
    }

    pub(crate) fn edit_node(&mut self, name: &NodeName) -> Result<&mut NodeDef> {
        let node = Arc::make_mut(&mut self.nodes).get_mut(name);
        node.map(Arc::make_mut).ok_or_else(|| errors::no_node(name))
    }

    pub(crate) fn check_grantee(&self, grantee: &Grantee) -> Result<()> {
        match grantee {
            Grantee::Public => Ok(()),
            Grantee::Role(name) => self.role(name).map(drop),
        }
    }

    fn create_database(&mut self, database: &Database) -> Result<()> {
        if self.databases.contains_key(&database.name) {
            return Err(errors::exists(SqlState::DUPLICATE_DATABASE, "database", &database.name));
        }
        self.role(&database.owner)?;
        self.databases.insert(database.name.clone(), Arc::new(database.clone()));
        self.oid_taken(database.oid);
        Ok(())
    }

    fn drop_database(&mut self, name: &str) -> Result<()> {
        if self.database(name)?.is_template {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
        }
        if let Some(job) =
            self.jobs_with(Tag::Backup).find(|job| job.backup().is_some_and(|policy| policy.database == name))
        {
            let detail = format!("Job {} of this database backs up the whole cluster.", job.id);
            return Err(errors::still_needed(&format!("database {name}"), detail).hint("Remove it with delete_job()."));
        }
        let within = Tag::Database(name);
        self.tables.keys_with(within).into_iter().for_each(|id| self.forget_table(id));
        self.views.keys_with(within).into_iter().for_each(|id| self.forget_view(id));
        self.sequences.keys_with(within).into_iter().for_each(|id| self.forget_sequence(id));
        for oid in self.enums.keys_with(within).into_iter().chain(self.domains.keys_with(within)) {
            self.type_grants.remove(&oid);
        }
        self.enums.remove_with(within);
        self.domains.remove_with(within);
        self.functions.remove_with(within);
        self.publications.remove_with(within);
        self.forget_jobs(within);
        self.databases.remove(name);
        self.roles.edit().edit_with(within, |role| {
            role.database_settings.remove(name);
            role.saved_queries.remove(name);
        });
        Ok(())
    }

    fn rename_schema(&mut self, database: &str, name: &str, to: &str) -> Result<()> {
        let schemas = &mut self.edit_database(database)?.schemas;
        if schemas.contains_key(to) {
            return Err(errors::exists(SqlState::DUPLICATE_SCHEMA, "schema", to));
        }
        let schema = schemas.remove(name).ok_or_else(|| errors::no_schema(name))?;
        let relations = schema.relations.values().copied().collect::<Vec<_>>();
        schemas.insert(to.to_owned(), schema);
        for (own, extension) in &mut self.edit_database(database)?.extensions {
            if extension.schema == name && types::Extension::named(own).is_some() {
                to.clone_into(&mut extension.schema);
            }
        }
        let defaults = &mut self.edit_database(database)?.default_grants;
        for grant in defaults.0.keys_with(Tag::Name(name)) {
            defaults.0.remove(&grant);
            defaults.set(DefaultGrant { schema: Some(to.to_owned()), ..DefaultGrant::clone(&grant) }, true);
        }
        for relation in relations {
            self.set_schema_name(relation, to)?;
        }
        let callers = self.tables.keys_by_prefix(Tag::Calls(database, name, ""));
        for id in self.tables.keys_with(Tag::ChunkSchema(database, name)).into_iter().chain(callers) {
            let own = self.edit_hypertable(id)?;
            let schemas = own.integer_now.iter_mut().map(|(schema, _)| schema).chain([&mut own.chunk_schema]);
            schemas.filter(|schema| schema.as_str() == name).for_each(|schema| to.clone_into(schema));
        }
        let within = Tag::Schema(database, name);
        self.enums.edit_with(within, |own| to.clone_into(&mut own.schema));
        self.domains.edit_with(within, |own| to.clone_into(&mut own.schema));
        self.functions.edit_with(within, |own| to.clone_into(&mut own.schema));
        Ok(())
    }

    fn drop_schema(&mut self, database: &str, name: &str) -> Result<()> {
        let schema = self.database(database)?.schemas.get(name).ok_or_else(|| errors::no_schema(name))?;
        let depends = |id: &TableId| match self.relation_by_id(*id) {
            Some(found) => format!("{} {name}.{} depends on schema {name}", found.kind(), found.name()),
            None => format!("relation {id} depends on schema {name}"),
        };
        let types = self.types_with(Tag::Schema(database, name));
        let domains = self.domains_with(Tag::Schema(database, name)).map(|own| &own.name);
        let types = types.map(|own| &own.ty.name).chain(domains);
        let types = types.map(|own| format!("type {name}.{own} depends on schema {name}"));
        let functions = self.functions_with(Tag::Schema(database, name));
        let functions = functions.map(|own| format!("function {name}.{} depends on schema {name}", own.signature()));
        let detail =
            schema.relations.values().map(depends).chain(types).chain(functions).collect::<Vec<_>>().join("\n");
        if !detail.is_empty() {
            let error = errors::still_needed(&format!("schema {name}"), detail);
            return Err(error.hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let oid = schema.oid;
        self.publications.edit_with(Tag::Database(database), |own| _ = own.schemas.remove(&oid));
        let database = self.edit_database(database)?;
        database.schemas.remove(name);
        // They are not for another schema of this name.
        database.default_grants.0.remove_with(Tag::Name(name));
        Ok(())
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

    fn create_role(&mut self, role: &Role) -> Result<()> {
        if self.roles.contains_key(&role.name) {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "role", &role.name));
        }
        role.member_of.iter().try_for_each(|name| self.role(name).map(drop))?;
        self.roles.edit().insert(role.name.clone(), Arc::new(role.clone()));
        self.oid_taken(role.oid);
        Ok(())
    }

    fn alter_role(&mut self, name: &str, alteration: &RoleAlteration) -> Result<()> {
        let role = self.edit_role(name)?;
        let set = |property: &mut bool, value: Option<bool>| *property = value.unwrap_or(*property);
        set(&mut role.login, alteration.login);
        set(&mut role.superuser, alteration.superuser);
        set(&mut role.create_db, alteration.create_db);
        set(&mut role.create_role, alteration.create_role);
        set(&mut role.inherit, alteration.inherit);
        set(&mut role.bypass_rls, alteration.bypass_rls);
        set(&mut role.replication, alteration.replication);
        role.connection_limit = alteration.connection_limit.unwrap_or(role.connection_limit);
        role.valid_until_us = alteration.valid_until_us.unwrap_or(role.valid_until_us);
        if let Some(verifier) = &alteration.configured_verifier {
            role.configured_verifiers.insert(0, verifier.clone());
            role.configured_verifiers.truncate(CONFIGURED_VERIFIERS_MAX);
        }
        if let Some(verifier) = &alteration.verifier {
            role.verifier.clone_from(verifier);
        }
        Ok(())
    }

    fn drop_role(&mut self, name: &str) -> Result<()> {
        self.role(name)?;
        let databases = self.databases.values().filter(|database| database.owner == name);
        let mut detail = databases.map(|database| format!("owner of database {}", database.name)).collect::<Vec<_>>();
        for database in self.databases.values() {
            let schemas = database.schemas.with(Tag::Role(name)).filter(|(_, schema)| schema.owner == name);
            detail.extend(schemas.map(|(schema, _)| format!("owner of schema {schema}")));
        }
        let nodes = self.nodes.values();
        detail.extend(nodes.filter(|node| node.owner == name).map(|node| format!("owner of server {}", node.name)));
        let grantee = Grantee::Role(name.to_owned());
        let used = self.nodes.values().filter(|node| node.usage.contains(&grantee));
        detail.extend(used.map(|node| format!("privileges for server {}", node.name)));
        let tables = self.tables.values_with(Tag::Role(name)).filter(|table| table.owner == name);
        detail.extend(tables.map(|table| format!("owner of table {}", table.name)));
        let views = self.views.values_with(Tag::Role(name));
        detail.extend(views.map(|view| format!("owner of view {}", view.name)));
        let sequences = self.sequences.values_with(Tag::Role(name));
        detail.extend(sequences.map(|sequence| format!("owner of sequence {}", sequence.name)));
        let types = self.enums.values_with(Tag::Role(name));
        let domains = self.domains.values_with(Tag::Role(name)).map(|own| &own.name);
        detail.extend(types.map(|own| &own.ty.name).chain(domains).map(|own| format!("owner of type {own}")));
        let jobs = self.jobs.values_with(Tag::Role(name));
        detail.extend(jobs.map(|job| format!("owner of job {}", job.id)));
        let functions = self.functions.values_with(Tag::Role(name)).filter(|own| own.owner == name);
        detail.extend(functions.map(|own| format!("owner of function {}", own.signature())));
        detail.extend(self.publications_with(Tag::Role(name)).map(|own| format!("owner of publication {}", own.name)));
        detail.extend(self.rights_held(name));
        if !detail.is_empty() {
            let text = format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text).detail(detail.join("\n")));
        }
        let roles = self.roles.edit();
        roles.remove(name);
        roles.edit_with(Tag::Role(name), |member| {
            member.member_of.remove(name);
            member.admin_of.remove(name);
        });
        Ok(())
    }

    fn grant_role(&mut self, role: &str, member: &str) -> Result<()> {
        self.role(role)?;
        self.role(member)?;
        if self.memberships(role).contains(member) {
            let text = format!("role \"{member}\" is a member of role \"{role}\"");
            return Err(Error::new(SqlState::INVALID_GRANT_OPERATION, text));
        }
        self.edit_role(member)?.member_of.insert(role.to_owned());
        Ok(())
    }

    fn add_node(&mut self, node: &NodeDef) -> Result<()> {
        if self.nodes.contains_key(&node.name) {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "server", node.name.as_str()));
        }
        self.role(&node.owner)?;
        Arc::make_mut(&mut self.nodes).insert(node.name.clone(), Arc::new(node.clone()));
        self.oid_taken(node.oid);
        Ok(())
    }

    fn alter_node(&mut self, name: &NodeName, alteration: &NodeAlteration) -> Result<()> {
        let node = self.edit_node(name)?;
        if let Some(host) = &alteration.host {
            node.host.clone_from(host);
        }
        if let Some(database) = &alteration.database {
            node.database.clone_from(database);
        }
        node.port = alteration.port.unwrap_or(node.port);
        node.draining = alteration.draining.unwrap_or(node.draining);
        node.available = alteration.available.unwrap_or(node.available);
        Ok(())
    }

    /// Refused while the node has chunks. Takes it from the tables that would use it.
    fn drop_node(&mut self, name: &NodeName) -> Result<()> {
        self.node(name)?;
        for (id, chunks) in self.chunks.iter() {
            if chunks.iter().any(|chunk| chunk.replica_on(name).is_some()) {
                let table = self.tables.get(id).map_or_else(|| id.to_string(), |table| table.name.clone());
                let text = format!("data node \"{name}\" still holds data for distributed hypertable \"{table}\"");
                return Err(Error::new(SqlState::DATA_NODE_IN_USE, text));
            }
        }
        let uses = |table: &TableId| {
            let hypertable = self.tables.get(table).and_then(|table| table.hypertable.as_ref());
            hypertable.is_some_and(|hypertable| hypertable.data_nodes.contains(name))
        };
        for id in self.tables.keys().copied().filter(|id| uses(id)).collect::<Vec<_>>() {
            let hypertable = self.edit_table(id)?.hypertable.as_mut();
            hypertable.expect("found above").data_nodes.retain(|node| node != name);
        }
        self.end_hints(|_, hints| hints.place.node == *name);
        Arc::make_mut(&mut self.nodes).remove(name);
        let garbage = Vec::from_iter(self.garbage.get(name).into_iter().flat_map(|own| own.keys().copied()));
        self.forget_garbage(name, &garbage);
        self.forget_second_node(name);
        Ok(())
    }

    fn forget_garbage(&mut self, node: &NodeName, chunks: &[ReplicaId]) {
        let garbage = Arc::make_mut(&mut self.garbage);
        let Some(of_node) = garbage.get_mut(node) else { return };
        chunks.iter().for_each(|chunk| {
            of_node.remove(chunk);
        });
        if of_node.is_empty() {
            garbage.remove(node);
        }
        for id in chunks.iter().filter(|id| !garbage.values().any(|own| own.contains_key(*id))) {
            self.garbage_databases.remove(id);
        }
    }

    /// For a chunk that its table has lost.
    pub(crate) fn add_garbage_of(&mut self, chunk: &ChunkDef) {
        self.add_garbage(&chunk.replicas);
        self.retire(chunk.sets());
        let permanent = self.tables.get(&chunk.table).filter(|table| !crate::temporary::is_temporary(&table.schema));
        if let Some(database) = permanent.and_then(|table| self.databases.get(&table.database)) {
            self.garbage_databases.extend(chunk.replicas.iter().map(|replica| (replica.id, database.oid)));
        }
    }

    pub(crate) fn add_garbage(&mut self, replicas: &[Replica]) {
        for replica in replicas {
            Arc::make_mut(&mut self.garbage).entry(replica.node.clone()).or_default().insert(replica.id, self.seq);
        }
    }
}
