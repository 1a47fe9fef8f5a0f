//! Draws a case from a seed: tables, their rows, and the steps of two to four sessions in one order.
//!
//! Each case uses only a few kinds of statement, as in Groce's swarm testing. A fault that needs the same rare kind twice is then
//! far more likely than if all kinds competed in every case.
//!
//! Two changes of one object still meet too rarely that way. So some cases have *twins*: two sessions that send the same statement at
//! the same time, as two copies of a program do. They go through all kinds of statement, or through all lines of one family.

use super::family::{Family, Kind};
use super::statement::{
    Action, Constraint, Filter, Level, OnConflict, Row, RowLock, Statement, Strength, Table, TableLock, Write, keywords,
};
use rand::rngs::StdRng;
use rand::seq::{IndexedMutRandom, IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

pub const SESSIONS_MAX: usize = 4;
/// Of every 16 seeds, the last three have DDL, unless they have twins.
const DDL_SEEDS: Range<u64> = 13..16;
/// One of so many seeds has twins. Every second of these has DDL, from each family in turn.
const TWINS_EVERY: u64 = 3;
const KEY_MAX: i64 = 4;
const LEVELS: [Level; 4] = [Level::ReadCommitted, Level::ReadCommitted, Level::RepeatableRead, Level::Serializable];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Case {
    /// A parent comes before its child.
    pub tables: Vec<Table>,
    pub rows: Vec<(Table, Row)>,
    /// The sessions, with their levels outside of `BEGIN`.
    pub levels: BTreeMap<usize, Level>,
    pub steps: Vec<Step>,
    pub protocol: Protocol,
    pub has_ddl: bool,
    pub has_twins: bool,
    /// The lines of its family that run before the steps, and after them.
    pub setup: Vec<String>,
    pub shows: Vec<String>,
    pub needs_timescaledb: bool,
}

/// How the steps are sent. In the extended protocol, the statements of a step share one Sync, and keys and values are parameters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Protocol {
    #[default]
    Simple,
    /// Each statement is parsed just before it runs.
    Unnamed,
    /// Queries and writes are prepared before the first step, so their plans outlive other sessions' commits and DDL.
    Prepared,
}

/// One request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Step {
    pub session: usize,
    pub statements: Vec<Statement>,
    pub is_in_do_block: bool,
    /// The next step is sent at once, so that the two race.
    pub races: bool,
    /// A query of its own sets it just before the step.
    pub idempotency_key: Option<u8>,
}

impl Step {
    pub fn new(session: usize, statements: Vec<Statement>) -> Step {
        Step { session, statements, ..Step::default() }
    }

    pub fn sql(&self) -> String {
        let sql = self.statements.iter().map(Statement::to_string).collect::<Vec<_>>().join("; ");
        if self.is_in_do_block { format!("DO $$ BEGIN {sql}; END $$") } else { sql }
    }
}

impl Case {
    pub fn new(seed: u64) -> Case {
        let mut dice = Choices(StdRng::seed_from_u64(seed));
        let (has_twins, tables) = (seed % TWINS_EVERY == 1, dice.tables());
        let has_ddl = if has_twins { seed.is_multiple_of(2) } else { DDL_SEEDS.contains(&(seed % DDL_SEEDS.end)) };
        let unprepared = dice.pick(&[Protocol::Simple, Protocol::Simple, Protocol::Unnamed]);
        // Planning costs more than all the rest, and only tables without DDL keep their plans from case to case.
        let protocol = if dice.chance(if has_ddl { 0.3 } else { 0.7 }) { Protocol::Prepared } else { unprepared };
        let topics = (0..dice.pick(&[2, 3, 4, 6])).map(|_| dice.pick(&TOPICS)).collect();
        let level = dice.chance(0.8).then(|| dice.pick(&LEVELS));
        let (hot_key, hot_share) = (dice.0.random_range(1..=KEY_MAX), dice.pick(&[0.3, 0.9]));
        let case = Case { tables, protocol, has_ddl, has_twins, ..Case::default() };
        Generator { dice, case, topics, level, hot_key, hot_share, lines: Vec::new(), lone_lines: Vec::new() }
            .case(seed)
    }

