//! Actions of `ALTER TABLE` that have a grammar of their own. Most are about what tables do not have here: files and parents.

use super::table::owned;
use super::{check_exist, index};
use crate::Context;
use catalog::CatalogChange;
use definitions::ForeignKeyDef;
use proto::{Error, Result, SqlState};
use syntax::parse::TableAction;

/// # Errors
/// As PostgreSQL, where no type is composite; `0A000` for inheritance.
pub async fn run(
    session: &mut dyn Context,
    name: &(Option<String>, String),
    if_exists: bool,
    action: &TableAction,
) -> Result<()> {
    session.check_writable("ALTER TABLE")?;
    let Some(table) = owned(session, name, if_exists).await? else { return Ok(()) };
    let undefined = |text: String| Err(Error::new(SqlState::UNDEFINED_OBJECT, text));
    match action {
        TableAction::OfFiles { index: None } => Ok(()),
        TableAction::OfFiles { index: Some(index) } => {
            let catalog = session.catalog().await;
            match index::table_with(session, &catalog, &(Some(table.schema.clone()), index.clone())) {
                Some(found) if found.id == table.id => Ok(()),
                _ => undefined(format!("index \"{index}\" for table \"{}\" does not exist", table.name)),
            }
        }
        TableAction::SetTablespace(name) => crate::tablespace::check_exists(name),
        TableAction::Timing { constraint, deferrable, deferred } => {
            let Some(key) = table.foreign_keys.iter().find(|key| key.name == *constraint) else {
                return undefined(format!(
                    "foreign key \"{constraint}\" of relation \"{}\" does not exist",
                    table.name
                ));
            };
            let altered = super::partition::Altered::table(session, name, false).await?;
            // Its oid stays, so that keys which are still to be looked for are.
            let key = ForeignKeyDef { deferrable: *deferrable, deferred: *deferred, ..key.clone() };
            session.change(CatalogChange::DropForeignKey { table: table.id, key: key.name.clone() }).await?;
            session.change(CatalogChange::AddForeignKey { table: table.id, key }).await?;
            altered.spread(session).await
        }

        TableAction::Inherit(parent) => {
            check_exist(session, std::slice::from_ref(parent)).await?;
            Err(Error::unsupported("INHERIT").hint("Use a hypertable or a partitioned table."))
        }
        TableAction::Typed(ty) => undefined(format!("composite type \"{ty}\" does not exist")),
    }
}
