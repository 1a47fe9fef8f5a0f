//! Runs the commands of a replication connection, and reads the tables for its stream. `changes` does the rest.

use crate::outcomes::done;
use crate::query::changes::WindowReader;
use crate::session::Session;
use crate::state::{BlockState, Ending, Isolation, TransactionState};
use arrow::array::RecordBatch;
use changes::{Command, Options, Plugin, Rights, Sender, SlotSnapshot, Tables};
use cluster::leader::Exporter;
use cluster::slots::NewSlot;
use definitions::TableDef;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use gateway::{Cluster, Window};
use proto::{Error, Lsn, Result, SqlState};
use registry::failover::unless_ended;
use service::{CopyBoth, Outcome, OutputColumn, ReplicationSession, Reply, RowStream, Tag, audit};
use std::sync::Arc;
use std::time::Duration;
use tree::Stored;
use types::{ColumnBuilder, PgType, TimeContext};

impl ReplicationSession for Session {
    fn command<'a>(&'a mut self, text: &'a str) -> BoxFuture<'a, Result<Reply<'a>>> {
        Box::pin(async move {
            if let Some(exporter) = self.protocol.slot_exporter.take() {
                exporter.abort().await;
            }
            let Some(command) = Command::parse(text)? else { return Ok(Reply::Sql) };
            let rights = self.begin_command(text).await?;
            let cluster = Arc::clone(&self.txn.cluster);
            let outcome = match command {
                Command::IdentifySystem => system(&self.txn.database, &cluster).await,
                Command::CreateSlot { name, plugin, is_temporary, snapshot } => {
                    let new = NewSlot { name, plugin, database: self.txn.database.clone(), is_temporary };
                    self.create_slot(new, snapshot).await
                }
                Command::AlterSlot { name } => {
                    let slot = cluster.own_slot(&name, &self.txn.database, self.txn.pid).await?;
                    slot.release().await?;
                    done("ALTER_REPLICATION_SLOT")
                }
                Command::DropSlot { name, waits } => {
                    unless_ended(&cluster, cluster.drop_slot(&name, self.txn.pid, waits)).await?;
                    done("DROP_REPLICATION_SLOT")
                }
                Command::Start { slot, position, options } => {
                    return self.start_stream(slot, position, options, rights).await.map(Reply::Stream);
                }
            };
            outcome.map(Reply::Outcome)
        })
    }
}

impl Session {
    async fn begin_command(&mut self, text: &str) -> Result<Rights> {
        self.txn.block.check_usable()?;
        self.txn.catch_up(&self.client, &mut self.writes).await?;
        self.txn.refresh().await?;
        self.enter();
        self.txn.check_held_roles().await;
        let txn = &self.txn;
        txn.note_activity(text);
        audit::statement(&txn.login_user, &txn.database, text, txn.variables.raw("log_statement") == "all");
        Rights::new(&txn.cluster.catalog(), &txn.login_user, txn.current_user())
    }

    async fn create_slot(&mut self, new: NewSlot, snapshot: SlotSnapshot) -> Result<Outcome> {
        check_transaction(&mut self.txn, snapshot).await?;
        let (name, txn) = (new.name.clone(), &mut self.txn);
        let (slot, mut exported) = (txn.cluster.create_slot(new, txn.pid).await?, None);
        match snapshot {
            SlotSnapshot::Nothing => {}
            SlotSnapshot::Use => read_at(txn, &slot.snapshot().await?).await,
            SlotSnapshot::Export => {
                let window = slot.snapshot().await?;
                let mut transaction = txn.cluster.begin_for(txn.lock_owner()).confined_to(&txn.database);
                transaction.read_at(&window);
                let exporter = Exporter { database: txn.database.clone(), is_serializable: false, is_read_only: true };
                exported = Some(transaction.export_snapshot(exporter, self.server.rng.next_u64())?);
                self.protocol.slot_exporter = Some(Box::new(transaction));
            }
        }
        let values = [
            ("slot_name", PgType::Text, Some(name)),
            ("consistent_point", PgType::Text, Some(slot.confirmed().to_string())),
            ("snapshot_name", PgType::Text, exported),
            ("output_plugin", PgType::Text, Some(slot.plugin().to_owned())),
        ];
        // The end of the lease releases it too.
        let _ = slot.release().await;
        one_row("CREATE_REPLICATION_SLOT", values)
    }

