//! `ALTER TABLE … REPLICA IDENTITY`.

use crate::Context;
use crate::errors::wrong_object;
use crate::lookup::check_has_index;
use catalog::PublicationChange;
use definitions::{ReplicaIdentity, TableDef};
use proto::Result;
use syntax::ast::ReplicaIdentityStmt;

pub async fn set_identity(session: &mut dyn Context, table: &TableDef, wanted: &ReplicaIdentityStmt) -> Result<()> {
    let identity = match wanted {
        ReplicaIdentityStmt::Default => ReplicaIdentity::Default,
        ReplicaIdentityStmt::Full => ReplicaIdentity::Full,
        ReplicaIdentityStmt::Nothing => ReplicaIdentity::Nothing,
        ReplicaIdentityStmt::Index(name) => {
            let name = name.folded();
            check_has_index(session, table, name.clone()).await?;
            let Some(key) = table.key(&name).filter(|key| table.is_identified_by(key)) else {
                return Err(wrong_object(format!("index \"{name}\" cannot be used as replica identity"))
                    .hint("Name a unique index over NOT NULL columns that is neither partial nor deferrable."));
            };
            ReplicaIdentity::Index(key.oid)
        }
    };
    super::change(session, PublicationChange::SetIdentity(table.id, identity)).await
}
