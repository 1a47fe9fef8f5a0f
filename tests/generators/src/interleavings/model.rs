//! A naive model of what one statement does. A database is a set of row versions, and an update removes one and adds another.
//! Whether the statement may do that beside other transactions is for `guarantees` to say.

use super::case::Case;
use super::history::{NO_ROWS, Output};
use super::statement::{Action, Constraint, Filter, OnConflict, Row, Statement, Strength, Table, TableLock, Write};
use std::collections::{BTreeMap, BTreeSet};

/// The index of an event, and of a statement in its step.
pub type Position = (usize, usize);
/// The statement that added a row, if any did, and a number.
pub type Version = (Option<Position>, usize);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Database {
    pub rows: BTreeMap<Version, (Table, Row)>,
    constraints: BTreeSet<(Table, Constraint)>,
}

/// What a transaction has done so far.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Changes {
    added: BTreeMap<Version, (Table, Row)>,
    removed: BTreeSet<Version>,
    /// Whether each exists now.
    constraints: BTreeMap<(Table, Constraint), bool>,
    /// Whether each lock is exclusive.
    row_locks: BTreeMap<Version, bool>,
    table_locks: BTreeSet<(Table, TableLock)>,
    pub ddl: Vec<Position>,
}

impl Database {
    pub fn new(case: &Case) -> Database {
        Database {
            rows: case.rows.iter().enumerate().map(|(number, row)| ((None, number), *row)).collect(),
            constraints: case.tables.iter().filter_map(|table| Some((*table, table.constraint()?))).collect(),
        }
    }

    pub fn with(&self, changes: &Changes) -> Database {
        let mut changed = self.clone();
        changed.rows.extend(&changes.added);
        changed.rows.retain(|version, _| !changes.removed.contains(version));
        changed.constraints.extend(changes.constraints.keys());
        changed.constraints.retain(|constraint| changes.constraints.get(constraint) != Some(&false));
        changed
    }

    /// The constraints that do not hold.
    pub fn violations(&self) -> BTreeSet<(Table, Constraint)> {
        let is_violated = |&(table, constraint): &(Table, Constraint)| {
            self.select(table, Filter::All).iter().any(|(_, row)| match constraint {
                Constraint::Unique => self.select(table, Filter::Key(row.k)).len() > 1,
                Constraint::Check => fails_check(*row),
                Constraint::Reference => self.select(Table::Parent, Filter::Key(row.k)).is_empty(),
            })
        };
        self.constraints.iter().copied().filter(is_violated).collect()
    }

    fn select(&self, table: Table, filter: Filter) -> Vec<(Version, Row)> {
        let rows = self.rows.iter().filter(|(_, (of, _))| *of == table).map(|(version, (_, row))| (*version, *row));
        let matches = |(_, row): &(Version, Row)| match filter {
            Filter::All | Filter::FirstFree => true,
            Filter::Key(k) => row.k == k,
            Filter::From(k) => row.k >= k,
            Filter::Odd => row.v % 2 == 1,
        };
        rows.filter(matches).collect()
    }
}

fn fails_check(row: Row) -> bool {
    row.v % 4 == 0
}

impl Changes {
    /// Whether the two transactions have locks that exclude each other.
    pub fn conflicts_with(&self, other: &Changes) -> bool {
        let row_conflicts = |(version, is_exclusive): (&Version, &bool)| {
            other.row_locks.get(version).is_some_and(|is_other_exclusive| *is_exclusive || *is_other_exclusive)
        };
        let table_conflicts = |(table, mode): &(Table, TableLock)| {
            other.table_locks.iter().any(|(of, held)| of == table && (held != mode || *mode >= TableLock::Exclusive))
        };
        self.row_locks.iter().any(row_conflicts) || self.table_locks.iter().any(table_conflicts)
    }
}

/// One run of a statement.
pub struct Execution {
    pub position: Position,
    /// The statement's snapshot, with the earlier changes of its transaction.
    pub visible: Database,
    /// All that is committed, with the same changes.
    pub newest: Database,
    /// Upserts and cascades may act on rows that the snapshot does not show.
    pub reads_committed: bool,
    /// How many rows `SKIP LOCKED` passes over.
    pub skipped_count: usize,
    pub changes: Changes,
    /// It has acted on a row that another transaction has changed since the snapshot.
    pub is_stale: bool,
    /// A row that an upsert proposed violates the check.
    pub proposes_bad_row: bool,
}

impl Execution {
    /// Returns the rows that the statement has read or written, if it is of such a kind.
    pub fn run(&mut self, statement: &Statement) -> Option<Vec<Row>> {
        if statement.is_ddl() {
            self.changes.ddl.push(self.position);
        }
        match *statement {
            Statement::Select(table, filter, lock) => {
                let rows = self.visible.select(table, filter);
                if let Some(lock) = lock {
                    rows.iter().for_each(|(version, _)| self.lock(*version, lock.strength > Strength::Share));
                }
                return Some(rows.into_iter().map(|(_, row)| row).collect());
            }
            Statement::Lock(table, mode) => self.lock_table(table, mode),
            Statement::Truncate(table) => {
                self.empty(table);
                for (child, constraint) in self.newest.constraints.clone() {
                    if (table, constraint) == (Table::Parent, Constraint::Reference) {
                        self.empty(child);
                    }
                }
            }
            Statement::Replace(table) => self.empty(table),
            Statement::AddConstraint(table, constraint) | Statement::DropConstraint(table, constraint) => {
                self.lock_table(table, TableLock::Exclusive);
                self.changes.constraints.insert((table, constraint), matches!(statement, Statement::AddConstraint(..)));
            }
            _ => {}
        }
        statement.writes().iter().fold(None, |_, write| Some(self.write(write)))
    }

