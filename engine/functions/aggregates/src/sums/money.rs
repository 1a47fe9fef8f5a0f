//! `sum` of money, which is added up in cents.

use arrow::array::ArrayRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use functions::numbers::money::cents;
use functions::raise;
use proto::{Error, SqlState};
use types::money_text;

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
