//! Best-first scans against the twin.

use super::super::indexes::{REVERSED, reversed};
use super::super::*;
use arrow::compute::SortOptions;
use proto::{KeyPart, MovingBound, SortKey};

/// With one of the twin's `rows` as the bound, all rows up to it come, and none is better than the scan has announced.
pub(super) fn check(store: &Store, request: ScanRequest, rows: &[Row]) {
    let choice = request.snapshot.0 as usize + rows.len();
    let order = SortOptions { descending: choice & 1 == 0, nulls_first: choice & 2 == 0 };
    let part = [TIME, HOST, VALUE, VALUE].get(choice % 5).map(|column| KeyPart::Column(*column));
    let bound = MovingBound::of_part(part.unwrap_or_else(|| KeyPart::Value(REVERSED.into())), order, true);
    let rank = |row: &Row| {
        let key = match bound.column {
            TIME => Some(SortKey::integer(row.time)),
            HOST => row.host.clone().map(|host| SortKey::Bytes(host.into())),
            ColumnId::ROW => row.host.as_deref().map(|host| SortKey::Bytes(reversed(host).into())),
            _ => row.value.map(|bits| SortKey::float(f64::from_bits(bits))),
        };
        let nulls_count = usize::from(key.is_none());
        bound.rank_of_part(key, Some(nulls_count), 1)
    };
    let Some(last) = rows.get(rows.len() / 2).map(rank) else { return };
    bound.move_to(last.clone(), None);
    let (mut found, mut announced) = (Vec::new(), None);
    for portion in store.scan(ScanRequest { bound: Some(bound.clone()), ..request }).unwrap().best_first() {
        let portion = portion.unwrap();
        for row in portion.rows.into_iter().flat_map(|scan| rows_of(scan).unwrap()) {
            assert!(announced.as_ref().is_some_and(|best| *best <= rank(&row)), "{row:?} is before {announced:?}");
            found.extend((rank(&row) <= last).then_some(row));
        }
        announced = portion.rest;
    }
    found.sort();
    assert_eq!(found, rows.iter().filter(|row| rank(row) <= last).cloned().collect::<Vec<_>>(), "{bound:?}");
}
