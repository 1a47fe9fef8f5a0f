//! Each kernel against its scalar twin, with every instruction set of this machine.

use super::*;
use dice::Dice;
use std::fmt::Debug;

const ODD_FLOATS: [f64; 9] =
    [f64::NAN, -0.0, 0.0, f64::INFINITY, f64::MIN, 5e-324, 0.1 + 0.2, 9_007_199_254_740_992.0, -3e15];

/// Random words, in slices of every length around those of vectors and of a mask's words.
fn samples() -> impl Iterator<Item = Vec<u64>> {
    let dice = Dice::new(7);
    (0..200).chain([1000, 4099]).map(move |count| (0..count).map(|_| dice.roll()).collect())
}

fn mapped<T>(words: &[u64], value: impl Fn(u64) -> T) -> Vec<T> {
    words.iter().copied().map(value).collect()
}

/// Hundredths, and now and then an odd value.
fn floats(words: &[u64]) -> Vec<f64> {
    mapped(words, |word| ODD_FLOATS.get((word % 900) as usize).copied().unwrap_or(f64::from(word as i16) / 100.0))
}

/// The twin's result, which all others must equal.
#[track_caller]
fn agreed<T: PartialEq + Debug>(kernel: impl Fn(Kernels) -> T) -> T {
    let expected = kernel(Kernels::SCALAR);
    for (name, kernels) in Kernels::available() {
        assert_eq!(kernel(kernels), expected, "{name}");
    }
    expected
}

fn filled<T: Clone + Default>(count: usize, fill: impl FnOnce(&mut [T])) -> Vec<T> {
    let mut out = vec![T::default(); count];
    fill(&mut out);
    out
}

#[test]
fn values_of_every_width_are_unpacked_and_added_up() {
    for words in samples().skip(2) {
        let (bytes, step, last) = (mapped(&words, |word| word as u8), words[0] as i64, words[1] as i64);
        for width in 0..=64usize {
            let count = bytes.len() * 8 / width.max(1);
            let bit = |at: usize| u64::from(bytes[at / 8] >> (at % 8) & 1);
            let values = (0..count).map(|value| (0..width).map(|at| bit(value * width + at) << at).sum::<u64>());
            let sums = agreed(|kernels| filled(count, |out| kernels.unpack_sums(&bytes, width, step, last, out)));
            let before = [&last].into_iter().chain(&sums);
            let differences =
                sums.iter().zip(before).map(|(sum, before)| sum.wrapping_sub(*before).wrapping_sub(step) as u64);
            assert!(differences.eq(values.clone()), "{width} bits");
            if width <= 32 {
                let found = agreed(|kernels| filled(count, |out| kernels.unpack(&bytes, width, out)));
                assert!(found.into_iter().map(u64::from).eq(values), "{width} bits");
            }
        }
    }
}

#[test]
fn floats_are_scaled_only_if_they_come_back() {
    let mut scaled_count = 0;
    for (words, power) in samples().zip([100.0, 1.0, 100.0, 1e12].into_iter().cycle()) {
        let unscaled = |integers: Vec<i64>| {
            agreed(|kernels| {
                let mut values = integers.clone();
                kernels.unscale(&mut values, power);
                values
            })
        };
        unscaled(mapped(&words, |word| word as i64 >> (word % 64)));
        let values = floats(&words)
            .into_iter()
            .map(|value| if power == 1.0 { value.floor() } else { value })
            .collect::<Vec<_>>();
        let scaled = agreed(|kernels| {
            let mut out = vec![0; values.len()];
            kernels.scale(&values, power, &mut out).then_some(out)
        });
        if let Some(scaled) = scaled {
            assert!(unscaled(scaled).into_iter().eq(values.iter().map(|value| value.to_bits() as i64)));
            scaled_count += 1;
        }
    }
    assert!((40..180).contains(&scaled_count), "{scaled_count}");
}

#[test]
fn roundings_agree_bit_for_bit() {
    for words in samples() {
        for round in [Kernels::floor, Kernels::ceil, Kernels::trunc, Kernels::round_ties_even] {
            agreed(|kernels| {
                let mut values = floats(&words);
                round(kernels, &mut values);
                values.into_iter().map(f64::to_bits).collect::<Vec<_>>()
            });
        }
    }
}

#[test]
fn comparisons_give_the_same_masks() {
    for words in samples().skip(2) {
        let (longs, ints, floats) =
            (mapped(&words, |word| word as i64), mapped(&words, |word| word as i32), floats(&words));
        agreed(|kernels| kernels.between_i64(&longs, longs[0], longs[1]));
        agreed(|kernels| kernels.between_i32(&ints, ints[0], ints[1]));
        for min in ODD_FLOATS {
            agreed(|kernels| kernels.between_f64(&floats, min, floats[1]));
        }
        let codes = mapped(&words, |word| if word.is_multiple_of(11) { word as u32 } else { word as u32 % 70 });
        agreed(|kernels| kernels.among(&codes, words[0]));
        agreed(|kernels| kernels.find_bytes(&mapped(&words, |word| word as u8 & 0x8f), [0, b'\t', b'\n', 0x8f]));
    }
    assert_eq!(Kernels::SCALAR.between_f64(&[1.0, f64::NAN, 3.0, -0.0], 0.0, 1.0), [0b1011]);
}

