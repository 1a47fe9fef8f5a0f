//! Conditions that hold for all stored rows with the keys of some given rows, and for few others. They let a statement cost what
//! the file covers, and not what the table holds.

use super::target::{Class, Target, TargetColumn};
use arrow::compute::kernels::cast_utils::string_to_timestamp_nanos;
use arrow::temporal_conversions::timestamp_us_to_datetime;
use std::collections::BTreeSet;
use syntax::literal;

/// Of the list after an `IN`.
const VALUES_MAX: usize = 1000;
const VALUE_BYTES_MAX: usize = 200;
/// Each range of time is a query of its own, because chunks are not excluded by ranges that `OR` joins.
const RANGES_MAX: usize = 16;
/// A shorter gap between two times is not worth a query.
const GAP_US_MIN: u64 = 3_600_000_000;
/// Ranges are merged when there are so many.
const UNMERGED_MAX: usize = 4096;

pub struct Extent<'a> {
    target: &'a Target,
    columns: Vec<ColumnExtent>,
}

/// `None` stands for any value.
struct ColumnExtent {
    place: usize,
    has_null: bool,
    values: Option<BTreeSet<String>>,
    /// Of integers or microseconds, with both ends.
    ranges: Option<Vec<(i64, i64)>>,
}

impl<'a> Extent<'a> {
    pub fn new(target: &'a Target, key: &[usize]) -> Extent<'a> {
        let column = |&place: &usize| {
            let class = target.columns[place].class;
            let values = matches!(class, Class::Label | Class::Integer).then(BTreeSet::new);
            let ranges = matches!(class, Class::Time | Class::Integer).then(Vec::new);
            ColumnExtent { place, has_null: false, values, ranges }
        };
        Extent { target, columns: key.iter().map(column).collect() }
    }

    /// Takes a row from `Target::convert`.
    pub fn add(&mut self, row: &[Option<&str>]) {
        for column in &mut self.columns {
            match row[column.place] {
                Some(value) => column.add(value, self.target.columns[column.place].class),
                None => column.has_null = true,
            }
        }
    }

    /// Conditions on the table `t`. No row meets more than one of them.
    pub fn conditions(self) -> Vec<String> {
        let (mut times, mut others) = (vec!["true".to_owned()], String::new());
        for column in self.columns {
            let (is_time, own) = (self.target.time == Some(column.place), &self.target.columns[column.place]);
            match is_time {
                true => times = column.alternatives(own, RANGES_MAX),
                false => others += &format!(" AND ({})", column.alternatives(own, 1).join(" OR ")),
            }
        }
        times.into_iter().map(|time| time + &others).collect()
    }
}

impl ColumnExtent {
    fn add(&mut self, value: &str, class: Class) {
        match &mut self.values {
            Some(values) if values.contains(value) => {}
            Some(values) if values.len() < VALUES_MAX && value.len() <= VALUE_BYTES_MAX => {
                values.insert(value.to_owned());
            }
            _ => self.values = None,
        }
        let Some(ranges) = &mut self.ranges else { return };
        if ranges.len() == UNMERGED_MAX {
            merge(ranges, RANGES_MAX);
        }
        let number = match class {
            Class::Time => string_to_timestamp_nanos(value).ok().map(|nanoseconds| nanoseconds / 1000),
            _ => value.parse().ok(),
        };
        match number {
            Some(number) => ranges.push((number, number)),
            None => self.ranges = None,
        }
    }

    fn alternatives(self, column: &TargetColumn, ranges_max: usize) -> Vec<String> {
        let mut alternatives = match (self.values, self.ranges) {
            (Some(values), _) if values.is_empty() => Vec::new(),
            (Some(values), _) => {
                let values = values.iter().map(|value| literal(value)).collect::<Vec<_>>();
                vec![format!("{} IN ({})", column.stored(), values.join(", "))]
            }
            (None, Some(mut ranges)) => {
                merge(&mut ranges, ranges_max);
                ranges.into_iter().map(|range| between(column, range)).collect()
            }
            (None, None) => return vec!["true".to_owned()],
        };
        alternatives.extend(self.has_null.then(|| format!("{} IS NULL", column.stored())));
        alternatives
    }
}

/// The condition that a column of times or integers is in a range, with both ends.
pub fn between(column: &TargetColumn, (first, last): (i64, i64)) -> String {
    let bound = |number: i64, unlimited: &str| match column.class {
        Class::Time => {
            let time = timestamp_us_to_datetime(number).map(|time| format!("{time}+00"));
            // SQL writes years before 1 and after 9999 differently.
            time.filter(|time| time.as_str() > "0001").unwrap_or_else(|| unlimited.to_owned())
        }
        _ => number.to_string(),
    };
    format!("{} BETWEEN '{}' AND '{}'", column.stored(), bound(first, "-infinity"), bound(last, "infinity"))
}

/// Closes all but the longest gaps, so that at most `count_max` ranges are left.
fn merge(ranges: &mut Vec<(i64, i64)>, count_max: usize) {
    let close = |ranges: &mut Vec<(i64, i64)>, gap_max: u64| {
        ranges.dedup_by(|next, kept| {
            let is_near = next.0 <= kept.1.saturating_add_unsigned(gap_max);
            kept.1 = if is_near { kept.1.max(next.1) } else { kept.1 };
            is_near
        });
    };
    ranges.sort_unstable();
    close(ranges, GAP_US_MIN);
    let mut gaps = ranges.windows(2).map(|pair| pair[1].0.abs_diff(pair[0].1)).collect::<Vec<_>>();
    gaps.sort_unstable();
    if let Some(gap) = gaps.iter().nth_back(count_max - 1) {
        close(ranges, *gap);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stray_time_does_not_widen_the_range_of_the_others() {
        let days = |(first, last): (i64, i64)| (first * sniffer::DAY_US, last * sniffer::DAY_US);
        let mut ranges = [(905, 906), (0, 0), (900, 910), (912, 912), (950, 950)].map(days).to_vec();
        merge(&mut ranges, 3);
        assert_eq!(ranges, [(0, 0), (900, 912), (950, 950)].map(days));
        merge(&mut ranges, 1);
        assert_eq!(ranges, [days((0, 950))]);
    }
}
