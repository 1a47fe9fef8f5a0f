//! The row versions that a window has added and removed, as records whose keys sort a row's old version just before its new one.
//!
//! ```text
//! key:    commit u64 | table u32 | the row's key, or all its published columns | kind u8
//! value:  actions u8 | length u32 | the columns of other unique constraints | length u32 | the old tuple | the new tuple
//! ```
//! Numbers are big-endian, and columns are in Arrow's row format.

use crate::plugin::{Action, Column, Plugin, Relation};
use crate::records::Records;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use arrow::row::{RowConverter, Rows, SortField};
use bytes::{Buf, BufMut};
use catalog::{PublishedRows, PublishedTable, Reading};
use definitions::{ColumnDef, ReplicaIdentity};
use gateway::Window;
use proto::{ColumnId, CommitSeq, Error, Result};
use std::collections::BTreeMap;
use tree::Stored;

const ALL_ACTIONS: u8 = Action::Insert as u8 | Action::Update as u8 | Action::Delete as u8;

/// What a commit has done with a version. The versions of one row sort in this order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Removed = 0,
    Added = 1,
    /// The commit has added it and removed it again.
    Transient = 2,
}

/// How one table is read and sent.
pub struct Layout {
    pub relation: Relation,
    /// The row filters of all actions, each once.
    pub filters: Vec<Stored>,
    /// The actions that are published, each with the filter that a row must pass. An action may have several entries.
    actions: Vec<(Action, Option<usize>)>,
    /// Whether `order` identifies a row.
    has_key: bool,
    order: Vec<usize>,
    /// An update of these columns may collide with another row at a subscriber.
    unique: Vec<usize>,
    readings: BTreeMap<CommitSeq, Reading>,
    /// The commit that has changed the table's definition. Its transient versions may violate the new one, and are left out.
    /// They stem from updates, because such a commit is refused if it inserts and deletes rows of a published table.
    altered_by: Option<CommitSeq>,
}

impl Layout {
    pub fn new(published: &PublishedTable, window: &Window, plugin: &Plugin) -> Layout {
        let table = &published.table;
        let positions = |ids: &[ColumnId]| ids.iter().map(|id| table.position(*id)).collect::<Option<Vec<_>>>();
        let sent = positions(&published.columns).expect("a publication has only columns of its table");
        let key = published.pairing_key().and_then(|key| positions(&key));
        let versions = [table, window.former.table_by_id(table.id).unwrap_or(table)];
        let is_unique = |id: ColumnId| {
            versions.iter().any(|def| def.keys.iter().any(|it| it.reads(id)) || def.exclusions().any(|it| it.reads(id)))
        };
        let is_other = |at: &usize| key.as_ref().is_some_and(|key| !key.contains(at));
        let unique = (0..table.columns.len()).filter(|at| is_other(at) && is_unique(table.columns[*at].id)).collect();

        let is_identity =
            |def: &ColumnDef| published.identity == ReplicaIdentity::Full || published.key.contains(&def.id);
        let column = |at: &usize| {
            let def = table.columns[*at].clone();
            Column { position: *at, is_identity: is_identity(&def), def, label: String::new() }
        };
        let relation = plugin.relation(published, sent.iter().map(column).collect(), &window.catalog);
        let (has_key, order) = (key.is_some(), key.unwrap_or(sent));
        let readings = window.readings.range((table.id, CommitSeq::ZERO)..=(table.id, CommitSeq::MAX));
        let readings = readings.map(|((_, commit), reading)| (*commit, *reading)).collect();
        // Such a commit begins its window.
        let altered_by = (versions[0] != versions[1]).then_some(CommitSeq(window.after.0 + 1));
        let (filters, actions) = (Vec::new(), Vec::new());
        let mut layout = Layout { relation, filters, actions, has_key, order, unique, readings, altered_by };
        layout.publish(Action::Insert, &published.insert);
        layout.publish(Action::Update, &published.update);
        layout.publish(Action::Delete, &published.delete);
        layout
    }

    /// Whether versions of this commit that have the same key belong to one row.
    pub fn pairs(&self, commit: CommitSeq) -> bool {
        self.has_key && self.readings.get(&commit) != Some(&Reading::NoUpdates)
    }

    fn publish(&mut self, action: Action, rows: &PublishedRows) {
        match rows {
            PublishedRows::None => {}
            PublishedRows::All => self.actions.push((action, None)),
            PublishedRows::Matching(filters) => {
                for filter in filters {
                    if !self.filters.contains(filter) {
                        self.filters.push(filter.clone());
                    }
                    self.actions.push((action, self.filters.iter().position(|known| known == filter)));
                }
            }
        }
    }

