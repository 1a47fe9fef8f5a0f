//! The rows that a function has collected for all its groups, and their arrangement by group with a counting sort.

use crate::grouping::groups::{Groups, Pairs};
use arrow::array::{Array, ArrayRef, UInt32Array, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, concat, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use functions::raise;
use proto::{Error, SqlState};
use std::ops::Range;
use types::numeric::{FREE, to_free};

/// Groups are finished in blocks of about so many rows, which stay in the cache.
const BLOCK_ROWS: i32 = 4096;

pub(super) enum Collected {
    /// The columns of each batch, and the group of each row.
    All { pieces: Vec<Vec<ArrayRef>>, pieces_bytes: usize, groups: Vec<u32> },
    /// Each value has a number, and so has each pair of a group and such a number.
    Distinct { values: Groups, pairs: Box<Pairs> },
}

/// Consecutive groups with their rows.
pub(super) struct Block {
    pub offsets: OffsetBuffer<i32>,
    pub columns: Vec<ArrayRef>,
}

pub(super) struct Arranged {
    /// Each with the type in which it leaves.
    columns: Vec<(ArrayRef, DataType)>,
    /// The rows of the columns by group, and within a group in the order in which they came.
    order: UInt32Array,
    offsets: OffsetBuffer<i32>,
}

impl Collected {
    pub fn new(items: &[FieldRef], is_distinct: bool) -> Result<Collected> {
        Ok(match is_distinct {
            true => {
                Collected::Distinct { values: Groups::new(vec![items[0].data_type().clone()])?, pairs: Box::default() }
            }
            false => Collected::All { pieces: Vec::new(), pieces_bytes: 0, groups: Vec::new() },
        })
    }

    /// Distinct texts may be dictionary-encoded.
    ///
    /// # Errors
    /// 54000 for more rows than a column of lists holds.
    pub fn add(&mut self, columns: Vec<ArrayRef>, of_rows: &[u32], groups_count: usize) -> Result<()> {
        let rows_count = match self {
            _ if of_rows.is_empty() => return Ok(()),
            Collected::All { pieces, pieces_bytes, groups } => {
                *pieces_bytes += columns.iter().map(|column| column.get_array_memory_size()).sum::<usize>();
                pieces.push(columns);
                groups.extend_from_slice(of_rows);
                groups.len()
            }
            Collected::Distinct { values, pairs } => {
                let mut found = Vec::new();
                values.find(&columns, &mut found)?;
                let numbers: Vec<u32> = found.iter().map(|number| *number as u32).collect();
                pairs.numbers((of_rows, groups_count), (&numbers, values.len()));
                pairs.len()
            }
        };
        let too_many =
            |_| raise(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "an aggregate has collected too many values"));
        i32::try_from(rows_count).map(drop).map_err(too_many)
    }

    pub fn add_block(&mut self, block: Block) -> Result<()> {
        let mut of_rows: Vec<u32> = Vec::new();
        block.groups().zip(0..).for_each(|(rows, group)| of_rows.resize(rows.end, group));
        self.add(block.columns, &of_rows, block.offsets.len() - 1)
    }

    pub fn size_bytes(&self) -> usize {
        match self {
            Collected::All { pieces_bytes, groups, .. } => pieces_bytes + groups.capacity() * size_of::<u32>(),
            Collected::Distinct { values, pairs } => values.size_bytes() + pairs.size_bytes(),
        }
    }

    pub fn counts(self, groups_count: usize) -> Vec<i64> {
        match self {
            Collected::All { groups, .. } => counts(&groups, groups_count),
            Collected::Distinct { pairs, .. } => counts(&pairs.halves(None).0, groups_count),
        }
    }

    pub fn arranged(self, items: &[FieldRef], groups_count: usize) -> Result<Arranged> {
        let types = items.iter().map(|item| item.data_type().clone());
        let (columns, (order, offsets)) = match self {
            Collected::All { pieces, groups, .. } => {
                let columns =
                    types.clone().enumerate().map(|(at, ty)| joined(pieces.iter().map(|piece| &piece[at]), ty));
                (columns.collect::<Result<Vec<_>>>()?, by_group(&groups, 0.., groups_count))
            }
            Collected::Distinct { mut values, pairs } => {
                let (groups, numbers) = pairs.halves(None);
                (values.take_keys()?, by_group(&groups, numbers, groups_count))
            }
        };
        Ok(Arranged { columns: columns.into_iter().zip(types).collect(), order, offsets })
    }
}

impl Arranged {
    pub fn block(&self, groups: Range<usize>) -> Result<Block> {
        let (start, end) = (self.offsets[groups.start], self.offsets[groups.end]);
        let rows = self.order.slice(start as usize, (end - start) as usize);
        let columns = self.columns.iter().map(|(column, ty)| as_type(take(column, &rows, None)?, ty));
        let offsets = self.offsets[groups.start..=groups.end].iter().map(|offset| offset - start);
        Ok(Block { offsets: OffsetBuffer::new(offsets.collect()), columns: columns.collect::<Result<_>>()? })
    }

    /// All groups. A large one has a block to itself.
    pub fn blocks(self) -> impl Iterator<Item = Result<Block>> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = end;
            let ends = Some(&self.offsets[start + 1..]).filter(|ends| !ends.is_empty())?;
            end += ends.partition_point(|offset| offset - self.offsets[start] <= BLOCK_ROWS).max(1);
            Some(self.block(start..end))
        })
    }
}

impl Block {
    pub fn groups(&self) -> impl ExactSizeIterator<Item = Range<usize>> {
        self.offsets.windows(2).map(|ends| ends[0] as usize..ends[1] as usize)
    }
}

pub(super) fn as_type(column: ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    match column.data_type() {
        own if own == ty => Ok(column),
        own if own.is_numeric() && *ty == FREE => to_free(&column).map_err(raise),
        _ => Ok(cast(&column, ty)?),
    }
}

/// The texts of all groups together may have more than 2 GiB.
fn joined<'a>(pieces: impl Iterator<Item = &'a ArrayRef>, ty: DataType) -> Result<ArrayRef> {
    let ty = if ty == DataType::Utf8 { DataType::LargeUtf8 } else { ty };
    let pieces = pieces.map(|piece| as_type(piece.clone(), &ty)).collect::<Result<Vec<_>>>()?;
    match pieces.is_empty() {
        true => Ok(new_empty_array(&ty)),
        false => Ok(concat(&pieces.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?),
    }
}

fn counts(groups: &[u32], groups_count: usize) -> Vec<i64> {
    let mut counts = vec![0; groups_count];
    groups.iter().for_each(|group| counts[*group as usize] += 1);
    counts
}

fn by_group(
    groups: &[u32],
    rows: impl IntoIterator<Item = u32>,
    groups_count: usize,
) -> (UInt32Array, OffsetBuffer<i32>) {
    let offsets =
        OffsetBuffer::<i32>::from_lengths(counts(groups, groups_count).into_iter().map(|count| count as usize));
    let (mut next, mut order) = (offsets.to_vec(), vec![0; groups.len()]);
    for (group, row) in groups.iter().zip(rows) {
        let place = &mut next[*group as usize];
        order[*place as usize] = row;
        *place += 1;
    }
    (order.into(), offsets)
}
