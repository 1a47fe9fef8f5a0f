//! Blocks of rows against the general code, which writes one value at a time.

use super::Cells;
use crate::{ColumnBinary, ColumnText, Formatter, PgType, TimeZone, write_binary};
use arrow::array::{
    Array, BooleanArray, Date32Array, Decimal128Array, DictionaryArray, Float32Array, Float64Array, Int64Array,
    StringArray, TimestampMicrosecondArray, UInt32Array,
};
use proptest::prelude::*;
use std::sync::Arc;

/// `plain` has the same values as `array`.
fn check(array: &dyn Array, plain: &dyn Array, ty: &PgType, formatter: &Formatter) {
    let (text, binary) = (ColumnText::new(array, ty, formatter).unwrap(), ColumnBinary::new(array, ty).unwrap());
    let mut cells = Cells::new(40, proto::Shortcuts::default());
    for is_text in [true, false] {
        let mut row = 0;
        while row < array.len() {
            let rows = row..array.len().min(row + 20);
            let filled = if is_text { cells.fill_text(&text, rows) } else { cells.fill_binary(&binary, rows) };
            assert!(filled.is_ok() && !cells.spans().is_empty());
            for span in cells.spans() {
                let mut expected = Vec::new();
                match (plain.is_null(row), is_text) {
                    (true, _) => {}
                    (false, true) => formatter.format(plain, row, ty, &mut expected).unwrap(),
                    (false, false) => write_binary(plain, row, ty, &mut expected).unwrap(),
                }
                assert_eq!(span.length == -1, plain.is_null(row));
                assert_eq!(&cells.bytes()[span.start as usize..][..span.bytes_count()], &expected[..], "{ty}");
                row += 1;
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn numbers_and_times_are_those_of_the_general_code(bits in any::<i64>(), places in 0..11_i8) {
        let numbers = || (0..64).map(move |shift| Some(bits >> shift)).chain([None, Some(0), Some(i64::MIN), Some(i64::MAX)]);
        let integers: Int64Array = numbers().collect();
        check(&integers, &integers, &PgType::Int8, &Formatter::UTC);
        let decimals: Decimal128Array = numbers().map(|n| n.map(i128::from)).collect();
        let decimals = decimals.with_precision_and_scale(38, places).unwrap();
        check(&decimals, &decimals, &PgType::Numeric(None), &Formatter::UTC);
        let floats = numbers().map(|n| n.map(|n| n as f64 / 10_f64.powi(places.into())));
        let floats: Float64Array = floats.chain([f64::NAN, f64::INFINITY, -0.0, 1e-4, 1e-5, 1e7].map(Some)).collect();
        check(&floats, &floats, &PgType::Float8, &Formatter::UTC);
        let reals: Float32Array = floats.iter().map(|n| n.map(|n| n as f32)).collect();
        check(&reals, &reals, &PgType::Float4, &Formatter::UTC);
        let booleans: BooleanArray = numbers().map(|n| n.map(|n| n % 2 == 0)).collect();
        check(&booleans, &booleans, &PgType::Bool, &Formatter::UTC);
        let days = numbers().map(|n| n.map(|n| (n % 4_000_000) as i32));
        let dates: Date32Array = days.chain([i32::MIN, i32::MAX].map(Some)).collect();
        check(&dates, &dates, &PgType::Date, &Formatter::UTC);
        let times: TimestampMicrosecondArray = numbers().collect();
        check(&times, &times, &PgType::Timestamp, &Formatter::UTC);
        for east_s in [0, 3600, -12_600, 3208] {
            check(&times, &times, &PgType::Timestamptz, &Formatter { zone: TimeZone::Fixed(east_s), ..Formatter::UTC });
        }
    }
}

#[test]
fn texts_are_the_same_with_a_dictionary() {
    let long = "é".repeat(30);
    let entries = StringArray::from(vec![Some("unused"), Some(""), None, Some("a"), Some(long.as_str())]).slice(1, 4);
    let codes: UInt32Array = (0..50_u32).map(|row| Some(row % 5).filter(|code| *code < 4)).collect();
    let plain = arrow::compute::take(&entries, &codes, None).unwrap();
    let coded = DictionaryArray::new(codes, Arc::new(entries));
    for ty in [PgType::Text, PgType::Bpchar(Some(31))] {
        check(&coded.slice(3, 45), &plain.slice(3, 45), &ty, &Formatter::UTC);
        check(&plain, &plain, &ty, &Formatter::UTC);
    }
}
