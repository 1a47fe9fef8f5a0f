//! Finds the numbers that instruments write for a missing value. Stored as readings, they would spoil every average.

use anyhow::bail;

const SENTINELS: [f64; 18] = [
    -99.9, -99.99, -999.0, -999.25, -999.9, -999.99, -6999.0, -7999.0, -9900.0, -9999.0, -9999.9, -9999.99, -32768.0,
    -99999.0, -999_999.0, 999.9, 9999.0, 9999.9,
];

/// What a column of numbers has of them.
#[derive(Debug, Clone, Default)]
pub struct Sentinels {
    /// Each with its first line, and as it is written there.
    found: Vec<(f64, u64, String)>,
    /// The smallest and the largest of the other values.
    others: Option<(f64, f64)>,
}

impl Sentinels {
    pub fn note(&mut self, line: u64, field: &str, value: f64) {
        if SENTINELS.contains(&value) {
            if self.found.iter().all(|(known, ..)| *known != value) {
                self.found.push((value, line, field.to_owned()));
            }
        } else if value.is_finite() {
            let (min, max) = self.others.unwrap_or((value, value));
            self.others = Some((min.min(value), max.max(value)));
        }
    }

    /// # Errors
    /// For one that is far from all other values. A pressure of 999.9 or a counter that reaches 9999 is a reading.
    pub fn check(&self, name: &str, sql_type: &str) -> anyhow::Result<()> {
        let is_far = |value: f64| match self.others {
            Some((min, max)) => (min - value).max(value - max) > value.abs() / 2.0,
            None => value < 0.0,
        };
        if let Some((_, line, field)) = self.found.iter().find(|(value, ..)| is_far(*value)) {
            bail!(
                "does {field:?} in line {line} stand for a missing value? Say --null {field:?} if it does, \
                 or else --type '{name}={sql_type}'"
            );
        }
        Ok(())
    }
}
