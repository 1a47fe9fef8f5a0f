//! Statements that would change only the speed or the storage of PostgreSQL. They get a notice, so that a migration goes on.

use crate::context::Context;
use crate::errors::{no_relation, undefined_object};
use crate::lookup::{owned, table_with};
use proto::Result;
use service::Notice;
use syntax::ast::{ObjectType, TuningStmt};

pub async fn skip(session: &mut dyn Context, statement: &TuningStmt) -> Result<&'static str> {
    let TuningStmt { tag, reason, if_exists, .. } = *statement;
    session.check_writable(tag)?;
    let catalog = session.catalog().await;
    match statement.object.as_ref().map(|(kind, name)| (kind, name.schema_and_name())) {
        None => {}
        Some((ObjectType::Index, name)) => match table_with(session, &catalog, &name) {
            Some(table) => session.check_owner_of("index", &name.1, &table.owner).await?,
            None => return session.skip_missing(&catalog, &name, if_exists, no_relation(&name)).map(|()| tag),
        },
        Some((ObjectType::Extension, (_, name)))
            if name == "plpgsql" || catalog.has_extension(session.database(), &name) => {}
        Some((ObjectType::Extension, (_, name))) => {
            return Err(undefined_object(format!("extension \"{name}\" does not exist")));
        }
        Some((ObjectType::Database, (_, name))) => {
            session.check_owner_of("database", &name, &catalog.database(&name)?.owner).await?;
        }
        Some((_, name)) => drop(owned(session, &name, if_exists).await?),
    }
    session.notice(Notice::notice(format!("{tag} has no effect, skipping")).detail(reason));
    Ok(tag)
}
