//! The ranges in the manifest hide no row, whoever has listed them. Nor do indexes.

use super::super::indexes::{BYTES, REVERSED, indexed};
use super::super::skipping::change_records;
use super::*;
use proto::{IndexCondition, KeyPart, PredicateKind, Scalar};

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
        if self.twin.indexes.is_some() {
            self.check_indexes(request, rows);
        }
    }

    fn check_indexes(&self, request: ScanRequest, rows: &[Row]) {
        let choice = self.seq + request.snapshot.0 % 1000;
        let digit = b'1' + (choice % 5) as u8;
        let (host, value) = (format!("host_{}", char::from(digit)), Some(Scalar::Float(1.5)));
        let text = |text: String| Some(Scalar::Text(text));
        let predicates = match choice % 3 {
            0 => vec![range(HOST, text(host.clone()), text(host.clone())), range(VALUE, value, None)],
            1 => {
                let term = PredicateKind::one_of([Scalar::Int(i64::from(digit))]);
                vec![indexed(IndexCondition::Is(KeyPart::Terms(BYTES.into()), term))]
            }
            _ => {
                let [min, max] = [digit, digit + 1].map(|byte| text(char::from(byte).to_string()));
                let prefix = IndexCondition::Is(KeyPart::Value(REVERSED.into()), PredicateKind::Range { min, max });
                vec![indexed(IndexCondition::Any(vec![prefix, IndexCondition::IsNull(KeyPart::Column(VALUE))]))]
            }
        };
        let is_wanted = |row: &Row| {
            let (has_host, value) = (row.host.as_ref() == Some(&host), row.value.map(f64::from_bits));
            match choice % 3 {
                0 => has_host && value.is_some_and(|value| value >= 1.5 || value.is_nan()),
                1 => has_host,
                _ => has_host || value.is_none(),
            }
        };
        let mut found = rows_of(self.store().scan(ScanRequest { predicates, ..request }).unwrap()).unwrap();
        found.retain(is_wanted);
        found.sort();
        assert_eq!(found, rows.iter().filter(|row| is_wanted(row)).cloned().collect::<Vec<_>>(), "{choice}");
        // Later scans find the indexes of the blocks that this one has missed.
        let core = &self.store().core;
        core.indexing.queue.build(&core.intakes, || true);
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
