//! Routes a definition to the module that runs it.

use crate::access::{grant, policy, rights, role};
use crate::alter::{alter_object, alter_table, materialized_columns};
use crate::constraint::index;
use crate::context::done;
use crate::errors::wrong_object;
use crate::removal::drop::{self, Kind};
use crate::removal::order;
use crate::routine::{aggregate, derived, function, trigger};
use crate::table::create_table;
use crate::table::truncate::truncate;
use crate::user_types::{alter_domain, composite, domain, extension, range, user_type};
use crate::view::{continuous, materialized, plain_view};
use crate::{
    Context, comment, database, label, ownership, partition, publication, sequence, system_settings, tablespace, tuning,
};
use futures::future::{BoxFuture, FutureExt, TryFutureExt};
use proto::{Error, Result, boxed};
use service::Outcome;
use syntax::ast::{AlterTableCmd, AlterTableStmt, DdlStmt, DropStmt, Ident, ObjectType, ViewStmt};

/// The session itself runs the elements of a new schema, and finds the query of `CREATE TABLE AS EXECUTE`.
///
/// # Errors
/// As PostgreSQL.
#[boxed]
pub async fn run(session: &mut dyn Context, statement: &DdlStmt) -> Result<Outcome> {
    let altered = partition::Altered::by(session, statement).await?;
    let before = session.catalog().await;
    let outcome = route(session, statement).await?;
    Box::pin(altered.spread(session)).await?;
    // A statement may take several changes to build a table, so only its result is judged.
    let after = session.catalog().await;
    after.check_no_new_code(session.current_user(), session.database(), &before)?;
    Ok(outcome)
}

