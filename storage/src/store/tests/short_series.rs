//! Segments of many short series, which are cut by time first, and scans that want less and less.

use super::*;
use arrow::compute::SortOptions;
use proto::{MovingBound, PredicateKind, Scalar, SortKey};

/// Each of 30,011 hosts has a row now and then.
fn visits(rows: i64) -> Vec<Row> {
    let host = |at: i64| format!("host_{}", at * 7919 % 30_011);
    (0..rows).map(|at| row(at, &host(at), (at * 31 % 10_007) as f64, at)).collect()
}

#[test]
fn a_short_time_of_everybody_reads_a_part_of_the_pages() {
    let (vfs, store) = new_store();
    let rows = visits(160_000);
    for (seq, part) in (1..).zip(rows.chunks(40_000)) {
        insert(&store, seq, seq, 1, part).unwrap();
        store.seal(ReplicaId(1)).unwrap();
    }
    for segments in [4, 1] {
        assert_eq!(orders(&vfs, ReplicaId(1)).len(), segments);
        assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
        assert!(read(&store, 1, 4).unwrap() == rows);
        let (min, max) = (10_000, 11_000);
        let predicates = vec![range(TIME, Some(Scalar::Int(min)), Some(Scalar::Int(max)))];
        let scan = ScanRequest { predicates, ..request(1, 4) };
        let tally = Arc::clone(&scan.tally);
        let mut found = rows_of(store.scan(scan).unwrap()).unwrap();
        found.retain(|row| (min..=max).contains(&row.time));
        found.sort();
        assert_eq!(found, rows[min as usize..=max as usize]);
        assert!(tally.totals().rows_read <= 50_000, "{:?}", tally.totals());
        store.merge_due().unwrap();
    }
}

#[test]
fn a_bound_leaves_out_what_it_excludes_by_then() {
    let (_vfs, store) = new_store();
    let mut rows = visits(40_000);
    rows.iter_mut().step_by(100).for_each(|row| row.value = None);
    rows[7].value = Some(f64::NAN.to_bits());
    insert(&store, 1, 1, 1, &rows).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    for nulls in [false, true] {
        let bound = MovingBound::new(VALUE, SortOptions { descending: true, nulls_first: nulls }, true);
        let mut scan = store.scan(ScanRequest { bound: Some(bound.clone()), ..request(1, 1) }).unwrap();
        let first = scan.next().unwrap().unwrap().num_rows();
        assert_eq!(first, 1000, "nothing is excluded yet");
        let rank = bound.rank(Some(SortKey::float(10_000.0)));
        bound.move_to(rank, Some(PredicateKind::Range { min: Some(Scalar::Float(10_000.0)), max: None }));
        let left = scan.flat_map(|batch| rows_in(&batch.unwrap())).collect::<Vec<_>>();
        let wanted = |row: &&Row| {
            row.value.is_none_or(|value| f64::from_bits(value).is_nan() || f64::from_bits(value) >= 10_000.0)
        };
        assert!(left.iter().all(|row| wanted(&row) && (nulls || row.value.is_some())));
        let all = rows.iter().filter(wanted).filter(|row| nulls || row.value.is_some()).count();
        assert!(all - left.len() <= 1000 && left.len() > 20, "{} of {all}", left.len());
    }
}
