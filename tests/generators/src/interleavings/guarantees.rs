//! Checks a history against the guarantees of its isolation levels.
//!
//! A statement takes a snapshot at one moment and has its effect at another, both between its sending and its answer. As in a test of
//! linearizability, we search for an order of all these moments in which the model gives the recorded results, and these rules hold:
//!
//! - A snapshot has all earlier commits and nothing else. Above `READ COMMITTED`, a transaction takes only one.
//! - No statement changes or locks a row that has changed since its snapshot, or that another transaction holds.
//! - Every commit leaves all constraints true, and of those with the same idempotency key only the first has an effect.
//! - Every error has a cause.
//!
//! If all transactions are `SERIALIZABLE`, the committed ones must also have an order in which they do not overlap.

use super::case::{Case, Protocol, SESSIONS_MAX};
use super::history::Event;
use super::model::{Changes, Database, Execution, Position, is_output_of};
use super::statement::{Action, Constraint, Level, Row, Statement, Table, Write};
use std::collections::{BTreeSet, HashSet};
use std::rc::Rc;

/// Returns the DDL that was committed, in the order of its commits.
///
/// # Errors
/// What is wrong with the history.
pub fn check(case: &Case, events: &[Event]) -> Result<Vec<Position>, String> {
    let mut search = Search::new(case, events, false);
    let Some(end) = search.complete(World::new(case)) else {
        return Err(format!("no order of snapshots and commits explains {}", events[search.furthest].step.sql()));
    };
    if events.iter().all(|event| event.level == Level::Serializable) {
        let serial = Search::new(case, &committed(events), true).complete(World::new(case));
        serial.ok_or("no serial order explains the committed transactions")?;
    }
    Ok(end.ddl)
}

