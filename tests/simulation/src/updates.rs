//! Transactions that fight over a few keys: inserts, upserts, writes by key and by address, savepoints and DDL. They tell the
//! `model` what they did and saw.

use crate::by_key::{self, Request};
use crate::executor::{between, now, one_of, percent, sleep_ms};
use crate::model::{Change, Commit, Definition, Observation, Scope, Step};
use crate::purges;
use crate::session::{Session, scan};
use crate::tables::{self, Key, Row, Rows, UPDATED};
use crate::workload::Workload;
use catalog::CatalogChange;
use catalog::testing::WEEK_US;
use cluster::locks::Mode;
use definitions::TableDef;
use gateway::ingest::Addresses;
use gateway::{Cluster, KeyedChange, RowName, TableRows, Transaction, redefined};
use proto::upsert::{ColumnRule, Overwrite};
use proto::{Error, Result, SlotSet, SqlState, TableId};
use std::sync::Arc;

/// Others are created and dropped beside the first two.
const TABLES_MAX: usize = 4;
/// The keys that everybody wants have one of so many times in each chunk.
const TIMES_COUNT: u64 = 4;

/// What `ROLLBACK TO` takes back.
#[derive(Clone, Default)]
struct Notes {
    steps: Vec<Step>,
    /// The reads that followed its first step. They count only if it commits, because it may have lost its chunks or its locks.
    observations: Vec<Observation>,
}

struct Block<'a> {
    session: &'a Session,
    txn: Transaction,
    is_repeatable_read: bool,
    notes: Notes,
}

/// One transaction, in which about so many of a hundred statements are DDL.
pub async fn run(session: &Session, cluster: &Arc<Cluster>, ddl_percent: u64) -> Result<()> {
    let txn = session.begin(cluster).await?;
    let mut block = Block { session, txn, is_repeatable_read: percent(20), notes: Notes::default() };
    let outcome = if ddl_percent == 0 && percent(60) {
        block.txn.set_last_statement();
        block.statement().await
    } else {
        block.statements(ddl_percent).await
    };
    if outcome.is_ok() {
        return block.commit().await;
    }
    block.txn.abort().await;
    outcome
}

/// All rows of the table.
pub async fn read(txn: &mut Transaction, table: TableId) -> Result<Rows> {
    Ok(scan(txn, table, |_| true).await?.iter().flat_map(|(_, batch)| tables::rows(table, batch)).collect())
}

