//! Transactions in the past, and the statements of `seriatim backup` and `seriatim restore`, whose bytes travel as those of a
//! binary COPY. For superusers: the past has the rights of the past.

use super::restore_chunks::from_backup;
use super::upgrade::{bind_backup, bind_former_definitions, complete_upgrade};
use crate::commands::modes;
use crate::outcomes::done;
use crate::scope::past::instant;
use crate::session::Session;
use crate::state::{Client, Isolation, ServerState, SharedTransaction, TransactionState, temporary};
use bytes::{Bytes, BytesMut};
use catalog::{CatalogChange, Restorer};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use gateway::{CatalogBackup, Cluster, PartialRestore, SegmentRestore};
use parking_lot::Mutex;
use proto::{BATCH_BYTES_MAX, Error, FrameStream, Result, Shortcut, SqlState, TableId};
use service::{CopyBlock, CopyFormat, CopySink, Outcome};
use std::sync::Arc;
use syntax::ast::BackupStmt;

pub async fn run(session: &mut Session, command: &BackupStmt) -> Result<Outcome> {
    let cluster = Arc::clone(&session.txn.cluster);
    if !cluster.catalog().is_superuser(session.txn.current_user()) {
        return Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "must be superuser to read the past, to back up or to restore",
        ));
    }
    let (transaction, restorer) = (session.txn.handle(), cluster.restorer(session.txn.pid));
    session.txn.failover.is_repeatable = false;
    let sink =
        |target| Ok(Outcome::CopyIn(Box::new(Sink { cluster: Arc::clone(&cluster), target, bytes: BytesMut::new() })));
    if matches!(
        command,
        BackupStmt::BeginRestore
            | BackupStmt::Segments
            | BackupStmt::SegmentsFor { .. }
            | BackupStmt::Rows(_)
            | BackupStmt::Stale(_)
            | BackupStmt::Tier(_)
            | BackupStmt::EndRestore
    ) {
        session.txn.check_not_read_only("RESTORE")?;
    }
    match command {
        BackupStmt::AsOf { begins, time } => {
            go_back(&session.server, &mut session.txn, &mut session.client, *begins, time).await
        }
        BackupStmt::Catalog => Ok(message(transaction.lock().await.catalog_backup()?.encode())),
        BackupStmt::BackupServers => {
            let ports = session.server.registry.worker_ports(&cluster).await?;
            let secret = session.server.rng.next_u64();
            transaction.lock().await.backup_servers(&ports, &session.txn.database, secret).map(message)
        }
        BackupStmt::Unchanged(after) => transaction.lock().await.unchanged_chunks(*after).await.map(message),
        BackupStmt::Complete => cluster.complete_backup().await.and_then(|()| done("BACKUP")),
        BackupStmt::Chunk { chunk, table, after } => {
            transaction.lock().await.chunk_backup(*table, *chunk, *after).await.map(copy_out)
        }
        BackupStmt::EndBackup(id) => {
            cluster.change(vec![CatalogChange::NoteBackup(catalog::BackupId(*id))]).await?;
            done("BACKUP")
        }
        BackupStmt::BeginRestore => sink(Target::Catalog(Arc::clone(&session.server), restorer)),
        BackupStmt::RestoreServers => {
            let ports = session.server.registry.worker_ports(&cluster).await?;
            cluster.restore_servers(&ports, restorer).map(message)
        }
        BackupStmt::Sequence => {
            // Segments that are sent again replace only those of an earlier commit.
            cluster.change(vec![CatalogChange::ContinueRestore(restorer)]).await?;
            let commit = cluster.restored_commit(restorer)?;
            let commit = session.txn.shortcuts().takes_always(Shortcut::RestoredSegments).then_some(commit);
            Ok(message(commit.map(|commit| commit.0.to_string()).unwrap_or_default().into_bytes()))
        }
        BackupStmt::Segments => {
            Ok(Outcome::CopyIn(Box::new(SegmentSink(SegmentRestore::new(Arc::clone(&cluster), restorer)?))))
        }
        BackupStmt::SegmentsFor { pid, epoch } => {
            let restorer = Restorer { epoch: *epoch, pid: *pid };
            cluster.join_restore(restorer).await?;
            Ok(Outcome::CopyIn(Box::new(SegmentSink(SegmentRestore::new(Arc::clone(&cluster), restorer)?))))
        }
        BackupStmt::Part => {
            session.txn.check_writable("RESTORE")?;
            sink(Target::Part(Arc::clone(&session.server), transaction, session.txn.database.clone()))
        }
        BackupStmt::Notes => {
            let notes = transaction.lock().await.restored().map(|restored| restored.notes.join("\n"));
            Ok(message(notes.unwrap_or_default().into_bytes()))
        }
        BackupStmt::Rows(table) | BackupStmt::Stale(table) => {
            if transaction.lock().await.restored().is_none() {
                session.txn.change(CatalogChange::ContinueRestore(restorer)).await?;
            }
            sink(match command {
                BackupStmt::Stale(_) => Target::Stale(transaction, *table),
                _ => Target::Rows(transaction, *table),
            })
        }
        BackupStmt::Input => sink(Target::Input(Arc::clone(&session.protocol.upload.input))),
        BackupStmt::BeginChunks => Box::pin(from_backup::begin(session)).await.map(message),
        BackupStmt::ChunkRows(table) => {
            Box::pin(from_backup::store(session, *table)).await.and_then(|count| done(format!("RESTORE {count}")))
        }
        BackupStmt::EndChunks => Box::pin(from_backup::end(session)).await.map(message),
        BackupStmt::Tier(chunk) => cluster.tier_restored(*chunk, restorer).await.and_then(|()| done("RESTORE")),
        BackupStmt::EndRestore => {
            cluster.catalog().check_restorer(restorer)?;
            temporary::sweep(&cluster, |_| true).await?;
            cluster.change(vec![CatalogChange::ContinueRestore(restorer), CatalogChange::EndRestore]).await?;
            bind_former_definitions(&session.server, &cluster).await?;
            Box::pin(complete_upgrade(&session.server, &session.txn, &mut session.client)).await?;
            done("RESTORE")
        }
    }
}

