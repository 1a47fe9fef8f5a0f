//! Native histograms: samples that hold a whole distribution.
//!
//! A histogram has exponential buckets, whose bounds follow from its schema, or custom buckets, whose bounds it lists. The bucket
//! with index `i` of schema `n` ends at `2^(i / 2^n)` and begins where bucket `i - 1` ends. Negative buckets mirror the positive
//! ones, and the zero bucket lies between them. The custom bucket `i` ends at bound `i`, and the one after the last bound is open.
//!
//! `bytes` has the form in which a histogram is stored and sent. `arithmetic`, `sum` and `trim` make histograms of histograms, and
//! `buckets` makes floats of them.

mod arithmetic;
mod buckets;
mod bytes;
mod sum;
#[cfg(test)]
mod tests;
mod trim;

pub use buckets::Bucket;
pub use sum::HistogramSum;
pub(crate) use trim::Keep;

use proto::{Error, Result, SqlState};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// It stands among the values of a series where the sample is a histogram, so that the step counts as present.
pub(crate) const PLACEHOLDER: f64 = f64::NAN;
/// What a histogram takes beside its buckets and bounds, with its entry in a map.
const HISTOGRAM_BYTES: usize = size_of::<Histogram>() + 64;

/// The histograms of a series, by their positions among its samples or steps.
pub(crate) type Histograms = BTreeMap<usize, Box<Histogram>>;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Sample<H = Histogram> {
    Float(f64),
    Histogram(H),
}

impl<H> Sample<H> {
    pub fn float(&self) -> Option<f64> {
        if let Sample::Float(value) = self { Some(*value) } else { None }
    }

    pub fn histogram(&self) -> Option<&H> {
        if let Sample::Histogram(histogram) = self { Some(histogram) } else { None }
    }
}

/// What the sender knows about the sample before this one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ResetHint {
    #[default]
    Unknown,
    Reset,
    NoReset,
    /// The counts may go down without a reset.
    Gauge,
}

/// The fields may be filled with anything, but [`Histogram::validate`] must pass before it is stored or computed with.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Histogram {
    pub reset_hint: ResetHint,
    /// One of [`Histogram::SCHEMAS`], or [`Histogram::CUSTOM_SCHEMA`].
    pub schema: i32,
    /// It includes the observations of NaN, which are in no bucket.
    pub count: f64,
    pub sum: f64,
    /// The zero bucket reaches this far to both sides.
    pub zero_threshold: f64,
    pub zero_count: f64,
    /// The index of each bucket and its own count, by ascending index. Empty buckets may be left out.
    pub positive: Vec<(i32, f64)>,
    pub negative: Vec<(i32, f64)>,
    /// The upper bounds of custom buckets, which are all in `positive`.
    pub custom_bounds: Vec<f64>,
}

impl Histogram {
    /// The exponential schemas. Each has twice as many buckets as the one before.
    pub const SCHEMAS: RangeInclusive<i32> = -4..=8;
    pub const CUSTOM_SCHEMA: i32 = -53;

    pub fn has_custom_buckets(&self) -> bool {
        self.schema == Histogram::CUSTOM_SCHEMA
    }

    /// An estimate of the memory that it holds.
    pub fn bytes(&self) -> usize {
        let buckets_count = self.positive.capacity() + self.negative.capacity();
        HISTOGRAM_BYTES + buckets_count * size_of::<(i32, f64)>() + self.custom_bounds.len() * size_of::<f64>()
    }

    /// Checks a histogram that is to be stored as a sample. Counts need not add up, since those with fractions are rounded.
    ///
    /// # Errors
    /// `INVALID_PARAMETER_VALUE`, with the first rule that it breaks.
    pub fn validate(&self) -> Result<()> {
        let buckets = self.positive.iter().chain(&self.negative).map(|bucket| bucket.1);
        let is_negative = buckets.chain([self.count, self.zero_count]).any(|count| count < 0.0);
        match self.fault().or(is_negative.then_some("a count is negative")) {
            Some(fault) => Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid histogram: {fault}"))),
            None => Ok(()),
        }
    }

    /// What is wrong with the layout of the buckets. The results of arithmetic have a sound layout, but may have any counts.
    fn fault(&self) -> Option<&'static str> {
        let ascends = |buckets: &[(i32, f64)]| buckets.is_sorted_by(|a, b| a.0 < b.0);
        let bounds = &self.custom_bounds;
        Some(if !ascends(&self.positive) || !ascends(&self.negative) {
            "the indexes of its buckets do not ascend"
        } else if self.has_custom_buckets() {
            if self.zero_threshold != 0.0 || self.zero_count != 0.0 || !self.negative.is_empty() {
                "custom buckets allow neither a zero bucket nor negative buckets"
            } else if !bounds.is_sorted_by(|a, b| a < b) || !bounds.iter().all(|bound| *bound < f64::INFINITY) {
                "its custom bounds must ascend, and must not be NaN or +Inf"
            } else if !self.positive.iter().all(|bucket| usize::try_from(bucket.0).is_ok_and(|at| at <= bounds.len())) {
                "it has a bucket outside its custom bounds"
            } else {
                return None;
            }
        } else if !Histogram::SCHEMAS.contains(&self.schema) {
            "its schema must be between -4 and 8, or -53 for custom buckets"
        } else if !bounds.is_empty() {
            "an exponential schema allows no custom bounds"
        } else if self.zero_threshold < 0.0 || self.zero_threshold.is_nan() {
            "its zero threshold is negative or NaN"
        } else {
            return None;
        })
    }

    /// Merges exponential buckets into those of a lower schema. Its own schema may be above [`Histogram::SCHEMAS`]. Nothing changes
    /// if that is no higher than `schema`, or if the buckets are custom.
    pub fn reduce_resolution(&mut self, schema: i32) {
        if self.has_custom_buckets() || self.schema <= schema {
            return;
        }
        let shift = self.schema.abs_diff(schema).min(32);
        for buckets in [&mut self.positive, &mut self.negative] {
            renumber(buckets, |index| (((i64::from(index) - 1) >> shift) + 1) as i32);
        }
        self.schema = schema;
    }
}

/// Gives each bucket a new index, in the same order, and adds up those that get the same.
fn renumber(buckets: &mut Vec<(i32, f64)>, new_index: impl Fn(i32) -> i32) {
    buckets.iter_mut().for_each(|bucket| bucket.0 = new_index(bucket.0));
    buckets.dedup_by(|next, kept| {
        if next.0 == kept.0 {
            kept.1 += next.1;
        }
        next.0 == kept.0
    });
}
