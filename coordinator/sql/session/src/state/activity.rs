//! What `pg_stat_statements` and `pg_stat_activity` learn of a session.

use crate::state::client::Client;
use crate::state::transaction::TransactionState;
use crate::state::transaction::block::BlockState;
use service::Prepared;
use service::statistics::{Execution, Key, query_id};
use std::sync::Arc;
use syntax::ast::Statement;

impl Client {
    /// For `pg_stat_statements`. As in PostgreSQL, an EXECUTE counts for its PREPARE.
    pub fn start_command(
        &self,
        txn: &TransactionState,
        statement: &Statement,
        prepared: &Prepared,
    ) -> Option<Execution> {
        let counted = match statement {
            Statement::Prepare(_) | Statement::Deallocate(_) => return None,
            Statement::Execute(execute) => self.statements.get(&execute.name.folded()).ok()?,
            _ => prepared,
        };
        self.start_with_id(txn, counted.statement.shown(), counted.query_id())
    }

    /// `None` for a role that is not committed yet, or has been dropped.
    pub fn start_execution(&self, txn: &TransactionState, text: &Arc<str>) -> Option<Execution> {
        self.start_with_id(txn, text, query_id(text))
    }

    fn start_with_id(&self, txn: &TransactionState, text: &Arc<str>, query_id: i64) -> Option<Execution> {
        let catalog = txn.cluster.catalog();
        let (role, database) = (catalog.role(txn.current_user()).ok()?, catalog.database(&txn.database).ok()?);
        let key = Key { role_oid: role.oid, database_oid: database.oid, query_id };
        Some(txn.server.statistics.start(key, Arc::clone(text), self.presence.wait.clone()))
    }
}

impl TransactionState {
    pub fn note_activity(&self, text: &str) {
        self.server.registry.with_session(self.pid, |activity| {
            text.clone_into(&mut activity.query);
            activity.query_started_us = self.server.clock.now_us();
            activity.transaction_started_us = Some(self.block.now_us);
            activity.state = "active";
            activity.state_changed_us = activity.query_started_us;
            activity.wait.set(None);
        });
    }

    pub fn rest(&self) {
        self.server.registry.with_session(self.pid, |activity| {
            activity.transaction_started_us = (self.block.state == BlockState::Open).then_some(self.block.now_us);
            activity.state_changed_us = self.server.clock.now_us();
            self.variables.raw("application_name").clone_into(&mut activity.application_name);
            activity.state = match self.block.state {
                BlockState::Idle | BlockState::Implicit => "idle",
                BlockState::Open => "idle in transaction",
                BlockState::Failed => "idle in transaction (aborted)",
            };
        });
    }
}
