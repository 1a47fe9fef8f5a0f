//! Statements and functions that change definitions: DDL, and TimescaleDB's functions in [`timescale`].
//!
//! It does not know the session. It reads the [`Caller`]'s role, database and settings, and asks a [`Context`] for the
//! transaction, for locks, and to run queries and writes.
//!
//! The life of `ALTER TABLE t ADD CHECK (…)`: the session takes its [`locks`]. [`run`] routes it to `alter`, which finds the
//! table and checks its owner. `definition` binds the condition, `validation` looks for a row that violates it, and a
//! `CatalogChange` goes into the transaction.
//!
//! - Tables: `table`, `columns`, `like`, `keys`, `computed_key`, `checks`, `foreign_keys`, `index`, `sequence` and `identity`; `alter`,
//!   `alter_column`, `column_type`, `table_action` and `rewrite` change them. `partition` has declarative partitioning.
//!   [`KeyValues`] computes the keys of rows.
//! - Views: `view`, `materialized` and `continuous`; `partials` writes the stored state of a continuous aggregate.
//! - Types and code: `enumeration`, `domain`, `function` and `trigger`; [`routines`] describes stored functions to the binder.
//!   `column_domain` gives a column the rules of its domain, and `query_domains` finds the domains of a query's columns.
//! - Access: `role`, `grant`, `rights` and `policy`. Databases, schemas and extensions: `database` and `database_options`.
//! - Any object: `relation` (names and owners), `names` (default names), `comment`, `label`, `maintenance`, `drop` and `dependents`.
//! - [`upgrade`] and `former_views` bind what earlier releases stored as text, and [`former_keys`] rebuilds their keys.
//!
//! Invariants
//! - DDL only adds changes to the transaction, so ROLLBACK undoes it.
//! - A change goes into the transaction only under the locks of what it alters and of what it depends on.
//! - A password never gets past `role`, which turns it into a verifier.

mod alter;
mod alter_column;
mod caller;
mod checks;
mod column_domain;
mod column_type;
mod columns;
mod comment;
mod computed_key;
mod context;
mod continuous;
mod database;
mod database_options;
mod definition;
mod dependents;
mod domain;
mod drop;
mod exclusion;
mod foreign_keys;
pub mod former_keys;
mod former_views;
mod function;
mod function_signature;
pub mod grant;
mod identity;
mod index;
mod key_values;
mod keys;
mod label;
mod like;
pub mod locks;
mod maintenance;
mod materialized;
mod materialized_columns;
mod names;
mod partials;
mod partition;
mod policy;
mod query_domains;
mod relation;
mod rewrite;
mod rights;
mod role;
pub mod routines;
mod sequence;
mod series_refresh;
mod table;
mod table_action;
mod table_options;
mod tablespace;
pub mod timescale;
mod trigger;
pub mod upgrade;
mod user_type;
mod validation;
mod view;

pub use columns::column_type;
pub use comment::comment_on;
pub use continuous::alter as alter_aggregate;
pub use database::{
    change_setting as change_database_setting, create as create_database, set_owner as set_database_owner,
};
pub use domain::create as create_domain;
pub use identity::alter as alter_identity;
pub use maintenance::check as check_maintenance;
pub use materialized::refresh;
pub use materialized_columns::alter as alter_materialized_columns;
pub use relation::alter as alter_relation;
pub use view::alter as alter_view;

pub use caller::Caller;
pub use context::{Commits, Context, Refresh, Server, Upkeep};
pub use key_values::KeyValues;
pub use label::set as set_label;
pub use partials::Partials;
pub use partition::run as partition;
pub use rewrite::value_for;
pub use rights::{default_privileges, owned};
pub use table_action::run as table_action;
pub use table_options::set as set_table_options;
pub use tablespace::drop as drop_tablespace;

use drop::Kind;
use proto::{Error, Result, SqlState};
use service::{Notice, Outcome};
use sqlparser::ast::{CreateFunction, DropFunction, ObjectName, ObjectType, Statement};
use syntax::parse::{SequenceCommand, TableOption, object_name};

/// That a table of the role's has the columns.
pub async fn check_columns(
    session: &mut dyn Context,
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

pub async fn materialized_view(
    session: &mut dyn Context,
    create: &Statement,
    options: &[TableOption],
    with_data: bool,
) -> Result<Outcome> {
    let Statement::CreateView(create) = create else {
        return Err(Error::internal("a materialized view is read as a view"));
    };
    let options = continuous::Options::parse(options)?;
    if !create.materialized {
        let error = Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot create continuous aggregate with CREATE VIEW");
        return Err(error.hint("Use CREATE MATERIALIZED VIEW to create a continuous aggregate."));
    }
    match options.continuous {
        Some(true) => continuous::create(session, create, &options, with_data).await?,
        _ if create.or_replace => {
            return Err(Error::unsupported("OR REPLACE of a materialized view that is not continuous")
                .hint("Drop the materialized view and create it again, in one transaction."));
        }
        _ => return materialized::create(session, create, with_data).await,
    }
    Ok(Outcome::Done { tag: "CREATE MATERIALIZED VIEW".to_owned() })
}

/// CREATE and ALTER SEQUENCE.
pub async fn sequence(
    session: &mut dyn Context,
    name: &(Option<String>, String),
    command: &SequenceCommand,
) -> Result<Outcome> {
    let tag = sequence::run(session, name, command).await?;
    Ok(Outcome::Done { tag: tag.to_owned() })
}

/// CREATE PROCEDURE.
pub async fn procedure(session: &mut dyn Context, create: &CreateFunction) -> Result<&'static str> {
    function::create(session, create, true).await
}

