//! VACUUM, ANALYZE, CLUSTER and REINDEX have nothing to do, but check their tables and their caller.

use super::{Context, check_exist, index};
use proto::{Error, Result, SqlState};

/// # Errors
/// `42P01` for a table that does not exist, and `42501` for CLUSTER and REINDEX of another role's object.
pub async fn check(session: &mut dyn Context, tag: &str, kind: &str, names: &[(Option<String>, String)]) -> Result<()> {
    if kind == "table" {
        check_exist(session, names).await?;
    }
    let ("CLUSTER" | "REINDEX", [name]) = (tag, names) else { return Ok(()) };
    let catalog = session.catalog().await;
    let (user, database) = (session.current_user(), session.database());
    let is_allowed = match kind {
        "table" => session.find(&catalog, name).is_none_or(|found| catalog.acts_as(user, found.owner())),
        "index" => index::table_with(session, &catalog, name).is_none_or(|table| catalog.acts_as(user, &table.owner)),
        "schema" => catalog.owns_schema(user, database, &name.1),
        _ => catalog.acts_as(user, &catalog.database(database)?.owner),
    };
    match is_allowed {
        true => Ok(()),
        false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of {kind} {}", name.1))),
    }
}
