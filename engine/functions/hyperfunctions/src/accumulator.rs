//! The aggregates as DataFusion calls them. The state of each is a summary.

use crate::aggregates::{AGGREGATES, Aggregate, Group, ROLLUP_OF_HISTORY, find};
use crate::arguments::Row;
use crate::outcome::value_or_null;
use crate::summary::{Overlap, Summary};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use functions::raise;
use proto::Error;
use std::collections::VecDeque;
use std::sync::Arc;
use types::Zone;

/// The aggregates whose result is the same with and without DISTINCT.
const IGNORE_DUPLICATES: [&str; 2] = ["hyperloglog", "approx_count_distinct"];

pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    let function = |aggregate: &Aggregate| Function {
        name: aggregate.name,
        signature: Signature::user_defined(Volatility::Immutable),
    };
    AGGREGATES.iter().map(|aggregate| Arc::new(function(aggregate).into())).collect()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    name: &'static str,
    signature: Signature,
}

impl Function {
    fn aggregate(&self) -> &'static Aggregate {
        find(self.name).expect("it was made of one")
    }

    fn summarizer(&self, args: &AccumulatorArgs, frame: Option<Frame>) -> Box<dyn Accumulator> {
        let refuses_rows = args.is_distinct && !IGNORE_DUPLICATES.contains(&self.name);
        Box::new(Summarizer { aggregate: self.aggregate(), group: Group::default(), frame, refuses_rows })
    }
}

impl AggregateUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.aggregate().parameters.coerced(self.name, types)
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Binary)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.summarizer(&args, None))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.summarizer(&args, Some(Frame::default())))
    }
}

#[derive(Debug)]
struct Summarizer {
    aggregate: &'static Aggregate,
    /// In a window, of the frame's younger rows.
    group: Group,
    frame: Option<Frame>,
    /// The call has DISTINCT, and a summary cannot tell duplicates. Stored states are still merged.
    refuses_rows: bool,
}

/// A moving frame as two stacks, because no row can be taken out of a summary: each row is merged twice, however long the frame is.
#[derive(Debug, Default)]
struct Frame {
    /// A summary of each of the younger rows.
    younger: Vec<Option<Summary>>,
    /// For each of the older rows, a summary of it; where these do not grow with their rows, of the older ones behind it too.
    older: VecDeque<Option<Summary>>,
    is_cumulative: bool,
}

fn merge_into(group: &mut Group, summary: Option<Summary>) -> Result<()> {
    summary.map_or(Ok(()), |summary| value_or_null(group.merge(summary)).map(drop))
}

impl Accumulator for Summarizer {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        if self.refuses_rows {
            let error = Error::unsupported("DISTINCT in this call of a two-step aggregate");
            return Err(raise(error.hint("Remove the duplicates with SELECT DISTINCT in a subquery.")));
        }
        for row in 0..columns[0].len() {
            let row = Row { function: self.aggregate.name, columns, row, zone: Zone::UTC };
            value_or_null((self.aggregate.add)(&mut self.group, &row))?;
            if let Some(frame) = &mut self.frame {
                let mut alone = Group::default();
                value_or_null((self.aggregate.add)(&mut alone, &row))?;
                frame.younger.push(alone.0);
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let frame = self.frame.as_mut().expect("only a window takes rows back");
        for _ in 0..columns[0].len() {
            if frame.older.is_empty() {
                frame.is_cumulative =
                    self.group.0.take().is_none_or(|all| all.bytes() == 0 || matches!(all, Summary::UddSketch(_)));
                for summary in frame.younger.drain(..).rev() {
                    let mut behind = Group(frame.older.front().filter(|_| frame.is_cumulative).cloned().flatten());
                    merge_into(&mut behind, summary)?;
                    frame.older.push_front(behind.0);
                }
            }
            frame.older.pop_front();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.frame.is_some()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0]
            .as_binary::<i32>()
            .iter()
            .flatten()
            .try_for_each(|bytes| merge_into(&mut self.group, value_or_null(Summary::decode(bytes))?))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::Binary(self.group.0.as_ref().map(Summary::encode))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut all = Group(self.group.0.clone());
        if let Some(Frame { older, is_cumulative, .. }) = &self.frame {
            older
                .iter()
                .take(if *is_cumulative { 1 } else { older.len() })
                .try_for_each(|summary| merge_into(&mut all, summary.clone()))?;
        }
        let overlap = if self.aggregate.name == ROLLUP_OF_HISTORY { Overlap::LongerWins } else { Overlap::Refused };
        let finished = all.0.map(|all| value_or_null(all.finished(overlap))).transpose()?.flatten();
        Ok(ScalarValue::Binary(finished.as_ref().map(Summary::encode)))
    }

    fn size(&self) -> usize {
        let rows = self.frame.as_ref().map_or(0, |frame| frame.younger.capacity() + frame.older.capacity());
        size_of_val(self) + self.group.0.as_ref().map_or(0, Summary::bytes) + rows * size_of::<Summary>()
    }
}
