//! What a follower records in `seriatim_imports`, so that the next one can continue.

use super::super::digest::Digest;
use super::super::target::Target;
use super::layout::Slice;
use crate::import::connection::{Connection, server_error};
use proto::{TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The outdated buckets of an aggregate are widened to so many ranges, each of which takes a few statements to fill.
const OUTDATED_RANGES_MAX: usize = 8;

/// It is stored as JSON, and may have a number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entry {
    /// Has the number in the slot's name. It is recorded before the slot is created.
    Slot,
    /// Has the position in the source's WAL up to which all commits are applied.
    Position,
    /// The same for a data node. It is recorded without a number before that node's slot is created.
    NodePosition(String),
    /// The rows are complete, and foreign keys and triggers may exist.
    Finished,
    /// All rows of this table have come from a follower, which may therefore remove them.
    Table(String),
    /// Has the version that was copied. Without a number the slice is stale: the target may have any rows there.
    Slice(Slice),
    /// Has a digest of the statements of a step that was applied.
    Step { relation: Option<String>, what: String },
    /// Has the sum of the digest that both sides had in this range of the column. A table's proofs do not overlap.
    Proof { table: String, range: TimeRange, column: Option<String>, rows_count: u64 },
    /// Has the position of the target's commits at the last audit.
    Audit,
    /// A follower has created this continuous aggregate, and may drop it. Has a digest of its definition.
    Aggregate { name: String, input: String },
    /// The buckets of these times must be filled again.
    Outdated { aggregate: String, range: TimeRange },
    /// Has a digest of what the source had stored for a period, or of how it had stored a chunk.
    Mark { aggregate: String, range: TimeRange, is_chunk: bool },
}

impl Entry {
    pub fn table(&self) -> Option<&String> {
        match self {
            Entry::Table(table) | Entry::Slice(Slice { table, .. }) | Entry::Proof { table, .. } => Some(table),
            Entry::Step { relation, .. } => relation.as_ref(),
            _ => None,
        }
    }

    pub fn aggregate(&self) -> Option<&String> {
        match self {
            Entry::Aggregate { name, .. } => Some(name),
            Entry::Outdated { aggregate, .. } | Entry::Mark { aggregate, .. } => Some(aggregate),
            _ => None,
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

    /// In the order of their ranges.
    pub fn proofs<'a>(&'a self, table: &'a str) -> impl Iterator<Item = (TimeRange, Digest)> {
        let range = TimeRange::new(i64::MIN, i64::MIN + 1).unwrap_or(TimeRange::ALL);
        let first = Entry::Proof { table: table.to_owned(), range, column: None, rows_count: 0 };
        self.entries.range(first..).map_while(move |(entry, sum)| match entry {
            Entry::Proof { table: own, range, rows_count, .. } if own == table => {
                Some((*range, Digest { rows_count: *rows_count, sum: sum.unwrap_or_default() }))
            }
            _ => None,
        })
    }

    pub fn forget_proofs(&mut self, table: &str, changed: &TimeRanges) {
        let is_changed = |range: TimeRange| changed.has_any_of(range.start(), range.end() - 1);
        if self.proofs(table).any(|(range, _)| is_changed(range)) {
            self.remove(
                |entry| matches!(entry, Entry::Proof { table: own, range, .. } if own == table && is_changed(*range)),
            );
        }
    }

    /// The name of each that a follower has created, with the digest of its definition.
    pub fn aggregates(&self) -> Vec<(String, Option<u64>)> {
        self.inputs().map(|(name, _, digest)| (name.clone(), digest)).collect()
    }

    /// The names of those that read this table or aggregate.
    pub fn aggregates_of(&self, relation: &str) -> Vec<String> {
        self.inputs().filter(|(_, input, _)| *input == relation).map(|(name, ..)| name.clone()).collect()
    }

    fn inputs(&self) -> impl Iterator<Item = (&String, &String, Option<u64>)> {
        let first = Entry::Aggregate { name: String::new(), input: String::new() };
        self.entries.range(first..).map_while(|(entry, digest)| match entry {
            Entry::Aggregate { name, input } => Some((name, input, *digest)),
            _ => None,
        })
    }

    pub fn outdated(&self, name: &str) -> TimeRanges {
        let ranges = self.entries().filter_map(|entry| match entry {
            Entry::Outdated { aggregate, range } if aggregate == name => Some(*range),
            _ => None,
        });
        ranges.collect()
    }

    pub fn set_outdated(&mut self, name: &str, times: &TimeRanges) {
        self.remove(|entry| matches!(entry, Entry::Outdated { aggregate, .. } if aggregate == name));
        for range in times.coarsened(OUTDATED_RANGES_MAX).iter() {
            self.set(Entry::Outdated { aggregate: name.to_owned(), range }, None);
        }
    }

    pub fn outdate_aggregates_of(&mut self, relation: &str, times: &TimeRanges) {
        for name in self.aggregates_of(relation) {
            self.set_outdated(&name, &self.outdated(&name).union(times));
        }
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
