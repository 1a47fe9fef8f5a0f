//! The transaction block as a client sees it: whether one is open or failed, its savepoints, what `SET` is to go back to,
//! and the statements that move between these states. No I/O: the session acts on what this says.

use super::effects::{Effects, Mark};
use cluster::locks::{Mode, Wanted};
use pgcatalog::privileges::HiddenKeys;
use proto::failpoint::Bug;
use proto::{Error, Result, SqlState};
use settings::Variables;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Of one block. A driver may set one before each statement and never release any.
const SAVEPOINTS_MAX: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BlockState {
    /// No transaction.
    #[default]
    Idle,
    /// One that the end of the query string or Sync commits.
    Implicit,
    /// Between BEGIN and COMMIT.
    Open,
    /// A statement failed in an open block: only its end is accepted, or the way back to a savepoint.
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// A new snapshot for each statement.
    #[default]
    ReadCommitted,
    /// One snapshot, taken by the first statement.
    RepeatableRead,
    /// The same, and at its end what it read must be as it was.
    Serializable,
}

impl Isolation {
    /// As `transaction_isolation` names it. READ UNCOMMITTED is READ COMMITTED here, as in PostgreSQL.
    pub fn name(self) -> &'static str {
        match self {
            Isolation::ReadCommitted => "read committed",
            Isolation::RepeatableRead => "repeatable read",
            Isolation::Serializable => "serializable",
        }
    }

    /// SET lets no other names in.
    pub fn named(name: &str) -> Isolation {
        match name.to_ascii_lowercase().as_str() {
            "repeatable read" => Isolation::RepeatableRead,
            "serializable" => Isolation::Serializable,
            _ => Isolation::ReadCommitted,
        }
    }
}

/// What `AND CHAIN` hands on to the next transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Characteristics {
    pub isolation: Isolation,
    pub read_only: bool,
    pub deferrable: bool,
}

impl Characteristics {
    pub(super) fn of_session(variables: &Variables) -> Characteristics {
        let (level, read_only, deferrable) = variables.default_modes();
        Characteristics { isolation: Isolation::named(level), read_only: *read_only, deferrable: *deferrable }
    }
}

#[derive(Default)]
pub struct Block {
    pub state: BlockState,
    pub characteristics: Characteristics,
    /// What it began with, before SET and the words behind BEGIN.
    first: Characteristics,
    /// Whether a statement has begun that may read anything.
    pub queried: bool,
    /// Whether a statement such as DO or PREPARE has fixed the snapshot. Unlike a query, it does not rule out SET TRANSACTION.
    pub has_fixed_snapshot: bool,
    /// Whether rows of a table were read or written. Above READ COMMITTED, the snapshot must not change from then on.
    pub has_read_rows: bool,
    pub effects: Effects,
    /// The advisory locks that it has taken for the session. They outlast a rollback, but not a run that is repeated.
    pub advisory_locks: Vec<Wanted>,
    /// The strongest lock that its DDL takes, if that is known to leave the rows of concurrent writers valid.
    pub ddl_mode_max: Option<Mode>,
    /// The statement time of the transaction: its `now()`.
    pub now_us: i64,
    /// Of the tables that the transaction writes to.
    pub hidden_keys: HiddenKeys,
    /// The settings before the transaction, for ROLLBACK.
    before: Option<Variables>,
    /// Settings under SET LOCAL and what the session had set before; `None` is "nothing".
    local: BTreeMap<String, Option<String>>,
    savepoints: Vec<Savepoint>,
    /// Counts savepoints and the ways back to them. What the client opens (a cursor) belongs to the generation in which it does.
    generation: u64,
    /// Behind those of the transaction before, where this one follows it at once.
    first_generation: u64,
}

/// A name for a place in the transaction.
struct Savepoint {
    name: String,
    place: gateway::Savepoint,
    /// The first generation behind it, and the first one since it was last gone back to.
    generations: (u64, u64),
    kept: Arc<Kept>,
    effects: Mark,
}

/// The settings and the effects at the start of a statement that may have to run again.
pub struct StatementStart {
    kept: Kept,
    effects: Mark,
}

/// Settings as they were. Savepoints between which none was set share them.
#[derive(PartialEq)]
struct Kept {
    variables: Variables,
    local: BTreeMap<String, Option<String>>,
    read_only: bool,
}

/// How a transaction is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Commit,
    Rollback,
}

