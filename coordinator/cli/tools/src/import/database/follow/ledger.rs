//! What a follower records in `seriatim_imports`, so that the next one can continue.

use super::super::target::Target;
use super::layout::Slice;
use crate::import::connection::{Connection, server_error};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// It is stored as JSON, and may have a number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entry {
    /// Has the number in the slot's name. It is recorded before the slot is created.
    Slot,
    /// Has the position in the source's WAL up to which all commits are applied.
    Position,
    /// The rows are complete, and foreign keys and triggers may exist.
    Finished,
    /// All rows of this table have come from a follower, which may therefore remove them.
    Table(String),
    /// Has the version that was copied. Without a number the slice is stale: the target may have any rows there.
    Slice(Slice),
    /// Has a digest of the statements of a step that was applied.
    Step { relation: Option<String>, what: String },
}

impl Entry {
    pub fn table(&self) -> Option<&String> {
        match self {
            Entry::Table(table) | Entry::Slice(Slice { table, .. }) => Some(table),
            Entry::Step { relation, .. } => relation.as_ref(),
            Entry::Slot | Entry::Position | Entry::Finished => None,
        }
    }
}

pub struct Ledger {
    entries: BTreeMap<Entry, Option<u64>>,
    unsaved: BTreeSet<Entry>,
}

impl Ledger {
    pub async fn read(target: &Target) -> anyhow::Result<Ledger> {
        let query = format!("SELECT target, rows FROM {} WHERE contents = $1", target.notes.name);
        let mut entries = BTreeMap::new();
        for row in target.client.query(&query, &[&contents(target)]).await.map_err(|error| server_error(&error))? {
            let entry = serde_json::from_str::<Entry>(row.get(0))?;
            entries.insert(entry, row.get::<_, Option<i64>>(1).map(i64::cast_unsigned));
        }
        Ok(Ledger { entries, unsaved: BTreeSet::new() })
    }

    pub fn has(&self, entry: &Entry) -> bool {
        self.entries.contains_key(entry)
    }

    pub fn number(&self, entry: &Entry) -> Option<u64> {
        *self.entries.get(entry)?
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.keys()
    }

    pub fn slices(&self) -> impl Iterator<Item = (&Slice, Option<u64>)> {
        self.entries.iter().filter_map(|(entry, version)| match entry {
            Entry::Slice(slice) => Some((slice, *version)),
            _ => None,
        })
    }

    pub fn set(&mut self, entry: Entry, number: Option<u64>) {
        if self.entries.insert(entry.clone(), number) != Some(number) {
            self.unsaved.insert(entry);
        }
    }

    /// The test gets each slice that is not stale yet, with its version.
    pub fn mark_stale(&mut self, test: impl Fn(&Slice, u64) -> bool) {
        for (entry, version) in &mut self.entries {
            if let Entry::Slice(slice) = entry
                && version.take_if(|version| test(slice, *version)).is_some()
            {
                self.unsaved.insert(entry.clone());
            }
        }
    }

    pub fn remove(&mut self, test: impl Fn(&Entry) -> bool) {
        self.unsaved.extend(self.entries.extract_if(.., |entry, _| test(entry)).map(|(entry, _)| entry));
    }

    /// Stores what has changed, in a transaction of its own.
    pub async fn save(&mut self, target: &Target) -> anyhow::Result<()> {
        if self.unsaved.is_empty() {
            return Ok(());
        }
        (&target.client).run("BEGIN").await?;
        self.commit(target).await
    }

    /// Stores what has changed in the caller's transaction, and commits that.
    pub async fn commit(&mut self, target: &Target) -> anyhow::Result<()> {
        let (mut changed, mut kept, mut numbers) = (Vec::new(), Vec::new(), Vec::new());
        for entry in &self.unsaved {
            let text = serde_json::to_string(entry)?;
            if let Some(number) = self.entries.get(entry) {
                kept.push(text.clone());
                numbers.push(number.map(u64::cast_signed));
            }
            changed.push(text);
        }
        let (name, contents) = (&target.notes.name, contents(target));
        let delete = format!("DELETE FROM {name} WHERE contents = $1 AND target = ANY ($2::text[])");
        let insert = format!(
            "INSERT INTO {name} (contents, target, part, rows) \
             SELECT $1::text, entry, 0, n FROM pg_catalog.unnest($2::text[], $3::bigint[]) AS f (entry, n)"
        );
        let stored = async {
            target.client.execute(&delete, &[&contents, &changed]).await?;
            target.client.execute(&insert, &[&contents, &kept, &numbers]).await?;
            target.client.batch_execute("COMMIT").await
        };
        stored.await.map_err(|error| server_error(&error))?;
        self.unsaved.clear();
        Ok(())
    }
}

fn contents(target: &Target) -> String {
    format!("changes of {}", target.source)
}