    /// Adds a batch of [`Tables::versions`](crate::Tables::versions). Returns whether it has removed or transient versions.
    pub fn add(&self, table: usize, batch: &RecordBatch, plugin: &Plugin, records: &mut Records) -> Result<bool> {
        let further = &batch.columns()[batch.num_columns() - self.filters.len() - 2..];
        let (commits, are_added) = (further[0].as_primitive::<Int64Type>(), further[1].as_boolean());
        let filters = further[2..].iter().map(|column| column.as_boolean()).collect::<Vec<_>>();
        let (order, unique) = (comparable(batch, &self.order)?, comparable(batch, &self.unique)?);
        let (tuples, mut key, mut value) = (plugin.tuples(&self.relation, batch)?, Vec::new(), Vec::new());
        let mut old = Vec::new();
        for row in 0..batch.num_rows() {
            let commit = CommitSeq(commits.value(row) as u64);
            let kind = match are_added.is_valid(row).then(|| are_added.value(row)) {
                Some(false) => Kind::Removed,
                Some(true) => Kind::Added,
                None if self.altered_by == Some(commit) => continue,
                None => Kind::Transient,
            };
            let passes = |filter: usize| filters[filter].is_valid(row) && filters[filter].value(row);
            let actions = self.actions.iter().filter(|(_, filter)| filter.is_none_or(passes));
            let mut actions = actions.fold(0, |all, (action, _)| all | *action as u8);
            if self.readings.get(&commit) == Some(&Reading::AllUpdates) {
                actions = if actions & Action::Update as u8 == 0 { 0 } else { ALL_ACTIONS };
            }
            key.clear();
            key.put_u64(commit.0);
            key.put_u32(table as u32);
            key.put_slice(bytes_at(order.as_ref(), row));
            key.put_u8(kind as u8);
            value.clear();
            value.put_u8(actions);
            let unique = bytes_at(unique.as_ref(), row);
            value.put_u32(unique.len() as u32);
            value.put_slice(unique);
            old.clear();
            if actions != 0 && kind != Kind::Added {
                tuples.write(row, true, &mut old)?;
            }
            value.put_u32(old.len() as u32);
            value.put_slice(&old);
            if actions != 0 && kind != Kind::Removed {
                tuples.write(row, false, &mut value)?;
            }
            records.push(&key, &value)?;
        }
        Ok(are_added.true_count() < are_added.len())
    }
}

/// `None` without any column.
fn comparable(batch: &RecordBatch, positions: &[usize]) -> Result<Option<Rows>> {
    let columns = positions.iter().map(|at| batch.column(*at).clone()).collect::<Vec<_>>();
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
    let rows = (!columns.is_empty()).then(|| RowConverter::new(fields)?.convert_columns(&columns));
    rows.transpose().map_err(|error| Error::internal(error.to_string()))
}

fn bytes_at(rows: Option<&Rows>, row: usize) -> &[u8] {
    rows.map(|rows| rows.row(row).data()).unwrap_or_default()
}

/// A record in its parts.
pub struct Version<'a> {
    pub commit: CommitSeq,
    /// Its place among the window's layouts.
    pub table: usize,
    /// The commit, the table and the row's key together.
    pub row: &'a [u8],
    pub kind: Kind,
    actions: u8,
    pub unique: &'a [u8],
    /// It is empty for an added version.
    pub old: &'a [u8],
    /// It is empty for a removed version.
    pub new: &'a [u8],
}

impl<'a> Version<'a> {
    pub fn of(mut key: &'a [u8], mut value: &'a [u8]) -> Version<'a> {
        let row = &key[..key.len() - 1];
        let kind = [Kind::Removed, Kind::Added, Kind::Transient][usize::from(key[key.len() - 1])];
        let (commit, table) = (CommitSeq(key.get_u64()), key.get_u32() as usize);
        let (actions, length) = (value.get_u8(), value.get_u32() as usize);
        let (unique, mut tuples) = value.split_at(length);
        let length = tuples.get_u32() as usize;
        let (old, new) = tuples.split_at(length);
        Version { commit, table, row, kind, actions, unique, old, new }
    }

    pub fn is_published_for(&self, action: Action) -> bool {
        self.actions & action as u8 != 0
    }
}
