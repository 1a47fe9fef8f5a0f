//! The parts of a session's state, put together. A statement may call a routine, which may run any other statement, so the functions
//! that prepare and run statements take the whole. `ending` does too, because a commit runs deferred triggers.

mod ending;

use crate::query::endpoints::DirectRows;
use crate::query::portal_locks::LimitedPortal;
use crate::routines::bodies::Bodies;
use crate::state::{Autocommit, Client, Cursors, Nesting, ServerState, TransactionState, log_in};
use crate::statements::cache::StatementCache;
use crate::statements::gathered::Batch;
use crate::statements::members::{StatementQueues, StatementTicket};
use crate::statements::restore_chunks::Upload;
use gateway::Cluster;
use planner::TextForm;
use proto::Result;
use registry::OpenSession;
use service::{Startup, Unlocked, audit};
use settings::Variables;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use write::{Context, JoinedPlans};

pub struct Session {
    pub server: Arc<ServerState>,
    pub client: Client,
    pub txn: TransactionState,
    pub autocommit: Autocommit,
    pub cursors: Cursors,
    pub nesting: Nesting,
    pub writes: write::State,
    pub bodies: Bodies,
    pub protocol: ProtocolState,
}

/// What the sessions of a server know of each other's statements.
#[derive(Default)]
pub struct SharedStatements {
    pub cache: StatementCache,
    pub groups: StatementQueues,
}

/// What lasts from one call of the protocol to the next.
pub struct ProtocolState {
    pub shared: Arc<SharedStatements>,
    /// Of the write that is alone in the current transaction, if it could be in a group.
    pub ticket: Option<StatementTicket>,
    /// When such a write last failed.
    pub failed_at: Option<Duration>,
    /// How the protocol takes the texts of results.
    pub texts: TextForm,
    /// What the client was last told of the reported settings.
    pub told: Option<Variables>,
    pub batch: Batch,
    pub joined_plans: JoinedPlans,
    /// Of the last SELECT, until its transaction ends.
    pub direct_rows: Option<DirectRows>,
    /// Exports the snapshot of a new slot until the next query string.
    pub slot_exporter: Option<Box<gateway::Transaction>>,
    pub upload: Upload,
    /// During an Execute with a row limit: its query, and then what locks the rest of its rows.
    pub limited_portal: Option<LimitedPortal>,
    pub unlocked: Option<Unlocked>,
}

impl Session {
    /// # Errors
    /// As [`log_in`].
    pub fn open(
        server: &Arc<ServerState>,
        shared: Arc<SharedStatements>,
        cluster: &Arc<Cluster>,
        startup: Startup,
    ) -> Result<Session> {
        let (client, txn) = log_in(server, cluster, startup)?;
        let (texts, (told, batch, direct_rows, slot_exporter, upload)) = (TextForm::Plain, Default::default());
        let (limited_portal, unlocked) = (None, None);
        let protocol = ProtocolState {
            shared,
            ticket: None,
            failed_at: None,
            texts,
            told,
            batch,
            joined_plans: JoinedPlans::default(),
            direct_rows,
            slot_exporter,
            upload,
            limited_portal,
            unlocked,
        };
        let (autocommit, cursors, nesting, writes, bodies) = Default::default();
        Ok(Session { server: Arc::clone(server), client, txn, autocommit, cursors, nesting, writes, bodies, protocol })
    }

    /// A transaction begins, unless there is one.
    pub fn enter(&mut self) {
        // The last statement may have been cancelled between two of its parts.
        self.nesting.begin();
        self.cursors.end_loops();
        self.writes.unstored.clear();
        self.writes.transition.clear();
        self.txn.failover.is_repeatable = false;
        self.client.statement_started_us = self.server.clock.now_us();
        self.txn.block.enter(&self.txn.variables, self.client.statement_started_us);
    }

    /// For what the session has handed to a write, when that calls it.
    pub fn behind(context: &mut dyn Context) -> &mut Session {
        (context as &mut dyn Any).downcast_mut().expect("a write passes on the session that runs it")
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let ended = self.server.registry.with_session(self.txn.pid, |session| session.clone());
        if let Some(ended) = ended.filter(OpenSession::is_client) {
            audit::left(&ended.user, &ended.database, &ended.origin, self.server.is_on("log_disconnections"));
        }
        self.txn.cluster.drop_temporary_slots(self.txn.pid);
        self.txn.cluster.locks().release_session(self.txn.lock_owner());
    }
}
