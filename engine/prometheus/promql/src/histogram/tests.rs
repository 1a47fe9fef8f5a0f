//! Histograms against a naive model: the list of their observations.

use super::*;
use crate::annotations::Notes;
use std::collections::BTreeMap;

/// Whole numbers of eighths, so that sums are exact. They repeat, and many lie on the bound of a bucket.
fn observations(seed: u64, count: usize) -> Vec<f64> {
    let dice = dice::Dice::new(seed);
    (0..count).map(|_| f64::from(dice.below(400_u32)) / 8.0 - 10.0).collect()
}

fn counted(indexes: impl Iterator<Item = i32>) -> Vec<(i32, f64)> {
    let mut counts = BTreeMap::<i32, f64>::new();
    indexes.for_each(|index| *counts.entry(index).or_default() += 1.0);
    counts.into_iter().collect()
}

fn exponential(values: &[f64], schema: i32, zero_threshold: f64) -> Histogram {
    let side = |sign: f64| {
        let beyond = values.iter().map(|value| value * sign).filter(|value| *value > zero_threshold);
        counted(beyond.map(|value| (value.log2() * 2_f64.powi(schema)).ceil() as i32))
    };
    Histogram {
        schema,
        count: values.len() as f64,
        sum: values.iter().sum(),
        zero_threshold,
        zero_count: values.iter().filter(|value| value.abs() <= zero_threshold).count() as f64,
        positive: side(1.0),
        negative: side(-1.0),
        ..Histogram::default()
    }
}

fn custom(values: &[f64], bounds: &[f64]) -> Histogram {
    Histogram {
        schema: Histogram::CUSTOM_SCHEMA,
        count: values.len() as f64,
        sum: values.iter().sum(),
        positive: counted(values.iter().map(|value| bounds.iter().filter(|bound| *bound < value).count() as i32)),
        custom_bounds: bounds.to_vec(),
        ..Histogram::default()
    }
}

#[test]
fn a_sum_is_the_histogram_of_all_observations_in_the_coarser_layout() {
    for (seed, (schema_a, schema_b)) in (1..).zip([(3, 3), (8, 0), (-2, 1), (-4, 8), (2, -1)]) {
        let (a, b) = (observations(seed, 60), observations(seed + 100, 40));
        let (all, schema) = ([a.as_slice(), b.as_slice()].concat(), schema_a.min(schema_b));
        for (threshold_a, threshold_b) in [(0.0, 0.0), (0.0, 1.0), (1.0, 0.01)] {
            let (mut total, part) = (exponential(&a, schema_a, threshold_a), exponential(&b, schema_b, threshold_b));
            let threshold = f64::max(threshold_a, threshold_b);
            assert!(!total.add(&part, 1.0));
            assert_eq!(total, exponential(&all, schema, threshold));
            total.add(&part, -1.0);
            assert!(total.is_same(&exponential(&a, schema, threshold)) && !total.is_same(&part));
        }
        let mut total = custom(&a, &[-5.0, 0.0, 1.0, 20.0]);
        assert!(total.add(&custom(&b, &[-7.0, 0.0, 2.0, 20.0, 30.0]), 1.0));
        assert_eq!(total, custom(&all, &[0.0, 20.0]));
    }
}

#[test]
fn a_zero_bucket_never_splits_a_bucket_with_observations() {
    let mut total = exponential(&[-3.5, 3.0, 9.0], 0, 0.0);
    total.add(&exponential(&[1.0, 3.75], 3, 2.5), 1.0);
    assert_eq!(total, exponential(&[-3.5, 3.0, 9.0, 1.0, 3.75], 0, 4.0));
}