/// The events of the transactions that committed. Each may happen at any time within its transaction.
fn committed(events: &[Event]) -> Vec<Event> {
    let widened = |event: &Event| {
        let last = events.iter().rfind(|other| other.transaction == event.transaction)?;
        last.commits().then(|| Event { sent: events[event.transaction].sent, answered: last.answered, ..event.clone() })
    };
    events.iter().filter_map(widened).collect()
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct World {
    committed: Rc<Database>,
    commits_count: usize,
    idempotency_keys: BTreeSet<u8>,
    ddl: Vec<Position>,
    /// For each session, no statement before this position is left.
    next: [Position; SESSIONS_MAX],
    transactions: [Option<Rc<Transaction>>; SESSIONS_MAX],
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Transaction {
    /// With the number of commits that it shows.
    snapshot: Option<(Rc<Database>, usize)>,
    changes: Changes,
    savepoints: Vec<Changes>,
    idempotency_key: Option<u8>,
    has_failed: bool,
}

impl World {
    fn new(case: &Case) -> World {
        World {
            committed: Rc::new(Database::new(case)),
            commits_count: 0,
            idempotency_keys: BTreeSet::new(),
            ddl: Vec::new(),
            next: Default::default(),
            transactions: Default::default(),
        }
    }

    fn others(&self, session: usize) -> impl Iterator<Item = &Rc<Transaction>> {
        (0..SESSIONS_MAX).filter(move |other| *other != session).filter_map(|other| self.transactions[other].as_ref())
    }

    fn commit(&mut self, transaction: &Transaction) {
        if transaction.idempotency_key.is_none_or(|key| self.idempotency_keys.insert(key)) {
            self.committed = Rc::new(self.committed.with(&transaction.changes));
            self.commits_count += 1;
            self.ddl.extend(&transaction.changes.ddl);
        }
    }
}

struct Search<'a> {
    case: &'a Case,
    events: &'a [Event],
    /// Transactions must not overlap. What they did to each other when they overlapped, such as an error, then needs no cause.
    is_serial: bool,
    /// A step may have waited for a table, and not for a row.
    locks_tables: bool,
    dead_ends: HashSet<World>,
    /// The event that the best attempt could not explain.
    furthest: usize,
}

impl<'a> Search<'a> {
    fn new(case: &'a Case, events: &'a [Event], is_serial: bool) -> Search<'a> {
        let mut statements = events.iter().flat_map(|event| &event.step.statements);
        let locks_tables = case.has_ddl || statements.any(|statement| matches!(statement, Statement::Lock(..)));
        Search { case, events, is_serial, locks_tables, dead_ends: HashSet::new(), furthest: 0 }
    }

    /// The world after all events, if this one leads there.
    fn complete(&mut self, world: World) -> Option<World> {
        let events = self.events;
        let next =
            |session: usize| (world.next[session].0..events.len()).find(|at| events[*at].step.session == session);
        let mut pending = (0..SESSIONS_MAX).filter_map(next).collect::<Vec<_>>();
        // In a round, the step that was sent usually acts before those that it wakes up.
        let order = |at: &usize| (events[*at].answered, events[*at].has_waited());
        pending.sort_by_key(order);
        let Some(deadline) = pending.iter().map(|at| self.deadline(&world, &events[*at])).min() else {
            return Some(world);
        };
        if !self.dead_ends.is_empty() && self.dead_ends.contains(&world) {
            return None;
        }
        self.furthest = std::cmp::max_by_key(self.furthest, pending[0], order);
        for at in pending.into_iter().filter(|at| events[*at].sent <= deadline) {
            let session = events[at].step.session;
            let is_alone = world.others(session).next().is_none();
            if self.is_serial && !is_alone {
                continue;
            }
            let position = (at, world.next[session].1);
            let may_skip = self.statement(position).skips_locked_rows()
                && (self.is_serial || !is_alone || self.overlaps_step(&events[at]));
            for skipped_count in 0..=if may_skip { SKIPPED_MAX } else { 0 } {
                if let Some(end) = self.advance(&world, position, skipped_count).and_then(|next| self.complete(next)) {
                    return Some(end);
                }
            }
        }
        self.dead_ends.insert(world);
        None
    }

    /// The last round for the next move of a step. A transaction that keeps its snapshot takes it before it waits for a row.
    fn deadline(&self, world: &World, event: &Event) -> usize {
        let has_snapshot = world.transactions[event.step.session].as_ref().is_some_and(|it| it.snapshot.is_some());
        let may_be_late = has_snapshot || event.level == Level::ReadCommitted || self.is_serial || self.locks_tables;
        if may_be_late || event.may_start_again() { event.answered } else { event.sent }
    }

    /// A step outside a block ends with a commit.
    fn statement(&self, (event, index): Position) -> &'a Statement {
        self.events[event].step.statements.get(index).unwrap_or(&Statement::Commit)
    }

    /// Lets the statement take its snapshot, or else have its effect. `None` if that cannot have happened now.
    fn advance(&self, world: &World, position: Position, skipped_count: usize) -> Option<World> {
        let (event, statement, mut world) = (&self.events[position.0], self.statement(position), world.clone());
        let (step, session) = (&event.step, event.step.session);
        let mut transaction = Rc::unwrap_or_clone(world.transactions[session].take().unwrap_or_default());
        transaction.idempotency_key = transaction.idempotency_key.or(step.idempotency_key);
        if takes_snapshot(statement) && transaction.snapshot.is_none() {
            transaction.snapshot = Some((Rc::clone(&world.committed), world.commits_count));
            world.transactions[session] = Some(Rc::new(transaction));
            return Some(world);
        }
        let attempt = self.attempt(&world, &transaction, position, skipped_count);
        // It is not always known which statement of a step has failed, so the first that has a cause does.
        let output = event.response.outputs.get(position.1).filter(|_| !step.is_in_do_block);
        let error = event.response.code().filter(|_| output.is_none());
        let fails = error.is_some_and(|code| attempt.causes.contains(&code) || self.has_other_cause(statement, code));
        let is_last = position.1 + 1 == step.statements.len() + usize::from(event.is_autocommit);
        if fails {
            transaction.changes = transaction.savepoints.last().cloned().unwrap_or_default();
            transaction.has_failed = true;
        } else {
            let has_other_rows = output.zip(attempt.rows).is_some_and(|(output, rows)| !is_output_of(output, &rows));
            if has_other_rows || (is_last && event.response.error.is_some()) {
                return None;
            }
            transaction.changes = attempt.changes?;
            match statement {
                Statement::Savepoint => transaction.savepoints.push(transaction.changes.clone()),
                Statement::Release => drop(transaction.savepoints.pop()?),
                Statement::RollbackTo => {
                    (transaction.changes, transaction.has_failed) = (transaction.savepoints.last()?.clone(), false);
                }
                Statement::Commit if output.is_some_and(|it| (it.tag == "ROLLBACK") != transaction.has_failed) => {
                    return None;
                }
                Statement::Commit if !transaction.has_failed => world.commit(&transaction),
                _ => {}
            }
        }
        if event.level == Level::ReadCommitted {
            transaction.snapshot = None;
        }
        let ends = matches!(statement, Statement::Commit | Statement::Rollback) || (fails && event.is_autocommit);
        world.transactions[session] = (!ends).then(|| Rc::new(transaction));
        world.next[session] = if fails || is_last { (position.0 + 1, 0) } else { (position.0, position.1 + 1) };
        Some(world)
    }

    fn attempt(&self, world: &World, transaction: &Transaction, position: Position, skipped_count: usize) -> Attempt {
        let (event, statement) = (&self.events[position.0], self.statement(position));
        let now = (Rc::clone(&world.committed), world.commits_count);
        let (snapshot, commits_seen) = transaction.snapshot.as_ref().unwrap_or(&now);
        let mut execution = Execution {
            position,
            visible: snapshot.with(&transaction.changes),
            newest: world.committed.with(&transaction.changes),
            reads_committed: event.level == Level::ReadCommitted,
            skipped_count,
            changes: transaction.changes.clone(),
            is_stale: false,
            proposes_bad_row: false,
        };
        let rows = execution.run(statement);
        let Execution { changes, is_stale, proposes_bad_row, reads_committed, .. } = execution;

        // What is violated only in the snapshot, or only beyond it, may be reported now. A commit must not leave it.
        let [seen, real] = [snapshot, &world.committed].map(|database| database.with(&changes).violations());
        let must_fail = match statement {
            Statement::Commit => !real.is_empty() && !transaction.has_failed,
            _ if statement.writes().is_empty() && !statement.is_ddl() => false,
            _ => seen.intersection(&real).any(|it| *it != (Table::Deferring, Constraint::Reference)),
        };
        let others = || world.others(event.step.session);
        let is_blocked = others().any(|other| changes.conflicts_with(&other.changes));
        let violates = |kind| seen.union(&real).any(|(_, constraint)| *constraint == kind);
        // A stale update would leave two versions of its row, but that is no duplicate key.
        let keeps_keys =
            matches!(statement, Statement::Write(Write { action: Action::Add(..) | Action::SetToSum(..), .. }));
        let is_nowait = matches!(statement, Statement::Select(_, _, Some(lock)) if lock.is_nowait);
        let causes = [
            ("23503", violates(Constraint::Reference)),
            ("23505", violates(Constraint::Unique) && !keeps_keys),
            ("23505", is_stale && seen.iter().any(|(_, constraint)| *constraint == Constraint::Unique)),
            ("23514", violates(Constraint::Check) || proposes_bad_row),
            ("3B001", transaction.savepoints.is_empty()),
            ("40001", !reads_committed && *commits_seen < world.commits_count),
            ("40001", event.level == Level::Serializable && self.overlaps_autocommit(event)),
            ("40P01", others().next().is_some() || self.overlaps_step(event)),
            ("55P03", is_nowait && (others().next().is_some() || self.overlaps_step(event))),
        ];
        Attempt {
            rows,
            changes: (!(must_fail || is_stale || is_blocked || proposes_bad_row)).then_some(changes),
            causes: causes.into_iter().filter_map(|(code, has_cause)| has_cause.then_some(code)).collect(),
        }
    }

    /// A step may hold locks before it takes the snapshot of its last run.
    fn overlaps_step(&self, event: &Event) -> bool {
        let mut others = self.events.iter().filter(|other| other.transaction != event.transaction);
        others.any(|other| other.sent <= event.answered && event.sent <= other.answered)
    }

    /// The leader notes a write that is sent with its commit before it knows whether that succeeds.
    fn overlaps_autocommit(&self, event: &Event) -> bool {
        let start = self.events.iter().find(|first| first.transaction == event.transaction).unwrap_or(event).sent;
        let overlaps = |other: &&Event| other.sent <= event.answered && start <= other.answered;
        self.events.iter().filter(overlaps).any(|other| other.is_autocommit && other.transaction != event.transaction)
    }

    /// The model does not know why DDL is refused, so it accepts every error that blames the statement. PostgreSQL judges those.
    fn has_other_cause(&self, statement: &Statement, code: &str) -> bool {
        let has_line = |words: &str| self.events.iter().any(|event| event.step.sql().contains(words));
        let is_in = |classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
        match statement {
            _ if self.is_serial => true,
            // Chunks may go while a statement that names them waits, or while a new continuous aggregate counts on them.
            Statement::Other(_, sql) if sql.contains("show_chunks") && code == "40001" => true,
            // Of two transactions that add the same policy, the second fails when it next looks at the catalog.
            _ if code == "40001" && has_line("retention_policy") => true,
            _ if code == "40001" => has_line("drop_chunks") && has_line("continuous"),
            // The columns of a prepared statement cannot change.
            _ if code == "0A000" && self.case.protocol != Protocol::Simple && has_line("v TYPE") => true,
            // Of two transactions that create the same name, the second fails when it next looks at the catalog.
            _ if is_in(&["42P06", "42P07", "42710", "42723"]) => self.case.has_ddl,
            _ if code == "42704" && has_line("DROP EXTENSION") => true,
            Statement::Other(..) => !is_in(&["08", "40", "53", "57", "58", "XX"]),
            Statement::Commit => is_in(&["2B"]) && has_line("DROP"),
            _ => statement.is_ddl() && is_in(&["2B", "42", "55006"]),
        }
    }
}

