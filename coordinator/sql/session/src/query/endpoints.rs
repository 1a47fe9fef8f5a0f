//! Large results that clients fetch from the data nodes themselves: each node keeps its part of the query under a ticket,
//! and the same part can be had here, for clients that do not reach the node.

use crate::state::{Isolation, TransactionState};
use arrow_clients::ClientRows;
use bytes::Bytes;
use cluster::{Link, Snapshot};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use planner::Direct;
use proto::{FragmentRequest, NodeQueries, Offer, Shortcut};
use service::{OfferRequest, OfferedRows};
use settings::FLIGHT_ENDPOINTS;
use std::sync::Arc;

/// Where the rows of the last SELECT come from. What it reads is kept as long as somebody may read it.
pub struct DirectRows {
    pub direct: Direct,
    pub snapshot: Arc<Snapshot>,
}

pub async fn publish(txn: &TransactionState, rows: DirectRows, wanted: OfferRequest) -> Option<Vec<OfferedRows>> {
    let DirectRows { direct, snapshot } = rows;
    let by_nodes = match txn.variables.raw(FLIGHT_ENDPOINTS) {
        "nodes" => true,
        "one" => false,
        _ => wanted.reads_all_parts,
    };
    let by_nodes = txn.shortcuts().takes(Shortcut::FlightEndpoints, by_nodes);
    // What a SERIALIZABLE transaction reads must be noted, and read before it ends.
    if !by_nodes || txn.block.characteristics.isolation == Isolation::Serializable {
        return None;
    }
    let mut parts = Vec::new();
    for (node, fragment) in direct.parts() {
        parts.push((txn.cluster.nodes().link(&node).ok()?, fragment));
    }
    if !parts.iter().any(|(link, _)| link.flight_addr().is_some()) {
        return None;
    }
    let wanted = &wanted;
    let offers = parts.into_iter().enumerate().map(|(number, (link, fragment))| {
        let (snapshot, ticket) = (Arc::clone(&snapshot), Bytes::from(format!("{}.{number}", wanted.ticket)));
        async move {
            let node = offered(&link, wanted, &ticket, &fragment).await;
            OfferedRows { ticket, node, rows: read_here(link, wanted.rows.clone(), fragment, snapshot) }
        }
    });
    Some(join_all(offers).await)
}

/// Where the node gives the rows; `None`: it does not.
async fn offered(link: &Link, wanted: &OfferRequest, ticket: &Bytes, fragment: &FragmentRequest) -> Option<String> {
    // The conversion of columns travels in the encoding of this build.
    let address = link.flight_addr().filter(|_| link.protocol() == proto::version::protocol())?;
    let (ticket, fragment) = (ticket.clone(), fragment.clone());
    let offer = Offer { ticket, fragment, columns: wanted.rows.encode(), lifetime: wanted.lifetime };
    match link.offer(offer).await {
        Ok(()) => Some(address),
        Err(error) => {
            tracing::warn!(node = %link.name(), %error, "a data node keeps no rows for a client");
            None
        }
    }
}

fn read_here(
    link: Link,
    rows: ClientRows,
    fragment: FragmentRequest,
    snapshot: Arc<Snapshot>,
) -> Arc<dyn Fn() -> service::RowStream + Send + Sync> {
    Arc::new(move || {
        let (link, rows, fragment, snapshot) = (link.clone(), rows.clone(), fragment.clone(), Arc::clone(&snapshot));
        let begun = async move {
            let messages = link.execute(fragment.clone()).await?;
            rows.of_fragment(&fragment, messages)
        };
        let batches = stream::once(begun).try_flatten();
        batches.inspect(move |_| drop(Arc::clone(&snapshot))).boxed()
    })
}
