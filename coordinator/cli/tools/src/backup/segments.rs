//! Restoring chunks as the segments that they had, without decoding their rows.
//!
//! Only the restore of a whole cluster can do so. It keeps the ids of tables, columns and types and the bounds of chunks, and it needs
//! no transaction, because the cluster is closed until it ends.
//!
//! A chunk goes to the first server that has one of its replicas, and that passes it on to the others. A server that fails in any way
//! is given up, and its chunks are sent again through the restore's own session. Only a failure there fails the restore.

use super::moment::Moment;
use super::peers;
use super::source::{copied, is_unknown_statement};
use super::waiting::{SILENCE_MAX, within};
use crate::client::Login;
use anyhow::Context;
use bytes::Bytes;
use catalog::Restorer;
use definitions::TableDef;
use futures::SinkExt;
use futures::future::join_all;
use gateway::{RestoreServers, SegmentRestore};
use proto::{ChunkId, CommitSeq, ReplicaId};
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::pin::pin;
use std::time::Duration;
use storage::{Frames, Store};
use tokio::task::block_in_place;
use tokio_postgres::Client;

/// The rows of older backups are loaded, which gives them today's keys, order and statistics.
const FORMAT_MIN: u32 = 22;
const OWN_STATEMENT: &str = "RESTORE SEGMENTS";

/// A chunk, with its id in the scratch store.
pub type Assembled = (ChunkId, ReplicaId);

/// Where chunks are read.
pub struct Source<'a> {
    pub store: &'a Store,
    pub table: &'a TableDef,
    pub snapshot: CommitSeq,
}

/// The sessions on other servers, and which chunks they get.
#[derive(Default)]
pub struct Senders {
    /// The one to which the segments are to belong.
    commit: CommitSeq,
    /// The server of the restore's own session.
    own: Option<u64>,
    others: BTreeMap<u64, Client>,
    /// With it, they take segments on behalf of that session.
    statement: String,
    /// As `RestoreServers::holders`.
    holders: BTreeMap<ChunkId, Vec<u64>>,
}

impl Senders {
    /// To be called once the cluster has the catalog. With `None`, it has said why rows must be sent.
    pub async fn open(client: &Client, login: &Login, moment: &Moment) -> anyhow::Result<Option<Senders>> {
        let reason = if moment.format < FORMAT_MIN {
            "the backup has the format of an earlier release"
        } else if let Some(commit) = next_commit(client).await? {
            let mut senders = Senders { commit, ..Senders::default() };
            senders.connect(client, login).await?;
            return Ok(Some(senders));
        } else {
            "restored_segments is disabled, or the cluster's upgrade is not finalized"
        };
        writeln!(std::io::stderr(), "all rows are loaded again, because {reason}")?;
        Ok(None)
    }

    /// The chunks are durable on return. Gives the number of their rows.
    pub async fn send(&mut self, client: &Client, source: &Source<'_>, chunks: &[Assembled]) -> anyhow::Result<u64> {
        let mut shares = BTreeMap::<Option<u64>, Vec<Assembled>>::new();
        for chunk in chunks {
            shares.entry(self.other_server_for(chunk.0)).or_default().push(*chunk);
        }
        let mut copies = Vec::new();
        for (server, share) in &shares {
            copies.push(match server {
                Some(server) => source.copy(share, self.commit, &self.others[server], &self.statement, SILENCE_MAX),
                None => source.copy(share, self.commit, client, OWN_STATEMENT, Duration::MAX),
            });
        }
        let (outcomes, mut rows_count, mut undone) = (join_all(copies).await, 0, Vec::new());
        for ((server, share), outcome) in shares.into_iter().zip(outcomes) {
            match (outcome, server) {
                (Ok(count), _) => rows_count += count,
                (Err(error), None) => return Err(error),
                (Err(error), Some(server)) => {
                    proto::mark!("recovery: a restore goes on without a server");
                    tracing::info!("other servers take the chunks of server {server}: {error:#}");
                    self.others.remove(&server);
                    undone.extend(share);
                }
            }
        }
        if !undone.is_empty() {
            // Some replicas may have them already, and take them again only with a later commit.
            let commit = next_commit(client).await?.context("the cluster takes no more segments")?;
            rows_count += source.copy(&undone, commit, client, OWN_STATEMENT, Duration::MAX).await?;
        }
        Ok(rows_count)
    }

    async fn connect(&mut self, client: &Client, login: &Login) -> anyhow::Result<()> {
        let json = match copied(client, "RESTORE SERVERS").await {
            Err(error) if is_unknown_statement(&error) => return Ok(()),
            json => json?,
        };
        let RestoreServers { own, others, restorer: Restorer { epoch, pid }, holders } = serde_json::from_slice(&json)?;
        (self.own, self.holders) = (own, holders);
        self.statement = format!("{OWN_STATEMENT} FOR {pid} EPOCH {epoch}");
        let peers = peers::reachable(login, others).await?;
        let mut logins = Vec::new();
        for peer in peers.values() {
            logins.push(peer.connect("seriatim restore"));
        }
        let sessions = join_all(logins).await;
        for (server, session) in peers.keys().zip(sessions) {
            match session {
                Ok(session) => {
                    self.others.insert(*server, session);
                }
                Err(error) => tracing::info!("other servers take the chunks of server {server}: {error:#}"),
            }
        }
        Ok(())
    }

    /// `None`: the chunk goes through the restore's own session.
    fn other_server_for(&self, chunk: ChunkId) -> Option<u64> {
        let mut holders = self.holders.get(&chunk)?.iter().copied();
        let first = holders.find(|server| Some(*server) == self.own || self.others.contains_key(server));
        first.filter(|server| self.others.contains_key(server))
    }
}

impl Source<'_> {
    /// The exports take turns, so that their nodes work side by side. `limit` is the longest wait for the server.
    async fn copy(
        &self,
        chunks: &[Assembled],
        commit: CommitSeq,
        client: &Client,
        statement: &str,
        limit: Duration,
    ) -> anyhow::Result<u64> {
        let (mut exports, mut rows_count) = (VecDeque::<(ChunkId, Frames)>::new(), 0);
        for (chunk, id) in chunks {
            let (frames, count) =
                block_in_place(|| self.store.export_snapshot(*id, self.snapshot, commit, self.table.layout()))?;
            exports.extend((count > 0).then_some((*chunk, frames)));
            rows_count += count;
        }
        if exports.is_empty() {
            return Ok(0);
        }
        let mut sink = pin!(within(limit, client.copy_in::<_, Bytes>(statement)).await?);
        while let Some((chunk, mut frames)) = exports.pop_front() {
            if let Some(frame) = block_in_place(|| frames.next()).transpose()? {
                within(limit, sink.send(SegmentRestore::encode(chunk, &frame))).await?;
                exports.push_back((chunk, frames));
            }
        }
        within(limit, sink.finish()).await?;
        Ok(rows_count)
    }
}

/// `None` if the cluster takes only rows.
async fn next_commit(client: &Client) -> anyhow::Result<Option<CommitSeq>> {
    let text = String::from_utf8(copied(client, "RESTORE SEQUENCE").await?)?;
    Ok(if text.is_empty() { None } else { Some(CommitSeq(text.parse()?)) })
}
