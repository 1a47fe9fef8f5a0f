//! The cluster as a backup reads it: over a connection for `seriatim backup`, and directly for a job.

use crate::client::{Login, NO_IDLE_TIMEOUTS};
use anyhow::bail;
use bytes::Bytes;
use catalog::{BackupId, CatalogChange, Period};
use cluster::errors::LEASE_LOST;
use definitions::ChunkDef;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use gateway::{BackupServers, Cluster, Transaction};
use proto::{ChunkId, CommitSeq, SqlState, boxed};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio_postgres::Client;

/// One transaction at one moment.
pub enum SnapshotReader {
    Remote(Client),
    Local(Box<Transaction>),
}

impl SnapshotReader {
    #[boxed]
    pub async fn connect(login: &Login, as_of: &str) -> anyhow::Result<SnapshotReader> {
        let client = login.connect(login.config("seriatim backup")?.options(NO_IDLE_TIMEOUTS)).await?;
        client.batch_execute("SET statement_timeout = 0; SET TIME ZONE 'UTC'").await?;
        let time = as_of.replace('\'', "''");
        client.batch_execute(&format!("BEGIN AS OF SYSTEM TIME '{time}'; SAVEPOINT chunk")).await?;
        Ok(SnapshotReader::Remote(client))
    }

    /// Reads through another session, at the snapshot that `servers` has exported.
    pub async fn join(client: Client, snapshot: &str) -> anyhow::Result<SnapshotReader> {
        let import = format!("SET TRANSACTION SNAPSHOT {}", syntax::literal(snapshot));
        client.batch_execute(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {import}; SAVEPOINT chunk")).await?;
        Ok(SnapshotReader::Remote(client))
    }

    /// Those that a command may read from too. There are none before the upgrade is finalized.
    pub async fn servers(&mut self) -> anyhow::Result<BackupServers> {
        let SnapshotReader::Remote(client) = self else { bail!("only a command logs in to other servers") };
        let answer = copied(client, "BACKUP SERVERS").await;
        match answer {
            Err(error) if is_unknown_statement(&error) => self.recover().await.map(|()| BackupServers::default()),
            json => Ok(serde_json::from_slice(&json?)?),
        }
    }

    /// An encoded `CatalogBackup`.
    pub async fn catalog(&mut self) -> anyhow::Result<String> {
        Ok(String::from_utf8(match self {
            SnapshotReader::Remote(client) => copied(client, "BACKUP CATALOG").await?,
            SnapshotReader::Local(transaction) => transaction.catalog_backup()?.encode(),
        })?)
    }

    /// The chunks that are known to have no commit after this one.
    pub async fn unchanged(&mut self, after: CommitSeq) -> anyhow::Result<BTreeSet<ChunkId>> {
        let statement = format!("BACKUP UNCHANGED AFTER {after}");
        let json = match self {
            SnapshotReader::Remote(client) => copied(client, &statement).await?,
            SnapshotReader::Local(transaction) => transaction.unchanged_chunks(after).await?,
        };
        Ok(serde_json::from_slice(&json)?)
    }

    /// What the hold has kept since this snapshot, or why it has not.
    pub async fn period(&mut self, hold: &str, after: CommitSeq) -> anyhow::Result<Result<Period, String>> {
        let SnapshotReader::Local(transaction) = self else { bail!("only a backup policy has a hold") };
        let (cluster, until) = (Arc::clone(transaction.cluster()), transaction.snapshot().seq());
        let period = cluster.held_period(hold, after, until).await;
        cluster.check()?;
        Ok(period.map_err(|error| error.message))
    }

    /// As `Transaction::chunk_backup`, or `dropped_chunk_backup` for a chunk that only the past has. After an error, here or in the
    /// frames, call `recover`.
    pub async fn chunk(
        &mut self,
        chunk: &Arc<ChunkDef>,
        after: CommitSeq,
    ) -> anyhow::Result<BoxStream<'static, anyhow::Result<Bytes>>> {
        Ok(match self {
            SnapshotReader::Remote(client) => {
                let statement = format!("BACKUP CHUNK {} OF {} AFTER {after}", chunk.id, chunk.table);
                client.copy_out(statement.as_str()).await?.err_into::<anyhow::Error>().boxed()
            }
            SnapshotReader::Local(transaction) => {
                let is_listed = transaction.catalog().chunks(chunk.table).get(chunk.id).is_some();
                let frames = match is_listed {
                    true => transaction.chunk_backup(chunk.table, chunk.id, after).await?,
                    false => transaction.dropped_chunk_backup(chunk, after).await?,
                };
                frames.err_into::<anyhow::Error>().boxed()
            }
        })
    }

    pub async fn recover(&mut self) -> anyhow::Result<()> {
        match self {
            SnapshotReader::Remote(client) => client.batch_execute("ROLLBACK TO chunk").await?,
            SnapshotReader::Local(transaction) => transaction.cluster().check()?,
        }
        Ok(())
    }

    /// Ends the reading, and lets later backups build on this one.
    pub async fn end(&mut self, id: BackupId) -> anyhow::Result<()> {
        match self {
            SnapshotReader::Remote(client) => {
                let statement = format!("COMMIT; BACKUP END {}", id.0);
                client.batch_execute(&statement).await?;
            }
            SnapshotReader::Local(transaction) => {
                let cluster: Arc<Cluster> = Arc::clone(transaction.cluster());
                cluster.change(vec![CatalogChange::NoteBackup(id)]).await?;
            }
        }
        Ok(())
    }

    /// Tells the cluster that a backup with all chunks is in its destination.
    pub async fn complete(&mut self) -> anyhow::Result<()> {
        match self {
            SnapshotReader::Remote(client) => client.batch_execute("BACKUP COMPLETE").await?,
            SnapshotReader::Local(transaction) => {
                let cluster = Arc::clone(transaction.cluster());
                cluster.complete_backup().await?;
            }
        }
        Ok(())
    }
}

/// The bytes that a statement copies out.
pub async fn copied(client: &Client, statement: &str) -> anyhow::Result<Vec<u8>> {
    Ok(client.copy_out(statement).await?.try_collect::<Vec<_>>().await?.concat())
}

/// Whether a server of an earlier release has refused a statement that it does not have.
pub fn is_unknown_statement(error: &anyhow::Error) -> bool {
    matches!(code_of(error), Some(SqlState::SYNTAX_ERROR | SqlState::FEATURE_NOT_SUPPORTED))
}

/// `None` unless the cluster has reported the error. A lost leader counts as a stopped server, because the snapshot is gone.
pub fn code_of(error: &anyhow::Error) -> Option<SqlState> {
    let remote = || {
        let error = error.downcast_ref::<tokio_postgres::Error>()?.as_db_error()?;
        Some(if error.message() == LEASE_LOST {
            SqlState::ADMIN_SHUTDOWN
        } else {
            SqlState::parse(error.code().code())
        })
    };
    error.downcast_ref::<proto::Error>().map(|error| error.code).or_else(remote)
}
