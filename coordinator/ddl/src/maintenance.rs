//! VACUUM, ANALYZE, CLUSTER and REINDEX have nothing to do, but check their tables and their caller.

use super::{Context, check_exist, index};
use proto::{Error, Result, SqlState};
use syntax::ast::{MaintenanceStmt, ObjectType, QualifiedName};

/// # Errors
/// `42P01` for a table that does not exist, and `42501` for CLUSTER and REINDEX of another role's object.
pub async fn check(session: &mut dyn Context, statement: &MaintenanceStmt) -> Result<()> {
    let names = statement.objects.iter().map(QualifiedName::schema_and_name).collect::<Vec<_>>();
    if statement.kind == ObjectType::Table {
        check_exist(session, &names).await?;
    }
    let ("CLUSTER" | "REINDEX", [name]) = (statement.tag, &names[..]) else { return Ok(()) };
    let catalog = session.catalog().await;
    let (user, database) = (session.current_user(), session.database());
    let is_allowed = match statement.kind {
        ObjectType::Table => session.find(&catalog, name).is_none_or(|found| catalog.acts_as(user, found.owner())),
        ObjectType::Index => {
            index::table_with(session, &catalog, name).is_none_or(|table| catalog.acts_as(user, &table.owner))
        }
        ObjectType::Schema => catalog.owns_schema(user, database, &name.1),
        _ => catalog.acts_as(user, &catalog.database(database)?.owner),
    };
    let kind = statement.kind.to_string().to_lowercase();
    match is_allowed {
        true => Ok(()),
        false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of {kind} {}", name.1))),
    }
}
