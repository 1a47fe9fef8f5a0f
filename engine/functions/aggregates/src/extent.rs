//! `ST_Extent`. Its state is its result, a `box2d`.

use crate::fold::Fold;
use crate::frame_queue::Joinable;
use crate::signature::typed_by;
use crate::state::state_field;
use crate::{Kind, passes};
use arrow::array::{ArrayRef, AsArray, BinaryArray, BooleanArray};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator};
use functions::raise;
use functions::scalar::Overload;
use geometry::{Bounds, wkb};
use std::sync::Arc;

pub fn function(_: Kind) -> AggregateUDF {
    Extent.into()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Extent;

fn overload(types: &[DataType]) -> Option<Overload> {
    (types.len() == 1).then(|| Overload::new([DataType::Binary], DataType::Binary))
}

impl AggregateUDFImpl for Extent {
    fn name(&self) -> &str {
        Kind::Extent.name()
    }

    typed_by!(overload);

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![state_field(args.name, "box", DataType::Binary)])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Fold::accumulator(*self))
    }

    fn create_sliding_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.sliding_accumulator())
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(self.groups_accumulator())
    }
}

impl Joinable for Bounds {
    fn join(&self, next: &Bounds) -> Bounds {
        self.union(next)
    }
}

impl Fold for Extent {
    type State = Option<Bounds>;

    fn rows(
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<impl Iterator<Item = Option<Self::State>>> {
        let shapes = arguments[0]
            .as_binary::<i32>()
            .iter()
            .enumerate()
            .map(|(row, shape)| shape.filter(|_| passes(filter, row)));
        let boxes = shapes.map(|shape| shape.map(|shape| Ok(Bounds::of(&wkb::decode(shape)?.part))).transpose());
        Ok(boxes.collect::<proto::Result<Vec<_>>>().map_err(raise)?.into_iter())
    }

    fn write(self, groups: &[Self::State]) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.results(groups)?])
    }

    fn read(self, columns: &[ArrayRef]) -> Result<Vec<Self::State>> {
        columns[0].as_binary::<i32>().iter().map(|state| state.map(Bounds::decode).transpose().map_err(raise)).collect()
    }

    fn result(self, group: &Self::State) -> Result<ScalarValue> {
        Ok(ScalarValue::Binary(group.as_ref().map(Bounds::encode)))
    }

    fn results(self, groups: &[Self::State]) -> Result<ArrayRef> {
        Ok(Arc::new(groups.iter().map(|group| group.as_ref().map(Bounds::encode)).collect::<BinaryArray>()))
    }
}
