//! The SQL that lists and reverts commits. It compares rows by their text, because some types have no equality, and that of others
//! hides a change. The changes' columns are renamed by their ids, because a table may have a `_time` of its own.

use definitions::{ColumnDef, ColumnSource, ForeignKeyDef, TableDef};
use proto::{ColumnId, Lsn};
use std::collections::BTreeSet;
use syntax::literal;
use types::quote_ident;

const COUNTS: &str =
    "pg_catalog.count(*) FILTER (WHERE _change = 'insert'), pg_catalog.count(*) FILTER (WHERE _change = 'delete')";

/// What one commit has done to one table.
pub struct Commit<'a> {
    table: &'a TableDef,
    position: Lsn,
    /// The columns that identify a row. Without a key, only all of them do, and several rows may be alike.
    key: Vec<&'a ColumnDef>,
}

pub fn commits(table: &TableDef, since: &str) -> String {
    format!("SELECT _lsn, pg_catalog.min(_time), {COUNTS} FROM {} GROUP BY 1 ORDER BY 1 DESC", changes(table, since))
}

pub fn name_of(table: &TableDef) -> String {
    format!("{}.{}", quote_ident(&table.schema), quote_ident(&table.name))
}

impl<'a> Commit<'a> {
    pub fn new(table: &'a TableDef, position: Lsn) -> Commit<'a> {
        let is_required = |id: &ColumnId| table.column_by_id(*id).is_some_and(|column| !column.nullable);
        let mut keys = table.primary_key().into_iter().chain(table.valid_keys());
        let key = keys.find(|key| key.computed.is_none() && key.columns.iter().all(is_required));
        // No UPDATE can give such an identity column its old value.
        let identifies = |column: &&ColumnDef| {
            key.is_none_or(|key| key.columns.contains(&column.id))
                || column.source == ColumnSource::Identity { always: true }
        };
        Commit { table, position, key: table.columns.iter().filter(identifies).collect() }
    }

    /// Gives the numbers of added and of removed rows.
    pub fn counts(&self) -> String {
        format!("SELECT {COUNTS} FROM {} WHERE _lsn = '{}'", self.changes(), self.position)
    }

    /// Gives the last of the later commits that have changed one of its rows, and that row's key. The `undone` ones count only as
    /// far as their changes do not cancel out. A commit that has written a row again with the same values has not changed it.
    pub fn conflict(&self, undone: &BTreeSet<Lsn>) -> String {
        let (key, row, changes, position) =
            (self.key_of(changed), image(&self.table.columns, changed), self.changes(), self.position);
        let undone: String = undone.iter().map(|later| format!(", '{later}'")).collect();
        format!(
            "SELECT pg_catalog.max(_lsn)::text, key FROM (
                SELECT key, image, _lsn, pg_catalog.sum(CASE _change WHEN 'insert' THEN 1 ELSE -1 END) AS surplus
                FROM (SELECT {key} AS key, {row} AS image, _lsn, _change FROM {changes}) later
                WHERE _lsn > '{position}' AND key IN (SELECT {key} FROM {changes} WHERE _lsn = '{position}')
                GROUP BY key, image, _lsn) commits
             WHERE surplus <> 0 GROUP BY key, image
             HAVING pg_catalog.sum(surplus) <> 0 OR pg_catalog.bool_or(_lsn NOT IN ('{position}'{undone}))
             ORDER BY pg_catalog.max(_lsn) DESC LIMIT 1"
        )
    }

    /// Gives a row if it has removed values to which this foreign key could refer.
    pub fn lost_key(&self, key: &ForeignKeyDef) -> String {
        let referenced = key.referenced.iter().filter_map(|id| self.table.column_by_id(*id));
        format!("SELECT 1 FROM ({}) c LIMIT 1", self.unpaired("delete", &image(referenced, changed)))
    }

    /// Gives a row if `other` refers to values that only the added rows have. References among those rows go away with them.
    pub fn reference(&self, other: &TableDef, key: &ForeignKeyDef) -> String {
        let referenced = || key.referenced.iter().filter_map(|id| self.table.column_by_id(*id));
        let pairs = key.columns.iter().filter_map(|id| other.column_by_id(*id)).zip(referenced());
        let equalities = pairs.map(|(from, to)| format!("{} OPERATOR(pg_catalog.=) {}", stored(from), changed(to)));
        let is_older = (other.id == self.table.id).then(|| {
            format!("{} NOT IN (SELECT {} FROM ({}) c)", self.key_of(stored), self.key_of(changed), self.rows("insert"))
        });
        format!(
            "SELECT 1 FROM {} t JOIN ({}) c ON {} WHERE {} LIMIT 1",
            name_of(other),
            self.unpaired("insert", &image(referenced().chain(self.key.iter().copied()), changed)),
            equalities.collect::<Vec<_>>().join(" AND "),
            is_older.as_deref().unwrap_or("true")
        )
    }