    fn write(&mut self, write: &Write) -> Vec<Row> {
        let table = write.table;
        self.lock_table(table, TableLock::RowExclusive);
        let targets = write.filter().map(|filter| self.targets(table, filter)).unwrap_or_default();
        let read = |table, filter| self.visible.select(table, filter).into_iter().map(|(_, row)| row);
        let change = |new: &dyn Fn(Row) -> Option<Row>| targets.iter().map(|old| (Some(*old), new(old.1))).collect();
        let edits: Vec<Edit> = match write.action {
            Action::Insert(ref rows, None) => rows.iter().map(|row| (None, Some(*row))).collect(),
            Action::Insert(ref rows, Some(action)) => rows.iter().map(|row| self.upsert(table, *row, action)).collect(),
            Action::Append(v) => {
                let k = read(table, Filter::All).map(|row| row.k).max().unwrap_or(0) + 1;
                vec![(None, Some(Row { k, v }))]
            }
            Action::CopyFrom(source, filter) => read(source, filter).map(|row| (None, Some(row))).collect(),
            Action::Add(_, amount) => change(&|old| Some(Row { v: old.v + amount, ..old })),
            Action::SetToSum(_, source) => {
                let v = read(source, Filter::All).map(|row| row.v).sum::<i64>() % 1000;
                change(&|old| Some(Row { v, ..old }))
            }
            Action::ChangeKey { to, .. } => change(&|old| Some(Row { k: to, ..old })),
            Action::Delete(_) => change(&|_| None),
            Action::Merge(row) if targets.is_empty() => vec![(None, Some(row))],
            Action::Merge(row) => change(&|old| (old.v % 2 == 1).then_some(Row { v: old.v + row.v, ..old })),
        };
        edits.iter().for_each(|edit| self.edit(table, *edit));
        edits.into_iter().filter_map(|(old, new)| new.or(old.map(|(_, row)| row))).collect()
    }

    fn targets(&self, table: Table, filter: Filter) -> Vec<(Version, Row)> {
        let mut rows = self.visible.select(table, filter);
        if filter != Filter::FirstFree {
            return rows;
        }
        rows.sort_by_key(|(_, row)| row.k);
        rows.get(self.skipped_count).map(|(_, row)| self.visible.select(table, Filter::Key(row.k))).unwrap_or_default()
    }

    fn upsert(&mut self, table: Table, row: Row, action: OnConflict) -> Edit {
        self.proposes_bad_row |= fails_check(row) && self.newest.constraints.contains(&(table, Constraint::Check));
        let Some((version, old)) = self.newest.select(table, Filter::Key(row.k)).pop() else {
            return (None, Some(row));
        };
        self.is_stale |= !self.reads_committed && !self.visible.rows.contains_key(&version);
        match action {
            OnConflict::Nothing => (None, None),
            OnConflict::AddIfOdd if old.v % 2 == 0 => {
                self.lock(version, true);
                (None, None)
            }
            OnConflict::Overwrite => (Some((version, old)), Some(row)),
            OnConflict::Add | OnConflict::AddIfOdd => (Some((version, old)), Some(Row { v: old.v + row.v, ..old })),
        }
    }

    fn edit(&mut self, table: Table, (old, new): Edit) {
        if let Some(new) = new {
            self.changes.added.insert((Some(self.position), self.changes.added.len()), (table, new));
        }
        let Some((version, old)) = old else { return };
        self.lock(version, true);
        self.changes.removed.insert(version);
        if table == Table::Parent && new.is_none_or(|new| new.k != old.k) {
            let seen = if self.reads_committed { &self.newest } else { &self.visible };
            for child in seen.select(Table::Cascading, Filter::Key(old.k)) {
                self.edit(Table::Cascading, (Some(child), new.map(|new| Row { k: new.k, ..child.1 })));
            }
        }
    }

    fn empty(&mut self, table: Table) {
        self.lock_table(table, TableLock::AccessExclusive);
        let rows = [&self.visible, &self.newest].into_iter().flat_map(|database| database.select(table, Filter::All));
        self.changes.removed.extend(rows.map(|(version, _)| version));
    }

    fn lock(&mut self, version: Version, is_exclusive: bool) {
        self.is_stale |= !self.newest.rows.contains_key(&version);
        *self.changes.row_locks.entry(version).or_default() |= is_exclusive;
    }

    fn lock_table(&mut self, table: Table, mode: TableLock) {
        self.changes.table_locks.insert((table, mode));
    }
}

/// The row that goes, and the row that comes.
type Edit = (Option<(Version, Row)>, Option<Row>);

/// Whether the tag counts these rows, and they are those that the statement has returned, if it returns any.
pub fn is_output_of(output: &Output, rows: &[Row]) -> bool {
    let mut lines = rows.iter().map(|Row { k, v }| format!("{k}|{v}")).collect::<Vec<_>>();
    lines.sort();
    let has_same_rows = output.lines == lines || (rows.is_empty() && output.lines == [NO_ROWS]);
    output.tag.ends_with(&format!(" {}", rows.len())) && (has_same_rows || output.lines == [output.tag.as_str()])
}
