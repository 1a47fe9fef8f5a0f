//! Which form a `numeric` has in a plan. Decimals hold those whose scale the types tell: columns of `numeric(p,s)`, literals,
//! and their sums, differences and products. All others, and columns without limits, are numerics that know their scale value
//! by value (`types::numeric`); to compare them takes their key.

use arrow::datatypes::DataType;

/// The decimal type that holds all values of two others, if there is one.
pub fn common_decimal(left: &DataType, right: &DataType) -> Option<DataType> {
    let (DataType::Decimal128(left, left_scale), DataType::Decimal128(right, right_scale)) = (left, right) else {
        return None;
    };
    let whole = |digits: u8, scale: i8| i32::from(digits) - i32::from(scale);
    let scale = *left_scale.max(right_scale);
    let digits = whole(*left, *left_scale).max(whole(*right, *right_scale)) + i32::from(scale);
    u8::try_from(digits).ok().filter(|digits| *digits <= 38).map(|digits| DataType::Decimal128(digits, scale))
}
