//! Best-first scans. A reader wants only the first rows in the order of one column. Each unread part of a table has the best
//! [`Rank`] that its statistics allow, and waits in a [`RankedParts`]. The reader's [`MovingBound`] tells which ranks it still wants.

use crate::{ColumnId, KeyPart, PredicateKind};
use arrow::array::{Array, AsArray};
use arrow::compute::SortOptions;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type,
    Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A larger portion would leave the other streams of a scan without work.
const PORTION_PARTS_MAX: usize = 32;

/// A value that compares with others of its type as in SQL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey {
    Number(i128),
    Bytes(Vec<u8>),
}

impl SortKey {
    /// `None` for NULL, and for a type without keys.
    pub fn of(values: &dyn Array, at: usize) -> Option<SortKey> {
        Some(match values.data_type() {
            _ if values.is_null(at) => return None,
            DataType::Boolean => SortKey::integer(values.as_boolean().value(at)),
            DataType::Int16 => SortKey::integer(values.as_primitive::<Int16Type>().value(at)),
            DataType::Int32 => SortKey::integer(values.as_primitive::<Int32Type>().value(at)),
            DataType::Int64 => SortKey::integer(values.as_primitive::<Int64Type>().value(at)),
            DataType::Date32 => SortKey::integer(values.as_primitive::<Date32Type>().value(at)),
            DataType::Decimal128(..) => SortKey::integer(values.as_primitive::<Decimal128Type>().value(at)),
            DataType::Time64(TimeUnit::Microsecond) => {
                SortKey::integer(values.as_primitive::<Time64MicrosecondType>().value(at))
            }
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                SortKey::integer(values.as_primitive::<TimestampMicrosecondType>().value(at))
            }
            DataType::Float32 => SortKey::float(values.as_primitive::<Float32Type>().value(at).into()),
            DataType::Float64 => SortKey::float(values.as_primitive::<Float64Type>().value(at)),
            DataType::Utf8 => SortKey::Bytes(values.as_string::<i32>().value(at).into()),
            DataType::Binary => SortKey::Bytes(values.as_binary::<i32>().value(at).into()),
            // A numeric, without its scale.
            DataType::BinaryView => SortKey::Bytes(values.as_binary_view().value(at).split_last_chunk::<2>()?.0.into()),
            _ => return None,
        })
    }

    pub fn integer(value: impl Into<i128>) -> SortKey {
        SortKey::Number(value.into())
    }

    /// Both zeros are equal, and NaN is above all.
    pub fn float(value: f64) -> SortKey {
        let size = if value.is_nan() { i128::MAX } else { value.abs().to_bits().into() };
        SortKey::Number(if value < 0.0 { -size } else { size })
    }

    /// Whether values that were stored with one type have the same keys when they are read with another.
    pub fn is_kept(stored: &DataType, read: &DataType) -> bool {
        stored == read || (stored.is_signed_integer() && read.is_signed_integer())
    }
}

/// A place in the order of one [`MovingBound`]. The smaller comes first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// A part without statistics is read first, and never skipped.
    Unknown,
    NullFirst,
    Ascending(SortKey),
    Descending(Reverse<SortKey>),
    NullLast,
}

/// The last value that a reader wants. It only gets stricter while rows are read. It is a hint: a store may return other rows too.
#[derive(Debug, Clone)]
pub struct MovingBound {
    /// [`ColumnId::ROW`], which has no statistics, if the values are computed.
    pub column: ColumnId,
    /// Whose values it is about. An index with this part can hand out its rows in order.
    pub part: KeyPart,
    pub order: SortOptions,
    /// About how many rows the reader wants.
    pub rows_count: usize,
    /// Further rows with the last value are wanted too.
    keeps_ties: bool,
    last: Arc<Mutex<Option<Last>>>,
}

#[derive(Debug)]
struct Last {
    rank: Rank,
    kind: Option<PredicateKind>,
}

impl MovingBound {
    pub fn new(column: ColumnId, order: SortOptions, keeps_ties: bool) -> MovingBound {
        MovingBound::of_part(KeyPart::Column(column), order, keeps_ties)
    }

