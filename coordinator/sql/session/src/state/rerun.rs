//! A statement that lost a race runs again, as a whole and only at READ COMMITTED. It has told the client nothing yet. What it
//! wrote, set, announced and noticed is rolled back, and it sees what others have committed meanwhile.
//!
//! At the higher levels the transaction may have acted on its snapshot, so the statement fails with `40001`. Only after a deadlock,
//! or if its rows have moved, does it run again there too, on the same snapshot.
//!
//! Losers run again one at a time, in the queue at their rows. Otherwise each commit would make all of them lose once more.
//! Statements that name one row in different ways are in different queues, and the faster kind would always win. So one that keeps
//! losing moves to the longest other queue of its table.

use crate::state::client::Client;
use crate::state::nesting::Nesting;
use crate::state::transaction::TransactionState;
use crate::state::transaction::block::StatementStart;
use gateway::{RowName, RowTurn, Savepoint};
use proto::{Error, Result, Shortcut, SqlState};
use std::time::Duration;

/// Each time somebody else has committed. Beyond it something else is wrong.
const RACES_MAX: u32 = 1000;
/// Rows that two statements took in different orders are free when one of them begins again. What its transaction took
/// before is not: then the next deadlock follows at once.
const DEADLOCKS_MAX: u32 = 3;
/// Of a statement whose transaction had nothing before it.
const OWN_DEADLOCKS_MAX: u32 = 30;
/// Rows seldom move twice during one statement.
const MOVES_MAX: u32 = 3;
/// Of ON CONFLICT, which may not see the key it meets.
const DUPLICATES_MAX: u32 = 12;
/// Races that are repeated at once.
const PATIENT_AFTER: u32 = 3;
/// After so many races, a statement that does not name its rows queues with all such losers in its table.
const QUEUED_AFTER: u32 = 2;
/// Each time that it has lost so many more, it takes the turn in one further queue of the table, up to a limit.
const RACES_PER_QUEUE: u32 = 4;
const OTHER_TURNS_MAX: usize = 8;

/// Where a statement began.
pub struct Start {
    /// `None`: it cannot be taken back alone.
    place: Option<Savepoint>,
    block: StatementStart,
    notices_count: usize,
    advisory_locks_count: usize,
    races: u32,
    /// The latest races in a row that ended with a duplicate key.
    duplicates: u32,
    deadlocks: u32,
    /// Its place in the queue at its rows.
    pub turn: Option<RowTurn>,
    /// These may be at rows that it does not want, so they end with the statement.
    other_turns: Vec<RowTurn>,
}

impl Start {
    /// Of a statement that has its locks. A part of a WITH never runs again alone. `unseen`: no other transaction can stand
    /// in its way, and what it sends may be on its way still when it is done.
    ///
    /// # Errors
    /// Of rows still on their way to the nodes.
    pub async fn from_here(
        txn: &mut TransactionState,
        client: &Client,
        nesting: &Nesting,
        unseen: bool,
    ) -> Result<Start> {
        txn.block.has_read_rows = true;
        let transaction = txn.handle();
        let mut transaction = transaction.lock().await;
        let place = match transaction.has_changes() {
            _ if nesting.parts.rerun_together() => None,
            true if unseen => None,
            true => Some(transaction.savepoint().await?),
            false => Some(Savepoint::START),
        };
        let (block, notices_count) = (txn.block.statement_start(&txn.variables), client.notices.len());
        let advisory_locks_count = txn.block.advisory_locks.len();
        Ok(Start {
            place,
            block,
            notices_count,
            advisory_locks_count,
            races: 0,
            duplicates: 0,
            deadlocks: 0,
            turn: None,
            other_turns: Vec::new(),
        })
    }

    /// The statement has changed or locked rows, so the next in its queue waits for the end of the transaction.
    pub async fn keep_turn(&mut self, txn: &mut TransactionState) {
        if self.turn.is_some() {
            txn.handle().lock().await.keep_turns(self.turn.take());
        }
    }

