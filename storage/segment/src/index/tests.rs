//! Indexes in memory against the values that they were made of. They have several levels, and are merged from several stripes.

use super::{Indexer, Lookups, SortedIndex, index_in_memory};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, Float64Array, Int64Array, ListArray};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Int64Type};
use dice::{Dice, seeds};
use proto::{
    ColumnId, ColumnPredicate, IndexCondition, IndexKey, KeyMaker, KeyPart, MovingBound, PredicateKind, Rank, Scalar,
    ScanTally, SortKey,
};
use std::ops::Range;
use std::sync::Arc;

const ROWS: u32 = 6000;

/// Gives a number its remainders by 7 and by 1,000, the latter twice. It does not know those of 0.
struct Remainders;

impl KeyMaker for Remainders {
    fn version(&self) -> String {
        String::new()
    }

    fn columns(&self) -> Vec<(ColumnId, DataType)> {
        vec![(ColumnId(0), DataType::Int64)]
    }

    fn values(&self, columns: &[ArrayRef]) -> Option<ArrayRef> {
        let terms = |number: i64| [1000, 7, 1000].map(|by| (number != 0).then_some(number % by));
        let lists = columns[0].as_primitive::<Int64Type>().iter().map(|number| number.map(terms));
        Some(Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists)))
    }
}

fn index_of(parts: Vec<KeyPart>, columns: &[ArrayRef]) -> Arc<SortedIndex> {
    let makers = |_: &str| Some(Arc::new(Remainders) as Arc<dyn KeyMaker>);
    let indexer = Indexer::new(IndexKey { parts, is_probed: false }, &makers).unwrap();
    let column = |id: ColumnId, rows: Range<u32>| Some(columns[id.0 as usize].slice(rows.start as usize, rows.len()));
    Arc::new(index_in_memory(&indexer, ROWS, &column).unwrap())
}

/// Integers, floats, and bytes of which some are longer than a key.
fn columns(dice: &Dice) -> [ArrayRef; 3] {
    let integer = || dice.roll() as i64 >> dice.below(64_u32);
    let float = || dice.pick(&[f64::NAN, -f64::NAN, 0.0, -0.0, f64::NEG_INFINITY, integer() as f64 / 7.0]);
    let bytes = || {
        let start = vec![b'a'; dice.pick(&[0, 0, 0, 0, 0, 0, 20, 254])];
        start.into_iter().chain((0..dice.below(6_u32)).map(|_| dice.pick(&[0, 1, 2, 255]))).collect::<Vec<u8>>()
    };
    let valid = || (0..ROWS).map(|_| !dice.one_in(50));
    [
        Arc::new(valid().map(|is_valid| is_valid.then(integer)).collect::<Int64Array>()),
        Arc::new(valid().map(|is_valid| is_valid.then(float)).collect::<Float64Array>()),
        Arc::new(valid().map(|is_valid| is_valid.then(bytes)).collect::<BinaryArray>()),
    ]
}

fn scalar(values: &ArrayRef, row: u32) -> Option<Scalar> {
    PredicateKind::covering(&values.slice(row as usize, 1), 1)?.keys()?.iter().next()
}

/// All rows, if the index is not used.
fn selected(index: &Arc<SortedIndex>, predicates: &[ColumnPredicate]) -> Vec<u32> {
    let lookups = Lookups::new(&[index.key()], predicates, None, 1 << 30);
    let found = lookups.select(&|_| Some(Arc::clone(index)), 1 << 30, &ScanTally::default());
    found.map_or_else(|| (0..ROWS).collect(), |rows| rows.into_iter().flatten().collect())
}