    pub fn definitions(&self) -> Vec<String> {
        self.tables.iter().map(|table| table.definition()).chain(self.setup.clone()).collect()
    }

    pub fn inserts(&self) -> Vec<String> {
        let insert = |rows: &[(Table, Row)]| {
            Write::new(rows[0].0, Action::Insert(rows.iter().map(|(_, row)| *row).collect(), None)).to_string()
        };
        self.rows.chunk_by(|a, b| a.0 == b.0).map(insert).collect()
    }

    /// The first query of each session.
    pub fn settings(&self) -> impl Iterator<Item = (usize, String)> {
        let set = |level| format!("SET default_transaction_isolation = '{}'", keywords(level).to_lowercase());
        self.levels.iter().map(move |(session, level)| (*session, set(level)))
    }
}

/// Some choices are weighted, which `dice::Dice` does not offer.
struct Choices(StdRng);

impl Choices {
    fn chance(&mut self, probability: f64) -> bool {
        self.0.random_bool(probability)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.0).expect("there is a choice").clone()
    }

    fn tables(&mut self) -> Vec<Table> {
        if self.chance(0.3) {
            return vec![Table::Parent, self.pick(&[Table::Child, Table::Cascading, Table::Deferring, Table::Keyless])];
        }
        let first = self.pick(&[Table::Plain, Table::Plain, Table::Hyper, Table::Parted, Table::Keyless]);
        let mut tables = vec![first, self.pick(&[first, Table::Keyless, Table::Keyless, Table::Keyless, Table::Plain])];
        tables.dedup();
        tables
    }
}

/// A kind of statement.
type Topic = fn(&mut Generator, Table) -> Statement;

const TOPICS: [Topic; 12] = [
    |it, table| Statement::Select(table, it.filter(), None),
    |_, table| Statement::Select(table, Filter::All, None),
    |it, table| it.write(table, Generator::insert),
    |it, table| it.write(table, Generator::upsert),
    |it, table| it.write(table, Generator::update),
    |it, table| it.write(table, Generator::update),
    |it, table| it.write(table, Generator::removal),
    |it, table| it.write(table, Generator::derivation),
    |it, table| Statement::Write(Write::new(table, Action::Merge(it.row()))),
    Generator::row_lock,
    Generator::with,
    Generator::with,
];

struct Generator {
    dice: Choices,
    case: Case,
    topics: Vec<Topic>,
    /// `None` if the levels are mixed.
    level: Option<Level>,
    hot_key: i64,
    /// How often a statement is sure to have that key.
    hot_share: f64,
    /// The lines of the case's family that a step may have.
    lines: Vec<(Kind, String)>,
    /// Those that cannot share their transaction.
    lone_lines: Vec<(Kind, String)>,
}

impl Generator {
    fn case(mut self, seed: u64) -> Case {
        if self.case.has_ddl && self.case.has_twins {
            let families = Family::all();
            self.add_family(&families[(seed / (2 * TWINS_EVERY)) as usize % families.len()]);
        } else if self.case.has_ddl {
            self.add_ddl();
        }
        let mut keys = (1..=KEY_MAX).collect::<Vec<_>>();
        for table in self.case.tables.clone() {
            let share = self.dice.pick(if self.case.has_ddl { &[0.0, 0.7] } else { &[0.5, 0.9] });
            keys.retain(|_| self.dice.chance(share));
            self.case.rows.extend(keys.iter().map(|&k| (table, Row { k, v: 100 * k + 1 + k % 2 })));
        }
        let mut sessions = (0..SESSIONS_MAX).collect::<Vec<_>>();
        sessions.shuffle(&mut self.dice.0);
        sessions.truncate(self.dice.pick(&[2, 2, 2, 3, 3, 4]));
        if self.case.has_twins {
            self.add_twins(sessions);
        } else {
            self.add_steps(sessions);
        }
        self.case
    }