    /// Rolls back what the statement has done, unless it is a part of another.
    ///
    /// # Errors
    /// Those of the nodes.
    pub async fn roll_back(&self, txn: &mut TransactionState, client: &mut Client) -> Result<()> {
        let Some(place) = self.place else { return Ok(()) };
        txn.handle().lock().await.rollback_to(place).await?;
        txn.block.restart_statement(&self.block, &mut txn.variables);
        client.notices.truncate(self.notices_count);
        // The next run takes them again, and its client releases each only once.
        while txn.block.advisory_locks.len() > self.advisory_locks_count
            && let Some(held) = txn.block.advisory_locks.pop()
        {
            client.release_advisory_lock(txn, &held);
        }
        Ok(())
    }

    /// Takes back what the statement did, when another run may end otherwise than with this error.
    ///
    /// # Errors
    /// The statement's own; of a node that was lost.
    pub async fn again(
        &mut self,
        txn: &mut TransactionState,
        client: &mut Client,
        error: Error,
        upserts: bool,
    ) -> Result<()> {
        if txn.cluster.has_ended() {
            return Err(error);
        }
        let reads_committed = txn.block.reads_committed();
        let lost = match error.code {
            SqlState::SERIALIZATION_FAILURE if reads_committed => self.races < RACES_MAX && !error.has_moved_row(),
            SqlState::SERIALIZATION_FAILURE => self.races < MOVES_MAX && error.has_old_address(),
            SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION => {
                upserts && reads_committed && self.duplicates < DUPLICATES_MAX
            }
            SqlState::DEADLOCK_DETECTED if self.place == Some(Savepoint::START) => self.deadlocks < OWN_DEADLOCKS_MAX,
            SqlState::DEADLOCK_DETECTED => self.deadlocks < DEADLOCKS_MAX,
            _ => false,
        };
        if !lost || self.place.is_none() {
            return Err(error);
        }
        match error.code {
            SqlState::DEADLOCK_DETECTED => {
                proto::mark!("retry: a statement was in a deadlock");
                self.deadlocks += 1;
            }
            SqlState::SERIALIZATION_FAILURE => {
                proto::mark!("retry: a statement has lost a race");
                (self.races, self.duplicates) = (self.races + 1, 0);
            }
            _ => {
                proto::mark!("retry: an upsert has met a new key");
                (self.races, self.duplicates) = (self.races + 1, self.duplicates + 1);
            }
        }
        self.roll_back(txn, client).await?;
        let transaction = txn.handle();
        let tries = self.races + self.deadlocks;
        if tries > PATIENT_AFTER {
            tokio::time::sleep(Duration::from_millis(1 << (tries - PATIENT_AFTER).min(5))).await;
        }
        if !reads_committed {
            return Ok(());
        }
        if txn.variables.shortcuts().allows(Shortcut::RowQueues) {
            Box::pin(self.queue(txn)).await?;
        }
        transaction.lock().await.refresh()
    }

    /// Waits for its turn to run again.
    async fn queue(&mut self, txn: &mut TransactionState) -> Result<()> {
        let transaction = txn.handle();
        let mut transaction = transaction.lock().await;
        if let Some(table) = transaction.take_contended().filter(|_| self.races >= QUEUED_AFTER) {
            let is_starving = self.races.is_multiple_of(RACES_PER_QUEUE) && self.other_turns.len() < OTHER_TURNS_MAX;
            if is_starving && let Some(row) = txn.cluster.locks().longest_queue(table, txn.lock_owner()).await? {
                proto::mark!("retry: a statement that keeps losing joins another queue");
                self.turn = None;
                self.other_turns.push(transaction.join_queue(row));
            } else if self.other_turns.is_empty() {
                self.turn.get_or_insert_with(|| transaction.join_queue(RowName::any_of(table)));
            }
        }
        for turn in self.turn.iter_mut().chain(&mut self.other_turns) {
            turn.wait_again(self.races, txn.lock_timeout()).await?;
        }
        Ok(())
    }
}
