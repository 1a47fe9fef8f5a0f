//! A naive database that runs the updates and the DDL of a run one after the other, in the order of their commits. It must have
//! had whatever a client has seen. It follows both outcomes of a commit whose client was left in doubt, until a read rules one out.

use crate::tables::{self, Key, Row, Rows};
use catalog::CatalogState;
use proto::{CommitSeq, SlotSet, TableId, TimeRange, TxnId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Adds to the value, so that a lost update shows.
    Update,
    /// Sets the value, and keeps the origin of a row that is there.
    Upsert,
    Delete,
}

impl Change {
    pub const ALL: [Change; 3] = [Change::Update, Change::Upsert, Change::Delete];

    pub fn successor(self, old: Option<Row>, value: i64) -> Option<Row> {
        match self {
            Change::Update => old.map(|old| Row { value: old.value + value, ..old }),
            Change::Upsert => Some(Row { value, origin: old.map_or(value, |old| old.origin) }),
            Change::Delete => None,
        }
    }
}

/// What a statement has done, as its client was told.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// It found this under the key, and nobody else may change that before the commit.
    Hold(Key, Option<Row>),
    /// It has affected one row.
    Write(Key, Change, i64),
    Define(TableId, Definition),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Definition {
    Create,
    Drop,
    Truncate,
    DropChunk(TimeRange, SlotSet),
    AddColumn,
    DropColumn,
    AddSpace,
}

#[derive(Debug, Clone, Copy)]
pub enum Scope {
    All,
    Table(TableId),
    Key(Key),
}

impl Scope {
    fn has_table(self, id: TableId) -> bool {
        match self {
            Scope::All => tables::is_updated(id),
            Scope::Table(table) | Scope::Key(Key { table, .. }) => table == id,
        }
    }

    fn has_key(self, key: Key) -> bool {
        if let Scope::Key(only) = self { only == key } else { self.has_table(key.table) }
    }
}

/// What a client has read.
#[derive(Debug, Clone)]
pub struct Observation {
    snapshot: CommitSeq,
    catalog: CommitSeq,
    scope: Scope,
    /// What its transaction had done before.
    pub own: Vec<Step>,
    columns_counts: BTreeMap<TableId, usize>,
    rows: Rows,
}

impl Observation {
    pub fn new(catalog: &CatalogState, snapshot: CommitSeq, scope: Scope, mut rows: Rows) -> Observation {
        let tables = catalog.tables().filter(|table| scope.has_table(table.id));
        let columns_counts = tables.map(|table| (table.id, table.columns.len())).collect();
        rows.sort_unstable();
        Observation { snapshot, catalog: catalog.seq(), scope, own: Vec::new(), columns_counts, rows }
    }
}

#[derive(Debug)]
pub struct Commit {
    pub steps: Vec<Step>,
    /// `None`: its client does not know whether it has happened.
    pub acknowledged: Option<CommitSeq>,
}

#[derive(Debug, Default)]
pub struct Model {
    /// Without those that were refused.
    pub commits: BTreeMap<TxnId, Commit>,
    pub observations: Vec<Observation>,
    pub oids: BTreeSet<u32>,
    last_value: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    columns_counts: BTreeMap<TableId, usize>,
    rows: BTreeMap<Key, Row>,
}

impl Model {
    pub fn new_value(&mut self) -> i64 {
        self.last_value += 1;
        self.last_value
    }

    /// `sequences` has each transaction that a node was asked to commit. No other one with rows can have happened.
    pub fn check(&self, sequences: &BTreeMap<TxnId, CommitSeq>) {
        let mut commits = BTreeMap::new();
        for (txn, commit) in &self.commits {
            let Some(seq) = commit.acknowledged.or_else(|| sequences.get(txn).copied()) else { continue };
            assert!(commits.insert(seq, commit).is_none(), "two commits have the sequence {seq}");
        }
        let columns_counts = tables::UPDATED.map(|table| (table, tables::COLUMNS_COUNT)).into();
        let mut states = BTreeSet::from([State { columns_counts, rows: BTreeMap::new() }]);
        let mut observations = self.observations.iter().filter(|it| !is_ahead(it, &commits)).collect::<Vec<_>>();
        observations.sort_by_key(|observation| observation.snapshot);
        let mut commits = commits.into_iter().peekable();
        for observation in observations {
            while let Some((seq, commit)) = commits.next_if(|(seq, _)| *seq <= observation.snapshot) {
                let mut next = states.iter().filter_map(|state| state.after(&commit.steps)).collect::<BTreeSet<_>>();
                if commit.acknowledged.is_none() {
                    next.append(&mut states);
                }
                assert!(!next.is_empty(), "the commit {seq} cannot follow those before it: {commit:?} on {states:?}");
                states = next;
            }
            let (fitting, others) = states.into_iter().partition::<BTreeSet<_>, _>(|state| state.shows(observation));
            assert!(!fitting.is_empty(), "a read differs from the model: {observation:?}, but {others:?}");
            states = fitting;
        }
    }
}

/// DDL shows in the catalog a moment before its commit does in snapshots. Only after `TRUNCATE` must a statement wait for that.
fn is_ahead(observation: &Observation, commits: &BTreeMap<CommitSeq, &Commit>) -> bool {
    let later = commits.range(CommitSeq(observation.snapshot.0 + 1)..);
    later.take_while(|(seq, _)| **seq <= observation.catalog).flat_map(|(_, commit)| &commit.steps).any(|step| {
        matches!(step, Step::Define(table, how) if observation.scope.has_table(*table) && *how != Definition::Truncate)
    })
}

impl State {
    /// `None` if one of the steps is impossible.
    fn after(&self, steps: &[Step]) -> Option<State> {
        let mut next = self.clone();
        steps.iter().all(|step| next.take(step)).then_some(next)
    }

    fn take(&mut self, step: &Step) -> bool {
        match step {
            Step::Hold(key, row) => self.rows.get(key) == row.as_ref(),
            Step::Write(key, change, value) => {
                let old = self.rows.remove(key);
                self.rows.extend(change.successor(old, *value).map(|row| (*key, row)));
                self.columns_counts.contains_key(&key.table) && (old.is_some() || *change == Change::Upsert)
            }
            Step::Define(table, definition) => {
                let before = self.columns_counts.remove(table);
                let after = match definition {
                    Definition::Create => Some(tables::COLUMNS_COUNT),
                    Definition::Drop => None,
                    Definition::AddColumn => before.map(|count| count + 1),
                    Definition::DropColumn => before.map(|count| count - 1),
                    Definition::Truncate | Definition::DropChunk(..) | Definition::AddSpace => before,
                };
                self.columns_counts.extend(after.map(|count| (*table, count)));
                self.rows.retain(|key, _| {
                    key.table != *table
                        || match definition {
                            Definition::DropChunk(time, slots) => !key.is_in(*time, slots),
                            Definition::Drop | Definition::Truncate => false,
                            Definition::Create
                            | Definition::AddColumn
                            | Definition::DropColumn
                            | Definition::AddSpace => true,
                        }
                });
                before.is_none() == (*definition == Definition::Create)
            }
        }
    }

    fn shows(&self, observation: &Observation) -> bool {
        let Observation { scope, own, columns_counts, rows, .. } = observation;
        self.after(own).is_some_and(|state| {
            state.columns_counts.iter().filter(|(table, _)| scope.has_table(**table)).eq(columns_counts)
                && state.rows.into_iter().filter(|(key, _)| scope.has_key(*key)).eq(rows.iter().copied())
        })
    }
}
