//! What a write asks of the session that runs it, and what the session keeps for its writes.

use crate::nested_removals::NestedRemovals;
use crate::rules::RowRules;
use crate::rules::pending_keys::PendingKeys;
use crate::triggers::{DeferredTriggers, Fired, TriggerBody};
use arrow::array::{ArrayRef, RecordBatch};
use catalog::FunctionDef;
use cluster::locks::Mode;
use cluster::{Reads, Snapshot};
use datafusion::scalar::ScalarValue;
use definitions::{Settings, TableDef, TriggerDef};
use futures::future::BoxFuture;
use gateway::Cluster;
use lowering::Surroundings;
use parking_lot::Mutex;
use pgcatalog::privileges::HiddenKeys;
use planner::{Analysis, Bindable, Engine, Prepared, Relation};
use proto::{OwnChanges, Result, Shortcuts, TableId};
use resources::Spool;
use service::{OutputColumn, RowStream};
use std::any::Any;
use std::sync::Arc;
use tree::{Query, RelationName};
use types::{PgType, TimeContext};

pub type Session = dyn Context;
pub type Reply<'a, T> = BoxFuture<'a, Result<T>>;
/// Relations that only one statement knows.
pub type LocalRelations = Vec<(RelationName, Relation)>;
/// What a statement sees, and where a SERIALIZABLE transaction notes what it reads.
pub type DirectRead = (Arc<Snapshot>, Option<OwnChanges>, Option<Arc<Reads>>);
pub type Undo = Box<dyn FnOnce(&mut Session) + Send>;

/// The session, as a write sees it. Its identity, catalog and transaction are those that DDL sees.
pub trait Context: ddl::Context + Any {
    fn state(&mut self) -> &mut State;
    fn nested_removals(&mut self) -> &mut NestedRemovals;
    fn statement(&self) -> Circumstances;
    fn settings(&self) -> Settings;
    /// Its memory counts against the role's limit.
    fn engine(&self) -> Engine;
    fn hidden_keys(&mut self) -> &mut HiddenKeys;
    /// How many triggers are running, one within the other. As in PostgreSQL, the action of a foreign key counts as one.
    fn triggers_depth(&mut self) -> &mut u32;

    /// Takes a new snapshot at READ COMMITTED.
    fn refresh(&mut self) -> Reply<'_, ()>;
    /// Lets the next `refresh` see all that other servers have committed. Returns whether it had to ask the leader.
    fn sync_within_statement(&mut self) -> Reply<'_, bool>;
    /// Locks the table, and then sees what the lock's previous holder has committed.
    fn lock_for_rows<'a>(&'a mut self, table: &'a TableDef, mode: Mode) -> Reply<'a, ()>;

    fn prepare<'a>(&'a mut self, query: Arc<dyn Bindable>, own: &'a LocalRelations) -> Reply<'a, QueryPlan>;
    fn query<'a>(
        &'a mut self,
        plan: &'a QueryPlan,
        params: &'a [ScalarValue],
        own: &'a LocalRelations,
        view: View,
    ) -> Reply<'a, RowStream>;
    /// The nodes are about to find rows by themselves, where the statement would otherwise run this query.
    fn read_directly<'a>(&'a mut self, instead_of: Option<&'a QueryPlan>) -> Reply<'a, DirectRead>;

    /// Runs `Removal::keep_buckets` on all that the transaction sees now, even if the statement reads an earlier state.
    fn keep_buckets(&mut self, removal: continuous::Removal) -> Reply<'_, ()>;

    fn scope(&mut self) -> Reply<'_, Scope>;
    /// Runs `work`, and meanwhile answers the calls that its expressions make of the session.
    fn serve<'a>(&'a mut self, scope: &'a Scope, work: Reply<'a, Vec<ArrayRef>>) -> Reply<'a, Vec<ArrayRef>>;
    /// `command` is the value of TG_OP.
    fn compile<'a>(
        &'a mut self,
        table: &'a TableDef,
        trigger: &'a TriggerDef,
        function: &'a Arc<FunctionDef>,
        command: &'a str,
    ) -> Reply<'a, Arc<dyn TriggerBody>>;
    /// Makes `owner` the current role of a security-restricted operation.
    fn act_as<'a>(&'a mut self, owner: &'a str) -> Reply<'a, Undo>;
}