async fn go_back(
    server: &ServerState,
    txn: &mut TransactionState,
    client: &mut Client,
    begins: bool,
    time: &str,
) -> Result<Outcome> {
    let time_us = instant(time, server.clock.now_us(), &txn.times()?);
    // Also when the time is refused: what follows must fail, not read the present.
    let outcome = if begins { modes::begin(server, txn, client, &[], "BEGIN") } else { done("SET") };
    txn.block.check_open("AS OF SYSTEM TIME")?;
    let transaction = txn.handle();
    let mut transaction = transaction.lock().await;
    if txn.block.queried || txn.block.has_savepoints() || transaction.has_changes() {
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, "AS OF SYSTEM TIME must be set before any query"));
    }
    transaction.go_back(time_us?)?;
    txn.block.set_isolation(Isolation::RepeatableRead)?;
    txn.block.set_read_only(true)?;
    txn.block.queried = true;
    outcome
}

fn message(bytes: Vec<u8>) -> Outcome {
    copy_out(stream::iter([Ok(bytes.into())]).boxed())
}

/// A message for each frame.
fn copy_out(frames: FrameStream) -> Outcome {
    let stream = frames.map_ok(|bytes| CopyBlock { message_ends: vec![bytes.len()], bytes, rows_count: 1 }).boxed();
    Outcome::CopyOut { columns_count: 1, format: CopyFormat::Binary, stream }
}

struct SegmentSink(SegmentRestore);

impl CopySink for SegmentSink {
    fn columns_count(&self) -> usize {
        1
    }

    fn format(&self) -> CopyFormat {
        CopyFormat::Binary
    }

    fn write(&mut self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.0.write(bytes))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move { self.0.finish().await.map(|()| 0) })
    }
}

struct Sink {
    cluster: Arc<Cluster>,
    target: Target,
    bytes: BytesMut,
}

enum Target {
    /// The bytes are a `CatalogBackup`.
    Catalog(Arc<ServerState>, Restorer),
    /// They are an Arrow IPC body with all columns of the table, as they are stored. No trigger fires.
    Rows(SharedTransaction, TableId),
    /// They are `TimeRanges` in JSON.
    Stale(SharedTransaction, TableId),
    /// They are a `PartialRestore`. The name is that of the session's database.
    Part(Arc<ServerState>, SharedTransaction, String),
    /// They are kept for the next statement, which needs the session for them.
    Input(Arc<Mutex<Bytes>>),
}

impl CopySink for Sink {
    fn columns_count(&self) -> usize {
        1
    }

    fn format(&self) -> CopyFormat {
        CopyFormat::Binary
    }

    fn write(&mut self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if self.bytes.len() + bytes.len() > BATCH_BYTES_MAX {
                let text = format!("RESTORE takes at most {BATCH_BYTES_MAX} bytes at a time");
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
            }
            self.bytes.extend_from_slice(&bytes);
            Ok(())
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move {
            match self.target {
                Target::Catalog(server, restorer) => {
                    let backup = CatalogBackup::decode_for(&self.bytes, &self.cluster.catalog())?;
                    self.cluster.begin_restore(backup, restorer).await?;
                    bind_former_definitions(&server, &self.cluster).await.map(|()| 0)
                }
                Target::Part(server, transaction, database) => {
                    let PartialRestore { selection, catalog, keeps_tiers } = PartialRestore::decode(&self.bytes)?;
                    let backup = CatalogBackup::decode_for(catalog.as_bytes(), &self.cluster.catalog())?;
                    let backup = Arc::new(backup.into_restored());
                    let backup = bind_backup(&server, &self.cluster, &database, backup, &selection.database).await?;
                    transaction.lock().await.begin_partial_restore(&backup, &selection, keeps_tiers).map(|()| 0)
                }
                Target::Input(input) => {
                    *input.lock() = self.bytes.freeze();
                    Ok(0)
                }
                Target::Stale(transaction, table) => {
                    transaction.lock().await.note_stale(table, &self.bytes).map(|()| 0)
                }
                Target::Rows(transaction, table) => {
                    transaction.lock().await.write_restored(table, proto::ipc::decode_body(self.bytes.freeze())?).await
                }
            }
        })
    }
}