impl Block {
    /// # Errors
    /// `IN_FAILED_SQL_TRANSACTION` in a failed block.
    pub fn check_usable(&self) -> Result<()> {
        match self.state {
            BlockState::Failed => Err(Error::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            )),
            _ => Ok(()),
        }
    }

    /// # Errors
    /// 25P01 outside of a block.
    pub fn check_open(&self, what: &str) -> Result<()> {
        match self.state {
            BlockState::Open | BlockState::Failed => Ok(()),
            BlockState::Idle | BlockState::Implicit => {
                let text = format!("{what} can only be used in transaction blocks");
                Err(Error::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, text))
            }
        }
    }

    /// # Errors
    /// 54000 when there are as many savepoints as may be.
    pub fn check_room(&self) -> Result<()> {
        match self.savepoints.len() < SAVEPOINTS_MAX {
            true => Ok(()),
            false => {
                let text = format!("a transaction cannot have more than {SAVEPOINTS_MAX} savepoints");
                Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint("Release those no longer needed."))
            }
        }
    }

    /// Whether each statement gets a new snapshot. Above READ COMMITTED, the first query fixes it: `LOCK TABLE` and `SET` do not.
    pub fn renews_snapshot(&self) -> bool {
        self.characteristics.isolation == Isolation::ReadCommitted
            || !(self.queried || self.has_read_rows || self.has_fixed_snapshot)
    }

    /// Whether a statement that has waited for a table's lock may take a new snapshot and catalog. Above READ COMMITTED, only a
    /// transaction without BEGIN may, and only while it has read nothing.
    pub fn may_look_anew(&self) -> bool {
        self.reads_committed() || (self.state == BlockState::Implicit && !self.has_read_rows)
    }

    pub fn reads_committed(&self) -> bool {
        self.characteristics.isolation == Isolation::ReadCommitted
            || (self.state == BlockState::Implicit && Bug::ImplicitTransactionLooksAnew.is_on())
    }

    /// Whether the setting has another value than when the transaction began.
    pub fn has_set(&self, name: &str, variables: &Variables) -> bool {
        self.before.as_ref().is_some_and(|before| before.own(name) != variables.own(name))
    }

    pub fn has_savepoints(&self) -> bool {
        !self.savepoints.is_empty()
    }

    pub fn savepoint_generation(&self) -> u64 {
        self.generation
    }

    /// Whether what was opened in the generation is still open.
    pub fn is_alive(&self, generation: u64) -> bool {
        let gone = |savepoint: &Savepoint| (savepoint.generations.0..savepoint.generations.1).contains(&generation);
        match self.state {
            BlockState::Idle => false,
            _ if generation < self.first_generation => false,
            BlockState::Failed => self.savepoints.last().is_some_and(|last| generation < last.generations.0),
            BlockState::Implicit | BlockState::Open => !self.savepoints.iter().any(gone),
        }
    }

    /// SAVEPOINT. One of the same name is hidden by it.
    pub fn open_savepoint(&mut self, name: String, place: gateway::Savepoint, variables: &Variables) {
        let StatementStart { kept, effects } = self.statement_start(variables);
        let same = self.savepoints.last().filter(|last| *last.kept == kept).map(|last| Arc::clone(&last.kept));
        let kept = same.unwrap_or_else(|| Arc::new(kept));
        self.generation += 1;
        self.savepoints.push(Savepoint { name, place, generations: (self.generation, self.generation), kept, effects });
    }

    pub fn statement_start(&self, variables: &Variables) -> StatementStart {
        let read_only = self.characteristics.read_only;
        let kept = Kept { variables: variables.clone(), local: self.local.clone(), read_only };
        StatementStart { kept, effects: self.effects.mark() }
    }

    /// Rolls back what the statement has set and announced.
    pub fn restart_statement(&mut self, start: &StatementStart, variables: &mut Variables) {
        self.restore(&start.kept, start.effects, variables);
    }

    fn restore(&mut self, kept: &Kept, effects: Mark, variables: &mut Variables) {
        variables.clone_from(&kept.variables);
        self.local.clone_from(&kept.local);
        self.characteristics.read_only = kept.read_only;
        self.effects.roll_back_to(effects);
    }

    /// The youngest of that name, as the others take it.
    ///
    /// # Errors
    /// 3B001 when there is none.
    pub fn find_savepoint(&self, name: &str) -> Result<usize> {
        let found = self.savepoints.iter().rposition(|savepoint| savepoint.name == name);
        found.ok_or_else(|| {
            Error::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
        })
    }

    pub fn place_of(&self, savepoint: usize) -> gateway::Savepoint {
        self.savepoints[savepoint].place
    }

    /// ROLLBACK TO: the savepoint stays, those behind it go, and a failed block is mended.
    pub fn go_back(&mut self, savepoint: usize, variables: &mut Variables) {
        self.savepoints.truncate(savepoint + 1);
        self.generation += 1;
        let target = &mut self.savepoints[savepoint];
        target.generations.1 = self.generation;
        let (kept, effects) = (Arc::clone(&target.kept), target.effects);
        self.restore(&kept, effects, variables);
        if self.state == BlockState::Failed {
            self.state = BlockState::Open;
        }
    }

    /// RELEASE: it goes, and those behind it. READ ONLY was for what stood behind it only.
    pub fn release(&mut self, savepoint: usize) {
        self.characteristics.read_only = self.savepoints[savepoint].kept.read_only;
        self.savepoints.truncate(savepoint);
    }

    /// A statement is about to run; a transaction starts with it unless one is open.
    pub fn enter(&mut self, variables: &Variables, now_us: i64) {
        if self.state == BlockState::Idle {
            self.start(BlockState::Implicit, variables, now_us);
        }
    }

    /// BEGIN. False when a block was open already, which is only worth a warning.
    pub fn begin(&mut self, variables: &Variables, now_us: i64) -> bool {
        match self.state {
            BlockState::Idle => self.start(BlockState::Open, variables, now_us),
            BlockState::Implicit => self.state = BlockState::Open,
            BlockState::Open | BlockState::Failed => return false,
        }
        true
    }

    fn start(&mut self, state: BlockState, variables: &Variables, now_us: i64) {
        let characteristics = Characteristics::of_session(variables);
        let before = Some(variables.clone());
        *self = Block { state, characteristics, first: characteristics, now_us, before, ..Block::default() };
    }

    /// AND CHAIN: a block like the one that has just ended, whose last generation was `generation`.
    pub fn chain(&mut self, characteristics: Characteristics, generation: u64, variables: &Variables, now_us: i64) {
        self.start(BlockState::Open, variables, now_us);
        (self.characteristics, self.first) = (characteristics, characteristics);
        (self.generation, self.first_generation) = (generation + 1, generation + 1);
    }

    /// What `AND CHAIN` hands on. A failed block has gone back to what it began with, but behind a savepoint only that part
    /// of it failed.
    pub fn characteristics_to_chain(&self) -> Characteristics {
        match (self.state, self.savepoints.last()) {
            (BlockState::Failed, None) => self.first,
            (BlockState::Failed, Some(last)) => {
                Characteristics { read_only: last.kept.read_only, ..self.characteristics }
            }
            _ => self.characteristics,
        }
    }

    /// # Errors
    /// `25001` once the transaction has read, or behind a savepoint.
    pub fn set_isolation(&mut self, isolation: Isolation) -> Result<()> {
        let refused = |how: &str| {
            let text = format!("SET TRANSACTION ISOLATION LEVEL must {how}");
            Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text))
        };
        if isolation != self.characteristics.isolation {
            if self.queried {
                return refused("be called before any query");
            }
            if self.has_savepoints() {
                return refused("not be called in a subtransaction");
            }
        }
        self.characteristics.isolation = isolation;
        Ok(())
    }

    /// # Errors
    /// `25001` for the way back to READ WRITE once the transaction has read, or behind a savepoint.
    pub fn set_read_only(&mut self, read_only: bool) -> Result<()> {
        let refused = |text: &str| Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text));
        if !read_only && self.characteristics.read_only {
            if self.has_savepoints() {
                return refused("cannot set transaction read-write mode inside a read-only transaction");
            }
            if self.queried {
                return refused("transaction read-write mode must be set before any query");
            }
        }
        self.characteristics.read_only = read_only;
        Ok(())
    }

    /// SET LOCAL is about to change `name`.
    pub fn remember_local(&mut self, name: &str, variables: &Variables) {
        self.local.entry(name.to_ascii_lowercase()).or_insert_with(|| variables.own(name).cloned());
    }

    /// SET or RESET has changed `name` for good: what SET LOCAL would go back to counts no more.
    pub fn forget_local(&mut self, name: &str) {
        self.local.remove(&name.to_ascii_lowercase());
    }

    /// RESET ALL, which leaves the role.
    pub fn forget_all_local(&mut self) {
        self.local.retain(|name, _| name == "role" || name == "session_authorization");
    }

    /// A statement failed.
    pub fn fail(&mut self) {
        if self.state == BlockState::Open {
            self.state = BlockState::Failed;
        }
    }

    /// Ends the transaction: the settings as they are to be from now on.
    pub fn end(&mut self, ending: Ending, variables: &mut Variables) {
        let ended = std::mem::take(self);
        match (ending, ended.before) {
            (Ending::Rollback, Some(before)) => *variables = before,
            _ => {
                for (name, value) in ended.local {
                    variables.set_own(&name, value);
                }
            }
        }
    }

    /// What COMMIT does now: in a failed block it rolls back.
    pub fn ending_of_commit(&self) -> Ending {
        match self.state {
            BlockState::Failed => Ending::Rollback,
            _ => Ending::Commit,
        }
    }
}

#[cfg(test)]
mod tests;