/// Each future has a box of its own, so that none of them is on the stack while another runs.
fn route<'a>(session: &'a mut dyn Context, statement: &'a DdlStmt) -> BoxFuture<'a, Result<Outcome>> {
    match statement {
        DdlStmt::CreateTable(create) => Box::pin(create_table::create(session, create)),
        DdlStmt::AlterTable(alter) => tagged(alter_relation(session, alter)),
        DdlStmt::Partition { parent, if_exists, partition, command } => {
            tagged(partition::run(session, parent, *if_exists, partition, command))
        }
        DdlStmt::Truncate(statement) => tagged(truncate(session, statement)),
        DdlStmt::Index(create) => tagged(index::create(session, create)),
        DdlStmt::CreateTrig(create) => tagged(trigger::create(session, create)),
        DdlStmt::RenameTrigger { table, old, new } => tagged(trigger::rename(session, table, old, new)),
        DdlStmt::AlterSystem(change) => tagged(system_settings::alter(session, change)),
        DdlStmt::Tuning(statement) => tagged(tuning::skip(session, statement)),
        DdlStmt::View(create) => Box::pin(create_view(session, create)),
        DdlStmt::RefreshMatView { name, concurrently, with_data } => {
            tagged(async { materialized::refresh(session, &name.schema_and_name(), *concurrently, *with_data).await })
        }
        DdlStmt::CreateSeq { name, temporary, if_not_exists, options } => tagged(async {
            sequence::create(session, &name.schema_and_name(), *temporary, *if_not_exists, options).await
        }),
        DdlStmt::AlterSeq { name, if_exists, options } => {
            tagged(async { sequence::alter(session, &name.schema_and_name(), *if_exists, options).await })
        }
        DdlStmt::CreateEnum { name, labels } => tagged(user_type::create_enum(session, name, labels)),
        DdlStmt::CreateRange { name, options } => tagged(range::create(session, name, options)),
        DdlStmt::AlterEnum { name, change } => tagged(user_type::alter(session, name, change)),
        DdlStmt::CompositeType { name, attributes } => tagged(composite::create(session, name, attributes)),
        DdlStmt::AlterCompositeType { name, changes } => tagged(composite::alter(session, name, changes)),
        DdlStmt::AlterDomain { name, change } => tagged(alter_domain::alter(session, name, change)),
        DdlStmt::CreateDomain(create) => tagged(domain::create(session, create)),
        DdlStmt::CreateFunction(create) => tagged(function::create(session, create)),
        DdlStmt::CreateAggregate(create) => tagged(aggregate::create(session, create)),
        DdlStmt::CreateOperator { name, options } => tagged(derived::create_operator(session, name, options)),
        DdlStmt::AlterOperator { operator, options } => tagged(derived::alter_operator(session, operator, options)),
        DdlStmt::CreateCast { cast, method, context } => tagged(derived::create_cast(session, cast, method, *context)),
        DdlStmt::AlterFunction { routine, options } => {
            tagged(function::alter(session, ObjectType::Routine, routine, None, options).map_ok(|()| "ALTER FUNCTION"))
        }
        DdlStmt::CreateSchema(create) => tagged(database::create_schema(session, create)),
        DdlStmt::Createdb { name, if_not_exists, options } => {
            tagged(database::create(session, name.folded(), *if_not_exists, options))
        }
        DdlStmt::AlterDatabaseSet { name, change } => {
            tagged(async { database::change_setting(session, &name.folded(), change).await })
        }
        DdlStmt::CreateExtension(create) => tagged(extension::create(session, create)),
        DdlStmt::CreateRole(create) => tagged(role::create(session, create)),
        DdlStmt::AlterRole { name, options } => tagged(role::alter(session, name, options)),
        DdlStmt::AlterRoleSet { name, database, change } => {
            tagged(role::change_setting(session, name, database.as_ref().map(Ident::folded), change))
        }
        DdlStmt::AlterGroup(members) => tagged(grant::run(session, members).map_ok(|_| "ALTER ROLE")),
        DdlStmt::Grant(granting) => Box::pin(grant::run(session, granting)),
        DdlStmt::AlterDefaultPrivileges(alter) => Box::pin(rights::default_privileges(session, alter)),
        DdlStmt::ReassignOwned { roles, to } => Box::pin(ownership::give_up(session, roles, Some(to), false)),
        DdlStmt::DropOwned { roles, cascade } => Box::pin(ownership::give_up(session, roles, None, *cascade)),
        DdlStmt::CreatePolicy { policy, command, permissive } => {
            tagged(policy::create(session, policy, *command, *permissive))
        }
        DdlStmt::AlterPolicy { policy, new_name } => tagged(policy::alter(session, policy, new_name.as_ref())),
        DdlStmt::CreatePublication(create) => tagged(publication::create(session, create)),
        DdlStmt::AlterPublication { name, change } => tagged(publication::alter(session, name, change)),
        DdlStmt::AlterObject(alter) => tagged(alter_object::alter(session, alter)),
        DdlStmt::Comment(statement) => tagged(comment::comment(session, statement)),
        DdlStmt::SecLabel { provider, relation, label } => {
            Box::pin(async { label::set(session, provider.as_deref(), &relation.schema_and_name(), label).await })
        }
        DdlStmt::Drop(statement) => tagged(drop_objects(session, statement)),
    }
}

fn tagged<'a>(tag: impl Future<Output = Result<impl Into<String>>> + Send + 'a) -> BoxFuture<'a, Result<Outcome>> {
    Box::pin(tag.map(|tag| done(tag?)))
}

async fn create_view(session: &mut dyn Context, create: &ViewStmt) -> Result<Outcome> {
    let has_namespace = create.options.iter().any(|option| option.name.contains('.'));
    let options = continuous::Options::parse(if has_namespace { &create.options } else { &[] })?;
    match (create.materialized, options.continuous) {
        (false, _) if has_namespace => {
            let error = wrong_object("cannot create continuous aggregate with CREATE VIEW");
            Err(error.hint("Use CREATE MATERIALIZED VIEW to create a continuous aggregate."))
        }
        (false, _) => done(plain_view::create(session, create).await?),
        (true, Some(true)) => continuous::create(session, create, &options).await.and(done("CREATE MATERIALIZED VIEW")),
        (true, _) if create.or_replace => {
            Err(Error::unsupported("OR REPLACE of a materialized view that is not continuous")
                .hint("Drop the materialized view and create it again, in one transaction."))
        }
        (true, _) => materialized::create(session, create).await,
    }
}

