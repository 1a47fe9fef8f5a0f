//! The net effect of many changes of one relation, which takes at most one `DELETE`, one `UPDATE` and one `COPY`.
//!
//! An updated row is deleted and copied anew. Only a row that keeps values which the stream has left out needs the `UPDATE`.

use super::super::target::Target;
use super::super::writes;
use super::decoding::{Change, Value};
use super::layout::Relation;
use crate::import::connection::{SqlError, server_error};
use crate::import::table::quoted;
use crate::import::write::add_copy_line;
use anyhow::{Context, ensure};
use proto::SqlState;
use std::collections::{BTreeMap, HashMap};
use tokio_postgres::Client;

type Key = Vec<String>;

#[derive(Default)]
pub struct Batch {
    /// Of rows that the target has.
    removed: Vec<Key>,
    /// In the order of the stream, which is usually that of time. A later change takes a row out.
    rows: Vec<Option<Row>>,
    /// The places of the first `indexed_count` rows. Inserts alone need none.
    places: HashMap<Key, usize>,
    indexed_count: usize,
}

struct Row {
    values: Vec<Value>,
    /// The row of the target that has the values which are `Unchanged`, if any are.
    origin: Option<Key>,
}

impl Batch {
    /// Returns `None` if the change does not identify its row. The batch is then useless.
    pub fn add(&mut self, change: Change, relation: &Relation) -> Option<()> {
        let mut row = match change {
            Change::Insert(values) => Row { values, origin: None },
            Change::Delete(old) => {
                let earlier = self.take(&old, relation)?;
                self.removed.extend(earlier.origin);
                return Some(());
            }
            Change::Update(old, mut values) => {
                let earlier = self.take(old.as_ref().unwrap_or(&values), relation)?;
                for known in [old.unwrap_or_default(), earlier.values] {
                    for (value, known) in values.iter_mut().zip(known) {
                        if *value == Value::Unchanged && known != Value::Null {
                            *value = known;
                        }
                    }
                }
                Row { values, origin: earlier.origin }
            }
        };
        if !row.values.contains(&Value::Unchanged) {
            self.removed.extend(row.origin.take());
        } else if row.origin.is_none() {
            return None;
        }
        self.rows.push(Some(row));
        Some(())
    }

    /// Takes out the row with the key of these values. One that only the target has comes without values.
    fn take(&mut self, values: &[Value], relation: &Relation) -> Option<Row> {
        let key_of = |values: &[Value]| -> Option<Key> {
            relation.key.iter().map(|at| values[*at].text().map(str::to_owned)).collect()
        };
        let key = key_of(values).filter(|key| !key.is_empty())?;
        while let Some(Some(row)) = self.rows.get(self.indexed_count) {
            self.places.insert(key_of(&row.values)?, self.indexed_count);
            self.indexed_count += 1;
        }
        match self.places.remove(&key) {
            Some(at) => self.rows[at].take(),
            None => Some(Row { values: Vec::new(), origin: Some(key) }),
        }
    }

    /// `types` are those of the target's columns, by their names.
    ///
    /// # Errors
    /// The server's, and 21000 unless each key finds one row. 42501 for an `UPDATE` that needs a sandbox.
    pub async fn write(
        self,
        target: &Target,
        relation: &Relation,
        types: &BTreeMap<String, String>,
    ) -> anyhow::Result<()> {
        let (client, table, columns) = (&target.client, &relation.slice.table, &relation.columns);
        let types = columns.iter().map(|column| types.get(&column.name)).collect::<Option<Vec<_>>>();
        let types = types.context("a partition has a column that its table lacks")?;
        let written = (0..columns.len()).filter(|at| !columns[*at].is_generated).collect::<Vec<_>>();
        let (updated, added): (Vec<_>, Vec<_>) = self.rows.iter().flatten().partition(|row| row.origin.is_some());
        if !self.removed.is_empty() {
            let keys = self.removed.iter().collect::<Vec<_>>();
            Arrays::default().join(client, &format!("DELETE FROM {table} AS t USING"), &keys, relation, &types).await?;
        }
        if !updated.is_empty() {
            ensure!(
                !writes::needs_sandbox(target, table),
                SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "an update in place could run another role's code")
            );
            let (mut arrays, mut assignments) = (Arrays::default(), Vec::new());
            for &at in &written {
                let value = arrays.add(updated.iter().map(|row| row.values[at].text()));
                let kept = arrays.add(updated.iter().map(|row| (row.values[at] == Value::Unchanged).then_some("")));
                let (name, ty) = (quoted(&columns[at].name), types[at]);
                assignments.push(format!("{name} = CASE WHEN {kept} IS NULL THEN {value}::{ty} ELSE t.{name} END"));
            }
            let start = format!("UPDATE {table} AS t SET {} FROM", assignments.join(", "));
            let keys = updated.iter().filter_map(|row| row.origin.as_ref()).collect::<Vec<_>>();
            arrays.join(client, &start, &keys, relation, &types).await?;
        }
        if !added.is_empty() {
            let mut text = Vec::new();
            for row in added {
                add_copy_line(&mut text, written.iter().map(|at| row.values[*at].text()));
            }
            let names = written.iter().map(|at| quoted(&columns[*at].name)).collect::<Vec<_>>();
            writes::insert(target, table, &names, text.into()).await?;
        }
        Ok(())
    }
}

/// The parameters of a statement, which it reads as the columns of one relation.
#[derive(Default)]
struct Arrays<'a> {
    names: Vec<String>,
    values: Vec<Vec<Option<&'a str>>>,
}

impl<'a> Arrays<'a> {
    /// Returns the column in SQL.
    fn add(&mut self, values: impl Iterator<Item = Option<&'a str>>) -> String {
        let name = format!("seriatim_{}", self.names.len());
        self.names.push(name.clone());
        self.values.push(values.collect());
        format!("f.{name}")
    }

    /// Completes a statement that changes the rows with these keys, and runs it.
    async fn join(
        mut self,
        client: &Client,
        start: &str,
        keys: &[&'a Key],
        relation: &Relation,
        types: &[&String],
    ) -> anyhow::Result<()> {
        let mut condition = format!("({})", relation.slice.condition);
        for (place, &at) in relation.key.iter().enumerate() {
            let value = self.add(keys.iter().map(|&key| Some(key[place].as_str())));
            condition += &format!(" AND t.{} = {value}::{}", quoted(&relation.columns[at].name), types[at]);
        }
        let arrays = (1..=self.names.len()).map(|n| format!("${n}::text[]")).collect::<Vec<_>>().join(", ");
        let statement =
            format!("{start} pg_catalog.unnest({arrays}) AS f ({}) WHERE {condition}", self.names.join(", "));
        let count = client.execute_raw(statement.as_str(), self.values).await.map_err(|error| server_error(&error))?;
        ensure!(
            count == keys.len() as u64,
            SqlError::new(SqlState::CARDINALITY_VIOLATION, format!("{} keys have found {count} rows", keys.len()))
        );
        Ok(())
    }
}
