//! The rows of one side, sorted by key and by the operand of the first inequality, under a tree for the second one.
//!
//! Operands become integers such that each inequality reads `indexed <= searching`. So the first one leaves a prefix of a key's entries.
//! The tree has the least second value of each subtree, which for intervals stands for the greatest upper end.

use super::boxes;
use super::condition::{Inequality, is_whole};
use crate::columns::sort::in_order;
use crate::joins::NONE;
use crate::joins::definition::{Expr, JoinDef, values};
use crate::joins::keys::{Keys, rows_by_key};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use arrow::row::{Row, RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::common::float_semantics::normalize_floats;
use functions::extensions::postgis::bounds::Ends;
use std::ops::Range;
use std::sync::Arc;

const FAN_OUT: usize = 16;

pub(super) struct Index {
    pub rows: RecordBatch,
    pub side: usize,
    keys: Option<Keys>,
    /// Where the entries of each key begin, and where the last ones end.
    starts: Vec<u32>,
    /// `None` if an operand has failed for some row, which another condition may rule out.
    scales: Option<Vec<Scale>>,
    /// The first value and the row.
    entries: Vec<(i64, u32)>,
    /// The lowest level has the second value of each entry.
    tree: Vec<Vec<i64>>,
    /// The least second value from the first entry of the key up to this one.
    least: Vec<i64>,
    /// In a join of shapes, the box of each entry, and what computes those of the other side.
    boxes: Vec<Ends>,
    other_boxes: Option<Expr>,
}

/// The rows of a batch as an index sees them.
pub(super) struct Points {
    /// `NONE` for a row that matches nothing.
    keys: Vec<u32>,
    values: Vec<[i64; 2]>,
    /// It is empty unless the index has boxes too.
    boxes: Vec<Ends>,
    /// Otherwise the inequalities remain to be checked.
    pub has_values: bool,
}

/// The entries that are left for one searching row. They are taken from the end, where the nearest is.
pub(super) struct Candidates {
    pub entries: Range<usize>,
    second_max: i64,
    row: usize,
}

/// Turns the operands of an inequality into integers.
struct Scale {
    inequality: Inequality,
    /// Of a type that has no such form: the indexed values, and their positions in order.
    ranked: Option<(RowConverter, Rows, Vec<usize>)>,
    /// Of such a type, the integer of each indexed row. The sort has found them, so they need no search.
    ranks: Option<Vec<i64>>,
}

impl Index {
    pub fn new(rows: RecordBatch, side: usize, join: &JoinDef, inequalities: &[Inequality]) -> Result<Index> {
        let (mut points, mut keys) = (Points::new(rows.num_rows(), 0, i64::MIN), None);
        if !join.keys[side].is_empty() && rows.num_rows() > 0 {
            let (all, firsts) = Keys::new(&values(&join.keys[side], &rows)?, join.null_equality)?;
            (keys, points.keys) = (Some(all), firsts);
        }
        let shapes = join.inequalities().into_iter().find(|it| it.is_of_boxes).map(|it| it.operands);
        let (mut scales, boxes) = (None, shapes.as_ref().and_then(|both| evaluated(&both[side], &rows)));
        if let Some(operands) = operands(inequalities.iter(), side, &rows, boxes.as_ref()) {
            let all = inequalities.iter().zip(&operands).map(|(inequality, values)| Scale::new(inequality, values));
            points.place(scales.insert(all.collect::<Result<Vec<_>>>()?), &operands, side, false)?;
        }

        let (starts, sorted) = rows_by_key(&points.keys);
        let mut entries = sorted.into_iter().map(|row| (points.values[row as usize][0], row)).collect::<Vec<_>>();
        let (mut seconds, mut least) = (Vec::with_capacity(entries.len()), Vec::with_capacity(entries.len()));
        for ends in starts.windows(2).filter(|ends| ends[0] < ends[1]) {
            let (own, mut so_far) = (&mut entries[ends[0] as usize..ends[1] as usize], i64::MAX);
            // Ties are found in the order in which they came.
            own.sort_unstable_by_key(|(first, row)| (*first, !*row));
            for second in own.iter().map(|(_, row)| points.values[*row as usize][1]) {
                so_far = so_far.min(second);
                seconds.push(second);
                least.push(so_far);
            }
        }
        let above = |level: &Vec<i64>| {
            let nodes = level.chunks(FAN_OUT).filter_map(|below| below.iter().copied().min());
            (level.len() > FAN_OUT).then(|| nodes.collect())
        };
        let tree = std::iter::successors(Some(seconds), above).collect();
        let other_boxes = boxes.as_ref().and(shapes).map(|both| Arc::clone(&both[1 - side]));
        let boxes =
            boxes.iter().map(boxes::all).flat_map(|all| entries.iter().map(|(_, row)| all[*row as usize])).collect();
        Ok(Index { rows, side, keys, starts, scales, entries, tree, least, boxes, other_boxes })
    }

    /// `batch` is of the other side.
    pub fn points(&self, batch: &RecordBatch, join: &JoinDef) -> Result<Points> {
        if self.entries.is_empty() {
            return Ok(Points::new(batch.num_rows(), NONE, i64::MAX));
        }
        let (mut points, side) = (Points::new(batch.num_rows(), 0, i64::MAX), 1 - self.side);
        if let Some(keys) = &self.keys {
            points.keys = keys.find(&values(&join.keys[side], batch)?)?;
        }
        let boxes = self.other_boxes.as_ref().and_then(|boxes| evaluated(boxes, batch));
        points.boxes = boxes.as_ref().map(boxes::all).unwrap_or_default().to_vec();
        if let Some(scales) = &self.scales
            && let Some(operands) = operands(scales.iter().map(|scale| &scale.inequality), side, batch, boxes.as_ref())
        {
            points.place(scales, &operands, self.side, true)?;
        }
        Ok(points)
    }

    /// Rows mostly come in order, so their candidates often end at or next to `near`, where those of the row before did.
    #[inline]
    pub fn candidates(&self, points: &Points, row: usize, near: usize) -> Candidates {
        let (key, [first_max, second_max]) = (points.keys[row], points.values[row]);
        if key == NONE {
            return Candidates { entries: 0..0, second_max, row };
        }
        let (start, end) = (self.starts[key as usize] as usize, self.starts[key as usize + 1] as usize);
        let (own, near) = (&self.entries[start..end], near.clamp(start, end) - start);
        let passes = |(first, _): &(i64, u32)| *first <= first_max;
        let around = near.saturating_sub(2)..own.len().min(near + 2);
        let is_near = own[..around.start].last().is_none_or(passes) && !own.get(around.end).is_some_and(passes);
        let count = match is_near {
            true => around.start + own[around].iter().filter(|entry| passes(entry)).count(),
            false => own.partition_point(passes),
        };
        Candidates { entries: start..start + count, second_max, row }
    }

    /// Takes the last entry that also satisfies the second inequality, and whose box overlaps that of the searching row.
    #[inline]
    pub fn take(&self, candidates: &mut Candidates, points: &Points) -> Option<usize> {
        let Some(own) = points.boxes.get(candidates.row) else { return self.take_in_range(candidates) };
        std::iter::from_fn(|| self.take_in_range(candidates)).find(|entry| boxes::overlap(&self.boxes[*entry], own))
    }

    #[inline]
    fn take_in_range(&self, candidates: &mut Candidates) -> Option<usize> {
        let Candidates { entries, second_max, .. } = candidates;
        if entries.start >= entries.end || self.least[entries.end - 1] > *second_max {
            entries.end = 0;
            return None;
        }
        // There is one, so this ends before it passes the first entry.
        let (mut level, mut at) = (0, entries.end - 1);
        loop {
            (level, at) = match self.tree[level][at] <= *second_max {
                true if level == 0 => break,
                true => (level - 1, at * FAN_OUT + FAN_OUT - 1),
                false if at.is_multiple_of(FAN_OUT) => (level + 1, at / FAN_OUT - 1),
                false => (level, at - 1),
            };
        }
        entries.end = at;
        (at >= entries.start).then_some(at)
    }

    pub fn row(&self, entry: usize) -> u32 {
        self.entries[entry].1
    }

    /// The first entry from `start` on that has the same first value as `entry`.
    pub fn first_tie(&self, start: usize, entry: usize) -> usize {
        start + self.entries[start..entry].partition_point(|(first, _)| *first < self.entries[entry].0)
    }
}

impl Points {
    fn new(rows_count: usize, key: u32, unbounded: i64) -> Points {
        Points {
            keys: vec![key; rows_count],
            values: vec![[unbounded; 2]; rows_count],
            boxes: Vec::new(),
            has_values: false,
        }
    }

    fn place(&mut self, scales: &[Scale], operands: &[ArrayRef], indexed: usize, is_searching: bool) -> Result<()> {
        for (at, (scale, operand)) in scales.iter().zip(operands).enumerate() {
            let Inequality { lesser, is_strict, conjunct, .. } = scale.inequality;
            let nulls = operand.logical_nulls();
            let known = scale.ranks.as_ref().filter(|_| !is_searching).cloned();
            for (row, value) in known.map_or_else(|| scale.integers(operand), Ok)?.into_iter().enumerate() {
                let is_null = nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
                let value = if lesser == indexed { value } else { !value };
                match value.checked_sub(i64::from(is_strict && is_searching)) {
                    _ if is_null && conjunct.is_none() => {}
                    Some(value) if !is_null => self.values[row][at] = value,
                    _ => self.keys[row] = NONE,
                }
            }
        }
        self.has_values = true;
        Ok(())
    }
}

impl Scale {
    fn new(inequality: &Inequality, indexed: &ArrayRef) -> Result<Scale> {
        let mut scale = Scale { inequality: inequality.clone(), ranked: None, ranks: None };
        if !is_whole(indexed.data_type()) && !indexed.data_type().is_floating() {
            let converter = converter(std::slice::from_ref(indexed))?;
            let rows = converted(&converter, std::slice::from_ref(indexed))?;
            let (ranks, mut order) = (scale.ranks.insert(vec![0; rows.num_rows()]), Vec::<usize>::new());
            for entry in in_order(std::slice::from_ref(&rows), std::iter::once(0..rows.num_rows())) {
                let row = entry.row as usize;
                if order.last().is_none_or(|last| rows.row(*last) != rows.row(row)) {
                    order.push(row);
                }
                ranks[row] = 2 * order.len() as i64 - 1;
            }
            scale.ranked = Some((converter, rows, order));
        }
        Ok(scale)
    }

    /// They compare with those of the indexed values as the values do.
    fn integers(&self, values: &ArrayRef) -> Result<Vec<i64>> {
        if let Some((converter, known, order)) = &self.ranked {
            let rank = |value: Row<'_>| match order.binary_search_by(|at| known.row(*at).data().cmp(value.data())) {
                Ok(at) => 2 * at as i64 + 1,
                Err(at) => 2 * at as i64,
            };
            return Ok(converted(converter, std::slice::from_ref(values))?.iter().map(rank).collect());
        }
        if values.data_type().is_floating() {
            let floats = cast(&normalize_floats(values), &DataType::Float64)?;
            let bits = floats.as_primitive::<Float64Type>().values().iter().map(|value| value.to_bits() as i64);
            return Ok(bits.map(|bits| if bits < 0 { bits ^ i64::MAX } else { bits }).collect());
        }
        Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().values().to_vec())
    }
}

/// `None` if one fails. The error is the join's only if the whole condition raises it for a pair of rows.
fn operands<'a>(
    of: impl Iterator<Item = &'a Inequality>,
    side: usize,
    batch: &RecordBatch,
    boxes: Option<&ArrayRef>,
) -> Option<Vec<ArrayRef>> {
    of.map(|it| {
        if it.is_of_boxes {
            Some(boxes::edges(boxes?, it.lesser == side))
        } else {
            evaluated(&it.operands[side], batch)
        }
    })
    .collect()
}

fn evaluated(operand: &Expr, batch: &RecordBatch) -> Option<ArrayRef> {
    values(std::slice::from_ref(operand), batch).ok()?.pop()
}

fn converter(columns: &[ArrayRef]) -> Result<RowConverter> {
    Ok(RowConverter::new(columns.iter().map(|column| SortField::new(column.data_type().clone())).collect())?)
}

fn converted(converter: &RowConverter, columns: &[ArrayRef]) -> Result<Rows> {
    Ok(converter.convert_columns(&columns.iter().map(normalize_floats).collect::<Vec<_>>())?)
}
