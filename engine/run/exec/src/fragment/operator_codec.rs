//! How our operators with inputs travel: as the JSON `{"TAG":settings}`. DataFusion encodes the inputs.

use super::codec::damaged;
use crate::parameter::Slot;
use crate::shuffle::SpoolExec;
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_plan::ExecutionPlan;
use samples::{Mode, SeriesExec};
use semantics::gapfill::{Filling, GapFillExec};
use semantics::plans::Plan;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Each operator that implements [`Encodable`].
const CODECS: &[Codec] = &[codec::<GapFillExec>(), codec::<SeriesExec>(), codec::<SpoolExec>()];

pub(crate) trait Encodable: ExecutionPlan {
    const TAG: &str;
    /// All that a node needs to make the operator again, beside its inputs.
    type Settings: Serialize + DeserializeOwned;

    fn settings(&self) -> Result<Self::Settings>;

    /// There is at least one input.
    fn from_settings(settings: Self::Settings, inputs: &[Plan]) -> Result<Plan>;
}

/// It is `None` for another operator.
type Attempt<T> = Option<Result<T>>;

struct Codec {
    encode: fn(&Plan, &mut Vec<u8>) -> Attempt<()>,
    decode: fn(&[u8], &[Plan]) -> Attempt<Plan>,
}

const fn codec<T: Encodable>() -> Codec {
    Codec {
        encode: |plan, buffer| {
            let tagged = plan.downcast_ref::<T>()?.settings().map(|settings| BTreeMap::from([(T::TAG, settings)]));
            Some(tagged.and_then(|tagged| serde_json::to_writer(buffer, &tagged).map_err(damaged)))
        },
        decode: |bytes, inputs| {
            let json = bytes.strip_prefix(format!("{{\"{}\":", T::TAG).as_bytes())?.strip_suffix(b"}")?;
            Some(serde_json::from_slice(json).map_err(damaged).and_then(|settings| T::from_settings(settings, inputs)))
        },
    }
}

pub(super) fn encode(plan: &Plan, buffer: &mut Vec<u8>) -> Option<Result<()>> {
    CODECS.iter().find_map(|codec| (codec.encode)(plan, buffer))
}

pub(super) fn decode(bytes: &[u8], inputs: &[Plan]) -> Option<Result<Plan>> {
    CODECS.iter().filter(|_| !inputs.is_empty()).find_map(|codec| (codec.decode)(bytes, inputs))
}

// These two are defined in crates below this one.

impl Encodable for GapFillExec {
    const TAG: &str = "GapFill";
    type Settings = Filling;

    fn settings(&self) -> Result<Filling> {
        Ok(self.filling().clone())
    }

    fn from_settings(filling: Filling, inputs: &[Plan]) -> Result<Plan> {
        Ok(Arc::new(GapFillExec::new(Arc::clone(&inputs[0]), filling)?))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Text {
    Literal(String),
    Slot(usize),
}

impl Encodable for SeriesExec {
    const TAG: &str = "Series";
    type Settings = (Mode, Text);

    fn settings(&self) -> Result<(Mode, Text)> {
        let task = match self.task.downcast_ref::<Slot>() {
            Some(slot) => Text::Slot(slot.number),
            None => Text::Literal(self.task_text().ok_or_else(|| damaged("its task is not constant"))?.to_owned()),
        };
        Ok((self.mode, task))
    }

    fn from_settings((mode, task): (Mode, Text), inputs: &[Plan]) -> Result<Plan> {
        let task = match task {
            Text::Literal(task) => lit(task),
            Text::Slot(number) => Arc::new(Slot { number, field: Arc::new(Field::new("", DataType::Utf8, false)) }),
        };
        Ok(SeriesExec::plan(Arc::clone(&inputs[0]), task, mode))
    }
}
