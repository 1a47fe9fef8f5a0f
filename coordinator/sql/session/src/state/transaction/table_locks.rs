//! Locks on tables, and what a statement must know once it has one: whoever had the table before may have changed its
//! definition or its rows.
//!
//! A transaction that keeps its snapshot cannot look again. It fails with `40001` where it would write by old rules, or check
//! old rows.

use super::TransactionState;
use cluster::locks::{Mode, Object, Wanted};
use definitions::{ColumnDef, ColumnSource, Constraint, Demand, TableDef};
use proto::{Error, Result, SqlState, TableId};
use std::time::Duration;

impl TransactionState {
    /// Takes a lock on a table till the transaction ends. That of a partition is the lock of its root.
    ///
    /// # Errors
    /// `55P03`, at once when it must not wait; `40P01` for a deadlock.
    pub async fn lock_table(&mut self, table: &TableDef, mode: Mode, waits: bool) -> Result<()> {
        let mut locked = None;
        loop {
            // The table may have been attached or detached during the wait.
            let root = self.cluster.catalog().root_of(table.id);
            if locked.replace(root) == Some(root) {
                return Ok(());
            }
            self.lock_root(root, table, mode, waits).await?;
        }
    }

    async fn lock_root(&mut self, root: TableId, table: &TableDef, mode: Mode, waits: bool) -> Result<()> {
        let term = self.term().await;
        let (locks, limit) = (self.cluster.locks().clone(), self.lock_timeout());
        let object = Object::Table(root);
        let wanted = Wanted { owner: self.lock_owner(), object, mode, term };
        if waits {
            return locks.acquire(wanted, limit).await;
        }
        match locks.try_acquire(&wanted)? {
            true => Ok(()),
            false => {
                let text = format!("could not obtain lock on relation \"{}\"", table.name);
                Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, text))
            }
        }
    }

    /// As `lock_table`, for a table that is no partition. At first, others queue behind it for at most `patience`.
    pub async fn lock_with_backoff(&mut self, table: TableId, mode: Mode, patience: Duration) -> Result<()> {
        let (term, locks) = (self.term().await, self.cluster.locks().clone());
        let wanted = Wanted { owner: self.lock_owner(), object: Object::Table(table), mode, term };
        let limit = self.lock_timeout();
        locks.acquire_with_backoff(wanted, patience, limit).await
    }

    /// Whether the transaction has this lock from an earlier statement or run.
    pub async fn has_locked(&mut self, table: &TableDef, mode: Mode) -> bool {
        let (term, object) = (self.term().await, Object::Table(self.cluster.catalog().root_of(table.id)));
        self.cluster.locks().holds(&Wanted { owner: self.lock_owner(), object, mode, term })
    }

    /// Before a statement reads rows in order to write or lock the table. It then sees what the lock's previous holder has
    /// committed. The session's catalog has the definition that counts, which may be another than `table`.
    ///
    /// # Errors
    /// As `lock_table`; `40001`.
    pub async fn lock_for_rows(&mut self, table: &TableDef, mode: Mode) -> Result<()> {
        let looks_anew = self.block.may_look_anew() && !self.has_locked(table, mode).await;
        self.lock_table(table, mode, true).await?;
        if looks_anew {
            return self.handle().lock().await.refresh();
        }
        self.follow_definition(table).await
    }

    /// As `lock_for_rows` for each, in one round trip to the leader if all are free. If that changes the session's catalog, the
    /// caller must find its tables and call this again, because one of them may have another root now.
    ///
    /// # Errors
    /// As `lock_for_rows`.
    pub async fn lock_all_for_rows(&mut self, tables: &[&TableDef], mode: Mode) -> Result<()> {
        let (term, catalog, owner) = (self.term().await, self.catalog().await, self.lock_owner());
        let wanted = tables
            .iter()
            .map(|table| Wanted { owner, object: Object::Table(catalog.root_of(table.id)), mode, term })
            .collect();
        let (locks, limit) = (self.cluster.locks().clone(), self.lock_timeout());
        if !locks.acquire_tables(wanted, limit).await? {
            return Ok(());
        }
        if self.block.may_look_anew() {
            return self.handle().lock().await.refresh();
        }
        for table in tables {
            self.follow_definition(table).await?;
        }
        Ok(())
    }

    /// Under the table's lock: takes a new snapshot only if the table has been redefined.
    ///
    /// # Errors
    /// `40001` if the transaction must keep its snapshot.
    pub async fn follow_definition(&mut self, table: &TableDef) -> Result<()> {
        let transaction = self.handle();
        let mut transaction = transaction.lock().await;
        if transaction.has_outdated_tree(table.id) {
            return if self.block.may_look_anew() {
                transaction.refresh()
            } else {
                Err(gateway::redefined(&table.name))
            };
        }
        match transaction.redefined(table.id) {
            None if self.block.may_look_anew() && transaction.sees_replaced_chunks(table.id) => transaction.refresh(),
            None => Ok(()),
            Some(_) if self.block.may_look_anew() => transaction.refresh(),
            Some((known, newest)) if takes_rows_of(&newest, &known) => Ok(()),
            Some(_) => Err(gateway::redefined(&table.name)),
        }
    }

    /// Before all rows of the table are checked or written again: waits for its writers, and sees what they wrote.
    ///
    /// # Errors
    /// As `lock_table`.
    pub async fn exclude_writers(&mut self, table: &TableDef, mode: Mode) -> Result<()> {
        self.lock_table(table, mode, true).await?;
        let transaction = self.handle();
        let mut transaction = transaction.lock().await;
        if self.block.may_look_anew() {
            return transaction.refresh();
        }
        if transaction.has_outdated_tree(table.id) {
            return Err(gateway::redefined(&table.name));
        }
        let reads = transaction.reads();
        reads.note_table(table.id);
        reads.note_chunks(transaction.catalog().chunks_in(table.id).map(|chunk| chunk.id));
        Ok(())
    }
}

/// Whether rows that were made for `known` are right for `newest`.
fn takes_rows_of(newest: &TableDef, known: &TableDef) -> bool {
    // A constraint asks the same of new rows, whether or not it was validated.
    let mut known = known.clone();
    newest.constraints().filter(|own| own.is_validated()).for_each(|own| known.mark_valid(own.oid()));
    let fits = |column: &ColumnDef| match known.columns.iter().find(|old| old.id == column.id) {
        Some(old) => old.ty == column.ty && (column.nullable || !old.nullable),
        None if column.missing.is_some() => true,
        None => column.nullable && column.default.is_none() && column.source == ColumnSource::default(),
    };
    // The commit compares the keys, and `fits` refuses a new generated column.
    let counts =
        |demand: &Demand<'_>| !matches!(demand, Demand::Constraint(Constraint::Key(_)) | Demand::GeneratedColumn(_));
    // Without the space column, rows would go to chunks in which no query looks for them.
    newest.space_column() == known.space_column()
        && newest.columns.iter().all(fits)
        && newest.demands().filter(counts).eq(known.demands().filter(counts))
}
