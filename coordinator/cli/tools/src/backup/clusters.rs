//! A destination with backups of several clusters. After a disaster, the newest backup may be that of the empty replacement.

use super::manifest::Entry;
use super::moment::Moment;
use anyhow::ensure;
use std::collections::BTreeMap;
use std::io::Write;

/// The backups of the cluster that `--cluster` names, or all.
pub fn chosen(mut entries: Vec<Entry>, cluster: Option<&str>) -> anyhow::Result<Vec<Entry>> {
    if let Some(cluster) = cluster {
        entries.retain(|entry| cluster_of(entry) == Some(cluster));
        ensure!(!entries.is_empty(), "there is no backup of cluster {cluster}; --list names the clusters");
    }
    Ok(entries)
}

/// One line for each cluster, if there are several.
pub fn described(entries: &[Entry]) -> Option<String> {
    let mut by_cluster = BTreeMap::<Option<&str>, Vec<&Entry>>::new();
    for entry in entries {
        by_cluster.entry(cluster_of(entry)).or_default().push(entry);
    }
    let lines = by_cluster.iter().map(|(cluster, own)| {
        let (cluster, count) = (cluster.unwrap_or("unknown"), own.len());
        format!("  cluster {cluster}: {count} from {} to {}", own[0], own[count - 1])
    });
    let lines = lines.collect::<Vec<_>>();
    (lines.len() > 1)
        .then(|| format!("there are backups of several clusters, and --cluster chooses one:\n{}", lines.join("\n")))
}

/// Warns if the moment was picked among several clusters, and refuses one that has no rows.
pub fn check_choice(entries: &[Entry], moment: &Moment) -> anyhow::Result<()> {
    let Some(clusters) = described(entries) else { return Ok(()) };
    let (entry, cluster) = (&moment.entry, moment.catalog.cluster());
    ensure!(
        moment.catalog.all_chunks().next().is_some(),
        "backup {entry} of cluster {cluster} has no rows; {clusters}"
    );
    Ok(writeln!(std::io::stderr(), "warning: restoring cluster {cluster}; {clusters}")?)
}

/// Backups of format 15 and before do not have it in their names.
fn cluster_of(entry: &Entry) -> Option<&str> {
    entry.origin.as_ref().map(|origin| origin.cluster.as_str())
}
