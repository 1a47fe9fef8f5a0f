//! The last row of each series among the blocks of a scan. It reads only the times, and the codes or integers of the series.
//! A block that has them in another form, and a row with a NULL among them, are left as they are.

use super::column::{Bounds, Positions, integers};
use super::filter::Filter;
use super::view::DeltaView;
use arrow::array::{Array, AsArray};
use arrow::datatypes::UInt32Type;
use proto::LastPoint;

/// Series are numbered by a hash table if their values span more combinations than this, or than there are rows.
const DIRECT_MAX: u64 = 1 << 20;
/// Listed series are looked for among so many of the newest rows for each.
const ROWS_PER_LISTED: usize = 16;
/// Of more series, one has probably stopped reporting.
const LISTED_MAX: usize = 4096;
/// The series of a row with a NULL.
const NO_SERIES: u64 = u64::MAX;

/// The best row of a series so far. A greater rank is better.
#[derive(Clone, Copy)]
struct Best {
    rank: i64,
    view: u32,
    position: u32,
}

const NO_ROW: Best = Best { rank: i64::MIN, view: u32::MAX, position: 0 };

/// If the scan lists its series, this finds a recent row of each, and empties the views that have only older rows. Returns how
/// many rows those had.
pub(super) fn skip_older(
    views: &mut [DeltaView],
    wanted: &LastPoint,
    filter: &Filter,
    select: impl Fn(&mut DeltaView),
) -> usize {
    let ([id], Some(model), false) = (&wanted.of[..], views.last().cloned(), wanted.earliest) else { return 0 };
    let (mut found, mut looked_count, mut skipped_count) = (foldhash::HashMap::<i64, i64>::default(), 0, 0);
    for view in views.iter_mut().rev().filter(|view| is_usable(view, &model, wanted)) {
        let times = view.block.rows.column(wanted.time).map(|times| times.stored_bounds());
        let (Some(listed), Some(Bounds::Int(_, last))) = (filter.listed(view, *id), times) else { break };
        let rows_max = (listed.len() * ROWS_PER_LISTED).saturating_sub(looked_count);
        if listed.iter().all(|series| found.get(series).is_some_and(|time| *time > last)) {
            skipped_count += view.len();
            view.positions = Positions::Range(0..0);
        } else if rows_max > 0 && listed.len() <= LISTED_MAX {
            select(view);
            let positions = view.positions.slice(view.len().saturating_sub(rows_max)..view.len());
            let end = DeltaView { positions, ..view.clone() };
            let times = end.block.rows.column(wanted.time).and_then(|times| integers(&times.at(&end.positions).array));
            let rows =
                series_of(&end, wanted, &[(0, 1)]).into_iter().zip(times.iter().flat_map(|it| it.values().iter()));
            for (series, time) in rows.filter(|(series, _)| *series != NO_SERIES) {
                found.entry(series as i64).and_modify(|known| *known = (*known).max(*time)).or_insert(*time);
            }
            looked_count += end.len();
        }
    }
    skipped_count
}

