//! `money` as its cents and back, which is how lowering computes with it, and its sum.

use super::output::Output;
use super::scalar::{Call, Function, Overload, raise};
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, ScalarUDF};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{PgType, money_text, parse_money};

/// Also the key that money is sorted by.
pub const CENTS: &str = "money_cents";
pub const OF_CENTS: &str = "money_of_cents";
/// The text of the number.
pub const DIGITS: &str = "money_digits";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let of_cents = Function::new(OF_CENTS, |_| Some(Overload::new([DataType::Int64], DataType::Utf8)), of_cents);
    vec![
        Function::new(
            CENTS,
            |_| Some(Overload::new([DataType::Utf8], DataType::Int64)),
            |call| Ok(Arc::new(cents(&call.array(0)?)?)),
        )
        .udf(),
        of_cents.field(|_| Ok(Some(Arc::new(PgType::Money.field("money", true))))).udf(),
        Function::new(DIGITS, |_| Some(Overload::new([DataType::Utf8], DataType::Utf8)), digits).udf(),
    ]
}

fn cents(amounts: &ArrayRef) -> Result<Int64Array> {
    amounts.as_string::<i32>().iter().map(|text| text.map(parse_money).transpose().map_err(raise)).collect()
}

fn of_cents(call: &Call) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for cents in call.array(0)?.as_primitive::<Int64Type>() {
        output.append_option(cents.map(money_text))?;
    }
    output.texts()
}

fn digits(call: &Call) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for text in call.array(0)?.as_string::<i32>() {
        output.append_option(text.map(|text| text.replace(['$', ','], "")))?;
    }
    output.texts()
}

/// Its state is money too.
#[derive(Debug, Default)]
pub(super) struct MoneySum {
    cents: i128,
    values_count: i64,
}

impl MoneySum {
    fn add(&mut self, values: &[ArrayRef], sign: i64) -> Result<()> {
        for cents in cents(&values[0])?.iter().flatten() {
            self.cents += i128::from(sign) * i128::from(cents);
            self.values_count += sign;
        }
        Ok(())
    }
}

impl Accumulator for MoneySum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.add(states, 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values, -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let too_large = |_| raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range"));
        let cents = i64::try_from(self.cents).map_err(too_large)?;
        Ok(ScalarValue::Utf8((self.values_count > 0).then(|| money_text(cents))))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}
