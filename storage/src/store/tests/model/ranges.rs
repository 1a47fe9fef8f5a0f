//! The ranges in the manifest hide no row, whoever has listed them.

use super::super::skipping::change_records;
use super::*;
use proto::{PredicateKind, Scalar};

impl Life {
    /// `rows` are all that the request returns, sorted. Numbers grow through a life, so their ranges exclude many segments.
    pub(super) fn check_ranges(&self, request: ScanRequest, rows: &[Row]) {
        let (number, time) =
            rows.get(self.seq as usize % rows.len().max(1)).map_or((None, 0), |it| (it.number, it.time));
        let (low, int) = (number.unwrap_or(0), |value| Some(Scalar::Int(value)));
        let near = range(NUMBER, int(low), int(low + 3));
        let kind = PredicateKind::AnyOf(vec![near.clone(), range(TIME, int(-time), int(-time))]);
        for (predicate, time) in [(near, None), (ColumnPredicate { column: ColumnId::ROW, kind }, Some(-time))] {
            let is_wanted =
                |row: &Row| row.number.is_some_and(|it| (low..=low + 3).contains(&it)) || Some(row.time) == time;
            let (predicates, own) = (vec![predicate], request.txn.map(|own| own.txn));
            if self.store().rules_out(request.chunk, &predicates, request.snapshot, own, &request.tally) {
                assert!(!rows.iter().any(is_wanted), "{predicates:?}");
            }
            let scan = self.store().scan(ScanRequest { predicates, ..request.clone() });
            let mut found = rows_of(scan.unwrap()).unwrap();
            found.retain(is_wanted);
            found.sort();
            assert_eq!(found, rows.iter().filter(|row| is_wanted(row)).cloned().collect::<Vec<_>>());
        }
    }

    /// As an earlier release does when it writes the manifest. The store is closed.
    pub(super) fn drop_ranges(&self) {
        change_records(&self.vfs, |record| record.ranges = None);
    }

    pub(super) fn lacks_ranges(&self) -> bool {
        let manifest = self.store().core.durable.lock();
        manifest.chunks.values().flat_map(|chunk| &chunk.segments).any(|record| record.ranges.is_none())
    }
}