/// Of the running statement.
pub struct Circumstances {
    pub reads_committed: bool,
    /// It is a part of a WITH.
    pub is_part: bool,
    /// Only its commit follows, and it is executed again if that meets other transactions.
    pub is_last: bool,
}

/// Which rows a query sees.
pub enum View {
    Statement,
    /// Also all that the transaction has written since the statement began.
    OwnWrites,
    /// The same at another snapshot. This does not count as a read of a SERIALIZABLE transaction.
    At(Arc<Snapshot>),
}

/// The session as expressions see it, during one statement.
#[derive(Clone)]
pub struct Scope {
    pub around: Surroundings,
    /// Their calls are answered for as long as this lives.
    pub host: Arc<dyn Any + Send + Sync>,
}

#[derive(Default)]
pub struct State {
    pub pending_keys: Arc<Mutex<PendingKeys>>,
    pub fired: Arc<Mutex<Fired>>,
    pub deferred_triggers: DeferredTriggers,
    /// The transition tables of the innermost trigger.
    pub transition: LocalRelations,
    /// Tables whose trigger runs while earlier rows of its statement are not stored yet. In PostgreSQL it would see them.
    pub unstored: Vec<TableId>,
    /// The rules of tables and the queries of constraints that the session has prepared, with the most recent first.
    pub rules: Vec<Arc<RowRules>>,
    pub(crate) queries: Vec<(Arc<TableDef>, Query, Arc<QueryPlan>)>,
    /// Those of the next statement, which has been rolled back and runs again.
    pub computed: Option<ComputedRows>,
}

/// Whether the statements around the current one allow that a node finds and replaces the table's rows by itself.
pub(crate) fn allows_changes_on_nodes(session: &mut Session, table: &TableDef) -> bool {
    !session.statement().is_part
        && session.state().unstored.is_empty()
        && session.nested_removals().removers_count(table) == 0
}

/// The rows that an INSERT has proposed. If it runs again with these, it draws no second number from a sequence.
#[derive(Clone)]
pub struct ComputedRows {
    pub(crate) table: Arc<TableDef>,
    pub(crate) rows: RecordBatch,
}

impl dyn Context {
    pub(crate) fn current_user(&self) -> &str {
        self.caller().variables.current_user()
    }

    pub(crate) fn times(&self) -> Result<TimeContext> {
        self.caller().variables.times(self.caller().now_us)
    }

    pub(crate) fn shortcuts(&self) -> Shortcuts {
        self.caller().variables.shortcuts()
    }

    /// In PostgreSQL, foreign keys are triggers, which do not fire in replica mode.
    pub(crate) fn enforces_foreign_keys(&self) -> bool {
        !self.caller().variables.settings().is_replica
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        self.server().cluster
    }

    pub(crate) fn spool(&self) -> Spool {
        self.engine().spool()
    }
}

#[derive(Clone)]
pub struct QueryPlan {
    pub prepared: Prepared,
    pub columns: Vec<OutputColumn>,
    /// It is set if the query belongs to a write under EXPLAIN ANALYZE.
    pub analysis: Option<AnalysisSlot>,
}

/// Where a query leaves the analysis of its latest run.
pub type AnalysisSlot = Arc<Mutex<Option<Analysis>>>;

impl QueryPlan {
    pub fn params(&self) -> Vec<PgType> {
        self.prepared.params().to_vec()
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        self.columns.clone()
    }

    /// For other sessions too.
    pub fn shared(self) -> QueryPlan {
        QueryPlan { prepared: self.prepared.shared(), ..self }
    }
}