    /// Deletes the rows that it has inserted, and no older ones that are like them.
    pub fn delete(&self) -> String {
        let (name, added, times) = (name_of(self.table), self.unpaired("insert", &self.key_of(changed)), self.times());
        format!(
            "DELETE FROM {name} t WHERE {times} AND t.ctid IN (SELECT address FROM (
                SELECT t.ctid AS address, c.copies, pg_catalog.row_number() OVER (PARTITION BY c.key) AS number
                FROM {name} t JOIN (SELECT key, pg_catalog.count(*) AS copies FROM ({added}) c GROUP BY key) c ON {} = c.key
                WHERE {times}) alike WHERE number <= copies)",
            self.key_of(stored)
        )
    }

    /// Gives the rows that it has updated their old values. `None` if any change of a value makes another row.
    pub fn update(&self) -> Option<String> {
        let others = self.written().filter(|column| !self.key.contains(column));
        let values = listed(others, |column| format!("{} = {}", quote_ident(&column.name), changed(column)));
        let (name, removed, key) = (name_of(self.table), self.rows("delete"), self.key_of(stored));
        (!values.is_empty()).then(|| {
            format!(
                "UPDATE {name} t SET {values} FROM ({removed}) c WHERE {} AND {key} = {}",
                self.times(),
                self.key_of(changed)
            )
        })
    }

    /// Inserts the rows that it has deleted.
    pub fn insert(&self) -> String {
        format!(
            "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM ({}) c",
            name_of(self.table),
            listed(self.written(), |column| quote_ident(&column.name).to_string()),
            listed(self.written(), changed),
            self.unpaired("delete", &self.key_of(changed))
        )
    }

    /// Its changes of one kind, less one for each opposite change with the same `key`.
    fn unpaired(&self, kind: &str, key: &str) -> String {
        format!(
            "SELECT * FROM (
                SELECT *, pg_catalog.row_number() OVER (PARTITION BY key ORDER BY _change <> '{kind}') AS number,
                    pg_catalog.sum(CASE _change WHEN '{kind}' THEN 1 ELSE -1 END) OVER (PARTITION BY key) AS surplus
                FROM (SELECT *, {key} AS key FROM {} WHERE _lsn = '{}') c) c WHERE number <= surplus",
            self.changes(),
            self.position
        )
    }

    /// A condition that spares the parts of a hypertable to which it has added nothing.
    fn times(&self) -> String {
        let Some((_, time)) = self.table.time_column() else { return "true".to_owned() };
        let end =
            |order| format!("(SELECT {} FROM ({}) c ORDER BY 1 {order} LIMIT 1)", changed(time), self.rows("insert"));
        format!("{} BETWEEN {} AND {}", stored(time), end("ASC"), end("DESC"))
    }

    fn rows(&self, kind: &str) -> String {
        format!("SELECT * FROM {} WHERE _lsn = '{}' AND _change = '{kind}'", self.changes(), self.position)
    }

    fn changes(&self) -> String {
        changes(self.table, &self.position.to_string())
    }

    fn key_of(&self, name: fn(&ColumnDef) -> String) -> String {
        image(self.key.iter().copied(), name)
    }

    fn written(&self) -> impl Iterator<Item = &ColumnDef> {
        self.table.columns.iter().filter(|column| !matches!(column.source, ColumnSource::Computed(_)))
    }
}

fn changes(table: &TableDef, since: &str) -> String {
    let columns: String = table.columns.iter().map(|column| format!("c{}, ", column.id.0)).collect();
    format!("{} FOR SYSTEM_TIME CHANGES SINCE {} AS c ({columns}_lsn)", name_of(table), literal(since))
}

fn changed(column: &ColumnDef) -> String {
    format!("c.c{}", column.id.0)
}

fn stored(column: &ColumnDef) -> String {
    format!("t.{}", quote_ident(&column.name))
}

fn image<'a>(columns: impl IntoIterator<Item = &'a ColumnDef>, name: fn(&ColumnDef) -> String) -> String {
    format!("ROW({})::pg_catalog.text", listed(columns, name))
}

fn listed<'a>(columns: impl IntoIterator<Item = &'a ColumnDef>, item: fn(&ColumnDef) -> String) -> String {
    columns.into_iter().map(item).collect::<Vec<_>>().join(", ")
}
