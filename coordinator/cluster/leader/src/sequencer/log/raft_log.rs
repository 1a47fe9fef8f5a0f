//! Where decisions become durable: entries of a raft log (`consensus`), whose state machine is `Machine`.
//!
//! The directory is `raft::Disk`'s; the state in its snapshot is a `Machine` as JSON, and an entry has the `Record`s of one round.

use super::record::{Machine, Record};
use async_trait::async_trait;
use catalog::node_of_member;
use cluster::runtime::spawn;
use consensus::{Configuration, Driver, Leadership, SNAPSHOT_FILE, StateMachine, read_only, with_hint};
use futures::future::BoxFuture;
use proto::{Error, NodeName, Result};
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use vfs::Vfs;
use wal::StorageError;

/// A record's place in the order of all records of this leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(u64);

#[async_trait]
pub trait DecisionLog: Send + Sync + 'static {
    /// Gives the record its place in the order. Not yet durable; somebody will `sync` it.
    ///
    /// # Errors
    /// Nothing was added: the transaction may be aborted.
    fn append(&self, record: &Record) -> Result<Position>;

    /// The same for a record that nobody waits for: it is written with the next that is `append`ed, or at `flush`.
    fn note(&self, record: &Record) -> Result<()>;

    /// Durable on return, with all records before it: on a majority of the coordinators.
    ///
    /// # Errors
    /// Whether the record is durable is not known, and nothing more can be logged.
    async fn sync(&self, position: Position) -> Result<()>;

    /// Waits until each voter that a recovery could keep with this node has on its own disk all records that were durable at this
    /// call. That may never happen. `None`: the node belongs to no server, or such a voter is far behind.
    fn stored_beside(&self, _node: &NodeName) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Begins to write what was noted.
    fn flush(&self);

    /// Waits until it is certain that nobody else has decided anything that is not known here: not at all, as a rule.
    ///
    /// # Errors
    /// Nothing more can be logged.
    async fn confirm_leadership(&self) -> Result<()>;

    /// Logs nothing more: whoever logs next begins with what is durable.
    fn resign(&self, reason: &Error);

    /// Waits until nothing more can be logged, and says why.
    async fn ended(&self) -> Error;

    /// Whether the node belongs to a server whose copy of the log contradicts this one. `None`: it belongs to a server
    /// that has not reported its log yet.
    fn has_diverged(&self, node: &NodeName) -> Option<bool> {
        _ = node;
        Some(false)
    }
}

/// The log of a coordinator that leads, for as long as it does.
pub struct RaftLog {
    pub(crate) leadership: Leadership,
    /// Lives as long as somebody logs.
    pub(crate) driver: Arc<Driver<Machine>>,
    /// The members are servers: member N has the data node `dnN` in its process and its directory.
    pub(crate) has_nodes: bool,
    /// The last committed position, as a task passes it on. So the raft thread wakes only that task, and one thread.
    relayed: watch::Receiver<u64>,
    /// The task has ended, with the leadership.
    is_over: CancellationToken,
}

impl RaftLog {
    pub fn new(leadership: Leadership, driver: Arc<Driver<Machine>>, has_nodes: bool) -> RaftLog {
        let ((relay, relayed), watched) = (watch::channel(0), leadership.clone());
        let is_over = CancellationToken::new();
        let running = is_over.clone().drop_guard();
        drop(spawn(async move {
            let _running = running;
            let mut last = 0;
            while watched.committed(last + 1).await.is_ok() {
                last = watched.last_committed();
                relay.send_replace(last);
            }
        }));
        RaftLog { leadership, driver, has_nodes, relayed, is_over }
    }

    /// The server that has the node in its process and its directory.
    fn server_of(&self, node: &NodeName, configuration: &Configuration) -> Option<u64> {
        let listed = self.driver.look(|machine| machine.catalog.servers().of_node(node).map(|server| server.number));
        listed.or_else(|| configuration.members().find(|member| self.has_nodes && *node == node_of_member(*member)))
    }
}

#[async_trait]
impl DecisionLog for RaftLog {
    fn append(&self, record: &Record) -> Result<Position> {
        match record.frees_space() {
            true => self.leadership.propose_from_reserve(record.encode()?).map(Position),
            false => self.leadership.propose(record.encode()?, true).map(Position),
        }
    }

    fn note(&self, record: &Record) -> Result<()> {
        self.leadership.propose(record.encode()?, false).map(drop)
    }

    async fn sync(&self, position: Position) -> Result<()> {
        let _ = self.relayed.clone().wait_for(|last| *last >= position.0).await;
        self.leadership.committed(position.0).await
    }

    fn stored_beside(&self, node: &NodeName) -> Option<BoxFuture<'static, ()>> {
        let configuration = self.driver.configuration();
        let server = self.server_of(node, &configuration)?;
        // A recovery gives up the nodes of all other voters, and keeps those of servers without a vote.
        let survivors = match configuration.voters.contains(&server) {
            true => vec![server],
            false => configuration.voters.clone(),
        };
        Some(Box::pin(self.leadership.stored_by(survivors)?))
    }

    fn flush(&self) {
        self.leadership.hurry();
    }

    async fn confirm_leadership(&self) -> Result<()> {
        self.leadership.confirm().await
    }

    fn resign(&self, reason: &Error) {
        self.leadership.resign(reason);
    }

    async fn ended(&self) -> Error {
        self.is_over.cancelled().await;
        self.leadership.ended().await
    }

    fn has_diverged(&self, node: &NodeName) -> Option<bool> {
        let configuration = self.driver.configuration();
        match self.server_of(node, &configuration).filter(|member| *member != self.driver.member()) {
            Some(member) if configuration.contains(member) => self.driver.has_diverged(member),
            // It does not report any more, but a verdict from its time as a voter holds.
            Some(member) => self.driver.has_diverged(member).or(Some(false)),
            None => Some(false),
        }
    }
}

impl StateMachine for Machine {
    const JOINS_ENTRIES: bool = true;

    fn decode(state: &[u8]) -> Result<Machine, String> {
        serde_json::from_slice(state).map_err(|e| e.to_string())
    }

    fn encode(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(|e| Error::internal(format!("the catalog cannot be written: {e}")))
    }

    fn apply(&mut self, mut entry: &[u8]) -> Result<(), String> {
        while !entry.is_empty() {
            Machine::apply(self, &Record::decode(&mut entry)?).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn format(&self) -> u32 {
        consensus::FORMAT.at(self.catalog.cluster_version())
    }
}

/// Reads the catalog and every record since, and applies them as a start would. Changes nothing.
///
/// # Errors
/// The first thing that a start would stumble over; 55000 while a coordinator runs on the directory.
pub fn verify(vfs: &dyn Vfs, dir: &Path) -> Result<()> {
    let entries = read_only(vfs, dir).map_err(with_hint)?;
    let damaged = |reason: String| Error::from(StorageError::damaged(&dir.join(SNAPSHOT_FILE), 0, reason));
    let mut machine = <Machine as StateMachine>::decode(entries.snapshot_state()).map_err(damaged)?;
    for (index, data) in entries.since_snapshot() {
        let applied = StateMachine::apply(&mut machine, data);
        applied.map_err(|reason| damaged(format!("entry {index} of the log cannot be applied: {reason}")))?;
    }
    Ok(())
}
