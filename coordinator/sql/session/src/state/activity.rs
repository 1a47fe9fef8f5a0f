//! What `pg_stat_statements` and `pg_stat_activity` learn of a session.

use crate::state::client::Client;
use crate::state::transaction::TransactionState;
use crate::state::transaction::block::BlockState;
use service::Prepared;
use service::statistics::{Execution, Key, Started, query_id};
use std::sync::Arc;
use syntax::ast::Statement;

impl Client {
    /// As in PostgreSQL, an EXECUTE counts for its PREPARE in `pg_stat_statements`.
    pub fn start_command(&self, txn: &TransactionState, statement: &Statement, prepared: &Prepared) -> Execution {
        let counted = match statement {
            Statement::Prepare(_) | Statement::Deallocate(_) => None,
            Statement::Execute(execute) => self.statements.get(&execute.name.folded()).ok(),
            _ => Some(prepared),
        };
        let query_id = counted.unwrap_or(prepared).query_id();
        self.start(txn, prepared.statement.shown(), counted.map(|counted| counted.statement.shown()), query_id)
    }

    /// For work that has no statement, and is shown as `text`.
    pub fn start_execution(&self, txn: &TransactionState, text: &Arc<str>) -> Execution {
        self.start(txn, text, Some(text), query_id(text))
    }

    fn start(&self, txn: &TransactionState, text: &Arc<str>, counted: Option<&Arc<str>>, query_id: i64) -> Execution {
        let catalog = txn.cluster.catalog();
        // The role that has logged in pays for one that is not committed yet, or has been dropped.
        let role_oid = catalog.role(txn.current_user()).map_or(self.statistics.user_oid, |role| role.oid);
        let database_oid = catalog.database(&txn.database).map_or(0, |database| database.oid);
        let started = Started {
            key: Key { role_oid, database_oid, query_id },
            application: Arc::clone(txn.variables.application()),
            text: Arc::clone(text),
            counted: counted.cloned(),
            logged_from: txn.variables.logged_from(),
        };
        Execution::start(&self.statistics, started)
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