/// No table with a key gets more rows.
const SKIPPED_MAX: usize = 12;

/// The ways in which a statement may end.
struct Attempt {
    rows: Option<Vec<Row>>,
    /// Those of its transaction afterwards. `None` if it must not succeed.
    changes: Option<Changes>,
    /// The SQLSTATEs with which it may fail.
    causes: Vec<&'static str>,
}

fn takes_snapshot(statement: &Statement) -> bool {
    use Statement::{Begin, Commit, Lock, Release, Rollback, RollbackTo, Savepoint};
    !matches!(statement, Begin(_) | Commit | Rollback | Savepoint | RollbackTo | Release | Lock(..))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Error;
    use crate::interleavings::case::Step;
    use crate::interleavings::history::{Output, Response};
    use crate::interleavings::statement::Filter;

    /// A session, a statement, and the row that it returns or the SQLSTATE with which it fails.
    type Line = (usize, Statement, Result<&'static str, &'static str>);

    /// Whether each level, from the weakest, allows two transactions to do this to the rows `1|10` and `2|20`.
    fn allowed(lines: &[Line]) -> [bool; 3] {
        let rows = [1, 2].map(|k| (Table::Plain, Row { k, v: 10 * k })).to_vec();
        let case = Case { tables: vec![Table::Plain], rows, ..Case::default() };
        [Level::ReadCommitted, Level::RepeatableRead, Level::Serializable].map(|level| {
            let begins = [0, 1].map(|session| (session, Statement::Begin(level), Ok("")));
            let event = |(sent, (session, statement, result)): (usize, &Line)| {
                let outputs =
                    result.iter().map(|row| Output { tag: "ROWS 1".to_owned(), lines: vec![row.to_string()] });
                let error = result.err().map(|code| Error { code: code.to_owned(), message: String::new() });
                let (step, response) =
                    (Step::new(*session, vec![statement.clone()]), Response { outputs: outputs.collect(), error });
                Event { step, transaction: *session, level, is_autocommit: false, sent, answered: sent, response }
            };
            check(&case, &begins.iter().chain(lines).enumerate().map(event).collect::<Vec<_>>()).is_ok()
        })
    }

    fn read(session: usize, k: i64, row: &'static str) -> Line {
        (session, Statement::Select(Table::Plain, Filter::Key(k), None), Ok(row))
    }

    fn add(session: usize, k: i64, result: Result<&'static str, &'static str>) -> Line {
        (session, Statement::Write(Write::new(Table::Plain, Action::Add(Filter::Key(k), 1))), result)
    }

    fn commit(session: usize) -> Line {
        (session, Statement::Commit, Ok(""))
    }

    #[test]
    fn nothing_uncommitted_is_read_or_overwritten() {
        assert_eq!(allowed(&[add(0, 1, Ok("1|11")), read(1, 1, "1|10")]), [true; 3]);
        assert_eq!(allowed(&[add(0, 1, Ok("1|11")), read(1, 1, "1|11")]), [false; 3]);
        assert_eq!(allowed(&[add(0, 1, Ok("1|11")), add(1, 1, Ok("1|11"))]), [false; 3]);
    }

    #[test]
    fn the_level_decides_what_follows_a_concurrent_commit() {
        let then = |last| allowed(&[read(1, 1, "1|10"), add(0, 1, Ok("1|11")), commit(0), last]);
        assert_eq!(then(read(1, 1, "1|10")), [false, true, true]);
        assert_eq!(then(read(1, 1, "1|11")), [true, false, false]);
        assert_eq!(then(add(1, 1, Ok("1|11"))), [false; 3]);
        assert_eq!(then(add(1, 1, Ok("1|12"))), [true, false, false]);
        assert_eq!(then(add(1, 1, Err("40001"))), [false, true, true]);
        assert_eq!(then(add(1, 1, Err("23505"))), [false; 3]);
    }

    #[test]
    fn only_serializable_forbids_write_skew() {
        let skew = [
            read(0, 2, "2|20"),
            read(1, 1, "1|10"),
            add(0, 1, Ok("1|11")),
            add(1, 2, Ok("2|21")),
            commit(0),
            commit(1),
        ];
        assert_eq!(allowed(&skew), [true, true, false]);
    }
}