    async fn start_stream(
        &mut self,
        slot: String,
        position: Lsn,
        options: Options,
        rights: Rights,
    ) -> Result<CopyBoth<'_>> {
        if self.txn.block.state == BlockState::Open {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "START_REPLICATION cannot run inside a transaction block",
            ));
        }
        self.end_uncounted(Ending::Rollback).await?;
        self.server.registry.with_session(self.txn.pid, |session| session.transaction_started_us = None);
        let (cluster, database) = (Arc::clone(&self.txn.cluster), self.txn.database.clone());
        let slot = cluster.own_slot(&slot, &database, self.txn.pid).await?;
        let variables = &self.txn.variables;
        let plugin =
            Plugin::new(slot.plugin(), options, self.txn.times()?, variables.search_path(variables.current_user()))?;
        let silence_max =
            variables.raw("wal_sender_timeout").parse::<u64>().ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let reader = WindowReader::new(!plugin.is_binary());
        let sender = Sender { cluster, database, slot, plugin, rights, spool: self.txn.spool(), silence_max };
        sender.start(position, Box::new(SessionTables { session: self, reader }))
    }
}

struct SessionTables<'s> {
    session: &'s mut Session,
    reader: WindowReader,
}

impl Tables for SessionTables<'_> {
    /// Only planning needs a transaction.
    fn versions<'a>(
        &'a mut self,
        window: &'a Window,
        table: &'a Arc<TableDef>,
        filters: &'a [Stored],
    ) -> BoxFuture<'a, Result<RowStream>> {
        let (session, reader) = (&mut *self.session, &mut self.reader);
        Box::pin(async move {
            session.enter();
            // At this level the session keeps today's roles, although the window's catalog may be older than they are.
            session.txn.block.characteristics.isolation = Isolation::RepeatableRead;
            read_at(&mut session.txn, window).await;
            let rows = reader.rows(session, window, table, filters).await;
            session.end_uncounted(Ending::Rollback).await.and(rows)
        })
    }
}

async fn read_at(txn: &mut TransactionState, window: &Window) {
    txn.handle().lock().await.read_at(window);
    txn.block.queried = true;
}

/// Whether the session's transaction can do this with a slot's snapshot.
async fn check_transaction(txn: &mut TransactionState, snapshot: SlotSnapshot) -> Result<()> {
    let (has_changes, block) = (txn.handle().lock().await.has_changes(), &txn.block);
    let rule = match snapshot {
        SlotSnapshot::Export if block.state == BlockState::Open => "'export') must not be called inside a transaction",
        SlotSnapshot::Use if block.state != BlockState::Open => "'use') must be called inside a transaction",
        SlotSnapshot::Use if block.characteristics.isolation != Isolation::RepeatableRead => {
            "'use') must be called in REPEATABLE READ isolation mode transaction"
        }
        SlotSnapshot::Use if has_changes || !block.renews_snapshot() => "'use') must be called before any query",
        SlotSnapshot::Use if block.has_savepoints() => "'use') must not be called in a subtransaction",
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::INVALID_TRANSACTION_STATE, format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT {rule}")))
}

async fn system(database: &str, cluster: &Cluster) -> Result<Outcome> {
    let values = [
        ("systemid", PgType::Text, Some(cluster.id().system_identifier().to_string())),
        ("timeline", PgType::Int4, Some("1".to_owned())),
        ("xlogpos", PgType::Text, Some(cluster.current_lsn().await?.to_string())),
        ("dbname", PgType::Text, Some(database.to_owned())),
    ];
    one_row("IDENTIFY_SYSTEM", values)
}

fn one_row(tag: &'static str, values: [(&str, PgType, Option<String>); 4]) -> Result<Outcome> {
    let (mut columns, mut arrays) = (Vec::new(), Vec::new());
    for (name, ty, value) in values {
        let mut builder = ColumnBuilder::new(&ty, TimeContext::UTC, 1);
        match value {
            Some(text) => builder.append_text(text.as_bytes())?,
            None => builder.append_null(),
        }
        arrays.push((name, builder.finish()));
        columns.push(OutputColumn::computed(name, ty));
    }
    let batch = RecordBatch::try_from_iter(arrays).map_err(|error| Error::internal(error.to_string()));
    Ok(Outcome::Rows { columns: columns.into(), stream: stream::iter([batch]).boxed(), tag: Tag::Bare(tag.into()) })
}