#[test]
fn filters_keep_the_selected_values_in_order() {
    for words in samples() {
        for share in [0, 5, 25, 60, 100] {
            let mask = Kernels::SCALAR.between_i64(&mapped(&words, |word| (word % 100) as i64), 0, share as i64 - 1);
            let kept = words.iter().copied().filter(|word| word % 100 < share).collect::<Vec<_>>();
            assert_eq!(agreed(|kernels| kernels.filter_u64(&words, &mask)), kept);
            let halves = mapped(&words, |word| word as u32);
            assert_eq!(agreed(|kernels| kernels.filter_u32(&halves, &mask)), mapped(&kept, |word| word as u32));
        }
    }
}

#[test]
fn sums_and_bounds_agree_bit_for_bit() {
    for words in samples() {
        agreed(|kernels| kernels.sum_i32(&mapped(&words, |word| word as i32)));
        agreed(|kernels| kernels.bounds_i64(&mapped(&words, |word| word as i64)));
        for values in [floats(&words), mapped(&words, |word| [0.0, -0.0, 1.0][(word % 3) as usize])] {
            agreed(|kernels| format!("{:?} {:?}", kernels.sum_f64(&values), kernels.bounds_f64(&values)));
        }
    }
}

#[test]
fn hashes_agree_and_spread_regular_keys() {
    for words in samples() {
        agreed(|kernels| filled(words.len(), |out| kernels.hashes(&words, out)));
    }
    for step in (0..52).map(|shift| 1u64 << shift).chain([3_600_000_000, (1 << 32) + 1]) {
        let slots = (0..4096u64).map(|key| hash(key * step) >> 19).collect::<std::collections::BTreeSet<_>>();
        // Random numbers would fill 3,223 of the 8,192 slots.
        assert!(slots.len() > 2900, "{} slots for steps of {step}", slots.len());
    }
}

#[test]
fn compact_pages_are_read_and_compared_as_their_values() {
    for words in samples().filter(|words| words.len() > 190) {
        let spans = [1, 256, 257, 1 << 16, (1 << 16) + 1, 1 << 32];
        let offsets = spans.map(|span: u64| mapped(&words, |word| (word % span) as i64));
        let steps = [0, 1, -7, 1 << 20];
        let runs = (0..words.len()).map(|row| 500 + steps[words[row / 70] as usize % 4] * (row % 70) as i64).collect();
        for offsets in offsets.into_iter().chain([runs]) {
            for min in [i64::MIN, i32::MIN.into(), -100, i64::MAX - (1 << 32)] {
                let values = offsets.iter().map(|offset| min + offset).collect::<Vec<_>>();
                check_compact(&values, words[0] as usize % 80..words.len() - words[1] as usize % 80);
            }
        }
    }
    assert!(Kernels::best().compact(&[i64::MIN, i64::MAX].repeat(64), usize::MAX).is_none());
    assert!(Kernels::best().compact(&[0, 256].repeat(64), 255).is_none());
}

fn check_compact(values: &[i64], rows: std::ops::Range<usize>) {
    let (page, part) = (Kernels::best().compact(values, usize::MAX).unwrap(), &values[rows.clone()]);
    assert_eq!(agreed(|kernels| kernels.expand_i64(&page, rows.clone())), part);
    let narrow = agreed(|kernels| kernels.expand_i32(&page, rows.clone()));
    assert!(narrow.into_iter().eq(part.iter().map(|value| *value as i32)));
    for power in [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e12] {
        let floats = agreed(|kernels| kernels.expand_scaled(&page, rows.clone(), power));
        assert!(floats.into_iter().eq(part.iter().map(|value| (*value as f64 / power).to_bits() as i64)), "{power}");
    }
    let bounds = [i64::MIN, part[0], part[9], part[20] + 1, part[part.len() - 1], i64::MAX];
    for (min, max) in bounds.into_iter().flat_map(|min| bounds.map(|max| (min, max))) {
        let found = agreed(|kernels| kernels.between_compact(&page, rows.clone(), min, max));
        assert_eq!(found, Kernels::SCALAR.between_i64(part, min, max), "{min} to {max}");
    }
    assert!(rows.clone().map(|row| page.value(row)).eq(part.iter().copied()));
    let mut picked = Vec::new();
    page.pick(&rows.step_by(7).map(|row| row as u32 + 5).collect::<Vec<_>>(), 5, &mut picked);
    assert!(picked.iter().eq(part.iter().step_by(7)));
}

#[test]
fn the_magnitude_is_that_of_the_widest_value() {
    for (value, bits) in [(0, 0), (-1, 0), (1, 1), (-8, 3), (7, 3), (8, 4), (-9, 4), (i32::MIN, 31), (i32::MAX, 31)] {
        let values = filled(99, |out| out[40] = value);
        assert_eq!(agreed(|kernels| kernels.magnitude_i32(&values)), bits);
        assert_eq!(agreed(|kernels| kernels.magnitude_i64(&[0, value.into()])), bits);
    }
}
