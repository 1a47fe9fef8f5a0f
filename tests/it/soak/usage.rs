//! What an `embedded` server holds and has done, and whether that levels off.

use crate::cluster::{Cluster, Member};
use crate::http::Port;
use std::path::Path;

/// The server's `--memory`. It gives a node's log files of 16 MiB.
pub const MEMORY: &str = "1GiB";
/// Of the last quarter over the second. Whatever grows in step with time has 2 or more.
const GROWTH_MAX: f64 = 1.4;

pub struct Figure {
    name: &'static str,
    kind: Kind,
    value: u64,
}

#[derive(Clone, Copy)]
enum Kind {
    /// It counts from the server's start.
    Work,
    /// Up to `bound` it is meant to grow, as a cache does, or a log before it is cut.
    Level { bound: u64 },
}

pub fn measure(cluster: &Cluster, port: Port, backups: &Path) -> Vec<Figure> {
    let dir = cluster.data_dir(Member::Coordinator(0));
    let of_nodes = |name: &str| ["dn1", "dn2"].map(|node| file_sizes(&dir.join(node).join(name))).concat();
    let kib = |sizes: Vec<u64>| sizes.iter().sum::<u64>().div_ceil(1024);
    let work = |name, value| Figure { name, kind: Kind::Work, value };
    let level = |name, bound, value| Figure { name, kind: Kind::Level { bound }, value };
    vec![
        work("processor time, ms", cluster.processor_time().as_millis() as u64),
        work("calls to nodes", port.metric("seriatim_node_calls_total")),
        work("syncs of logs", port.metric("seriatim_log_syncs_total")),
        work("written to logs, KiB", port.metric("seriatim_log_bytes_total") >> 10),
        work("written to segments, KiB", port.metric("seriatim_segment_bytes_total") >> 10),
        work("seals", port.metric("seriatim_seal_seconds_count")),
        work("compactions", port.metric("seriatim_compaction_seconds_count")),
        level("memory, MiB", 0, cluster.memory_mib()),
        level("open files", 2100, cluster.open_files()),
        level("logs of the nodes, KiB", 64 << 10, kib(of_nodes("log"))),
        level("manifests, KiB", 3 << 10, kib(of_nodes("MANIFEST"))),
        level("files of segments", 0, of_nodes("segments").len() as u64),
        level("log of the coordinator, KiB", 20 << 10, kib(file_sizes(&dir.join("coordinator/log")))),
        // The coordinator writes its own snapshot too rarely to show a trend.
        level("catalogs in backups, KiB", 0, kib(file_sizes(&backups.join("backups")))),
        level("backups, KiB", 0, kib(file_sizes(backups))),
    ]
}

/// Prints the work and the peaks of each quarter. `weeks` has the figures at the start, and after each week.
#[expect(clippy::print_stdout, reason = "the figures are a result of the test")]
pub fn assert_level(weeks: &[Vec<Figure>]) {
    let (length, mut growing) = ((weeks.len() - 1) / 4, Vec::new());
    for (at, &Figure { name, kind, .. }) in weeks[0].iter().enumerate() {
        let values = weeks.iter().map(|week| week[at].value).collect::<Vec<_>>();
        let quarters = [0, 1, 2, 3].map(|quarter| &values[quarter * length..][..=length]);
        let (quarters, bound) = match kind {
            Kind::Work => (quarters.map(|values| values[length] - values[0]), 0),
            Kind::Level { bound } => (quarters.map(|values| *values[1..].iter().max().unwrap()), bound),
        };
        println!("{name:34}{quarters:8?}");
        assert!(values[values.len() - 1] > 0, "nothing was measured for {name}");
        if quarters[3] > bound.max((quarters[1] as f64 * GROWTH_MAX) as u64) {
            growing.push(format!("{name}: {values:?}"));
        }
    }
    assert!(growing.is_empty(), "these do not level off:\n{}", growing.join("\n"));
}

/// Of a file, or of all files below a folder. One that is removed meanwhile does not count.
fn file_sizes(path: &Path) -> Vec<u64> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| file_sizes(&entry.path())).collect(),
        Err(_) => path.metadata().iter().map(std::fs::Metadata::len).collect(),
    }
}
