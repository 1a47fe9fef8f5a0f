//! The options of a node's store, which are drawn anew at each start.

use crate::executor::{one_of, percent};
use crate::workload::Workload;
use crate::world::World;
use std::sync::Arc;
use std::time::Duration;
use storage::StoreOptions;

pub fn draw(world: &World, index: usize) -> StoreOptions {
    // Small segments are combined before they can make a window, unless that takes many of them. A window needs several seals.
    let (merge_segments_min, sealing_percent, seal_age_ms) = if index == 1 { (1000, 50, 400) } else { (2, 15, 1500) };
    StoreOptions {
        background: false,
        reserve_bytes: 0,
        log_segment_bytes_max: 64 << 10,
        // In some runs of a node, every transaction spills.
        spill_bytes: if world.has_faults() && percent(10) { 64 } else { 1 << 20 },
        // In others, rows soon move into segments, and those are compacted.
        seal_age: Duration::from_millis(if percent(sealing_percent) { seal_age_ms } else { 300_000 }),
        address_pin: Duration::from_millis(20),
        merge_segments_min,
        window_length: one_of(&[4, 16, 64]),
        window_segment_bytes: 512,
        finishes_all_chunks: index != 2,
        sync_delay: Duration::from_millis(if percent(50) { 200 } else { 1000 }),
        stage_wait_max: Duration::ZERO,
        lock_wait_max: Duration::ZERO,
        bucket: world.bucket.clone().map(|bucket| Arc::new(bucket) as _),
        tier_dir: (world.workload == Workload::Tiers && world.bucket.is_none()).then(|| "/tier".into()),
        ..StoreOptions::default()
    }
}
