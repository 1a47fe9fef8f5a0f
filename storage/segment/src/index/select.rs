//! Finds the rows of a lookup. First the ordinals tell how many rows each condition has. Then the rarest is read, and others only
//! while they cost less than the rows that they may exclude.

use super::file::SortedIndex;
use super::indexer::is_plain;
use super::lookup::{FEW_KEYS, KEY_ROWS, KeyRanges, Lookup, Lookups};
use super::reader::Reader;
use crate::prune::{append, intersect, rows_in};
use proto::ScanTally;
use std::ops::Range;
use std::sync::Arc;

/// A run of selected rows costs as much as testing so many rows: by plain columns, and by other conditions.
const PLAIN_RUN_ROWS: usize = 128;
const COMPUTED_RUN_ROWS: usize = 2;
/// So many runs are always worth reading, and tell how long the others are.
const FEW_RUNS: usize = 64;
/// Reading so many runs of an index costs as much as a selected row does.
const RUNS_PER_ROW: usize = 64;
/// So many more alternatives than keys of a list are looked up, because a scan has to test a row against each of them.
const RANGES_PER_KEY: usize = 8;

/// Gives the index of the key at this position, if the rows have one.
pub(super) type IndexAt<'a> = &'a dyn Fn(usize) -> Option<Arc<SortedIndex>>;

/// A lookup with ordinals in place of keys.
enum Located {
    Keys(Arc<SortedIndex>, Vec<Range<u64>>),
    All(Vec<Located>),
    Any(Vec<Located>),
}

struct Search<'a> {
    indexes: IndexAt<'a>,
    rows_count: usize,
    tally: &'a ScanTally,
}

impl Lookups {
    /// At least the rows that qualify, ascending. `None` if it is as quick to read the `rows_count` rows that the scan has otherwise.
    pub fn select(
        &self,
        indexes: &dyn Fn(usize) -> Option<Arc<SortedIndex>>,
        rows_count: usize,
        tally: &ScanTally,
    ) -> Option<Vec<Range<u32>>> {
        let search = Search { indexes, rows_count, tally };
        search.rows(&search.locate(self.selection.as_ref()?)?, usize::MAX)
    }
}

impl KeyRanges {
    /// `None` if the rows have none that can compare these keys.
    pub(super) fn index_in(&self, indexes: IndexAt<'_>) -> Option<Arc<SortedIndex>> {
        indexes(self.index).filter(|index| index.footer.has_tree && self.is_served_by(index))
    }

    fn is_served_by(&self, index: &SortedIndex) -> bool {
        self.parts_used() <= index.footer.classes.len() && index.footer.compares_with(&self.classes)
    }
}

impl Located {
    /// At least the number of its rows.
    fn count(&self) -> u64 {
        match self {
            Located::Keys(_, ordinals) => ordinals.iter().map(|range| range.end - range.start).sum(),
            Located::All(all) => all.iter().map(Located::count).min().unwrap_or(0),
            Located::Any(alternatives) => alternatives.iter().map(Located::count).sum(),
        }
    }
}

