//! `candlestick_agg`: open, high, low and close with their times, and the volume.

use crate::values::Point;
use serde::{Deserialize, Serialize};
use std::cmp::{max_by, min_by};

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Candlestick {
    pub open: Point,
    pub high: Point,
    pub low: Point,
    pub close: Point,
    /// With the sum of its products with the prices. `None` when that of any trade is not known.
    pub volume: Option<(f64, f64)>,
}

impl Candlestick {
    pub fn of(time: i64, prices: [f64; 4], typical_price: f64, volume: Option<f64>) -> Candlestick {
        let [open, high, low, close] = prices.map(|value| Point { time, value });
        Candlestick { open, high, low, close, volume: volume.map(|volume| (volume, volume * typical_price)) }
    }

    /// Ties are decided so that the order of merging does not matter: a price was reached when it was first reached.
    pub fn merge(&mut self, other: &Candlestick) {
        let by_time = |a: &Point, b: &Point| a.time.cmp(&b.time).then(a.value.total_cmp(&b.value));
        self.open = min_by(self.open, other.open, by_time);
        self.close = max_by(self.close, other.close, by_time);
        self.high = max_by(self.high, other.high, |a, b| a.value.total_cmp(&b.value).then(b.time.cmp(&a.time)));
        self.low = min_by(self.low, other.low, |a, b| a.value.total_cmp(&b.value).then(a.time.cmp(&b.time)));
        self.volume = self.volume.zip(other.volume).map(|(own, other)| (own.0 + other.0, own.1 + other.1));
    }
}
