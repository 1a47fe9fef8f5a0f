//! Shares the chunks of a backup among the servers that have them. Each gets one `Worker`: that of a command runs here and reads
//! through a session on the server, and that of a policy runs on the server, behind a `Delegate`.
//!
//! A server that fails in any way is given up, and the rest of its share is dealt again. What no other server can take goes to the
//! backup's own worker, which reads any replica. So only that worker decides that a chunk is unavailable, or that the backup fails.

use super::delegate::{Assignment, Delegate};
use super::peers::{self, Peer};
use super::repository::Repository;
use super::source::SnapshotReader;
use super::waiting::{SILENCE_MAX, unless_stopped, within};
use super::worker::{Exported, Task, Worker, files_of};
use crate::client::Login;
use catalog::Servers;
use gateway::{BackupServers, Cluster, servers_of};
use proto::ClusterId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// A server that fails loses the work of one batch, and each batch ends with a wait for the destination.
const BATCH_CHUNKS_MAX: usize = 64;
/// A command reads from so many other servers at once, however many there are. Each worker may buffer 100 MiB.
const SESSIONS_MAX: usize = 4;

/// How a backup gets other servers to help.
pub enum Helpers {
    None,
    /// A command logs in to them.
    Sessions(Box<Login>),
    /// A policy sends them mail.
    Mail(Arc<Cluster>, Assignment),
}

/// The way to one server.
enum Route {
    Session { peer: Box<Peer>, snapshot: String },
    Mail { cluster: Arc<Cluster>, assignment: Assignment },
}

/// What one server was given.
pub struct Share {
    server: u64,
    pub tasks: Vec<Task>,
    /// Of the first so many tasks. Their layers are durable.
    pub exported: Vec<Exported>,
}

/// What all shares of a backup have in common.
struct Common {
    repository: Repository,
    cluster: ClusterId,
    /// The path of the backup's file in `running/`.
    marker: String,
    sessions: Semaphore,
    stop: CancellationToken,
}

pub struct Crew {
    common: Arc<Common>,
    /// The server of the backup's own worker.
    own: Option<u64>,
    /// The other servers, as long as they have not failed.
    routes: BTreeMap<u64, Arc<Route>>,
    shares: JoinSet<Share>,
}

impl Crew {
    /// It has no servers before `find_servers`.
    pub fn new(repository: Repository, cluster: ClusterId, marker: String) -> Crew {
        let (sessions, stop) = (Semaphore::new(SESSIONS_MAX), CancellationToken::new());
        let common = Arc::new(Common { repository, cluster, marker, sessions, stop });
        Crew { common, own: None, routes: BTreeMap::new(), shares: JoinSet::new() }
    }

    /// `source` is that of the backup's own worker.
    pub async fn find_servers(&mut self, helpers: &Helpers, source: &mut SnapshotReader) -> anyhow::Result<()> {
        match helpers {
            Helpers::None => {}
            Helpers::Sessions(login) => {
                let BackupServers { own, others, snapshot } = source.servers().await?;
                self.own = own;
                for (server, peer) in peers::reachable(login, others).await? {
                    let route = Route::Session { peer: Box::new(peer), snapshot: snapshot.clone() };
                    self.routes.insert(server, Arc::new(route));
                }
            }
            Helpers::Mail(cluster, assignment) => {
                let (catalog, own) = (cluster.catalog(), cluster.own_server());
                let route = Arc::new(Route::Mail { cluster: Arc::clone(cluster), assignment: assignment.clone() });
                self.own = own;
                for server in catalog.servers().all() {
                    if Some(server.number) != own && server.nodes.iter().any(|node| cluster.node_up(node)) {
                        self.routes.insert(server.number, Arc::clone(&route));
                    }
                }
            }
        }
        Ok(())
    }

    /// Starts each task on the first server that has its chunk. Returns those that are for the backup's own worker.
    pub fn deal(&mut self, servers: &Servers, tasks: Vec<Task>) -> Vec<Task> {
        let mut shares = BTreeMap::<Option<u64>, Vec<Task>>::new();
        for task in tasks {
            let mut holders = servers_of(servers, &task.chunk).into_iter();
            let first = holders.find(|server| Some(*server) == self.own || self.routes.contains_key(server));
            shares.entry(first.filter(|server| Some(*server) != self.own)).or_default().push(task);
        }
        let own = shares.remove(&None).unwrap_or_default();
        for (server, tasks) in shares.into_iter().filter_map(|(server, tasks)| Some((server?, tasks))) {
            let share = Share { server, tasks, exported: Vec::new() };
            self.shares.spawn(share.run(Arc::clone(&self.routes[&server]), Arc::clone(&self.common)));
        }
        own
    }

    /// The next share that ends, or `None` after the last. The caller takes over its files. A server that has left tasks undone
    /// gets no more.
    pub async fn next_share(&mut self) -> anyhow::Result<Option<Share>> {
        let Some(share) = self.shares.join_next().await.transpose()? else { return Ok(None) };
        if share.exported.len() < share.tasks.len() {
            self.routes.remove(&share.server);
        }
        Ok(Some(share))
    }

    /// Ends all shares, and returns the files that their workers have handed over.
    pub async fn stop(&mut self) -> Vec<String> {
        self.common.stop.cancel();
        let mut files = Vec::new();
        while let Some(ended) = self.shares.join_next().await {
            files.extend(ended.map(|share| files_of(&share.exported)).unwrap_or_default());
        }
        files
    }
}

impl Share {
    async fn run(mut self, route: Arc<Route>, common: Arc<Common>) -> Share {
        let outcome = match &*route {
            Route::Session { peer, snapshot } => self.through_session(peer, snapshot, &common).await,
            Route::Mail { cluster, assignment } => self.through_mail(cluster, assignment, &common).await,
        };
        if let Err(error) = outcome
            && !common.stop.is_cancelled()
        {
            proto::mark!("recovery: a backup goes on without a server");
            let (server, count) = (self.server, self.tasks.len() - self.exported.len());
            tracing::info!("other servers back up {count} chunks of server {server}: {error:#}");
        }
        self
    }

    async fn through_session(&mut self, peer: &Peer, snapshot: &str, common: &Common) -> anyhow::Result<()> {
        let joining = async {
            let permit = common.sessions.acquire().await?;
            let client = peer.connect("seriatim backup").await?;
            anyhow::Ok((permit, within(SILENCE_MAX, SnapshotReader::join(client, snapshot)).await?))
        };
        let (_permit, source) = unless_stopped(&common.stop, joining).await?;
        let mut worker = Worker::new(source, common.repository.clone(), common.cluster, SILENCE_MAX);
        let writing = async {
            for batch in self.tasks.chunks(BATCH_CHUNKS_MAX) {
                self.exported.extend(worker.batch(batch).await?);
            }
            anyhow::Ok(())
        };
        let outcome = unless_stopped(&common.stop, writing).await;
        worker.discard().await;
        outcome
    }

    async fn through_mail(
        &mut self,
        cluster: &Arc<Cluster>,
        assignment: &Assignment,
        common: &Common,
    ) -> anyhow::Result<()> {
        let mut delegate = Delegate::new(Arc::clone(cluster), self.server, common.repository.clone());
        let writing = async {
            within(SILENCE_MAX, delegate.begin(assignment, &common.marker)).await?;
            for batch in self.tasks.chunks(BATCH_CHUNKS_MAX) {
                self.exported.extend(delegate.batch(batch).await?);
            }
            anyhow::Ok(())
        };
        let outcome = unless_stopped(&common.stop, writing).await;
        delegate.end().await;
        outcome
    }
}
