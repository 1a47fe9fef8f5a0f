//! Unique keys: finding rows of two batches whose key columns are equal, by hashes first and by value then.
//!
//! Equal means what SQL's `=` means for the types a key can have: NULL equals nothing, -0.0 equals 0.0, NaN equals NaN, and
//! 1.50 equals 1.5.
//! Values of different types are compared in the type of the rows to be added.

use crate::decimals;
use crate::error::{Result, StorageError};
use arrow::array::{Array, ArrayRef, AsArray, make_comparator};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use arrow::row::{RowConverter, SortField};
use numeric_bytes::comparable;
use proto::test_mode::Threshold;
use proto::{ColumnId, ColumnPredicate, PredicateKind, UniqueKey};
use roaring::RoaringBitmap;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_64;

/// Searches for fewer keys are not worth a Bloom filter.
const FILTERED_ROWS_MIN: Threshold<usize> = Threshold { usual: 64, in_tests: 3 };
const ROWS_PER_FILTER_WORD: usize = 4;

pub type KeyHashes = Arc<SortedHashes>;

pub struct SortedHashes {
    /// The hash and the number of each row without NULL, ordered by hash.
    rows: Box<[(u64, u32)]>,
    /// A Bloom filter, made by the first large search. With many series, most blocks of a write's time have none of its keys.
    filter: OnceLock<Vec<u64>>,
}

impl SortedHashes {
    fn filter(&self) -> &[u64] {
        self.filter.get_or_init(|| {
            let mut words = vec![0_u64; self.rows.len() / ROWS_PER_FILTER_WORD + 1];
            for (hash, _) in self.rows.iter() {
                let (word, bits) = filter_bits(*hash, words.len());
                words[word] |= bits;
            }
            words
        })
    }
}

/// A hash's word of a filter, and its bits there. Ascending hashes read the words in order.
fn filter_bits(hash: u64, words_count: usize) -> (usize, u64) {
    let bit = |shift: u32| 1_u64 << ((hash >> shift) & 63);
    ((((hash >> 32) * words_count as u64) >> 32) as usize, bit(0) | bit(6) | bit(12))
}

/// The key columns of a batch, and their rows by hash.
pub struct KeyRows {
    /// As they came.
    given: Vec<ArrayRef>,
    /// Equal values have equal bits.
    columns: Vec<ArrayRef>,
    hashes: KeyHashes,
}

impl KeyRows {
    pub fn new(given: Vec<ArrayRef>) -> Result<KeyRows> {
        let columns = given.iter().map(|column| comparable(column)).collect::<Vec<_>>();
        let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let rows = RowConverter::new(fields)?.convert_columns(&columns)?;
        let whole = |row: usize| columns.iter().all(|column| column.is_valid(row));
        let hashes = (0..rows.num_rows()).filter(|row| whole(*row));
        let mut hashes = hashes.map(|row| (xxh3_64(rows.row(row).as_ref()), row as u32)).collect::<Vec<_>>();
        hashes.sort_unstable();
        Ok(KeyRows { given, columns, hashes: Arc::new(SortedHashes { rows: hashes.into(), filter: OnceLock::new() }) })
    }

    /// The hash and the number of each row without NULL, ordered by hash.
    pub fn hashes(&self) -> &[(u64, u32)] {
        &self.hashes.rows
    }

    pub fn shared_hashes(&self) -> KeyHashes {
        Arc::clone(&self.hashes)
    }