    fn add_steps(&mut self, sessions: Vec<usize>) {
        let [has_races, has_keys, has_savepoints, has_table_locks] =
            [0.12, 0.06, 0.25, 0.12].map(|it| self.dice.chance(it));
        let mut queues = Vec::new();
        for session in sessions {
            let (level, mut steps) = (self.level(), VecDeque::new());
            self.case.levels.insert(session, level);
            for _ in 0..self.dice.pick(&[1, 1, 2]) {
                if has_keys && self.dice.chance(0.6) {
                    steps.extend(self.attempt(session));
                }
                match queues.is_empty() || self.dice.chance(0.55) {
                    true => steps.extend(self.block(session, has_savepoints, has_table_locks)),
                    false => steps.push_back(self.autocommit(session)),
                }
            }
            queues.push(steps);
        }
        while !queues.is_empty() {
            // A long queue goes first more often, so that short transactions fall within long ones.
            let queue = queues.choose_weighted_mut(&mut self.dice.0, |queue| queue.len()).expect("none is empty");
            let races = has_races && self.dice.chance(0.7);
            self.case.steps.extend(queue.pop_front().map(|step| Step { races, ..step }));
            queues.retain(|queue| !queue.is_empty());
        }
    }

    /// The second twin sends each statement while the transaction of the first is open.
    fn add_twins(&mut self, mut sessions: Vec<usize>) {
        // At higher levels, a second twin that has waited mostly just fails.
        if self.dice.chance(0.5) {
            self.level = Some(Level::ReadCommitted);
        }
        for session in &sessions {
            let level = self.level();
            self.case.levels.insert(*session, level);
        }
        let mut statements = Vec::new();
        if self.case.has_ddl {
            statements.extend(std::mem::take(&mut self.lines).into_iter().map(|line| self.numbered(line)));
        } else {
            for topic in TOPICS {
                let table = self.table();
                statements.push(topic(self, table));
            }
        }
        statements.shuffle(&mut self.dice.0);
        for statement in statements {
            sessions.shuffle(&mut self.dice.0);
            let mut ends = Vec::new();
            for (session, is_block) in [(sessions[0], true), (sessions[1], self.dice.chance(0.5))] {
                let mut step = Step::new(session, vec![statement.clone()]);
                if is_block {
                    step.statements.insert(0, Statement::Begin(self.level()));
                    ends.push(Step::new(session, vec![self.end()]));
                }
                self.case.steps.push(step);
            }
            ends.shuffle(&mut self.dice.0);
            self.case.steps.extend(ends);
        }
    }

    fn add_ddl(&mut self) {
        self.topics.truncate(2);
        if self.dice.chance(0.3) {
            let truncate: Topic = |_, table| Statement::Truncate(table);
            let ddl =
                self.dice.pick(&[truncate, truncate, Generator::constraint, |_, table| Statement::Replace(table)]);
            self.topics.extend([ddl, |it, table| it.write(table, Generator::insert)]);
            return;
        }
        let families = Family::all();
        let family = families.choose(&mut self.dice.0).expect("there are families");
        self.add_family(family);
        // As with the topics, a few lines meet each other more often than many would.
        self.lines.shuffle(&mut self.dice.0);
        self.lines.truncate(self.dice.pick(&[2, 4, usize::MAX]));
        let line: Topic = |it, _| {
            let line = it.dice.pick(&it.lines);
            it.numbered(line)
        };
        self.topics.extend(vec![line; self.dice.pick(&[2, 10])]);
    }

    fn add_family(&mut self, family: &Family) {
        let table = family.table.unwrap_or(self.case.tables[0]);
        self.case.tables = vec![table];
        self.case.needs_timescaledb = family.table == Some(Table::Hyper);
        for (kind, line) in &family.lines {
            let sql = line.replace("{t}", &table.to_string());
            match kind {
                Kind::Setup => self.case.setup.push(sql),
                Kind::Show => self.case.shows.push(sql),
                _ if let Some(sql) = sql.strip_prefix("! ") => self.lone_lines.push((*kind, sql.to_owned())),
                _ => self.lines.push((*kind, sql)),
            }
        }
    }

