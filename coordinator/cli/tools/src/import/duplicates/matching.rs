//! Pairs the rows of a file with stored rows, by sorting the hashes of both. It knows no SQL.
//!
//! Rows with a key match if their keys are equal. Other rows match one to one if all their values are equal: when the file has
//! a row three times and the table has it twice, one is new. Hashes have 127 bits or more, and count as the values themselves.
//!
//! ```text
//! a row with a key:   [ hash of the key, odd | row number, or STORED_LAST + hash of the likely key | hash of the values ]
//! any other row:      [ hash of the likely key, even | hash of the values | STORED_FIRST, LOADED, or FILE + row number ]
//! a verdict:          [ row number × 256 + verdict ]
//! ```

use crate::import::input::part_of;
use crate::import::sorter::{Sorted, Sorter};
use std::collections::BTreeSet;

const STORED_LAST: u128 = 1 << 127;
const STORED_FIRST: u128 = 0;
const LOADED: u128 = 1;
const FILE: u128 = 2;

/// What a row of the file is, unless it is new.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The table has it.
    Stored,
    /// The table has its key, with other values.
    Changed,
    /// It is to replace several stored rows.
    ReplacesSeveral,
    /// Another row of the file has its key and its values.
    Repeated,
    /// Another row of the file has its key, with other values.
    Contradicted,
}

pub const VERDICTS: [Verdict; 5] =
    [Verdict::Stored, Verdict::Changed, Verdict::ReplacesSeveral, Verdict::Repeated, Verdict::Contradicted];

#[derive(Clone, Copy)]
pub struct Hashes {
    pub key: Option<u128>,
    /// Of the columns that look like a key.
    pub likely_key: u128,
    pub values: u128,
}

/// Counts of the file's rows.
#[derive(Default)]
pub struct Counts {
    verdicts: [u64; VERDICTS.len()],
    /// New rows that have the likely key of a stored row without a match. They may be corrections.
    pub similar: u64,
    /// Rows that are not new, although the rows before and after them are.
    pub isolated: u64,
    /// Rows that would replace several stored rows with different likely keys.
    pub ambiguous: u64,
}

impl Counts {
    pub fn of(&self, verdict: Verdict) -> u64 {
        self.verdicts[verdict as usize]
    }
}

pub struct Matching<'a> {
    rows: Sorter<3>,
    verdicts: Sorter<1>,
    counts: Counts,
    rows_count: u64,
    /// The parts that an interrupted import has loaded. Their rows get no verdict.
    loaded: &'a BTreeSet<i64>,
    /// Of the file's rows with one key, the last counts. Otherwise it is the first.
    replaces: bool,
}

pub struct Verdicts(Sorted<1>);

