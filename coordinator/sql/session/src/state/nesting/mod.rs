//! What surrounds the current statement, and so decides what it sees and may do. `environment` enters and leaves routines, and
//! `with_parts` has the earlier parts of a WITH that writes.

mod environment;
pub mod with_parts;

use crate::state::transaction::TransactionState;
use crate::state::transaction::block::BlockState;
use binder::Variables;
use catalog::CatalogState;
use cluster::Snapshot;
use continuous::Commits;
use datafusion::scalar::ScalarValue;
use definitions::Settings;
use planner::Dependencies;
use proto::{Error, OwnChanges, Result, SqlState, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;
use with_parts::WithParts;

/// Functions and triggers that run statements, within each other.
const RUNNING_MAX: usize = 30;

/// Which writes of its own transaction a query sees.
#[derive(Default, Clone, Copy, PartialEq)]
pub enum Reading {
    /// All that came before it.
    #[default]
    Latest,
    /// Those that came before the statement around it. The parts of a WITH read so, and functions that are not volatile.
    AsOf(Option<OwnChanges>),
}

/// The routines and statements around the current one.
#[derive(Default)]
pub struct Nesting {
    /// Of a statement with others in its WITH, while it runs.
    pub parts: WithParts,
    /// How many statements of procedures, functions and triggers are under way, one within the other.
    pub procedures_depth: u32,
    /// The value of `pg_trigger_depth()`.
    pub triggers_depth: u32,
    pub reading: Reading,
    /// How many statements of routines were more than a query.
    pub writes_count: u64,
    /// Only procedures are running, and no transaction block, so they may end the transaction.
    pub may_commit: bool,
    /// FOR loops over the rows of a statement that writes. The transaction cannot end within one.
    pub writing_loops_count: usize,
    /// The variables of a routine and their values, from the start of its CREATE TABLE AS until the query takes them.
    pub passed: Option<(Arc<Variables>, Vec<ScalarValue>)>,
    /// How many routines are under way.
    depth: usize,
    /// The `depth` at which statements find only built-in objects, whatever the session's setting is.
    builtins_depth: Option<usize>,
    /// One of them runs as its owner.
    is_definer: bool,
    /// A job or a refresh of another role is running.
    is_restricted: bool,
    /// The table of which the innermost statement is writing several rows.
    pub written: Option<TableId>,
    /// The same of the statements whose volatile functions are running, each with the catalog of that time.
    pub incomplete: Vec<(TableId, Arc<CatalogState>)>,
    /// For each cursor that is being opened: the `depth` there, and the relations that its volatile functions have read.
    openings: Vec<(usize, BTreeSet<TableId>)>,
}

impl Nesting {
    /// The last statement may have been cancelled between two of its parts.
    pub fn begin(&mut self) {
        self.parts = WithParts::default();
        (self.depth, self.is_definer, self.is_restricted) = (0, false, false);
        (self.written, self.reading, self.may_commit) = (None, Reading::Latest, false);
        self.builtins_depth = None;
        self.incomplete.clear();
        self.openings.clear();
        (self.writing_loops_count, self.triggers_depth, self.passed) = (0, 0, None);
    }

    /// # Errors
    /// `54001` for one routine too many within each other.
    pub fn descend(&mut self) -> Result<()> {
        if self.depth >= RUNNING_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        self.depth += 1;
        Ok(())
    }

    /// The settings of the current statement. That of a routine or a trigger is a user's, whoever has caused it to run.
    pub fn settings(&self, txn: &TransactionState) -> Settings {
        let mut settings = txn.settings();
        settings.builtins_only &= self.depth == 0;
        settings.builtins_only |= self.builtins_depth == Some(self.depth);
        settings
    }

    pub fn begin_opening(&mut self) {
        self.openings.push((self.depth, BTreeSet::new()));
    }

    /// A query starts.
    pub fn note_reads(&mut self, query: &Dependencies) {
        for (depth, relations) in &mut self.openings {
            relations.extend(&query.volatile_reads);
            if self.depth > *depth && self.reading == Reading::Latest {
                relations.extend(query.tables());
            }
        }
    }

    /// The relations that volatile functions have read since `begin_opening`.
    pub fn end_opening(&mut self) -> BTreeSet<TableId> {
        self.openings.pop().unwrap_or_default().1
    }

    pub fn ascend(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }

    /// In PostgreSQL a volatile function sees the rows that its caller has written so far. Here they are written afterwards.
    ///
    /// # Errors
    /// `0A000` for a query that would miss them.
    pub fn check_complete(&self, query: &Dependencies) -> Result<()> {
        if !self.incomplete.iter().any(|(table, catalog)| write::may_read(query, *table, catalog)) {
            return Ok(());
        }
        Err(Error::unsupported(
            "a call of a VOLATILE function that reads the table of which its caller writes several rows",
        )
        .hint("Declare it STABLE: it then sees the rows as they were before the statement."))
    }

    /// What the current statement reads, and the transaction's own rows.
    ///
    /// # Errors
    /// Of rows still on their way to the nodes.
    pub async fn snapshot(&self, txn: &mut TransactionState) -> Result<(Arc<Snapshot>, Option<OwnChanges>)> {
        let transaction = txn.handle();
        let mut transaction = transaction.lock().await;
        transaction.align_snapshot().await?;
        let own = match self.reading {
            Reading::Latest => transaction.own_changes().await?,
            Reading::AsOf(own) => own,
        };
        Ok((self.parts.snapshot(&transaction)?, own))
    }

    /// For a statement that begins now: only where a commit would show nothing else, and nobody may want to go back.
    pub async fn commits(&self, txn: &mut TransactionState) -> Commits {
        let is_alone =
            txn.block.state != BlockState::Open && self.procedures_depth == 0 && !txn.variables.has_idempotency_key();
        if is_alone && !txn.handle().lock().await.has_changes() { Commits::AsItGoes } else { Commits::Never }
    }
}
