//! Definitions: statements that change the catalog. Each only adds changes to the transaction; what they do is undone by
//! ROLLBACK.
//!
//! `columns` types and column definitions · `keys` PRIMARY KEY and UNIQUE · `checks` CHECK and generated columns ·
//! `definition` binds expressions, `validation` checks existing rows, `dependents` CASCADE, `upgrade` binds what earlier releases stored ·
//! `foreign_keys` · `sequence` and what takes numbers from one, `identity` · `index`, `computed_key` · `names` where none is given · `table`
//! CREATE, TRUNCATE · `alter`, `table_action`, `alter_column`, `column_type` · `relation` other names and owners · `drop` tables and views ·
//! `view` views, `bound` their queries, `materialized`, `continuous` · `enumeration`, `domain` types · `function` · `trigger` · `database` databases, schemas, extensions ·
//! `database_options` · `role` roles and their passwords · `grant`, `rights` privileges · `policy` row-level security.

mod alter;
mod alter_column;
mod checks;
mod column_type;
mod columns;
mod comment;
mod computed_key;
mod continuous;
mod database;
mod database_options;
mod definition;
mod dependents;
mod domain;
mod drop;
mod enumeration;
mod foreign_keys;
pub mod former_views;
mod function;
pub mod grant;
mod identity;
mod index;
mod keys;
mod materialized;
mod names;
mod policy;
mod relation;
mod rights;
mod role;
mod sequence;
mod table;
mod table_action;
mod trigger;
mod upgrade;
mod validation;
mod view;

pub(super) use columns::column_type;
pub(super) use comment::comment_on;
pub(super) use continuous::{adopt as adopt_aggregate, alter as alter_aggregate};
pub(super) use database::{create as create_database, set_owner as set_database_owner};
pub(super) use domain::create as create_domain;
pub(super) use identity::alter as alter_identity;
pub(super) use materialized::refresh;
pub(super) use relation::alter as alter_relation;
pub(super) use view::alter as alter_view;

pub(super) use rights::{default_privileges, owned};
pub(super) use table_action::run as table_action;
pub(super) use upgrade::bind_former_definitions;

use super::Session;
use super::parse::{LikeTable, SequenceCommand, TableOption, fold};
use crate::sql::pgcatalog;
use catalog::{CatalogChange, Privilege, Relation, Right};
use cluster::txn::locks::Mode;
use drop::Kind;
use engine::TableDef;
use proto::{Error, Result, SqlState};
use service::{Notice, Outcome};
use sqlparser::ast::{CreateFunction, Lock, LockTableMode, ObjectName, ObjectNamePart, ObjectType, Statement};

/// That a table of the role's has the columns.
pub(super) async fn check_columns(
    session: &mut Session,
    table: &(Option<String>, String),
    if_exists: bool,
    columns: &[String],
) -> Result<()> {
    let Some(table) = table::owned(session, table, if_exists).await? else { return Ok(()) };
    match columns.iter().find(|column| table.column(column).is_none()) {
        Some(column) => {
            let message = format!("column \"{column}\" of relation \"{}\" does not exist", table.name);
            Err(Error::new(SqlState::UNDEFINED_COLUMN, message))
        }
        None => Ok(()),
    }
}

/// `ALTER TABLE … SET (…)`.
pub(super) async fn set_table_options(
    session: &mut Session,
    table: &(Option<String>, String),
    if_exists: bool,
    options: &[TableOption],
) -> Result<Outcome> {
    let tag = alter::set_options(session, table, if_exists, options).await?;
    Ok(Outcome::Done { tag: tag.to_owned() })
}

pub(super) async fn materialized_view(
    session: &mut Session,
    create: &Statement,
    options: &[TableOption],
    with_data: bool,
) -> Result<Outcome> {
    let Statement::CreateView(create) = create else {
        return Err(Error::internal("a materialized view is read as a view"));
    };
    let options = continuous::Options::parse(options)?;
    if !create.materialized {
        let error = Error::new(SqlState::new("XX000"), "cannot create continuous aggregate with CREATE VIEW");
        return Err(error.hint("Use CREATE MATERIALIZED VIEW to create a continuous aggregate."));
    }
    match options.continuous {
        Some(true) => continuous::create(session, create, &options, with_data).await?,
        _ if create.or_replace => {
            return Err(Error::unsupported("OR REPLACE of a materialized view that is not continuous"));
        }
        _ => return materialized::create(session, create, with_data).await,
    }
    Ok(Outcome::Done { tag: "CREATE MATERIALIZED VIEW".to_owned() })
}

