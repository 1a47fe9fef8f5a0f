//! The data nodes as a query reaches them, and its failover to other replicas.

use crate::state::ServerState;
use catalog::CatalogState;
use cluster::Reads;
use cluster::errors::{FAILOVERS_MAX, may_fail_over};
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use gateway::{Cluster, ReplicaChoice, StatementLinks};
use planner::{Nodes, Prepared, QueryContext};
use proto::{Error, NodeAddress, NodeIdentity, NodeName, NodeQueries, QueryId, Result, SqlState};
use service::RowStream;
use service::statistics::SessionWait;
use std::sync::Arc;

/// The nodes as the engine asks for them.
pub struct ClusterNodes {
    pub cluster: Arc<Cluster>,
    /// The statement's.
    pub catalog: Arc<CatalogState>,
    pub links: StatementLinks,
    /// Of a SERIALIZABLE transaction.
    pub reads: Option<Arc<Reads>>,
    pub wait: SessionWait,
}

impl Nodes for ClusterNodes {
    fn node(&self, name: &NodeName) -> Result<Arc<dyn NodeQueries>> {
        Ok(Arc::new(self.links.link(name)?.noting(self.reads.clone())))
    }

    fn epoch(&self) -> u64 {
        self.cluster.snapshot().epoch()
    }

    /// A new node comes last, so that the others keep their numbers.
    fn number(&self, name: &NodeName) -> u32 {
        let own = self.catalog.node(name).map_or(0, |node| node.oid);
        self.catalog.nodes().filter(|node| node.oid <= own).count() as u32
    }

    fn have_other_release(&self) -> bool {
        self.cluster.nodes().have_other_release()
    }

    fn next_query(&self) -> Option<QueryId> {
        Some(self.cluster.next_query())
    }

    fn note_queued(&self, is_waiting: bool) {
        self.wait.set(is_waiting.then_some(SessionWait::QUEUE));
    }

    fn addresses(&self, names: &[NodeName]) -> Option<Vec<NodeAddress>> {
        if !self.cluster.nodes().are_connected(names) {
            return None;
        }
        let catalog = self.cluster.catalog();
        let address = |name: &NodeName| {
            let identity = NodeIdentity { cluster: self.cluster.id(), name: name.clone() };
            Some(NodeAddress { identity, address: catalog.node(name).ok()?.address() })
        };
        names.iter().map(address).collect()
    }
}

/// The query's rows. When a node fails or has dropped a replica before the first of them, it is planned again at the same
/// snapshot, and reads other replicas. Later it is too late: rows have gone out.
pub fn with_failover(
    mut rows: RowStream,
    server: &Arc<ServerState>,
    cluster: &Arc<Cluster>,
    replicas: &Arc<ReplicaChoice>,
    prepared: &Prepared,
    params: &[ScalarValue],
    mut context: QueryContext,
) -> RowStream {
    let (server, cluster, replicas) = (Arc::clone(server), Arc::clone(cluster), Arc::clone(replicas));
    let (prepared, params) = (prepared.clone(), params.to_vec());
    let begun = async move {
        for _ in 0..FAILOVERS_MAX {
            let Some(first) = rows.next().await else { return Ok(stream::empty().boxed()) };
            let runs_again = match &first {
                Ok(_) => false,
                Err(error) if may_fail_over(error) => true,
                Err(error) => error.code == SqlState::SERIALIZATION_FAILURE && replicas.is_outdated().await?,
            };
            match first {
                Err(error) if runs_again => tracing::debug!(%error, "a query runs again"),
                // Nodes keep a dropped chunk for all its readers, unless VACUUM FULL has given up that part of the history.
                Err(error)
                    if replicas.reads_past()
                        && error.code == SqlState::SERIALIZATION_FAILURE
                        && error.message.ends_with(" was dropped") =>
                {
                    let detail = "VACUUM FULL has erased rows that the table had at that time.";
                    return Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old").detail(detail));
                }
                first => return Ok(stream::iter([first]).chain(rows).boxed()),
            }
            drop(rows);
            proto::mark!("retry: a query lost its node");
            cluster.nodes().probe().await;
            context.query = cluster.next_query();
            rows = Box::pin(server.engine.run(&prepared, &params, &context)).await?.stream;
        }
        Ok::<_, Error>(rows)
    };
    stream::once(begun).try_flatten().boxed()
}