async fn alter_relation(session: &mut dyn Context, alter: &AlterTableStmt) -> Result<&'static str> {
    let catalog = session.catalog().await;
    let name = alter.name.schema_and_name();
    let is_stored_view =
        session.find(&catalog, &alter.name.schema_and_name()).is_some_and(|found| found.kind() == "materialized view");
    match (alter.kind, &alter.commands[..]) {
        (ObjectType::Table, [AlterTableCmd::Object(syntax::ast::ObjectChange::Rename(new))])
            if session.find(&catalog, &name).is_none()
                && crate::lookup::table_with(session, &catalog, &name).is_some() =>
        {
            return index::rename(session, &name, false, &new.last().folded()).await.map(|()| "ALTER TABLE");
        }
        (ObjectType::Table, _) => return alter_table::alter(session, alter).await,
        (ObjectType::View, _) => return plain_view::alter(session, alter).await,
        _ if is_stored_view && alter.commands.iter().all(alter_table::is_of_storage) => {
            _ = alter_table::alter(session, alter).await?
        }
        (_, [AlterTableCmd::RelOptions { options, resets: false }]) => {
            continuous::alter(session, &alter.name.schema_and_name(), alter.if_exists, options).await?;
        }
        _ => materialized_columns::alter(session, alter).await?,
    }
    Ok("ALTER MATERIALIZED VIEW")
}

async fn drop_objects(session: &mut dyn Context, statement: &DropStmt) -> Result<String> {
    let DropStmt { kind, if_exists, cascade, .. } = *statement;
    if kind == ObjectType::Table {
        drop::references_among(session, &statement.objects).await?;
    }
    let catalog = session.catalog().await;
    for (object, oid) in order::dependents_first(session, &catalog, statement, function::found_as) {
        let catalog = session.catalog().await;
        if oid.is_some_and(|oid| order::is_gone(&catalog, oid)) {
            continue;
        }
        let name = object.name.schema_and_name();
        match (kind, &statement.table) {
            (ObjectType::Table, _) => drop::relation(session, Kind::Table, &name, if_exists, cascade).await,
            (ObjectType::View, _) => drop::relation(session, Kind::View, &name, if_exists, cascade).await,
            (ObjectType::MaterializedView, _) => {
                drop::relation(session, Kind::MaterializedView, &name, if_exists, cascade).await
            }
            (ObjectType::Index, Some(table)) => index::drop_on(session, name.1, table, if_exists, cascade).await,
            (ObjectType::Index, None) => index::drop(session, &name, if_exists, cascade).await,
            (ObjectType::Sequence, _) => sequence::drop(session, &name, if_exists, cascade).await,
            (ObjectType::Trigger, Some(table)) => trigger::drop(session, name.1, table, if_exists).await,
            (ObjectType::Policy, Some(table)) => policy::drop(session, object.name.last(), table, if_exists).await,
            (ObjectType::Type, _) => user_type::drop(session, &name, if_exists, cascade).await,
            (ObjectType::Domain, _) => domain::drop(session, &name, if_exists, cascade).await,
            (ObjectType::Schema, _) => database::drop_schema(session, &name.1, if_exists, cascade).await,
            (ObjectType::Database, _) => database::drop(session, &name.1, if_exists, cascade).await,
            (ObjectType::Extension, _) => extension::drop(session, name.1, if_exists, cascade).await,
            (ObjectType::Publication, _) => publication::drop(session, &name.1, if_exists).await,
            (ObjectType::Tablespace, _) => tablespace::drop(session, &name.1, if_exists),
            (ObjectType::Role, _) => role::drop(session, &name.1, if_exists).await,
            _ if kind.is_routine() => function::drop(session, object, statement).await,
            _ => Err(Error::internal(format!("the parser reads no DROP {kind}"))),
        }?;
    }
    Ok(format!("DROP {kind}"))
}