    fn block(&mut self, session: usize, has_savepoints: bool, has_table_locks: bool) -> Vec<Step> {
        let step = |statement| Step::new(session, vec![statement]);
        let mut steps = (0..self.dice.pick(&[1, 2, 2, 3])).map(|_| self.step(session)).collect::<Vec<_>>();
        if has_table_locks && self.dice.chance(0.6) {
            let modes = [TableLock::RowExclusive, TableLock::Share, TableLock::Exclusive, TableLock::AccessExclusive];
            let lock = Statement::Lock(self.table(), self.dice.pick(&modes));
            steps.insert(self.dice.pick(&[0, 0, 1]), step(lock));
        }
        for _ in 0..if has_savepoints { self.dice.pick(&[0, 1, 1, 2]) } else { 0 } {
            let start = self.dice.0.random_range(0..steps.len());
            let end = if self.dice.chance(0.8) { Statement::RollbackTo } else { Statement::Release };
            steps.insert(self.dice.0.random_range(start + 1..=steps.len()), step(end));
            steps.insert(start, step(Statement::Savepoint));
        }
        let begin = Statement::Begin(self.level());
        match steps[0].is_in_do_block || self.dice.chance(0.7) {
            true => steps.insert(0, step(begin)),
            false => steps[0].statements.insert(0, begin),
        }
        steps.push(step(self.end()));
        steps
    }

    fn end(&mut self) -> Statement {
        if self.dice.chance(0.85) { Statement::Commit } else { Statement::Rollback }
    }

    /// A transaction with an idempotency key.
    fn attempt(&mut self, session: usize) -> Vec<Step> {
        let insert = Statement::Write(Write::new(self.table(), Action::Insert(vec![self.row()], None)));
        let idempotency_key = Some(self.dice.pick(&[1, 1, 2]));
        let mut steps = vec![Step { idempotency_key, ..Step::new(session, vec![insert]) }];
        if self.dice.chance(0.5) {
            steps[0].statements.insert(0, Statement::Begin(self.level()));
            steps.push(Step::new(session, vec![self.dice.pick(&[Statement::Commit, Statement::Rollback])]));
        }
        steps
    }

    fn autocommit(&mut self, session: usize) -> Step {
        if self.lone_lines.is_empty() || self.dice.chance(0.3) {
            return self.step(session);
        }
        let line = self.dice.pick(&self.lone_lines);
        Step::new(session, vec![self.numbered(line)])
    }

    fn numbered(&mut self, (kind, sql): (Kind, String)) -> Statement {
        Statement::Other(kind, sql.replace("{n}", self.dice.pick(&["1", "2"])))
    }

    fn step(&mut self, session: usize) -> Step {
        let mut step = Step::new(session, Vec::new());
        for _ in 0..self.dice.pick(&[1, 1, 1, 1, 2]) {
            let (topic, table) = (self.dice.pick(&self.topics), self.table());
            step.statements.push(topic(self, table));
        }
        let is_silent = |statement: &Statement| statement.writes().last().is_some_and(|write| !write.returns_rows);
        let share = if self.case.protocol == Protocol::Prepared { 0.0 } else { 0.25 };
        step.is_in_do_block = step.statements.iter().all(is_silent) && self.dice.chance(share);
        step
    }

    fn row_lock(&mut self, table: Table) -> Statement {
        let rare = self.dice.pick(&[Strength::KeyShare, Strength::NoKeyUpdate]);
        let strength = self.dice.pick(&[Strength::Update, Strength::Update, Strength::Share, Strength::Share, rare]);
        let lock = RowLock { strength, is_nowait: self.dice.chance(0.15), is_nested: self.dice.chance(0.25) };
        Statement::Select(table, self.filter(), Some(lock))
    }

