//! Locks on the keys that foreign keys refer to. Transactions that refer to a key exclude those that remove it, and neither kind
//! excludes its own. The locks are in the leader's table, under a hash of the key, until the transaction ends.
//!
//! Whoever has too many keys locks all keys of the table instead. That needs two more locks for each table:
//!
//! | | `BULK_REFERENCES` | `BULK_REMOVALS` | each key |
//! |---|---|---|---|
//! | refers to a few keys | | shared | shared |
//! | refers to many | shared | | |
//! | removes a few | excludes sharers | | excludes sharers |
//! | removes many | excludes sharers | excludes sharers | |
//! | locks rows `FOR UPDATE` | | | exclusive |
//!
//! `FOR UPDATE` never locks all keys, because two workers that each lock a batch of rows and then refer to them would deadlock.

use super::state::Transaction;
use arrow::array::RecordBatch;
use arrow::util::display::array_value_to_string;
use cluster::leader::Notice;
use cluster::locks::{Mode, Object, Term, Wanted};
use proto::{Result, TableId, boxed};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Each key costs a message to the leader.
const STATEMENT_KEYS_MAX: usize = 32;
/// Each key takes room in the leader's table.
const HELD_MAX: usize = 1024;
/// `FOR UPDATE` leaves room for the keys that the transaction goes on to refer to.
const FOR_UPDATE_MAX: usize = HELD_MAX / 4;

/// The text of a key begins with a digit, so it is none of these.
const BULK_REFERENCES: &str = "references";
const BULK_REMOVALS: &str = "removals";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    Refer,
    Remove,
}

impl Transaction {
    /// Locks keys of the `referenced` table, which are the first `width` columns of `keys`, or all of its keys. Equal values must
    /// have equal texts. Returns whether it has taken a new lock; the mirror then shows what its previous holders have committed.
    ///
    /// # Errors
    /// 40P01 for a deadlock, 55P03 when a wait exceeds the limit.
    #[boxed]
    pub async fn lock_referenced(
        &mut self,
        referenced: TableId,
        (keys, width): (Option<&[RecordBatch]>, usize),
        usage: KeyUse,
        limit: Option<Duration>,
    ) -> Result<bool> {
        let (references, removals) = (hash(referenced, BULK_REFERENCES), hash(referenced, BULK_REMOVALS));
        let (mode, for_few, for_many) = match usage {
            KeyUse::Refer => (Mode::Share, removals, references),
            KeyUse::Remove => (Mode::RowExclusive, references, removals),
        };
        let held = &self.own_keys.locked;
        if held.contains(&(for_many, mode)) {
            return Ok(false);
        }
        let keys = keys.filter(|keys| keys.iter().map(RecordBatch::num_rows).sum::<usize>() <= STATEMENT_KEYS_MAX);
        let keys = keys.filter(|_| held.len() < HELD_MAX).and_then(|keys| hashes(referenced, keys, width));
        let mut names = match (keys, usage) {
            (Some(keys), _) => [for_few].into_iter().chain(keys).collect::<Vec<_>>(),
            (None, KeyUse::Refer) => vec![for_many],
            (None, KeyUse::Remove) => vec![for_few, for_many],
        };
        names.retain(|name| !held.contains(&(*name, mode)));
        if names.is_empty() {
            return Ok(false);
        }
        let (owner, term) = (self.owner, Term::Transaction(self.id.number));
        let wanted = names.iter().map(|name| Wanted { owner, object: Object::Row(*name), mode, term });
        // DDL on the referenced table waits for those who refer to it.
        let is_first = usage == KeyUse::Refer && !held.contains(&(for_few, mode));
        let table = is_first.then_some(Wanted { owner, object: Object::Table(referenced), mode: Mode::RowShare, term });
        let (wanted, locks) = (table.into_iter().chain(wanted).collect::<Vec<_>>(), Arc::clone(&self.cluster.locks));
        locks.acquire_all(&wanted, limit).await?;
        self.own_keys.locked.extend(names.into_iter().map(|name| (name, mode)));
        Ok(true)
    }

    /// Locks the `keys` of rows that it has locked `FOR UPDATE`, as far as there is room. If one of them is not free, it takes none,
    /// and returns the lock to wait for.
    ///
    /// # Errors
    /// 53200 when there are too many locks.
    #[boxed]
    pub async fn try_lock_keys(&mut self, referenced: TableId, keys: &RecordBatch) -> Result<Option<Wanted>> {
        let (owner, term, mode) = (self.owner, Term::Transaction(self.id.number), Mode::Exclusive);
        let keys = keys.slice(0, keys.num_rows().min(FOR_UPDATE_MAX.saturating_sub(self.own_keys.locked.len())));
        let mut names = hashes(referenced, std::slice::from_ref(&keys), keys.num_columns()).unwrap_or_default();
        names.retain(|name| !self.own_keys.locked.contains(&(*name, mode)));
        let wanted =
            names.iter().map(|name| Wanted { owner, object: Object::Row(*name), mode, term }).collect::<Vec<_>>();
        let locks = Arc::clone(&self.cluster.locks);
        let (taken, left) = wanted.split_at(locks.try_all(&wanted).await?);
        if left.is_empty() {
            self.own_keys.locked.extend(names.into_iter().map(|name| (name, mode)));
        } else {
            taken.iter().for_each(|lock| self.cluster.leader.notify(Notice::Unlock(lock.clone())));
        }
        Ok(left.first().cloned())
    }
}

/// `None` if a value has no text.
fn hashes(table: TableId, keys: &[RecordBatch], width: usize) -> Option<BTreeSet<u64>> {
    let mut found = BTreeSet::new();
    for batch in keys {
        // A key with a NULL refers to nothing.
        for row in
            (0..batch.num_rows()).filter(|row| batch.columns()[..width].iter().all(|column| column.is_valid(*row)))
        {
            let mut text = width.to_string();
            for column in &batch.columns()[..width] {
                text.push('\0');
                text.push_str(&array_value_to_string(column.as_ref(), row).ok()?);
            }
            found.insert(hash(table, &text));
        }
    }
    Some(found)
}

/// FNV-1a, which is the same in every build. A collision only makes somebody wait.
fn hash(table: TableId, text: &str) -> u64 {
    let bytes = table.0.to_le_bytes().into_iter().chain(text.bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