impl Search<'_> {
    fn locate(&self, lookup: &Lookup) -> Option<Located> {
        match lookup {
            Lookup::Keys(ranges) => self.locate_keys(&[ranges]),
            Lookup::All(all) => {
                let mut all = all.iter().filter_map(|one| self.locate(one)).collect::<Vec<_>>();
                all.sort_by_cached_key(Located::count);
                (!all.is_empty()).then_some(Located::All(all))
            }
            Lookup::Any(alternatives) => {
                let each =
                    alternatives.iter().map(|one| if let Lookup::Keys(ranges) = one { Some(ranges) } else { None });
                match each.collect::<Option<Vec<_>>>() {
                    Some(all) if !all.is_empty() && all.iter().all(|it| it.index == all[0].index) => {
                        self.locate_keys(&all)
                    }
                    _ => alternatives.iter().map(|one| self.locate(one)).collect::<Option<_>>().map(Located::Any),
                }
            }
        }
    }

    /// The keys in any of these ranges of one index. They share a reader, which keeps the nodes that neighbours have in common.
    fn locate_keys(&self, all: &[&KeyRanges]) -> Option<Located> {
        let index = all[0].index_in(self.indexes)?;
        let keys_max = FEW_KEYS.max(self.rows_count / KEY_ROWS);
        let is_usable = |it: &&KeyRanges| it.prefixes.0.len() <= keys_max && it.is_served_by(&index);
        (all.len() <= RANGES_PER_KEY * keys_max && all.iter().all(is_usable)).then_some(())?;
        let (mut reader, mut ordinals) = (Reader::new(&index, self.tally), Vec::new());
        ordinals.push(0..index.footer.unknown_count);
        for ranges in all {
            for prefix in &ranges.prefixes.0 {
                let (start, end) = ranges.ends(prefix);
                ordinals.push(reader.ordinals(&start, &end)?);
            }
        }
        ordinals.retain(|range| !range.is_empty());
        Some(Located::Keys(Arc::clone(&index), ordinals))
    }

    /// `None` if it has more runs than `runs_max`, or than pay.
    fn rows(&self, located: &Located, runs_max: usize) -> Option<Vec<Range<u32>>> {
        match located {
            Located::Keys(index, ordinals) => self.runs(index, ordinals, located.count(), runs_max).map(united),
            Located::All(all) => {
                let mut found = None::<Vec<Range<u32>>>;
                for one in all {
                    let runs_max = match &found {
                        Some(rows) if rows.is_empty() => break,
                        Some(rows) => runs_max.min(rows_in(rows) * RUNS_PER_ROW),
                        None => runs_max,
                    };
                    if let Some(more) = self.rows(one, runs_max) {
                        found = Some(match found {
                            Some(rows) => intersect(&rows, &more),
                            None => more,
                        });
                    }
                }
                found
            }
            Located::Any(alternatives) => {
                let (runs_max, mut all) = (runs_max.min(FEW_RUNS.max(self.rows_count)), Vec::new());
                for one in alternatives {
                    all.extend(self.rows(one, runs_max.checked_sub(all.len())?)?);
                }
                Some(united(all))
            }
        }
    }

    /// In the order of their keys. The ordinals stand for `count` rows.
    fn runs(
        &self,
        index: &SortedIndex,
        ordinals: &[Range<u64>],
        count: u64,
        runs_max: usize,
    ) -> Option<Vec<Range<u32>>> {
        // It must exclude a quarter of the rows.
        (4 * count <= 3 * u64::from(index.footer.rows_count)).then_some(())?;
        let run_rows = if is_plain(index.key()) { PLAIN_RUN_ROWS } else { COMPUTED_RUN_ROWS };
        let runs_max = runs_max.min(FEW_RUNS.max(self.rows_count / run_rows)) as u64;
        let (mut reader, mut runs) = (Reader::new(index, self.tally), Vec::<Range<u32>>::new());
        let (mut seen_count, mut pays) = (0, true);
        for range in ordinals {
            reader.visit(range.clone(), |_, _, rows| {
                seen_count += rows.len() as u64;
                match runs.last_mut() {
                    Some(last) if last.end == rows.start => last.end = rows.end,
                    _ => runs.push(rows),
                }
                let runs_count = runs.len() as u64;
                let expected_count = if runs.len() < FEW_RUNS { runs_count } else { runs_count * count / seen_count };
                pays = expected_count <= runs_max;
                pays
            })?;
            pays.then_some(())?;
        }
        Some(runs)
    }
}

fn united(mut runs: Vec<Range<u32>>) -> Vec<Range<u32>> {
    runs.sort_by_key(|rows| rows.start);
    let mut all = Vec::with_capacity(runs.len());
    runs.into_iter().for_each(|rows| append(&mut all, rows));
    all
}
