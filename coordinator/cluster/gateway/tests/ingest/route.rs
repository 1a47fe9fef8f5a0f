//! The routing of rows to chunks, beside a walk row by row.

use arrow::array::AsArray;
use arrow::array::Int32Array;
use arrow::array::RecordBatch;
use arrow::datatypes::Int32Type;
use catalog::testing::conditions;
use cluster::testing::{NEW_YEAR_US, WEEK_US, readings};
use definitions::{ChunkDef, TableDef};
use dice::Dice;
use gateway::ingest::route;
use proto::slots::slot_of_i64;
use proto::{ChunkId, Slot, SlotSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What `route` must do, a row at a time.
fn naive(table: &TableDef, pairs: &[(i64, i32)]) -> BTreeMap<(i64, bool), Vec<i32>> {
    let slicing = table.hypertable.as_ref().unwrap().slicing;
    let mut expected = BTreeMap::<_, Vec<i32>>::new();
    for (time, device) in pairs {
        let upper = slot_of_i64((*device).into()) >= 128;
        expected.entry((slicing.slice(*time).start(), upper)).or_default().push(*device);
    }
    expected
}

fn routed(table: &TableDef, pairs: &[(i64, i32)]) -> (BTreeMap<(i64, bool), Vec<i32>>, usize) {
    let slicing = table.hypertable.as_ref().unwrap().slicing;
    let mut asked = 0;
    let mut chunk_at = |time: i64, slot: Slot| {
        asked += 1;
        let (time, hash_slice) = (slicing.slice(time), usize::from(slot >= 128));
        Ok(Arc::new(ChunkDef {
            id: ChunkId((time.start() / WEEK_US) as u32 * 2 + hash_slice as u32),
            table: table.id,
            time,
            slots: SlotSet::hash_slice(hash_slice, 2),
            replicas: vec![definitions::Replica::new("dn1".into(), proto::ReplicaId(1))],
            created_us: 0,
            compressed: false,
            tier: None,
        }))
    };
    let parts = route(table, readings(table, pairs), &mut chunk_at).unwrap();
    let devices_of = |rows: &RecordBatch| {
        let devices: &Int32Array = rows.column(1).as_primitive::<Int32Type>();
        devices.values().to_vec()
    };
    let by_chunk =
        parts.iter().map(|(chunk, rows)| ((chunk.time.start(), chunk.slots.contains(255)), devices_of(rows)));
    (by_chunk.collect(), asked)
}

#[test]
fn every_row_goes_where_a_walk_row_by_row_sends_it() {
    let table = conditions(20_000, &["dn1", "dn2"]);
    let dice = Dice::new(42);
    for weeks in [1, 3, 20] {
        let pair = || (NEW_YEAR_US + dice.below(weeks * WEEK_US), dice.below(50));
        let pairs = (0..2000).map(|_| pair()).collect::<Vec<_>>();
        let expected = naive(&table, &pairs);
        let (found, asked) = routed(&table, &pairs);
        assert_eq!(found, expected, "over {weeks} weeks");
        assert_eq!(asked, expected.len(), "each chunk is looked up once");
    }
    assert!(routed(&table, &[]).0.is_empty());
}