impl Block<'_> {
    async fn statements(&mut self, ddl_percent: u64) -> Result<()> {
        let mut savepoints = Vec::new();
        for _ in 0..between(1..5) {
            if percent(40) {
                savepoints.push((self.txn.savepoint().await?, self.notes.clone()));
            }
            let mut outcome = if percent(ddl_percent) { self.define().await } else { self.statement().await };
            if outcome.is_ok() {
                outcome = self.txn.flush().await;
            }
            sleep_ms(if percent(10) { 50..400 } else { 0..5 }).await;
            if savepoints.is_empty() || (outcome.is_ok() && percent(70)) {
                outcome?;
                continue;
            }
            if let Err(error) = &outcome {
                self.session.note_error(error);
                self.txn.give_up_waiting();
            }
            savepoints.truncate(between(0..savepoints.len() as u64) as usize + 1);
            let (savepoint, notes) = savepoints.last().unwrap().clone();
            self.txn.rollback_to(savepoint).await?;
            let undone = std::mem::replace(&mut self.notes, notes);
            self.count(if outcome.is_ok() { "rollback to a savepoint" } else { "rollback of a failed statement" });
            if let Some(Step::Write(key, ..)) = undone.steps.last().filter(|_| percent(70)) {
                // A node that has missed the rollback may be back by then.
                sleep_ms(if percent(50) { 50..300 } else { 0..5 }).await;
                self.query(key.table).await?;
            }
        }
        if self.notes.steps.iter().any(|step| matches!(step, Step::Define(..))) {
            // If the client is left in doubt, the model learns the sequence of the commit from this row's node.
            let (table, value) = (self.open(UPDATED[0], Mode::RowExclusive).await?, self.new_value());
            let key = any_key(table.id);
            self.insert(&table, Key { time_us: key.time_us + TIMES_COUNT as i64 * value, ..key }).await?;
        }
        Ok(())
    }

    async fn commit(self) -> Result<()> {
        let (id, model, Notes { steps, observations }) = (self.txn.id(), &self.session.world.model, self.notes);
        if !self.txn.has_changes() {
            assert!(steps.is_empty(), "a transaction has forgotten that it has changes: {steps:?}");
            return self.txn.commit().await.map(drop);
        }
        tracing::info!(txn = %id, ?steps, "a commit begins");
        model.lock().commits.insert(id, Commit { steps, acknowledged: None });
        let (outcome, mut model) = (self.session.commit(self.txn).await, model.lock());
        match &outcome {
            Ok(seq) => {
                model.commits.get_mut(&id).unwrap().acknowledged = Some(*seq);
                model.observations.extend(observations);
            }
            Err(error) if error.code == SqlState::TRANSACTION_RESOLUTION_UNKNOWN => {}
            Err(_) => drop(model.commits.remove(&id)),
        }
        outcome.map(drop)
    }

    /// Begins a statement on the table. Queries take no lock.
    async fn open(&mut self, id: TableId, mode: Mode) -> Result<Arc<TableDef>> {
        self.txn.cluster().sync().await?;
        if mode != Mode::AccessShare {
            self.session.lock(&mut self.txn, id, mode).await?;
        }
        if !self.is_repeatable_read {
            self.txn.refresh()?;
        }
        self.txn.align_snapshot().await?;
        let chunks = self.txn.catalog().chunks(id);
        if (1..chunks.len()).contains(&chunks.iter().filter(|chunk| chunk.slots == SlotSet::ALL).count()) {
            self.count("chunks from before and after a space column");
        }
        let table = self.txn.catalog().table_by_id(id).filter(|_| self.txn.redefined(id).is_none());
        table.cloned().ok_or_else(|| redefined(&id.to_string()))
    }

    async fn statement(&mut self) -> Result<()> {
        let id = one_of(&self.tables());
        if percent(20) {
            return self.query(id).await;
        }
        let (table, key, change) = (self.open(id, Mode::RowExclusive).await?, any_key(id), one_of(&Change::ALL));
        if !self.is_repeatable_read && percent(30) {
            self.take_turn(id, key).await?;
        }
        match between(0..10) {
            0 => self.insert(&table, key).await,
            1 => self.write_all().await,
            2..4 => self.overwrite(&table, key).await,
            4 => self.change_by_address(&table, key, change).await,
            _ => self.change_by_key(&table, key, change).await,
        }
    }

    /// Several keys share each queue.
    async fn take_turn(&mut self, table: TableId, key: Key) -> Result<()> {
        let mut turn = self.txn.join_queue(RowName::Key(table, key.time_us as u64));
        if percent(50) {
            turn.wait(None).await?;
        } else {
            turn.wait_again(1, None).await?;
        }
        self.txn.keep_turns([turn]);
        self.txn.refresh()?;
        self.txn.align_snapshot().await
    }

    async fn query(&mut self, id: TableId) -> Result<()> {
        self.open(id, Mode::AccessShare).await?;
        let rows = read(&mut self.txn, id).await?;
        self.observe(Scope::Table(id), rows);
        Ok(())
    }

    async fn insert(&mut self, table: &TableDef, key: Key) -> Result<()> {
        let value = self.new_value();
        self.txn.write(table, tables::batch(table, &[(key, Row::new(value))])).await?;
        self.note_change(key, None, Change::Upsert, value);
        Ok(())
    }

    /// An upsert of one or two rows, which each replica resolves by itself.
    async fn overwrite(&mut self, table: &TableDef, key: Key) -> Result<()> {
        let mut rows = [key, any_key(table.id)].map(|key| (key, Row::new(self.new_value()))).to_vec();
        rows.dedup_by_key(|(key, _)| *key);
        let overwrite = self.rules(table);
        self.txn.upsert(table, tables::batch(table, &rows), &overwrite).await?;
        self.notes.steps.extend(rows.into_iter().map(|(key, row)| Step::Write(key, Change::Upsert, row.value)));
        self.count("upsert on the nodes");
        Ok(())
    }

    /// As an agent's request: a row for each of several tables. Most are upserts.
    async fn write_all(&mut self) -> Result<()> {
        let (ids, mut rows) = (self.tables(), Vec::new());
        self.session.lock_all(&mut self.txn, &ids, Mode::RowExclusive).await?;
        for id in ids {
            let table = self.open(id, Mode::RowExclusive).await?;
            let overwrite = percent(85).then(|| self.rules(&table));
            rows.push((table, any_key(id), self.new_value(), overwrite));
        }
        let all = rows
            .iter()
            .map(|(table, key, value, overwrite)| TableRows {
                table,
                rows: tables::batch(table, &[(*key, Row::new(*value))]),
                overwrite: overwrite.as_ref(),
            })
            .collect::<Vec<_>>();
        self.txn.write_all(&all).await?;
        for (_, key, value, overwrite) in &rows {
            match overwrite {
                Some(_) => self.notes.steps.push(Step::Write(*key, Change::Upsert, *value)),
                None => self.note_change(*key, None, Change::Upsert, *value),
            }
        }
        self.count("write to several tables");
        Ok(())
    }

    fn rules(&self, table: &TableDef) -> Overwrite {
        let rule = |id| if id == tables::ORIGIN { ColumnRule::Stored } else { ColumnRule::New };
        Overwrite {
            snapshot: self.txn.snapshot().seq(),
            rules: table.columns.iter().map(|column| rule(column.id)).collect(),
        }
    }

    async fn change_by_key(&mut self, table: &TableDef, key: Key, change: Change) -> Result<()> {
        let own_until = self.txn.own_changes().await?.map(|own| own.until);
        let Some(chunk) = self.txn.chunk_of_key(table, key.time_us, key.slot()).await? else {
            return self.change_by_address(table, key, change).await;
        };
        let (value, snapshot, wants_identity) = (self.new_value(), self.txn.snapshot().seq(), chunk.replicas.len() > 1);
        let body = Request { table: table.clone(), key, change, value, snapshot, own_until, wants_identity }.encode();
        let keyed = KeyedChange { table, chunk, time: key.time_us, is_delete: change == Change::Delete, body };
        if percent(60) && self.txn.change_at_commit(&keyed).await? {
            self.notes.steps.push(Step::Write(key, change, value));
            self.count("write by key with its commit");
        } else if let Some(changed) = self.txn.change_by_key(&keyed).await? {
            self.note_change(key, by_key::old_row(&changed.deleted), change, value);
            self.count("write by key");
        } else {
            self.count("write by key declined");
            self.change_by_address(table, key, change).await?;
        }
        Ok(())
    }

    async fn change_by_address(&mut self, table: &TableDef, key: Key, change: Change) -> Result<()> {
        let batches = scan(&mut self.txn, table.id, |chunk| key.is_in(chunk.time, &chunk.slots)).await?;
        let mut found = tables::find(batches.iter().map(|(_, batch)| batch), key);
        let ((old, address), value) = (found.pop().unzip(), self.new_value());
        if !found.is_empty() {
            // An old snapshot shows a row that was deleted since, beside the transaction's own.
            self.observe(Scope::Key(key), found.iter().map(|(row, _)| *row).chain(old).map(|row| (key, row)).collect());
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, "a key has two rows"));
        }
        let new = change.successor(old, value).map(|row| tables::batch(table, &[(key, row)]));
        match (address.as_ref().map(Addresses::of).transpose()?, new) {
            (Some(address), Some(new)) => self.txn.replace(table, &address, new).await?,
            (Some(address), None) => self.txn.remove(table, &address).await?,
            (None, Some(new)) => drop(self.txn.write(table, new).await?),
            (None, None) => {}
        }
        self.note_change(key, old, change, value);
        Ok(())
    }

    async fn define(&mut self) -> Result<()> {
        let tables = self.tables();
        if tables.len() < TABLES_MAX && percent(30) {
            return self.create().await;
        }
        // For purges, most statements add or drop columns.
        let has_purges = self.session.world.workload == Workload::Purges;
        let (id, choice) = (one_of(&tables), between(if has_purges { 2..24 } else { 0..10 }));
        // `drop_chunks` lets writers go on, and so does `TRUNCATE` on a server of the previous release.
        let table = self.open(id, if choice < 5 { Mode::ShareUpdateExclusive } else { Mode::AccessExclusive }).await?;
        let key = any_key(id);
        let (change, definition) = match (choice, self.txn.catalog().chunks(id).find(key.time_us, key.slot())) {
            (0..3, Some(chunk)) => (
                CatalogChange::DropChunk { table: id, chunk: chunk.id },
                Definition::DropChunk(chunk.time, chunk.slots),
            ),
            (0..6, _) => (CatalogChange::Truncate(id), Definition::Truncate),
            (6..9, _) if !UPDATED.contains(&id) => (CatalogChange::DropTable(id), Definition::Drop),
            _ if table.hypertable.iter().any(|own| own.space.is_none()) => {
                (tables::add_space(&table), Definition::AddSpace)
            }
            _ if has_purges && table.columns.len() > tables::COLUMNS_COUNT && percent(50) => {
                let column = table.columns[tables::COLUMNS_COUNT].id;
                (CatalogChange::DropColumn { table: id, column }, Definition::DropColumn)
            }
            _ if has_purges => {
                (CatalogChange::AddColumn { table: id, column: purges::next_column(&table) }, Definition::AddColumn)
            }
            _ => (CatalogChange::AddColumn { table: id, column: tables::next_column(&table) }, Definition::AddColumn),
        };
        self.apply(id, change, definition).await
    }

    async fn create(&mut self) -> Result<()> {
        let cluster = self.txn.cluster();
        let (oids, number) = ([cluster.new_oid(), cluster.new_oid()], cluster.new_hypertable_id());
        // After the end of the lease, these are placeholders.
        cluster.check()?;
        for oid in oids {
            assert!(self.session.world.model.lock().oids.insert(oid), "the oid {oid} was given twice");
        }
        let table = tables::define(self.txn.catalog(), oids, number, one_of(&[1, 2]));
        self.apply(table.id, CatalogChange::CreateTable(table), Definition::Create).await
    }

    /// Often a row follows at once.
    async fn apply(&mut self, id: TableId, change: CatalogChange, definition: Definition) -> Result<()> {
        self.txn.check_change(&change)?;
        self.txn.change(change)?;
        self.notes.steps.push(Step::Define(id, definition));
        self.count("DDL");
        if self.txn.catalog().table_by_id(id).is_some() && percent(60) {
            let table = self.open(id, Mode::RowExclusive).await?;
            self.insert(&table, any_key(id)).await?;
        }
        Ok(())
    }

    fn note_change(&mut self, key: Key, old: Option<Row>, change: Change, value: i64) {
        let steps = &mut self.notes.steps;
        let birth = old.and_then(|old| steps.iter().position(|it| *it == Step::Write(key, Change::Upsert, old.origin)));
        match (old, change, birth) {
            (None, Change::Update | Change::Delete, _) => self.observe(Scope::Key(key), Vec::new()),
            // A row that its own transaction has deleted never existed, and others may take its key.
            (_, Change::Delete, Some(birth)) => {
                let mut later = steps.split_off(birth);
                steps.pop_if(|step| *step == Step::Hold(key, None));
                later.retain(|step| !matches!(step, Step::Hold(other, _) | Step::Write(other, ..) if *other == key));
                steps.extend(later);
            }
            _ => steps.extend([Step::Hold(key, old), Step::Write(key, change, value)]),
        }
    }

    fn observe(&mut self, scope: Scope, rows: Rows) {
        let mut observation = Observation::new(self.txn.catalog(), self.txn.snapshot().seq(), scope, rows);
        if self.notes.steps.is_empty() {
            self.session.world.model.lock().observations.push(observation);
            self.count("read");
        } else if !self.is_repeatable_read {
            // On an older snapshot, its own rows may lie beside others with the same keys.
            observation.own.clone_from(&self.notes.steps);
            self.notes.observations.push(observation);
            self.count("read of own changes");
        }
    }

    fn tables(&self) -> Vec<TableId> {
        self.txn.catalog().tables().map(|table| table.id).filter(|id| tables::is_updated(*id)).collect()
    }

    fn new_value(&self) -> i64 {
        self.session.world.model.lock().new_value()
    }

    fn count(&self, event: &str) {
        tracing::debug!(txn = %self.txn.id(), steps = ?self.notes.steps, "{event}");
        self.session.world.count(event);
    }
}

/// New chunks are needed every few seconds.
fn any_key(table: TableId) -> Key {
    let time_us = (now().as_secs() / 6) as i64 * WEEK_US + between(0..TIMES_COUNT) as i64;
    Key { table, time_us, device: tables::device(one_of(&[0, 1])) }
}
