//! The indexes that EXPLAIN names for a scan.

use crate::exchange::remote::RemoteExec;
use datafusion::physical_plan::ExecutionPlan;
use definitions::Settings;
use exec::fragment::scan::ChunkScan;
use exec::operators::forecast_keys;
use proto::ScanTotals;

/// `above` has the operators of the fragment down to the scan, and `read` what that has read if it has run. Only a run tells whether a
/// join had so few keys that they were looked up.
pub(super) fn used_indexes(
    scan: &ChunkScan,
    above: &[&dyn ExecutionPlan],
    remote: &RemoteExec,
    read: Option<&ScanTotals>,
    settings: &Settings,
) -> Vec<String> {
    let Some(source) = scan.source.as_ref().filter(|source| source.aggregate.is_none()) else { return Vec::new() };
    let filters = remote.fragment.runtime.filters.iter().filter(|filter| filter.scanned.scan == scan.scan);
    let joined = read.is_some_and(|read| read.rows_skipped_by_index > 0);
    let joined = joined.then(|| filters.map(|filter| filter.scanned.column).collect());
    let keys = source.table.index_keys(None, settings.default_collation);
    let mut names = source.table.index_names(settings.default_collation);
    let used = forecast_keys(scan, above, keys, joined, settings.shortcuts);
    let mut used = used.iter().filter_map(|parts| names.remove(parts)).collect::<Vec<_>>();
    used.sort();
    used.dedup();
    used
}