impl<'a> Matching<'a> {
    pub fn new(loaded: &'a BTreeSet<i64>, replaces: bool, file_bytes_max: usize) -> Matching<'a> {
        let (rows, verdicts) = (Sorter::new(file_bytes_max), Sorter::new(file_bytes_max));
        Matching { rows, verdicts, counts: Counts::default(), rows_count: 0, loaded, replaces }
    }

    pub fn add_from_file(&mut self, number: u64, Hashes { key, likely_key, values }: Hashes) -> anyhow::Result<()> {
        self.rows_count += 1;
        self.rows.push(match key {
            Some(key) => [key | 1, number.into(), values],
            None if self.loaded.contains(&part_of(number)) => [likely_key & !1, values, LOADED],
            None => [likely_key & !1, values, FILE + u128::from(number)],
        })
    }

    pub fn add_stored(&mut self, Hashes { key, likely_key, values }: Hashes) -> anyhow::Result<()> {
        self.rows.push(match key {
            Some(key) => [key | 1, STORED_LAST | likely_key, values],
            None => [likely_key & !1, values, STORED_FIRST],
        })
    }

    /// Blocks.
    pub fn finish(mut self) -> anyhow::Result<(Counts, Verdicts)> {
        let mut rows = self.rows.sorted()?;
        while let Some([group, ..]) = rows.peek() {
            match group & 1 {
                1 => self.match_key(&mut rows, group)?,
                _ => self.match_values(&mut rows, group)?,
            }
        }
        let (mut verdicts, mut after_previous) = (self.verdicts.sorted()?, 0);
        while let Some([verdict]) = verdicts.next_if(|_| true)? {
            let (number, next) = (verdict >> 8, verdicts.peek().map_or(self.rows_count.into(), |[next]| next >> 8));
            self.counts.isolated += u64::from(number > after_previous && next > number + 1);
            after_previous = number + 1;
        }
        Ok((self.counts, Verdicts(self.verdicts.sorted()?)))
    }

    fn match_key(&mut self, rows: &mut Sorted<3>, key: u128) -> anyhow::Result<()> {
        let mut chosen = None;
        while let Some([_, number, values]) = rows.next_if(|row| row[0] == key && row[1] < STORED_LAST)? {
            let mut other = (number, values);
            let Some(chosen) = &mut chosen else {
                chosen = Some(other);
                continue;
            };
            if self.replaces {
                std::mem::swap(chosen, &mut other);
            }
            self.judge(other.0, if other.1 == chosen.1 { Verdict::Repeated } else { Verdict::Contradicted })?;
        }
        let (mut stored_count, mut is_stored, mut first, mut is_ambiguous) = (0_u64, false, None, false);
        while let Some([_, likely_key, values]) = rows.next_if(|row| row[0] == key)? {
            stored_count += 1;
            is_stored |= chosen.is_some_and(|(_, own)| own == values);
            is_ambiguous |= *first.get_or_insert(likely_key) != likely_key;
        }
        match (chosen, stored_count) {
            (None, _) | (_, 0) => Ok(()),
            (Some((number, _)), 2..) if self.replaces => {
                self.counts.ambiguous += u64::from(is_ambiguous);
                self.judge(number, Verdict::ReplacesSeveral)
            }
            (Some((number, _)), _) => self.judge(number, if is_stored { Verdict::Stored } else { Verdict::Changed }),
        }
    }

    fn match_values(&mut self, rows: &mut Sorted<3>, likely_key: u128) -> anyhow::Result<()> {
        let (mut new_count, mut unmatched_count) = (0, 0);
        while let Some([_, values, _]) = rows.peek().filter(|row| row[0] == likely_key) {
            let mut stored_count = 0_u64;
            while let Some([.., origin]) = rows.next_if(|row| row[..2] == [likely_key, values])? {
                match origin {
                    STORED_FIRST => stored_count += 1,
                    LOADED => stored_count = stored_count.saturating_sub(1),
                    _ if stored_count == 0 => new_count += 1,
                    _ => {
                        stored_count -= 1;
                        self.judge(origin - FILE, Verdict::Stored)?;
                    }
                }
            }
            unmatched_count += stored_count;
        }
        self.counts.similar += unmatched_count.min(new_count);
        Ok(())
    }

    fn judge(&mut self, number: u128, verdict: Verdict) -> anyhow::Result<()> {
        if self.loaded.contains(&part_of(number as u64)) {
            return Ok(());
        }
        self.counts.verdicts[verdict as usize] += 1;
        self.verdicts.push([(number << 8) | verdict as u128])
    }
}

impl Verdicts {
    /// `None` for a new row. It must be called for the rows in their order.
    pub fn take(&mut self, number: u64) -> std::io::Result<Option<Verdict>> {
        let found = self.0.next_if(|[verdict]| verdict >> 8 == u128::from(number))?;
        Ok(found.map(|[verdict]| VERDICTS[usize::from(verdict as u8)]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::input::PART_ROWS;

    /// The verdict of one row, without the difference between the two kinds of repetition.
    fn naive(file: &[Hashes], stored: &[Hashes], at: usize, replaces: bool) -> Option<Verdict> {
        let row = file[at];
        let equal = |rows: &[Hashes]| rows.iter().filter(|other| other.values == row.values).count();
        let with_key = |rows: &[Hashes]| rows.iter().filter(|other| other.key == row.key).count();
        match with_key(stored) {
            _ if row.key.is_none() => (equal(&file[..at]) < equal(stored)).then_some(Verdict::Stored),
            _ if with_key(if replaces { &file[at + 1..] } else { &file[..at] }) > 0 => Some(Verdict::Repeated),
            0 => None,
            2.. if replaces => Some(Verdict::ReplacesSeveral),
            _ => Some(if equal(stored) > 0 { Verdict::Stored } else { Verdict::Changed }),
        }
    }

    #[test]
    fn verdicts_are_those_of_a_search_row_by_row() {
        let loaded = BTreeSet::new();
        for count in 0..120_u8 {
            let row = |at: u8| {
                let values = xxhash_rust::xxh3::xxh3_128(&[count, at]) % 120;
                Hashes { key: (values >= 40).then_some(values & !1), likely_key: values & !1, values }
            };
            let (file, stored) = (Vec::from_iter((0..count).map(row)), Vec::from_iter((150..230).map(row)));
            let replaces = count % 2 == 1;
            let mut matching = Matching::new(&loaded, replaces, usize::MAX);
            (0..).zip(&file).for_each(|(number, row)| matching.add_from_file(number, *row).unwrap());
            stored.iter().for_each(|row| matching.add_stored(*row).unwrap());
            let mut verdicts = matching.finish().unwrap().1;
            for at in 0..file.len() {
                let found = verdicts.take(at as u64).unwrap();
                let found = found.map(|it| if it == Verdict::Contradicted { Verdict::Repeated } else { it });
                assert_eq!(found, naive(&file, &stored, at, replaces), "row {at} of {count}");
            }
        }
    }

    #[test]
    fn a_row_of_a_loaded_part_does_not_stand_for_an_equal_row_of_a_missing_part() {
        let (loaded, row) = (BTreeSet::from([1]), Hashes { key: None, likely_key: 2, values: 3 });
        let mut matching = Matching::new(&loaded, false, usize::MAX);
        [0, PART_ROWS as u64].into_iter().for_each(|number| matching.add_from_file(number, row).unwrap());
        matching.add_stored(row).unwrap();
        assert_eq!(matching.finish().unwrap().1.take(0).unwrap(), None);
    }
}
