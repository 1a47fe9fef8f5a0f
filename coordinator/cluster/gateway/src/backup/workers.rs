//! What lets several servers work on one backup or restore: its snapshot or its `Restorer`, the addresses at which a client finds
//! them, and the mail between those of a backup policy. The client decides which server gets which chunk.

use crate::{Cluster, Transaction};
use catalog::{Gate, Restorer, Servers};
use cluster::errors::{refused, wrong_answer};
use cluster::leader::Exporter;
use definitions::ChunkDef;
use proto::failpoint::Bug;
use proto::sql_port::SqlPort;
use proto::{ChunkId, Result, boxed};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
pub struct SqlAddress {
    /// The one at which the other servers reach it.
    pub host: String,
    pub port: SqlPort,
}

/// The answer to `BACKUP SERVERS`.
#[derive(Default, Serialize, Deserialize)]
pub struct BackupServers {
    /// The server that answers, if it has a data node.
    pub own: Option<u64>,
    pub others: BTreeMap<u64, SqlAddress>,
    /// For `SET TRANSACTION SNAPSHOT`. Empty without other servers.
    pub snapshot: String,
}

/// The answer to `RESTORE SERVERS`.
#[derive(Serialize, Deserialize)]
pub struct RestoreServers {
    /// As in `BackupServers`.
    pub own: Option<u64>,
    pub others: BTreeMap<u64, SqlAddress>,
    pub restorer: Restorer,
    /// The `servers_of` each chunk. Empty without other servers.
    pub holders: BTreeMap<ChunkId, Vec<u64>>,
}

/// A question in the mail that is for the backup destination of its server.
#[derive(Serialize, Deserialize)]
struct WorkerQuestion {
    backup_order: String,
}

/// The servers that have the chunk in sync, in the order in which readers prefer them.
pub fn servers_of(servers: &Servers, chunk: &ChunkDef) -> Vec<u64> {
    chunk.nodes().filter_map(|node| servers.of_node(node)).map(|server| server.number).collect()
}

impl Transaction {
    /// Exports the snapshot of a backup, and returns its identifier. A session that imports it must be in this database.
    ///
    /// # Errors
    /// As `catalog_backup` and `export_snapshot`.
    pub fn share_backup(&mut self, database: &str, secret: u64) -> Result<String> {
        self.backup_moment()?;
        let exporter = Exporter { database: database.to_owned(), is_serializable: false, is_read_only: true };
        self.export_snapshot(exporter, secret)
    }

    /// An encoded `BackupServers`. `ports` has those of the other servers.
    ///
    /// # Errors
    /// As `share_backup`.
    pub fn backup_servers(&mut self, ports: &BTreeMap<u64, SqlPort>, database: &str, secret: u64) -> Result<Vec<u8>> {
        let (own, others) = (self.cluster.own_server(), self.cluster.sql_addresses(ports));
        let snapshot = if others.is_empty() { String::new() } else { self.share_backup(database, secret)? };
        Ok(serde_json::to_vec(&BackupServers { own, others, snapshot }).expect("its keys are numbers"))
    }
}

impl Cluster {
    /// Whether there are several servers, and all of them know how to share a backup or a restore.
    pub fn has_backup_workers(&self) -> bool {
        let catalog = self.catalog();
        catalog.allows(Gate::BackupWorkers) && catalog.servers().all().count() > 1
    }

    /// The server whose data node is in this process.
    pub fn own_server(&self) -> Option<u64> {
        let (catalog, connector) = (self.catalog(), &self.nodes.connector);
        let own = catalog.servers().all().find(|server| server.nodes.iter().any(|node| connector.is_local(node)));
        own.map(|server| server.number)
    }

    /// A transaction that reads what the one that has called `share_backup` reads. The leader sends it the whole catalog.
    ///
    /// # Errors
    /// 22023 when that transaction has ended.
    pub async fn join_backup(self: &Arc<Self>, snapshot: &str) -> Result<Transaction> {
        // Replicas are chosen by this server's catalog, which must be no older than the snapshot.
        self.sync().await?;
        let (export, mut transaction) = (self.exported_snapshot(snapshot)?, self.begin());
        transaction.import_snapshot(&export);
        if Bug::BackupWorkerReadsPresent.is_on() {
            transaction.go_back(None)?;
        }
        Ok(transaction)
    }

    /// An encoded `RestoreServers`. `ports` has those of the other servers.
    ///
    /// # Errors
    /// 55000 unless this session is restoring the cluster.
    pub fn restore_servers(&self, ports: &BTreeMap<u64, SqlPort>, restorer: Restorer) -> Result<Vec<u8>> {
        let (catalog, others, mut holders) = (self.catalog(), self.sql_addresses(ports), BTreeMap::new());
        catalog.check_restorer(restorer)?;
        if !others.is_empty() {
            holders.extend(catalog.all_chunks().map(|chunk| (chunk.id, servers_of(catalog.servers(), chunk))));
        }
        let servers = RestoreServers { own: self.own_server(), others, restorer, holders };
        Ok(serde_json::to_vec(&servers).expect("its keys are numbers"))
    }

    /// To be called before a session writes on behalf of the one that restores.
    ///
    /// # Errors
    /// 55000 if that session began under another leader.
    #[boxed]
    pub async fn join_restore(&self, restorer: Restorer) -> Result<()> {
        if restorer.epoch != self.epoch {
            return Err(refused("the leader has changed during the restore").hint("Run the restore again."));
        }
        proto::mark!("restore: a server takes segments for another");
        self.sync().await
    }

    /// Passes an order to `BackupDestination::answer` on another server. `None` after a second of silence.
    ///
    /// # Errors
    /// Those of the answer; 55000 if the server has no lease.
    #[boxed]
    pub async fn order_backup_work(&self, server: u64, order: String) -> Result<Option<String>> {
        self.catalog().require(Gate::BackupWorkers, "a backup by several servers")?;
        let question = json!(WorkerQuestion { backup_order: order }).to_string();
        let replies = self.ask_servers(Some(server), question).await?;
        if replies.is_empty() {
            return Err(refused("the server has no lease"));
        }
        let Some(reply) = replies.into_iter().find_map(|(_, reply)| reply) else { return Ok(None) };
        let answer = serde_json::from_str::<Result<String>>(&reply);
        answer.map_err(|error| wrong_answer().detail(error.to_string()))?.map(Some)
    }

    /// The reply to a question in the mail, if that comes from `order_backup_work`.
    pub async fn answer_backup_order(self: &Arc<Self>, question: &str) -> Option<String> {
        let order = serde_json::from_str::<WorkerQuestion>(question).ok()?.backup_order;
        let answer = match self.backup_destination(false) {
            Ok(destination) => destination.answer(Arc::clone(self), order).await,
            Err(error) => Err(error),
        };
        Some(json!(answer).to_string())
    }

    /// Servers without a data node are left out.
    fn sql_addresses(&self, ports: &BTreeMap<u64, SqlPort>) -> BTreeMap<u64, SqlAddress> {
        let (catalog, mut addresses) = (self.catalog(), BTreeMap::new());
        for server in catalog.servers().all().filter(|server| !server.nodes.is_empty()) {
            if let Some((port, (host, _))) = ports.get(&server.number).zip(server.address.rsplit_once(':')) {
                let host = host.trim_matches(['[', ']']).to_owned();
                addresses.insert(server.number, SqlAddress { host, port: *port });
            }
        }
        addresses
    }
}