/// CREATE and ALTER SEQUENCE.
pub(super) async fn sequence(
    session: &mut Session,
    name: &(Option<String>, String),
    command: &SequenceCommand,
) -> Result<Outcome> {
    let tag = sequence::run(session, name, command).await?;
    Ok(Outcome::Done { tag: tag.to_owned() })
}

/// CREATE PROCEDURE.
pub(super) async fn procedure(session: &mut Session, create: &CreateFunction) -> Result<&'static str> {
    function::create(session, create, true).await
}

/// `CREATE TABLE t (LIKE other …)`.
pub(super) async fn create_like(session: &mut Session, like: &LikeTable) -> Result<Outcome> {
    let tag = table::create_like(session, like).await?;
    Ok(Outcome::Done { tag: tag.to_owned() })
}

/// LOCK TABLE, against those who write or lock: who reads is never kept waiting.
///
/// # Errors
/// `25P01` outside of a block, `42P01` for a relation that does not exist, `42501`, `55P03`, `40P01`.
pub(super) async fn lock(session: &mut Session, lock: &Lock) -> Result<Outcome> {
    session.block.check_open("LOCK TABLE")?;
    let mode = match lock.lock_mode {
        Some(LockTableMode::AccessShare) => Mode::AccessShare,
        Some(LockTableMode::RowShare) => Mode::RowShare,
        Some(LockTableMode::RowExclusive) => Mode::RowExclusive,
        Some(LockTableMode::ShareUpdateExclusive) => Mode::ShareUpdateExclusive,
        Some(LockTableMode::Share) => Mode::Share,
        Some(LockTableMode::ShareRowExclusive) => Mode::ShareRowExclusive,
        Some(LockTableMode::Exclusive) => Mode::Exclusive,
        Some(LockTableMode::AccessExclusive) | None => Mode::AccessExclusive,
    };
    for target in &lock.tables {
        let name = object_name(&target.name);
        let catalog = session.catalog().await;
        let table = match session.find(&catalog, &name) {
            Some(Relation::Table(table)) => table.clone(),
            Some(found) => {
                return Err(Error::unsupported(format!("LOCK TABLE of {} \"{}\"", found.kind(), name.1)));
            }
            None => return Err(no_relation(&name)),
        };
        let enough = match mode {
            Mode::AccessShare => &[Privilege::Select, Privilege::Update, Privilege::Delete][..],
            Mode::RowShare | Mode::RowExclusive => &[Privilege::Insert, Privilege::Update, Privilege::Delete],
            _ => &[Privilege::Update, Privilege::Delete],
        };
        if !enough.iter().any(|privilege| catalog.may(session.current_user(), table.id, *privilege)) {
            let text = format!("permission denied for table {}", table.name);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
        session.lock_table(&table, mode, !lock.nowait).await?;
    }
    // What was committed while it waited is to be seen by the next statement, whose snapshot is its own.
    Ok(Outcome::Done { tag: "LOCK TABLE".to_owned() })
}

/// # Errors
/// `42P01` for a relation that does not exist.
pub(super) async fn check_exist(session: &mut Session, names: &[(Option<String>, String)]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    // Chunks are relations that no query finds yet.
    let is_system = |(schema, name): &(Option<String>, String)| {
        schema.as_ref().is_some_and(|schema| schema.starts_with("_timescaledb_"))
            || pgcatalog::relation_exists(schema.as_deref(), name)
    };
    match names.iter().find(|name| !is_system(name) && session.find(&catalog, name).is_none()) {
        Some(missing) => Err(no_relation(missing)),
        None => Ok(()),
    }
}

/// `None`: not a definition.
pub(super) async fn run(session: &mut Session, statement: &Statement) -> Result<Option<Outcome>> {
    let tag = match statement {
        Statement::CreateTable(create) => return table::create(session, create).await.map(Some),
        Statement::AlterTable(alter) => alter::alter(session, alter).await?,
        Statement::Truncate(truncate) => table::truncate(session, truncate).await?,
        Statement::CreateIndex(create) => index::create(session, create).await?,
        Statement::CreateView(create) => view::create(session, create).await?,
        Statement::CreateSchema { schema_name, if_not_exists, .. } => {
            database::create_schema(session, schema_name, *if_not_exists).await?
        }
        Statement::AlterSchema(alter) => database::alter_schema(session, alter).await?,
        Statement::CreateDatabase { db_name, if_not_exists, .. } => {
            database::create(session, object_name(db_name).1, *if_not_exists, &[]).await?
        }
        Statement::CreateExtension(create) => database::create_extension(session, create).await?,
        Statement::DropExtension(drop) => database::drop_extension(session, drop).await?,
        Statement::CreateRole(create) => role::create(session, create).await?,
        Statement::AlterRole { name, operation } => role::alter(session, name, operation).await?,
        Statement::CreatePolicy(create) => policy::create(session, create).await?,
        Statement::AlterPolicy(alter) => policy::alter(session, alter).await?,
        Statement::DropPolicy(drop) => policy::drop(session, drop).await?,
        Statement::Comment { object_type, object_name, comment, if_exists } => {
            comment::comment(session, object_type, object_name, comment.clone(), *if_exists).await?
        }
        Statement::CreateType { name, representation } => {
            enumeration::create(session, name, representation.as_ref()).await?
        }
        Statement::CreateFunction(create) => function::create(session, create, false).await?,
        Statement::CreateTrigger(create) => trigger::create(session, create).await?,
        Statement::DropTrigger(drop) => trigger::drop(session, drop).await?,
        Statement::AlterFunction(alter) => function::alter(session, alter).await?,
        Statement::DropFunction(drop) => {
            function::drop(session, &drop.func_desc, drop.if_exists, drop.drop_behavior, false).await?;
            "DROP FUNCTION"
        }
        Statement::DropProcedure { if_exists, proc_desc, drop_behavior } => {
            function::drop(session, proc_desc, *if_exists, *drop_behavior, true).await?;
            "DROP PROCEDURE"
        }
        Statement::AlterType(alter) => enumeration::alter(session, alter).await?,
        Statement::DropDomain(drop) => domain::drop(session, drop).await?,
        Statement::Drop { object_type, if_exists, names, cascade, .. } => {
            drop_objects(session, *object_type, *if_exists, names, *cascade).await?
        }
        _ => return Ok(None),
    };
    Ok(Some(Outcome::Done { tag: tag.to_owned() }))
}

async fn drop_objects(
    session: &mut Session,
    kind: ObjectType,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<&'static str> {
    if kind == ObjectType::Table {
        drop::references_among(session, names).await?;
    }
    for name in names {
        let name = object_name(name);
        match kind {
            ObjectType::Table => drop::relation(session, Kind::Table, &name, if_exists, cascade).await?,
            ObjectType::View => drop::relation(session, Kind::View, &name, if_exists, cascade).await?,
            ObjectType::MaterializedView => {
                drop::relation(session, Kind::MaterializedView, &name, if_exists, cascade).await?;
            }
            ObjectType::Schema => database::drop_schema(session, &name.1, if_exists, cascade).await?,
            ObjectType::Database => database::drop(session, &name.1, if_exists).await?,
            ObjectType::Role | ObjectType::User => role::drop(session, &name.1, if_exists).await?,
            ObjectType::Index => index::drop(session, &name, if_exists).await?,
            ObjectType::Sequence => sequence::drop(session, &name, if_exists, cascade).await?,
            ObjectType::Type => enumeration::drop(session, &name, if_exists, cascade).await?,
            other => return Err(Error::unsupported(format!("DROP {other}"))),
        }
    }
    Ok(match kind {
        ObjectType::Table => "DROP TABLE",
        ObjectType::View => "DROP VIEW",
        ObjectType::MaterializedView => "DROP MATERIALIZED VIEW",
        ObjectType::Schema => "DROP SCHEMA",
        ObjectType::Database => "DROP DATABASE",
        ObjectType::Index => "DROP INDEX",
        ObjectType::Sequence => "DROP SEQUENCE",
        ObjectType::Type => "DROP TYPE",
        _ => "DROP ROLE",
    })
}

/// `IF EXISTS` turns the error into a notice.
fn skip_or(session: &mut Session, if_exists: bool, missing: Error) -> Result<()> {
    match if_exists {
        true => {
            session.notice(Notice::notice(format!("{}, skipping", missing.message)));
            Ok(())
        }
        false => Err(missing),
    }
}

/// Schema and name as PostgreSQL folds them; a database in front is dropped.
pub(super) fn object_name(name: &ObjectName) -> (Option<String>, String) {
    let mut parts = name.0.iter().map(|part| match part {
        ObjectNamePart::Identifier(ident) => fold(ident),
        other => other.to_string(),
    });
    let mut parts = parts.by_ref().collect::<Vec<_>>();
    let last = parts.pop().unwrap_or_default();
    (parts.pop(), last)
}

/// Of a relation that is to be changed, and is none of a user's.
pub(super) fn not_changeable(name: &(Option<String>, String)) -> Error {
    match pgcatalog::relation_exists(name.0.as_deref(), &name.1) {
        true => Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied: \"{}\" is a system catalog", name.1),
        ),
        false => no_relation(name),
    }
}