    pub fn has_types<'a>(&'a self, types: impl Iterator<Item = &'a DataType>) -> bool {
        self.given.iter().map(|column| column.data_type()).eq(types)
    }

    pub fn types(&self) -> Vec<DataType> {
        self.given.iter().map(|column| column.data_type().clone()).collect()
    }

    /// The same rows in the types of others.
    pub fn with_types_of(self: &Arc<Self>, others: &KeyRows) -> Result<Arc<KeyRows>> {
        let mut pairs = self.given.iter().zip(&others.given);
        if pairs.all(|(a, b)| a.data_type() == b.data_type()) {
            return Ok(Arc::clone(self));
        }
        let columns = self.given.iter().zip(&others.given).map(|(a, b)| decimals::cast(a, b.data_type()));
        Ok(Arc::new(KeyRows::new(columns.collect::<Result<Vec<_>>>()?)?))
    }

    /// Two rows with one key, if there are any.
    pub fn twins(&self) -> Result<Option<(u32, u32)>> {
        if self.hashes().windows(2).all(|pair| pair[0].0 != pair[1].0) {
            return Ok(None);
        }
        let equal = self.equality(&self.columns)?;
        let runs = self.hashes().chunk_by(|a, b| a.0 == b.0);
        let mut pairs = runs
            .flat_map(|run| run.iter().enumerate().flat_map(|(at, a)| run[at + 1..].iter().map(move |b| (a.1, b.1))));
        Ok(pairs.find(|(a, b)| equal(*a as usize, *b as usize)))
    }

    /// Pairs of rows, one of each side, with one key. The types are the same on both sides.
    pub fn matches(&self, other: &KeyRows) -> Result<Vec<(u32, u32)>> {
        let mut candidates = same_hashes(&self.hashes, &other.hashes);
        if !candidates.is_empty() {
            let equal = self.equality(&other.columns)?;
            candidates.retain(|(a, b)| equal(*a as usize, *b as usize));
        }
        Ok(candidates)
    }

    /// As `matches`, for other rows of which only the hashes are at hand, without the `skipped` ones. `read` gives the key columns of
    /// some of them.
    pub fn matches_by(
        &self,
        hashes: &SortedHashes,
        skipped: &RoaringBitmap,
        read: impl FnOnce(Vec<u32>) -> Vec<ArrayRef>,
    ) -> Result<Vec<(u32, u32)>> {
        let mut candidates = same_hashes(&self.hashes, hashes);
        candidates.retain(|(_, other)| !skipped.contains(*other));
        if candidates.is_empty() {
            return Ok(candidates);
        }
        let columns = read(candidates.iter().map(|(_, row)| *row).collect()).iter().map(comparable).collect::<Vec<_>>();
        let equal = self.equality(&columns)?;
        let same = candidates.into_iter().enumerate().filter(|(at, (row, _))| equal(*row as usize, *at));
        Ok(same.map(|(_, pair)| pair).collect())
    }

    fn equality(&self, other: &[ArrayRef]) -> Result<impl Fn(usize, usize) -> bool> {
        let pairs = self.columns.iter().zip(other);
        let compare = pairs.map(|(a, b)| make_comparator(a.as_ref(), b.as_ref(), SortOptions::default()));
        let compare = compare.collect::<Result<Vec<_>, _>>()?;
        Ok(move |a: usize, b: usize| compare.iter().all(|compare| compare(a, b).is_eq()))
    }

    /// What rows with one of these keys satisfy.
    pub fn predicates(&self, key: &[ColumnId]) -> Vec<ColumnPredicate> {
        key.iter().zip(&self.columns).filter_map(|(id, values)| predicate(*id, values, usize::MAX)).collect()
    }

    /// The violation that a row of these would be.
    pub fn violation(&self, key: &UniqueKey, names: &[String], row: u32) -> StorageError {
        let named = names.iter().zip(&self.given).filter(|(name, _)| !name.is_empty());
        let (names, values): (Vec<_>, Vec<_>) = named.map(|(name, all)| (&**name, shown(all, row as usize))).unzip();
        let detail = format!("Key ({})=({}) already exists.", names.join(", "), values.join(", "));
        StorageError::Duplicate { key: key.name.clone(), detail }
    }
}

/// Pairs of rows, one of each side, with one hash.
fn same_hashes(a: &SortedHashes, b: &SortedHashes) -> Vec<(u32, u32)> {
    if a.rows.len() > b.rows.len() {
        return same_hashes(b, a).into_iter().map(|(b, a)| (a, b)).collect();
    }
    let filter: &[u64] = if a.rows.len() >= FILTERED_ROWS_MIN.get() { b.filter() } else { &[u64::MAX] };
    let (b, mut pairs) = (&b.rows[..], Vec::new());
    for (hash, row) in a.rows.iter() {
        let (word, bits) = filter_bits(*hash, filter.len());
        if filter[word] & bits != bits {
            continue;
        }
        let same = b[b.partition_point(|(before, _)| before < hash)..].iter().take_while(|(other, _)| other == hash);
        pairs.extend(same.map(|(_, other)| (*row, *other)));
    }
    pairs
}

/// As [`PredicateKind::covering`], for texts and for values that are compared as integers.
pub fn predicate(column: ColumnId, values: &ArrayRef, keys_max: usize) -> Option<ColumnPredicate> {
    let ty = values.data_type();
    (*ty == DataType::Utf8 || (crate::comparable(ty) && ty.is_primitive() && !ty.is_floating())).then_some(())?;
    Some(ColumnPredicate { column, kind: PredicateKind::covering(values, keys_max)? })
}

/// A value as PostgreSQL prints it where that is simple; `timestamptz` in UTC.
fn shown(column: &ArrayRef, row: usize) -> String {
    use arrow::datatypes::{Date32Type, TimeUnit::Microsecond, TimestampMicrosecondType};
    match column.data_type() {
        DataType::Timestamp(Microsecond, zone) => {
            let at = column.as_primitive::<TimestampMicrosecondType>().value_as_datetime(row);
            let text = at.map(|at| at.format("%Y-%m-%d %H:%M:%S%.6f").to_string()).unwrap_or_default();
            let text = text.trim_end_matches('0').trim_end_matches('.').to_owned();
            if zone.is_some() { text + "+00" } else { text }
        }
        DataType::Date32 => {
            let at = column.as_primitive::<Date32Type>().value_as_date(row);
            at.map(|at| at.format("%Y-%m-%d").to_string()).unwrap_or_default()
        }
        DataType::Boolean => if column.as_boolean().value(row) { "t" } else { "f" }.to_owned(),
        DataType::Float64 => column.as_primitive::<Float64Type>().value(row).to_string(),
        DataType::Float32 => column.as_primitive::<Float32Type>().value(row).to_string(),
        DataType::BinaryView => numeric_bytes::text(column.as_binary_view().value(row)),
        _ => arrow::util::display::array_value_to_string(column, row).unwrap_or_default(),
    }
}
