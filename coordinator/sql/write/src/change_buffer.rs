//! The removals and new rows of one statement, until they are staged. A small statement stages them at its end. A large one stages
//! them as it goes, as far as its result allows, and spools the rest.

use crate::context::Session;
use crate::event::Changes;
use definitions::TableDef;
use gateway::ingest::Addresses;
use gateway::{Action, Transaction};
use proto::Result;
use resources::Spool;
use service::RowStream;
use std::sync::Arc;

/// So many rows are gathered before they are removed, so that all statements take them in one order: node by node. A larger
/// statement takes them as they come, and may have to begin again when it meets another.
const ORDERED_ROWS_MAX: usize = 50_000;
/// Fewer are gathered if their successors are more than so many portions.
const ORDERED_PORTIONS_MAX: usize = 8;

/// What decides how early a statement's changes may be staged.
#[derive(Clone, Copy)]
pub(crate) struct Effects {
    /// Each removed row gets a successor with the same unique keys. Otherwise a new row may take the key of a row that the
    /// statement has yet to remove, so all new rows wait.
    pub keeps_keys: bool,
    /// Each new row has the values of its predecessor in all exclusion constraints and deferrable keys, so it needs no check.
    pub keeps_exclusions: bool,
    /// Triggers, checks or policies may run queries on the way. What they see must not depend on sizes, so everything waits for `finish`.
    pub runs_queries: bool,
}

pub(crate) struct ChangeBuffer {
    table: Arc<TableDef>,
    effects: Effects,
    removed: Spool,
    added: Spool,
    has_staged: bool,
    /// Removals may still be on their way, and new rows must not overtake them.
    is_removing: bool,
}

impl ChangeBuffer {
    pub fn new(session: &Session, table: Arc<TableDef>, effects: Effects) -> ChangeBuffer {
        let (removed, added) = (session.spool(), session.spool());
        ChangeBuffer { table, effects, removed, added, has_staged: false, is_removing: false }
    }

    /// The rows of the statement's query. It runs to its end first if other queries will run, which may need its memory.
    ///
    /// # Errors
    /// Of the query and of spooling.
    pub async fn input(&self, rows: RowStream) -> Result<RowStream> {
        if !self.effects.runs_queries {
            return Ok(rows);
        }
        Ok(self.added.new_empty().filled(rows).await?.batches().into_stream())
    }

    /// # Errors
    /// Of spooling and of the nodes.
    pub async fn push(&mut self, transaction: &mut Transaction, rows: &Changes) -> Result<()> {
        let [inserts, updates, deletes] = rows.kinds();
        let update = if updates && self.may_change_keys(rows) { Action::UpdateOfKey } else { Action::Update };
        // Removals are staged first.
        for (is_done, action) in [(deletes, Action::Delete), (updates, update), (inserts, Action::Insert)] {
            if is_done {
                transaction.note_action(self.table.id, action);
            }
        }
        rows.addresses.iter().try_for_each(|removed| self.removed.push(removed))?;
        rows.new.iter().try_for_each(|added| self.added.push(added))?;
        let may_add = self.effects.keeps_keys || !self.table.checks_keys();
        let is_streaming = self.has_staged || self.removed.is_empty();
        let portion = self.added.portion_bytes();
        let is_due = self.removed.rows_count() > ORDERED_ROWS_MAX
            || self.removed.bytes() >= portion
            || may_add && self.added.bytes() >= portion * if is_streaming { 1 } else { ORDERED_PORTIONS_MAX };
        if is_due && !self.effects.runs_queries {
            let added = if may_add { self.added.take() } else { self.added.new_empty() };
            Box::pin(self.stage(transaction, added)).await?;
        }
        Ok(())
    }

    /// Stages nothing more before `finish`, because a query is going to need the rows as they are.
    pub fn hold(&mut self) {
        self.effects.runs_queries = true;
    }

    /// Whether an update may give a row other values in a unique key. Old values that were not read are NULL.
    fn may_change_keys(&self, rows: &Changes) -> bool {
        let is_of_key = |at: &usize| self.table.keys.iter().any(|key| key.reads(self.table.columns[*at].id));
        let is_kept = |at: usize| match (&rows.old, &rows.new) {
            (Some(old), Some(new)) => old.columns().get(at) == new.columns().get(at),
            _ => false,
        };
        !self.effects.keeps_keys && !(0..self.table.columns.len()).filter(is_of_key).all(is_kept)
    }

    /// Stages the rest, and waits for the nodes as a statement must.
    ///
    /// # Errors
    /// As `push`.
    pub async fn finish(&mut self, transaction: &mut Transaction) -> Result<()> {
        let added = self.added.take();
        Box::pin(self.stage(transaction, added)).await?;
        transaction.flush().await
    }

    /// All removals so far, and then `added`.
    async fn stage(&mut self, transaction: &mut Transaction, added: Spool) -> Result<()> {
        let first = transaction.unchecked_count();
        self.send(transaction, added).await?;
        if self.effects.keeps_exclusions {
            transaction.set_checked(first);
        }
        Ok(())
    }

    async fn send(&mut self, transaction: &mut Transaction, added: Spool) -> Result<()> {
        self.has_staged = true;
        let (mut removed, mut added) = (self.removed.take().portions(), added.portions());
        let mut next = added.next().await?;
        while let Some(batch) = removed.next().await? {
            let mut addresses = Addresses::from_batch(&batch)?;
            addresses.keeps_keys = self.effects.keeps_keys;
            let is_all = !self.is_removing && removed.has_ended() && added.has_ended();
            if let Some(rows) = next.take_if(|_| is_all) {
                return transaction.replace(&self.table, &addresses, rows).await;
            }
            transaction.remove(&self.table, &addresses).await?;
            self.is_removing = true;
        }
        while let Some(rows) = next {
            if std::mem::take(&mut self.is_removing) {
                transaction.flush().await?;
            }
            transaction.write_successors(&self.table, rows).await?;
            next = added.next().await?;
        }
        Ok(())
    }
}