pub async fn drop_routine(session: &mut dyn Context, drop: &DropFunction) -> Result<Outcome> {
    function::drop(session, &drop.func_desc, drop.if_exists, drop.drop_behavior, None).await?;
    done("DROP ROUTINE")
}

/// # Errors
/// `42P01` for a relation that does not exist.
async fn check_exist(session: &mut dyn Context, names: &[(Option<String>, String)]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    // Chunks, and the tables of partials, are in TimescaleDB's schemas.
    let is_system = |(schema, name): &(Option<String>, String)| {
        schema.as_ref().is_some_and(|schema| schema.starts_with("_timescaledb_"))
            || pgcatalog::relation_exists(schema.as_deref(), name)
    };
    match names.iter().find(|name| {
        !is_system(name)
            && session.find(&catalog, name).is_none()
            && session.caller().find_chunk(&catalog, name).is_none()
    }) {
        Some(missing) => Err(no_relation(missing)),
        None => Ok(()),
    }
}

/// `None`: not a definition.
pub async fn run(session: &mut dyn Context, statement: &Statement) -> Result<Option<Outcome>> {
    let altered = partition::Altered::by(session, statement).await?;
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
            user_type::create(session, name, representation.as_ref()).await?
        }
        Statement::CreateFunction(create) => function::create(session, create, false).await?,
        Statement::CreateTrigger(create) => trigger::create(session, create).await?,
        Statement::DropTrigger(drop) => trigger::drop(session, drop).await?,
        Statement::AlterFunction(alter) => function::alter(session, alter).await?,
        Statement::DropFunction(drop) => {
            function::drop(session, &drop.func_desc, drop.if_exists, drop.drop_behavior, Some(false)).await?;
            "DROP FUNCTION"
        }
        Statement::DropProcedure { if_exists, proc_desc, drop_behavior } => {
            function::drop(session, proc_desc, *if_exists, *drop_behavior, Some(true)).await?;
            "DROP PROCEDURE"
        }
        Statement::AlterType(alter) => user_type::alter(session, alter).await?,
        Statement::DropDomain(drop) => domain::drop(session, drop).await?,
        Statement::Drop { object_type, if_exists, names, cascade, .. } => {
            drop_objects(session, *object_type, *if_exists, names, *cascade).await?
        }
        _ => return Ok(None),
    };
    Box::pin(altered.spread(session)).await?;
    Ok(Some(Outcome::Done { tag: tag.to_owned() }))
}

async fn drop_objects(
    session: &mut dyn Context,
    kind: ObjectType,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<&'static str> {
    if kind == ObjectType::Table {
        drop::references_among(session, names).await?;
    }
    let mut names = names.iter().map(object_name).collect::<Vec<_>>();
    if kind == ObjectType::Table {
        // A partition would be gone after its parent.
        let catalog = session.catalog().await;
        let depth = |name: &(Option<String>, String)| {
            session.find(&catalog, name).map_or(0, |it| catalog.ancestors(it.id()).skip(1).count())
        };
        names.sort_by_key(|name| std::cmp::Reverse(depth(name)));
    }
    for name in names {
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
            ObjectType::Type => user_type::drop(session, &name, if_exists, cascade).await?,
            other => {
                return Err(Error::unsupported(format!("DROP {other}"))
                    .hint("Objects of this kind cannot be created here, so leave the statement out."));
            }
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
fn skip_or(session: &mut dyn Context, if_exists: bool, missing: Error) -> Result<()> {
    match if_exists {
        true => {
            session.notice(Notice::notice(format!("{}, skipping", missing.message)));
            Ok(())
        }
        false => Err(missing),
    }
}

/// Of a relation that is to be changed, and is none of a user's.
pub fn not_changeable(name: &(Option<String>, String)) -> Error {
    match pgcatalog::relation_exists(name.0.as_deref(), &name.1) {
        true => Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied: \"{}\" is a system catalog", name.1),
        ),
        false => no_relation(name),
    }
}

pub fn no_relation(name: &(Option<String>, String)) -> Error {
    let full = match &name.0 {
        Some(schema) => format!("{schema}.{}", name.1),
        None => name.1.clone(),
    };
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{full}\" does not exist"))
}

fn done(tag: impl Into<String>) -> Result<Outcome> {
    Ok(Outcome::Done { tag: tag.into() })
}
