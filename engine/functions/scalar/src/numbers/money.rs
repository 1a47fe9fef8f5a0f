//! `money` as its cents and back, which is how lowering computes with it.

use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{INT8, TEXT};
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::Int64Type;
use datafusion::common::Result;
use std::sync::Arc;
use types::{PgType, money_text, parse_money};

/// Also the key that money is sorted by.
pub const CENTS: &str = types::pg_type::money::CENTS;
pub const OF_CENTS: &str = "money_of_cents";
/// The text of the number.
pub const DIGITS: &str = "money_digits";

pub fn functions() -> Vec<Function> {
    let of_cents = Function::fixed(OF_CENTS, [INT8], TEXT, of_cents);
    vec![
        Function::fixed(CENTS, [TEXT], INT8, |call| Ok(Arc::new(cents(&call.array(0)?)?))),
        of_cents.returns(PgType::Money),
        Function::fixed(DIGITS, [TEXT], TEXT, digits),
    ]
}

pub fn cents(amounts: &ArrayRef) -> Result<Int64Array> {
    amounts.as_string::<i32>().iter().map(|text| text.map(parse_money).transpose().map_err(raise)).collect()
}

fn of_cents(call: &Call) -> Result<ArrayRef> {
    Output::of(call, call.array(0)?.as_primitive::<Int64Type>().iter().map(|cents| cents.map(money_text)))?.texts()
}

fn digits(call: &Call) -> Result<ArrayRef> {
    Output::of(
        call,
        call.array(0)?.as_string::<i32>().iter().map(|text| text.map(|text| text.replace(['$', ','], ""))),
    )?
    .texts()
}
