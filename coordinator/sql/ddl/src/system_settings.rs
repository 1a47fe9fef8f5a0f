//! ALTER SYSTEM. It gives the new sessions of all servers their first settings, as ALTER DATABASE does for one database.

use crate::access::role;
use crate::context::Context;
use crate::errors::no_privilege;
use catalog::SettingScope;
use proto::{Error, Result};
use service::Notice;
use settings::Reach;
use syntax::ast::VariableSetStmt;

const TAG: &str = "ALTER SYSTEM";

pub async fn alter(session: &mut dyn Context, change: &VariableSetStmt) -> Result<&'static str> {
    session.caller().check_no_block(TAG)?;
    session.check_writable(TAG)?;
    if !session.is_superuser().await {
        return Err(no_privilege("permission denied to perform ALTER SYSTEM"));
    }
    let catalog = session.catalog().await;
    if let VariableSetStmt::Set { name, value } = change {
        let name = &name.value;
        settings::check_setting(name, value)?;
        match settings::reach_of(name) {
            Reach::Sessions => {}
            Reach::Tuning => {
                let notice = Notice::notice(format!("parameter \"{name}\" has no effect, skipping"));
                session.notice(notice.hint("The flags of a server set its memory and its limits."));
                return Ok(TAG);
            }
            Reach::Server => {
                return Err(Error::unsupported(format!("ALTER SYSTEM for parameter \"{name}\""))
                    .hint("Use the flags or the configuration file of each server."));
            }
        }
    }
    role::store_setting(session, SettingScope::System, catalog.settings().keys().collect(), change).await?;
    Ok(TAG)
}