    fn with(&mut self, table: Table) -> Statement {
        // The parts change different tables, even through a cascade, because PostgreSQL may run them in another order.
        let (table, other) = match self.case.tables[..] {
            [first, second] if second != Table::Cascading => {
                self.dice.pick(&[(first, second), (first, second), (first, second), (second, first)])
            }
            _ => return self.write(table, Generator::derivation),
        };
        if self.dice.chance(0.2) {
            return Statement::Move { from: table, filter: self.filter(), to: other };
        }
        let first = match self.dice.chance(0.6) {
            true => Action::CopyFrom(table, self.filter()),
            false => self.upsert(other),
        };
        let second = self.dice.pick(&[Generator::update, Generator::removal, Generator::upsert])(self, table);
        let (first, second) = (Write::new(other, first), Write::new(table, second));
        if self.dice.chance(0.5) { Statement::With(first, second) } else { Statement::With(second, first) }
    }

    fn constraint(&mut self, table: Table) -> Statement {
        let constraint = match table {
            Table::Keyless if self.case.tables.contains(&Table::Parent) => Constraint::Reference,
            Table::Keyless => Constraint::Unique,
            _ => Constraint::Check,
        };
        if self.dice.chance(0.8) {
            Statement::AddConstraint(table, constraint)
        } else {
            Statement::DropConstraint(table, constraint)
        }
    }

    fn write(&mut self, table: Table, action: fn(&mut Generator, Table) -> Action) -> Statement {
        Statement::Write(Write { table, action: action(self, table), returns_rows: self.dice.chance(0.3) })
    }

    fn insert(&mut self, _: Table) -> Action {
        Action::Insert(self.rows(), None)
    }

    fn upsert(&mut self, table: Table) -> Action {
        let choices = [OnConflict::Nothing, OnConflict::Overwrite, OnConflict::Add, OnConflict::AddIfOdd];
        Action::Insert(self.rows(), table.has_key().then(|| self.dice.pick(&choices)))
    }

    fn update(&mut self, table: Table) -> Action {
        Action::Add(self.target(table), self.value())
    }

    fn removal(&mut self, table: Table) -> Action {
        let from = self.key();
        let to = (from + self.dice.0.random_range(0..KEY_MAX)) % (KEY_MAX + 1) + 1;
        if self.dice.chance(0.7) { Action::Delete(self.target(table)) } else { Action::ChangeKey { from, to } }
    }

    /// A write that depends on other rows than those it changes.
    fn derivation(&mut self, table: Table) -> Action {
        match self.dice.chance(0.5) {
            true => Action::SetToSum(self.filter(), self.table()),
            false if table.has_key() => Action::Append(self.value()),
            false => Action::CopyFrom(self.table(), self.filter()),
        }
    }

    fn target(&mut self, table: Table) -> Filter {
        if table.has_key() && self.dice.chance(0.08) { Filter::FirstFree } else { self.filter() }
    }

    fn filter(&mut self) -> Filter {
        let k = self.key();
        if self.dice.chance(0.65) {
            Filter::Key(k)
        } else {
            self.dice.pick(&[Filter::All, Filter::From(k), Filter::Odd])
        }
    }

    fn rows(&mut self) -> Vec<Row> {
        let mut rows = (0..self.dice.pick(&[1, 1, 2])).map(|_| self.row()).collect::<Vec<_>>();
        rows.dedup_by_key(|row| row.k);
        rows
    }

    fn row(&mut self) -> Row {
        Row { k: self.key(), v: self.value() }
    }

    fn key(&mut self) -> i64 {
        if self.dice.chance(self.hot_share) { self.hot_key } else { self.dice.0.random_range(1..=KEY_MAX) }
    }

    fn value(&mut self) -> i64 {
        self.dice.0.random_range(1..100)
    }

    fn table(&mut self) -> Table {
        if self.dice.chance(0.3) { self.case.tables[0] } else { self.dice.pick(&self.case.tables) }
    }

    fn level(&mut self) -> Level {
        self.level.unwrap_or_else(|| self.dice.pick(&LEVELS))
    }
}
