//! How many different values there are (`hyperloglog`), which are the most frequent (`freq_agg`, `mcv_agg`), and which are the greatest
//! or least (`max_n`, `min_n`). The first two are DataSketches'.

use crate::outcome::{Outcome, invalid, unlike};
use crate::values::{Item, as_bytes};
use datasketches::frequencies::{ErrorType, FrequentItemsSketch};
use datasketches::hll::{HllSketch, HllType, HllUnion};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Clone)]
pub struct Distinct(HllUnion);

as_bytes!(Distinct, |union: &HllUnion| union.serialize(HllType::Hll6), |bytes| {
    HllSketch::deserialize(bytes).and_then(|sketch| {
        let mut union = HllUnion::new(sketch.lg_config_k())?;
        union.update(&sketch);
        Ok(union)
    })
});

impl Distinct {
    pub fn new(buckets: u32) -> Outcome<Distinct> {
        HllUnion::new(buckets.next_power_of_two().ilog2() as u8)
            .map(Distinct)
            .map_err(|error| invalid(error.to_string()))
    }

    /// As a number: how Rust hashes anything else may change.
    pub fn add(&mut self, item: &Item) {
        self.0.update_value(match item {
            Item::Int(bits) | Item::Float(bits) | Item::Time(bits) => bits.cast_unsigned(),
            Item::Text(text) => xxh3_64(text.as_bytes()),
        });
    }

    pub fn merge(&mut self, other: &Distinct) {
        self.0.update(&other.0.to_sketch(HllType::Hll8));
    }

    pub fn bytes(&self) -> usize {
        self.0.estimated_size()
    }

    /// By the estimator that does not depend on the order of rows.
    pub fn count(&self) -> i64 {
        self.0.composite_estimate().round() as i64
    }

    pub fn standard_error(&self) -> f64 {
        1.04 / f64::from(self.0.lg_config_k()).exp2().sqrt()
    }
}

/// Of items as JSON.
#[derive(Debug, Clone)]
struct Counters(FrequentItemsSketch<String>);

as_bytes!(Counters, FrequentItemsSketch::<String>::serialize, FrequentItemsSketch::<String>::deserialize);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Frequent {
    counters: Counters,
    /// Rarer values are not among the top.
    frequency_min: f64,
    /// How many `topn` gives unless it is told.
    top: u32,
}

fn key(item: &Item) -> String {
    serde_json::to_string(item).expect("it is a number or a text")
}

impl Frequent {
    /// No frequency is off by more than `error`.
    pub fn new(error: f64, frequency_min: f64, top: u32) -> Outcome<Frequent> {
        if !(1e-5..1.0).contains(&error) {
            return Err(invalid("the least frequency must be at least 0.00001 and below 1"));
        }
        let sketch = FrequentItemsSketch::new(((3.5 / error) as usize).max(64).next_power_of_two());
        Ok(Frequent { counters: Counters(sketch.map_err(|error| invalid(error.to_string()))?), frequency_min, top })
    }

    pub fn add(&mut self, item: &Item) {
        self.counters.0.update(key(item));
    }

    pub fn merge(&mut self, other: &Frequent) {
        self.counters.0.merge(&other.counters.0);
    }

    pub fn bytes(&self) -> usize {
        self.counters.0.current_map_capacity() * 4 * size_of::<String>()
    }

    /// Between which the item's frequency lies.
    pub fn frequency(&self, item: &Item) -> (f64, f64) {
        let (sketch, key) = (&self.counters.0, key(item));
        [sketch.lower_bound(&key), sketch.upper_bound(&key)]
            .map(|count| count as f64 / sketch.total_weight() as f64)
            .into()
    }

    /// The most frequent first.
    pub fn items(&self) -> Vec<Item> {
        let rows = self.counters.0.frequent_items(ErrorType::NoFalseNegatives).into_iter();
        let mut counted = rows
            .filter_map(|row| Some((Reverse(row.estimate()), serde_json::from_str::<Item>(row.item()).ok()?)))
            .collect::<Vec<_>>();
        counted.sort();
        counted.into_iter().map(|(_, item)| item).collect()
    }

    /// # Errors
    /// When a value that was not counted may be more frequent than one of them.
    pub fn top(&self, count: Option<u32>) -> Outcome<Vec<Item>> {
        let count = count.unwrap_or(self.top) as usize;
        let top = self
            .items()
            .into_iter()
            .filter(|item| self.frequency(item).1 >= self.frequency_min)
            .take(count)
            .collect::<Vec<_>>();
        let least = top.last().filter(|_| top.len() == count).map_or(0, |last| self.counters.0.lower_bound(&key(last)));
        if self.frequency_min == 0.0 && least < self.counters.0.maximum_error() {
            return Err(invalid(format!(
                "the values are too evenly spread to tell the top {count}: use freq_agg, or a greater n"
            )));
        }
        Ok(top)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Extremes {
    is_greatest: bool,
    capacity: u32,
    /// Values, each with its data. Sorted when it is `trimmed`.
    pub rows: Vec<(Item, Option<Item>)>,
}

impl Extremes {
    pub fn new(is_greatest: bool, capacity: u32) -> Extremes {
        Extremes { is_greatest, capacity, rows: Vec::new() }
    }

    pub fn add(&mut self, row: (Item, Option<Item>)) {
        self.rows.push(row);
        if self.rows.len() > 2 * self.capacity as usize {
            *self = Extremes { rows: std::mem::take(&mut self.rows), ..*self }.trimmed();
        }
    }

    pub fn merge(&mut self, other: Extremes) -> Outcome<()> {
        if (self.is_greatest, self.capacity) != (other.is_greatest, other.capacity) {
            return Err(unlike());
        }
        other.rows.into_iter().for_each(|row| self.add(row));
        Ok(())
    }

    pub fn trimmed(mut self) -> Extremes {
        self.rows.sort_by(|a, b| if self.is_greatest { b.cmp(a) } else { a.cmp(b) });
        self.rows.truncate(self.capacity as usize);
        self
    }

    pub fn bytes(&self) -> usize {
        self.rows.capacity() * 3 * size_of::<Item>()
    }
}
