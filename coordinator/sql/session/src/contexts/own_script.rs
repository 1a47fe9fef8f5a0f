//! Runs the script of an extension. The role that has asked for it gets none of its objects, and none of any user's code runs.

use crate::session::Session;
use ddl::Context;
use futures::TryStreamExt;
use proto::Result;
use syntax::ast::Statement;

/// The superuser that every cluster has.
const FIRST_SUPERUSER: &str = "postgres";

pub(super) async fn run(session: &mut Session, script: &[Statement]) -> Result<()> {
    let (catalog, role) = (session.txn.catalog().await, session.txn.current_user().to_owned());
    let owner = if catalog.is_superuser(&role) { role.as_str() } else { FIRST_SUPERUSER };
    let invoker = session.nesting.enter_owner(&mut session.txn, owner).await?;
    let outer = session.nesting.begin_builtins_only();
    let ran = statements(session, script).await;
    session.nesting.end_builtins_only(outer);
    session.nesting.leave_owner(&mut session.txn, invoker);
    ran
}

async fn statements(session: &mut Session, script: &[Statement]) -> Result<()> {
    for statement in script {
        if let Statement::Ddl(definition) = statement {
            session.define(definition).await?;
        } else if let (_, Some(mut rows)) = session.select(statement, true).await? {
            while rows.try_next().await?.is_some() {}
        }
    }
    Ok(())
}