#[test]
fn only_a_lost_observation_or_a_finer_layout_is_a_reset() {
    let all = observations(7, 80);
    let (before, bounds) = (exponential(&all[..50], 2, 0.5), [0.0, 5.0, 20.0]);
    for (schema, threshold, is_reset) in [(2, 0.5, false), (0, 2.0, false), (3, 0.5, true), (2, 0.25, true)] {
        assert_eq!(exponential(&all, schema, threshold).is_reset_after(&before), is_reset, "{schema}, {threshold}");
    }
    assert!(!custom(&all, &[5.0, 7.0]).is_reset_after(&custom(&all[..50], &bounds)));
    assert!(custom(&all, &bounds).is_reset_after(&before) && before.is_reset_after(&custom(&[], &bounds)));
    for lost in 0..50 {
        let mut moved = all[..50].to_vec();
        moved[lost] = 1000.0;
        moved.push(1000.0);
        assert!(exponential(&moved, 1, 0.5).is_reset_after(&before), "{lost}");
    }
}

#[test]
fn estimates_are_exact_at_the_bounds_of_buckets() {
    let (mut values, notes) = (observations(3, 200), &mut Notes::new());
    values.sort_by(f64::total_cmp);
    let histogram = exponential(&values, 4, 0.0);
    for (at, value) in values.iter().enumerate() {
        let estimate = histogram.quantile((at as f64 + 0.5) / 200.0, notes);
        assert!((estimate - value).abs() <= value.abs() * 0.045, "{estimate} for {value}");
    }
    for limit in [1.0, 8.0, 32.0] {
        let (below, above): (Vec<f64>, Vec<f64>) = values.iter().copied().partition(|value| *value <= limit);
        assert_eq!(histogram.fraction(f64::NEG_INFINITY, limit, notes), below.len() as f64 / 200.0);
        for (keep, kept) in [(Keep::Below, below), (Keep::Above, above)] {
            let (trimmed, expected) = (histogram.trimmed(keep, limit), exponential(&kept, 4, 0.0));
            assert_eq!(Histogram { sum: expected.sum, ..trimmed }, expected);
        }
    }
    let mean = histogram.sum / 200.0;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / 200.0;
    assert!((histogram.variance() / variance - 1.0).abs() < 0.05 && notes.is_empty());
}

#[test]
fn a_mean_does_not_overflow_however_its_parts_are_merged() {
    let of = |sum: f64| HistogramSum::of(Histogram { count: 1.0, sum, ..Histogram::default() });
    let (mut small, mut huge) = (of(0.0), of(f64::MAX));
    small.merge(&of(0.0));
    huge.merge(&of(f64::MAX));
    small.merge(&huge);
    let mean = small.finish(true, &mut Notes::new()).unwrap();
    assert_eq!((mean.count, mean.sum), (1.0, f64::MAX / 2.0));
}

#[test]
fn bytes_are_read_back_and_damage_is_refused_or_harmless() {
    let values = observations(5, 30);
    let mut third = Histogram { reset_hint: ResetHint::Gauge, ..exponential(&values, -1, 0.5) };
    third.divide(-3.0);
    let extreme = Histogram { positive: vec![(i32::MIN, 1.0), (i32::MAX, 1e300)], ..Histogram::default() };
    for histogram in [exponential(&values, 8, 0.0), custom(&values, &[-1.0, 4.0]), third, extreme] {
        let bytes = histogram.to_bytes();
        assert_eq!(Histogram::from_bytes(&bytes).unwrap(), histogram);
        assert!(Histogram::from_bytes(&[bytes.as_slice(), &[0]].concat()).is_err());
        for at in 0..bytes.len() {
            assert!(Histogram::from_bytes(&bytes[..at]).is_err());
            for flipped in [0x01, 0x40, 0x80, 0xff] {
                let mut damaged = bytes.clone();
                damaged[at] ^= flipped;
                let Ok(mut read) = Histogram::from_bytes(&damaged) else { continue };
                read.is_reset_after(&histogram);
                read.trimmed(Keep::Above, 1.5).quantile(0.9, &mut Notes::new());
                if read.is_compatible(&histogram) {
                    read.add(&histogram, -1.0);
                    assert_eq!(read.fault(), None);
                }
            }
        }
    }
}