    /// Its ranks are those of [`SortKey::of`] for the values of the part.
    pub fn of_part(part: KeyPart, order: SortOptions, keeps_ties: bool) -> MovingBound {
        let column = if let KeyPart::Column(column) = part { column } else { ColumnId::ROW };
        MovingBound { column, part, order, rows_count: 1, keeps_ties, last: Arc::default() }
    }

    pub fn rank(&self, key: Option<SortKey>) -> Rank {
        match key {
            None => Rank::Unknown,
            Some(key) if self.order.descending => Rank::Descending(Reverse(key)),
            Some(key) => Rank::Ascending(key),
        }
    }

    /// The rank of a part, none of whose values comes before `first`.
    pub fn rank_of_part(&self, first: Option<SortKey>, nulls_count: Option<usize>, rows_count: usize) -> Rank {
        match nulls_count {
            None | Some(1..) if self.order.nulls_first => Rank::NullFirst,
            Some(count) if count == rows_count => Rank::NullLast,
            _ => self.rank(first),
        }
    }

    /// Does nothing unless `rank` is stricter. Every wanted value satisfies `kind`.
    pub fn move_to(&self, rank: Rank, kind: Option<PredicateKind>) {
        let mut last = self.last.lock();
        if rank != Rank::Unknown && last.as_ref().is_none_or(|last| rank < last.rank) {
            *last = Some(Last { rank, kind });
        }
    }

    pub fn is_set(&self) -> bool {
        self.last.lock().is_some()
    }

    pub fn wants(&self, rank: &Rank) -> bool {
        self.last.lock().as_ref().is_none_or(|last| *rank < last.rank || (self.keeps_ties && *rank == last.rank))
    }

    /// The bound as a test of single values. NULLs qualify too if they come first. `None`: every row qualifies.
    pub fn kind(&self) -> Option<PredicateKind> {
        self.last.lock().as_ref()?.kind.clone()
    }
}

/// Unread parts, the best first. Those of one rank keep their order.
pub struct RankedParts<T> {
    bound: MovingBound,
    parts: BTreeMap<(Rank, usize), T>,
    pushed_count: usize,
    popped_count: usize,
}

impl<T> RankedParts<T> {
    pub fn new(bound: &MovingBound, parts: impl IntoIterator<Item = (Rank, T)>) -> RankedParts<T> {
        let parts = parts.into_iter().enumerate().map(|(at, (rank, part))| ((rank, at), part));
        let parts = parts.collect::<BTreeMap<_, _>>();
        RankedParts { bound: bound.clone(), pushed_count: parts.len(), popped_count: 0, parts }
    }

    pub fn push(&mut self, rank: Rank, part: T) {
        self.parts.insert((rank, self.pushed_count), part);
        self.pushed_count += 1;
    }

    /// Drops the parts that cannot beat the bound, and counts the others.
    pub fn wanted_count(&mut self) -> usize {
        while let Some(worst) = self.parts.last_entry().filter(|worst| !self.bound.wants(&worst.key().0)) {
            worst.remove();
        }
        self.parts.len()
    }

    /// `None` if no part can beat the bound.
    pub fn best(&self) -> Option<&Rank> {
        self.parts.keys().next().map(|(rank, _)| rank).filter(|rank| self.bound.wants(rank))
    }

    pub fn pop(&mut self) -> Option<T> {
        self.best()?;
        self.popped_count += 1;
        self.parts.pop_first().map(|(_, part)| part)
    }

    /// The best parts, to be read together: one at first, and then up to as many as were read before. So a scan that skips
    /// little needs few readers.
    pub fn pop_portion(&mut self) -> Vec<T> {
        let count = self.popped_count.clamp(1, PORTION_PARTS_MAX);
        std::iter::from_fn(|| self.pop()).take(count).collect()
    }
}

/// One step of the best-first scan of a chunk.
pub struct Portion<R> {
    /// `None` if the step has only looked at statistics.
    pub rows: Option<R>,
    /// The best rank among the chunk's other rows. `None` if none of them is wanted.
    pub rest: Option<Rank>,
}
