//! `ALTER TABLE … REPLICA IDENTITY`. Earlier releases accepted it without effect, so what cannot be stored is only a warning.

use crate::Context;
use crate::lookup::check_has_index;
use catalog::PublicationChange;
use definitions::{ReplicaIdentity, TableDef};
use proto::{Result, SqlState};
use service::Notice;
use syntax::ast::ReplicaIdentityStmt;

pub async fn set_identity(session: &mut dyn Context, table: &TableDef, wanted: &ReplicaIdentityStmt) -> Result<()> {
    let identity = match wanted {
        ReplicaIdentityStmt::Default => Some(ReplicaIdentity::Default),
        ReplicaIdentityStmt::Full => Some(ReplicaIdentity::Full),
        ReplicaIdentityStmt::Nothing => Some(ReplicaIdentity::Nothing),
        ReplicaIdentityStmt::Index(name) => {
            check_has_index(session, table, name.folded()).await?;
            let key = table.key(&name.folded()).filter(|key| table.is_identified_by(key));
            key.map(|key| ReplicaIdentity::Index(key.oid))
        }
    };
    if let Some(identity) = identity {
        return super::change(session, PublicationChange::SetIdentity(table.id, identity)).await;
    }
    let hint = "Name a unique index over NOT NULL columns that is neither partial nor deferrable.";
    let text = format!("the replica identity of table \"{}\" is not changed", table.name);
    session.notice(Notice::warning(SqlState::WARNING, text).hint(hint));
    Ok(())
}
