//! `seriatim.finalize_upgrade()`: ends the time in which the previous release can come back.

use crate::arguments::Arguments;
use crate::host::{Host, wait};
use catalog::CatalogChange;
use cluster::status::ClusterStatus;
use ddl::Upkeep;
use ddl::errors::wrong_state;
use gateway::Cluster;
use pgcatalog::{Row, Value};
use proto::{NodeName, Result};
use std::sync::Arc;

/// Gives the cluster version.
pub fn finalize_upgrade(host: &mut Host<'_>, _: &Arguments) -> Result<Vec<Row>> {
    host.session.caller().check_no_block("finalize_upgrade()")?;
    host.session.check_writable("finalize_upgrade()")?;
    host.check_superuser("finalize an upgrade")?;
    let cluster = Arc::clone(host.session.cluster());
    let version = wait(finalize(&cluster))?;
    host.afterwards.upkeep.push(Upkeep::CompleteUpgrade);
    Ok(vec![vec![Value::Int(version.into())]])
}

async fn finalize(cluster: &Arc<Cluster>) -> Result<u32> {
    let status = cluster.status(None).await?;
    let version = common_version(&status)?;
    if version > status.cluster_version {
        cluster.change(vec![CatalogChange::RaiseClusterVersion(version)]).await?;
        for node in &status.nodes {
            // A node that misses this is told at its next handshake.
            if let Ok(node) = cluster.nodes().get(&NodeName::from(node.name.as_str())) {
                let _ = node.adopt_version(version).await;
            }
        }
    }
    Ok(version)
}

/// # Errors
/// 55000 if some process has a newer release, and another is down or has not.
fn common_version(status: &ClusterStatus) -> Result<u32> {
    let servers = status.members.iter().map(|it| (format!("server {}", it.member), it.wire_version.filter(|_| it.up)));
    let nodes = status.nodes.iter().map(|it| (format!("data node {}", it.name), it.wire_version.filter(|_| it.up)));
    let all = servers.chain(nodes).collect::<Vec<_>>();
    let newest = all.iter().filter_map(|(_, version)| *version).fold(status.cluster_version, u32::max);
    let lagging = all.iter().filter(|(_, version)| *version != Some(newest)).map(|(name, version)| match version {
        Some(_) => format!("{name} runs the previous release"),
        None => format!("{name} is down"),
    });
    let lagging = lagging.collect::<Vec<_>>();
    if newest == status.cluster_version || lagging.is_empty() {
        return Ok(newest);
    }
    Err(wrong_state(format!("the upgrade cannot be finalized: {}", lagging.join(", ")))
        .hint("Start every server and data node with the new release, or remove those that are gone for good."))
}