pub(super) fn no_relation(name: &(Option<String>, String)) -> Error {
    let full = match &name.0 {
        Some(schema) => format!("{schema}.{}", name.1),
        None => name.1.clone(),
    };
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{full}\" does not exist"))
}

impl Session {
    /// Adds a change to the open transaction.
    pub(crate) async fn change(&mut self, change: CatalogChange) -> Result<()> {
        let transaction = self.transaction();
        let mut transaction = transaction.lock().await;
        transaction.change(change)
    }

    /// Before something is given to a role: views and functions act with the rights of their owners.
    ///
    /// # Errors
    /// `42704` for an unknown role, `42501` for one that the current role is no member of.
    async fn check_member_of(&mut self, role: &str) -> Result<()> {
        let catalog = self.catalog().await;
        catalog.role(role)?;
        match self.is_superuser().await || catalog.memberships(self.current_user()).iter().any(|held| held == role) {
            true => Ok(()),
            false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be member of role \"{role}\""))),
        }
    }

    /// As `change`, of a relation that the current role owns.
    async fn change_relation(&mut self, change: CatalogChange) -> Result<()> {
        if let CatalogChange::SetOwner { owner, .. } = &change {
            self.check_member_of(owner).await?;
        }
        self.change(change).await
    }

    /// The schema new relations go to: the named one, else the first of the search path that exists.
    pub(super) async fn target_schema(&mut self, named: Option<&str>) -> Result<String> {
        let catalog = self.catalog().await;
        let database = catalog.database(&self.database)?;
        let no_schema =
            |name: &str| Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"));
        let found = match named {
            Some(name) if !database.schemas.contains_key(name) => return Err(no_schema(name)),
            Some(name) => name.to_owned(),
            None => {
                let path = self.variables.search_path(self.current_user());
                let found = path.into_iter().find(|name| database.schemas.contains_key(name));
                let none = "no schema has been selected to create in";
                found.ok_or_else(|| Error::new(SqlState::INVALID_SCHEMA_NAME, none))?
            }
        };
        match catalog.may_in_schema(self.current_user(), &self.database, &found, Right::Create) {
            true => Ok(found),
            false => {
                let text = format!("permission denied for schema {found}");
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
            }
        }
    }

    /// # Errors
    /// `42501 must be owner of table t`.
    pub(crate) async fn check_owner(&mut self, table: &TableDef) -> Result<()> {
        self.check_owner_of("table", &table.name, &table.owner).await
    }

    pub(crate) async fn check_owner_of(&mut self, kind: &str, name: &str, owner: &str) -> Result<()> {
        match self.catalog().await.acts_as(self.current_user(), owner) {
            true => Ok(()),
            false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of {kind} {name}"))),
        }
    }

    pub(crate) async fn is_superuser(&mut self) -> bool {
        let catalog = self.catalog().await;
        catalog.role(self.current_user()).is_ok_and(|role| role.superuser)
    }
}
