//! The row versions that a window has added and removed, as records whose keys sort a row's old version just before its new one.
//!
//! ```text
//! key:    commit u64 | table u32 | the row's key, or all its published columns | is added u8
//! value:  actions u8 | length u32 | the columns of other unique constraints | the plugin's tuple
//! ```
//! Numbers are big-endian, and columns are in Arrow's row format.

use crate::plugin::{Action, Column, Plugin, Relation};
use crate::records::Records;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use arrow::row::{RowConverter, Rows, SortField};
use bytes::{Buf, BufMut};
use catalog::{PublishedRows, PublishedTable};
use definitions::{ColumnDef, ReplicaIdentity};
use gateway::Window;
use proto::{ColumnId, CommitSeq, Error, Result};
use tree::Stored;

/// How one table is read and sent.
pub struct Layout {
    pub relation: Relation,
    /// The row filters of all actions, each once.
    pub filters: Vec<Stored>,
    /// The actions that are published, each with the filter that a row must pass. An action may have several entries.
    actions: Vec<(Action, Option<usize>)>,
    /// Whether `order` identifies a row.
    pub has_key: bool,
    order: Vec<usize>,
    /// An update of these columns may collide with another row at a subscriber.
    unique: Vec<usize>,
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
        let mut layout = Layout { relation, filters: Vec::new(), actions: Vec::new(), has_key, order, unique };
        layout.publish(Action::Insert, &published.insert);
        layout.publish(Action::Update, &published.update);
        layout.publish(Action::Delete, &published.delete);
        layout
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

    /// Adds a batch of [`Tables::versions`](crate::Tables::versions). Returns whether it has removed versions.
    pub fn add(&self, table: usize, batch: &RecordBatch, plugin: &Plugin, records: &mut Records) -> Result<bool> {
        let further = &batch.columns()[batch.num_columns() - self.filters.len() - 2..];
        let (commits, are_added) = (further[0].as_primitive::<Int64Type>(), further[1].as_boolean());
        let filters = further[2..].iter().map(|column| column.as_boolean()).collect::<Vec<_>>();
        let (order, unique) = (comparable(batch, &self.order)?, comparable(batch, &self.unique)?);
        let (tuples, mut key, mut value) = (plugin.tuples(&self.relation, batch)?, Vec::new(), Vec::new());
        for row in 0..batch.num_rows() {
            let passes = |filter: usize| filters[filter].is_valid(row) && filters[filter].value(row);
            let actions = self.actions.iter().filter(|(_, filter)| filter.is_none_or(passes));
            let actions = actions.fold(0, |all, (action, _)| all | *action as u8);
            key.clear();
            key.put_i64(commits.value(row));
            key.put_u32(table as u32);
            key.put_slice(bytes_at(order.as_ref(), row));
            key.put_u8(are_added.value(row).into());
            value.clear();
            value.put_u8(actions);
            let unique = bytes_at(unique.as_ref(), row);
            value.put_u32(unique.len() as u32);
            value.put_slice(unique);
            if actions != 0 {
                tuples.write(row, !are_added.value(row), &mut value)?;
            }
            records.push(&key, &value)?;
        }
        Ok(are_added.false_count() > 0)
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
    pub is_added: bool,
    actions: u8,
    pub unique: &'a [u8],
    pub tuple: &'a [u8],
}

impl<'a> Version<'a> {
    pub fn of(mut key: &'a [u8], mut value: &'a [u8]) -> Version<'a> {
        let (row, is_added) = (&key[..key.len() - 1], key[key.len() - 1] == 1);
        let (commit, table) = (CommitSeq(key.get_u64()), key.get_u32() as usize);
        let (actions, length) = (value.get_u8(), value.get_u32() as usize);
        let (unique, tuple) = value.split_at(length);
        Version { commit, table, row, is_added, actions, unique, tuple }
    }

    pub fn is_published_for(&self, action: Action) -> bool {
        self.actions & action as u8 != 0
    }
}
