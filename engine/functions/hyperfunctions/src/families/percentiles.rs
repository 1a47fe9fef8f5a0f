//! `uddsketch` and `tdigest`. The t-digest is DataSketches'. Its UDDSketch has neither ranks nor a stable format, so that one is ours:
//! counts in buckets of equal relative width, of which neighbours are joined when there are too many. Its percentiles do not depend
//! on the order of rows or of merges.

use crate::outcome::{Outcome, invalid, known, unlike};
use crate::values::as_bytes;
use datasketches::tdigest::TDigestMut;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

fn finite(value: f64) -> Outcome<f64> {
    if value.is_finite() {
        Ok(value)
    } else {
        Err(invalid("percentiles cannot be estimated of NaN or of infinite values"))
    }
}

fn fraction(value: f64) -> Outcome<f64> {
    if (0.0..=1.0).contains(&value) {
        Ok(value)
    } else {
        Err(invalid(format!("percentile value {value} is not between 0 and 1")))
    }
}

/// The sign, and the exponent times the sign: in the order of the values.
type Key = (i8, i64);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UddSketch {
    buckets_max: u32,
    /// The logarithm of the ratio of a bucket's bounds, before any were joined.
    width: f64,
    /// How often neighbours were joined.
    joins: u8,
    buckets: BTreeMap<Key, u64>,
    pub sum: f64,
}

/// Every exponent is 0 or 1 by then.
const JOINS_MAX: u8 = 62;

fn joined((sign, key): Key, times: u8) -> Key {
    let exponent = key.wrapping_mul(sign.into());
    (sign, (exponent.wrapping_neg() >> times.min(JOINS_MAX)).wrapping_neg().wrapping_mul(sign.into()))
}

impl UddSketch {
    pub fn new(buckets_max: u32, error: f64) -> Outcome<UddSketch> {
        if !(1e-12..1.0).contains(&error) {
            return Err(invalid("max_error of uddsketch must be at least 1e-12 and below 1"));
        }
        Ok(UddSketch { buckets_max, width: 2.0 * error.atanh(), joins: 0, buckets: BTreeMap::new(), sum: 0.0 })
    }

    fn key(&self, value: f64) -> Key {
        let exponent = (value.abs().ln() / self.width).ceil();
        if value == 0.0 {
            (0, 0)
        } else {
            joined((value.signum() as i8, (exponent * value.signum()) as i64), self.joins)
        }
    }

    pub fn add(&mut self, value: f64) -> Outcome<()> {
        *self.buckets.entry(self.key(finite(value)?)).or_default() += 1;
        self.sum += value;
        self.join_until(0);
        Ok(())
    }

    fn take(&mut self, buckets: BTreeMap<Key, u64>, joins: u8) {
        for (key, count) in buckets {
            let own = self.buckets.entry(joined(key, joins)).or_default();
            *own = own.saturating_add(count);
        }
    }

    fn join_until(&mut self, joins: u8) {
        while (self.joins < joins || self.buckets.len() > self.buckets_max as usize) && self.joins < JOINS_MAX {
            let buckets = std::mem::take(&mut self.buckets);
            self.take(buckets, 1);
            self.joins += 1;
        }
    }

    pub fn merge(&mut self, other: UddSketch) -> Outcome<()> {
        // Another machine may have computed the width's last digit otherwise.
        if self.buckets_max != other.buckets_max || (self.width / other.width - 1.0).abs() > 1e-12 {
            return Err(unlike());
        }
        self.join_until(other.joins);
        self.take(other.buckets, self.joins.saturating_sub(other.joins));
        self.sum += other.sum;
        self.join_until(0);
        Ok(())
    }

    pub fn bytes(&self) -> usize {
        self.buckets.len() * 2 * size_of::<(Key, u64)>()
    }

    pub fn count(&self) -> f64 {
        self.buckets.values().map(|count| *count as f64).sum()
    }

    fn joined_width(&self) -> f64 {
        self.width * f64::from(self.joins).exp2()
    }

    /// No estimate is off by more than this share of the true value.
    pub fn error(&self) -> f64 {
        (self.joined_width() / 2.0).tanh()
    }

    pub fn percentile(&self, wanted: f64) -> Outcome<f64> {
        let mut before = (fraction(wanted)? * self.count()).floor().min(self.count() - 1.0);
        let ((sign, key), _) = known(self.buckets.iter().find(|(_, count)| {
            before -= **count as f64;
            before < 0.0
        }))?;
        let sign = f64::from(*sign);
        Ok(sign * (*key as f64 * sign * self.joined_width()).exp() * (1.0 - self.error()))
    }

    pub fn rank(&self, value: f64) -> Outcome<f64> {
        let own = self.key(finite(value)?);
        let below = self.buckets.range(..=own).map(|(key, count)| *count as f64 / if *key == own { 2.0 } else { 1.0 });
        Ok(below.fold(0.0, |sum, count| sum + count) / self.count())
    }
}

#[derive(Debug, Clone)]
pub struct Centroids(pub TDigestMut);

as_bytes!(Centroids, |digest: &TDigestMut| digest.clone().serialize(), TDigestMut::deserialize);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Digest {
    pub centroids: Centroids,
    pub sum: f64,
}

impl Digest {
    pub fn new(buckets: u16) -> Outcome<Digest> {
        Ok(Digest {
            centroids: Centroids(TDigestMut::new(buckets).map_err(|error| invalid(error.to_string()))?),
            sum: 0.0,
        })
    }

    pub fn add(&mut self, value: f64) -> Outcome<()> {
        self.centroids.0.update(finite(value)?);
        self.sum += value;
        Ok(())
    }

    pub fn merge(&mut self, other: &Digest) {
        self.centroids.0.merge(&other.centroids.0);
        self.sum += other.sum;
    }

    pub fn bytes(&self) -> usize {
        self.centroids.0.estimated_size()
    }

    pub fn count(&self) -> f64 {
        self.centroids.0.total_weight() as f64
    }

    pub fn percentile(&mut self, wanted: f64) -> Outcome<f64> {
        known(self.centroids.0.quantile(fraction(wanted)?).map_err(|error| invalid(error.to_string()))?)
    }

    pub fn rank(&mut self, value: f64) -> Outcome<f64> {
        known(self.centroids.0.rank(value).map_err(|error| invalid(error.to_string()))?)
    }
}