#[test]
fn a_range_after_an_equality_finds_its_rows_and_no_others_unless_values_are_cut() {
    for seed in seeds(3) {
        let dice = Dice::new(seed);
        let all = columns(&dice);
        let (first, second) = (seed as usize % 3, (seed as usize % 3 + 1) % 3);
        let keys = all.each_ref().map(|it| (0..it.len()).map(|row| SortKey::of(it.as_ref(), row)).collect::<Vec<_>>());
        let is_cut = |key: &Option<SortKey>| matches!(key, Some(SortKey::Bytes(bytes)) if bytes.len() >= 256);
        let index = index_of([first, second].map(|at| KeyPart::Column(ColumnId(at as u32))).to_vec(), &all);
        assert!(index.footer.height > 0, "seed {seed}");
        for _ in 0..60 {
            let (one, other) = (dice.below(ROWS), dice.below(ROWS));
            let (Some(equal), Some(min), Some(max)) =
                (scalar(&all[first], one), scalar(&all[second], one), scalar(&all[second], other))
            else {
                continue;
            };
            let is_open = [&min, &max].contains(&&Scalar::Float(f64::NEG_INFINITY));
            let range = PredicateKind::Range { min: Some(min), max: Some(max) };
            let predicates = [(first, PredicateKind::one_of([equal])), (second, range)]
                .map(|(at, kind)| ColumnPredicate { column: ColumnId(at as u32), kind });
            let key = |column: usize, row: u32| &keys[column][row as usize];
            let is_wanted = |row: &u32| {
                key(first, *row) == key(first, one)
                    && (key(second, one)..=key(second, other)).contains(&key(second, *row))
            };
            let (expected, mut found) =
                ((0..ROWS).filter(is_wanted).collect::<Vec<_>>(), selected(&index, &predicates));
            if is_open || [key(first, one), key(second, one), key(second, other)].into_iter().any(is_cut) {
                found.retain(is_wanted);
            }
            assert_eq!(found, expected, "seed {seed}: {predicates:?}");
        }
    }
}

#[test]
fn terms_find_their_rows_and_those_whose_terms_are_unknown() {
    let numbers = (0..i64::from(ROWS)).map(|row| (row % 11 != 5).then_some(row / 3)).collect::<Int64Array>();
    let part = KeyPart::Terms("remainders".into());
    let index = index_of(vec![part.clone()], &[Arc::new(numbers.clone())]);
    let has = |term: i64| IndexCondition::Is(part.clone(), PredicateKind::one_of([Scalar::Int(term)]));
    let either = IndexCondition::Any(vec![has(997), IndexCondition::All(vec![has(3), has(10)]), has(-1)]);
    let predicate = ColumnPredicate { column: ColumnId::ROW, kind: PredicateKind::Indexed(Arc::new(either)) };
    let is_wanted = |number: i64| number == 0 || number % 1000 == 997 || (number % 7 == 3 && number % 1000 == 10);
    let expected = (0..ROWS).zip(&numbers).filter(|(_, number)| number.is_some_and(is_wanted)).map(|(row, _)| row);
    assert_eq!(selected(&index, &[predicate]), expected.collect::<Vec<_>>());
}

#[test]
fn each_row_comes_once_in_order_and_none_is_better_than_announced() {
    let all = columns(&Dice::from_environment());
    for (at, values) in all.iter().enumerate() {
        let column = ColumnId(at as u32);
        let index = index_of(vec![KeyPart::Column(column)], &all);
        for (descending, nulls_first) in [(false, false), (false, true), (true, false), (true, true)] {
            let bound = MovingBound::new(column, SortOptions { descending, nulls_first }, true);
            let lookups = Lookups::new(&[index.key()], &[], Some(&bound), ROWS as usize);
            let ordered = lookups.ordered(&|_| Some(Arc::clone(&index)), &bound, ROWS as usize, &Arc::default());
            let (mut ordered, mut rows, mut announced) = (ordered.unwrap(), Vec::new(), Rank::Unknown);
            while let Some(best) = ordered.best().cloned() {
                let row = ordered.pop().unwrap() as usize;
                let (key, nulls_count) = (SortKey::of(values.as_ref(), row), usize::from(values.is_null(row)));
                let rank = bound.rank_of_part(key, Some(nulls_count), 1);
                announced = announced.max(best.clone());
                assert!(announced <= rank && (best == rank || at == 2), "{announced:?}, {best:?}, {rank:?}");
                rows.push(row as u32);
            }
            rows.sort_unstable();
            assert_eq!(rows, (0..ROWS).collect::<Vec<_>>());
        }
    }
}