/// The views have been selected.
pub(super) fn keep(views: &mut [DeltaView], wanted: &LastPoint) {
    let Some(model) = views.iter().max_by_key(|view| view.len()).cloned() else { return };
    let mut views = views.iter_mut().filter(|view| is_usable(view, &model, wanted)).collect::<Vec<_>>();
    // Later blocks then seldom change anything.
    if !wanted.earliest {
        views.reverse();
    }
    let Some(digits) = digits(&views, wanted) else { return };
    let Some(span) = digits.iter().try_fold(1u64, |span, (_, base)| span.checked_mul(*base)) else { return };
    let is_direct = span <= DIRECT_MAX.min(views.iter().map(|view| view.len() as u64).sum());
    let mut best = vec![NO_ROW; if is_direct { span as usize } else { 0 }];
    let mut numbers = foldhash::HashMap::<u64, usize>::default();
    let (mut kept, mut tied) = (vec![Vec::<u32>::new(); views.len()], Vec::<(usize, Best)>::new());
    let flip = -i64::from(wanted.earliest);
    for (at, view) in views.iter().enumerate() {
        let times = view.block.rows.column(wanted.time).and_then(|times| integers(&times.at(&view.positions).array));
        let times = times.expect("the view is usable");
        for (row, (series, time)) in series_of(view, wanted, &digits).into_iter().zip(times.values()).enumerate() {
            let number = match series {
                NO_SERIES => {
                    kept[at].push(view.positions.get(row));
                    continue;
                }
                _ if is_direct => series as usize,
                _ => *numbers.entry(series).or_insert_with(|| {
                    best.push(NO_ROW);
                    best.len() - 1
                }),
            };
            let (rank, known) = (time ^ flip, &mut best[number]);
            if rank >= known.rank {
                let this = Best { rank, view: at as u32, position: view.positions.get(row) };
                if rank > known.rank || known.view == NO_ROW.view {
                    *known = this;
                } else if wanted.ties {
                    tied.push((number, this));
                } else if !wanted.earliest && known.view != this.view {
                    // Of equal times, the row that was written first wins.
                    *known = this;
                }
            }
        }
    }
    let tied = tied.iter().filter(|(number, row)| best[*number].rank == row.rank).map(|(_, row)| row);
    for row in best.iter().filter(|row| row.view != NO_ROW.view).chain(tied) {
        kept[row.view as usize].push(row.position);
    }
    for (view, mut positions) in views.into_iter().zip(kept) {
        positions.sort_unstable();
        view.positions = Positions::of(positions);
    }
}

fn is_usable(view: &DeltaView, model: &DeltaView, wanted: &LastPoint) -> bool {
    let (rows, model) = (&view.block.rows, &model.block.rows);
    let has_times =
        rows.column(wanted.time).is_some_and(|times| times.nulls_count() == 0 && times.dictionary().is_none());
    has_times
        && rows.time_column == Some(wanted.time)
        && wanted.of.iter().chain([&wanted.time]).all(|id| {
            rows.data_type(*id) == model.data_type(*id)
                && rows.column(*id).zip(model.column(*id)).is_some_and(|(column, other)| {
                    column.form == other.form && matches!(column.stored_bounds(), Bounds::Int(..))
                })
        })
}

/// A series is a number with a digit for each column. These are each column's smallest value, and how many it spans.
fn digits(views: &[&mut DeltaView], wanted: &LastPoint) -> Option<Vec<(i64, u64)>> {
    let digits = wanted.of.iter().map(|id| {
        let bounds = views.iter().filter_map(|view| match view.block.rows.column(*id)?.stored_bounds() {
            Bounds::Int(low, high) => Some((low, high)),
            _ => None,
        });
        let (low, high) = bounds.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
        Some((low, high.abs_diff(low).checked_add(1)?))
    });
    digits.collect()
}

fn series_of(view: &DeltaView, wanted: &LastPoint, digits: &[(i64, u64)]) -> Vec<u64> {
    let columns = wanted.of.iter().filter_map(|id| Some(view.block.rows.column(*id)?.at(&view.positions).array));
    let (columns, mut series) = (columns.collect::<Vec<_>>(), vec![0u64; view.len()]);
    for (column, (low, base)) in columns.iter().zip(digits) {
        // Any value may lie under a NULL.
        let append = |series: &mut u64, value: i64| {
            *series = series.wrapping_mul(*base).wrapping_add(value.wrapping_sub(*low) as u64);
        };
        if let Some(codes) = column.as_primitive_opt::<UInt32Type>() {
            series.iter_mut().zip(codes.values()).for_each(|(series, code)| append(series, i64::from(*code)));
        } else {
            let values = integers(column).expect("the view is usable");
            series.iter_mut().zip(values.values()).for_each(|(series, value)| append(series, *value));
        }
    }
    for nulls in columns.iter().filter_map(|column| column.nulls()) {
        (!nulls.inner()).set_indices().for_each(|row| series[row] = NO_SERIES);
    }
    series
}
