//! `seriatim server`: a member of the coordinators' group and a data node in one process. Whoever leads adds the members' nodes
//! to the cluster as they are met, and lets a new machine take the place of a lost one.

use crate::args;
use crate::group::Group;
use crate::options::ClusterOptions;
use anyhow::{Context, ensure};
use catalog::CatalogChange;
use cluster::txn::{Coordinator, DEFAULT_NODE_PORT, NewNode, Sequencer, node_of_member};
use proto::SqlState;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tracing::warn;

const WATCH_INTERVAL: Duration = Duration::from_millis(250);

pub async fn run(args: args::Server) -> anyhow::Result<()> {
    let group =
        args.group.group()?.context("a server needs --peers and --member; `seriatim embedded` is for one machine")?;
    let options = ClusterOptions {
        attach: false,
        local_nodes: vec![node_of_member(group.member)],
        node_addr: Some(args.node_addr.unwrap_or(SocketAddr::new(group.raft_addr.ip(), DEFAULT_NODE_PORT))),
        write_memory_bytes: args.write_memory.bytes(),
        group: Some(group),
        ..ClusterOptions::from_args(args.sql)?
    };
    crate::cluster::serve_sql(options).await
}

/// The error of a directory that cannot be opened, with the way to get over damage in this kind of process.
pub fn cannot_open(dir: &Path, options: &ClusterOptions, mut error: proto::Error) -> anyhow::Error {
    if error.code == SqlState::DATA_CORRUPTED {
        error = error.hint(match (options.servers(), &options.group) {
            (Some(_), _) => "Move the whole data directory aside and start this server with an empty one. The other servers fill it.",
            (None, Some(_)) => "The other coordinators go on without this one. To have all again, restore a backup into a new cluster.",
            (None, None) => "`seriatim verify` lists all the damage. Put good copies of the files back, or restore a backup.",
        });
    }
    anyhow::Error::new(error).context(format!("cannot open {}", dir.display()))
}

/// The servers of a cluster, as the one that leads looks after them.
pub struct Members {
    pub coordinator: Arc<Coordinator>,
    pub cluster: Arc<Sequencer>,
    pub group: Group,
}

impl Members {
    /// Before the first client comes in. Rows survive the loss of as many machines as the group does.
    ///
    /// # Errors
    /// While there are too few data nodes for that.
    pub async fn found(&self) -> anyhow::Result<()> {
        let (factor, catalog) = (self.group.group().voters.len() / 2 + 1, self.cluster.catalog());
        if catalog.nodes().count() >= factor || catalog.tables().next().is_some() {
            return Ok(());
        }
        self.cluster.change(vec![CatalogChange::SetReplicationFactor { table: None, factor: factor as u16 }]).await?;
        let failure = self.enlist().await.err().map(|error| format!(": {error}")).unwrap_or_default();
        ensure!(
            self.cluster.catalog().nodes().count() >= factor,
            "fewer than {factor} data nodes have answered{failure}"
        );
        Ok(())
    }

    /// Until the leadership is `over`.
    pub async fn watch(self, over: CancellationToken) {
        let mut told = None;
        while over.run_until_cancelled(tokio::time::sleep(WATCH_INTERVAL)).await.is_some() {
            let enlisted = over.run_until_cancelled(self.enlist()).await.unwrap_or(Ok(()));
            let failure = self.coordinator.replace_lost_member(&self.cluster).await.and(enlisted).err();
            if let Some(error) = failure.as_ref().filter(|_| failure != told) {
                warn!(%error, "a server cannot join the cluster");
            }
            told = failure;
        }
    }

    async fn enlist(&self) -> proto::Result<()> {
        let mut outcome = Ok(());
        for (member, port) in self.coordinator.node_ports() {
            let (host, postgres) = (self.group.host_of(member).to_owned(), "postgres".to_owned());
            let node = NewNode {
                name: node_of_member(member),
                host,
                port: Some(port.into()),
                database: postgres.clone(),
                owner: postgres,
            };
            outcome = outcome.and(self.cluster.enlist(node).await);
        }
        outcome
    }
}
