//! A user's aggregate as an aggregate function of DataFusion's, which keeps one state for each group or frame. Its one argument is
//! a row. It carries its programs, so data nodes can run it. Only one with a combine function may stand outside a window.

use super::fold::{Compiled, Folder, Input, States};
use crate::Surroundings;
use aggregates::USER_PREFIX;
use arrow::array::{Array, ArrayRef, BooleanArray, StructArray};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use functions::options::{SqlOptions, base_config};
use std::sync::{Arc, Mutex, PoisonError};
use tree::derived::{Accumulation, Stage};
use types::PgType;

#[derive(Debug)]
pub struct UserAggregate {
    shared: Arc<Shared>,
    name: String,
    signature: Signature,
}

#[derive(Debug)]
struct Shared {
    definition: Accumulation,
    compiled: Arc<Compiled>,
    wrapped: DataType,
    /// A moving frame makes an accumulator for each row, so these outlive their accumulators. There is at most one for each thread.
    idle: Mutex<Vec<Folder>>,
}

#[derive(Debug)]
struct Groups {
    shared: Arc<Shared>,
    states: States,
}

impl UserAggregate {
    pub fn function(definition: Accumulation) -> Arc<AggregateUDF> {
        let fold = &definition.fold;
        let (name, compiled, wrapped) =
            (format!("{USER_PREFIX}{}", fold.name), Compiled::new(fold), fold.wrapped().arrow());
        let shared = Arc::new(Shared { definition, compiled, wrapped, idle: Mutex::default() });
        Arc::new(UserAggregate { shared, name, signature: Signature::any(1, Volatility::Immutable) }.into())
    }

    pub fn definition_of(function: &AggregateUDF) -> Option<&Accumulation> {
        function.inner().downcast_ref::<UserAggregate>().map(|own| &own.shared.definition)
    }

    fn result(&self) -> PgType {
        let Accumulation { fold, stage, .. } = &self.shared.definition;
        if *stage == Stage::Store { fold.state.clone() } else { fold.wrapped() }
    }
}

/// All functions of one plan have the same settings, and those of a continuous aggregate do not depend on theirs.
impl PartialEq for UserAggregate {
    fn eq(&self, other: &UserAggregate) -> bool {
        let (own, other) = (&self.shared.definition, &other.shared.definition);
        own.stage == other.stage && own.fold == other.fold
    }
}

impl Eq for UserAggregate {}

functions::hashed_by!(UserAggregate, |it| &it.name);

impl AggregateUDFImpl for UserAggregate {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result().arrow())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(self.result().field(&self.name, true)))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(self.shared.definition.fold.wrapped().field(&format!("{}[state]", args.name), true))])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Groups::new(&self.shared, 1)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(&self.shared, 0)))
    }
}

impl Shared {
    fn new_folder(&self) -> Result<Folder> {
        let Accumulation { time_zone, styles, shortcuts, .. } = &self.definition;
        let mut config = base_config();
        let options = config.options_mut();
        options.execution.time_zone = time_zone.parse().ok();
        if let Some(ours) = options.extensions.get_mut::<SqlOptions>() {
            (ours.time_zone, ours.styles, ours.shortcuts.0) = (time_zone.clone(), *styles, *shortcuts);
        }
        Folder::new(&self.compiled, Surroundings(Arc::clone(config.options())))
    }

    fn input(&self) -> Input {
        if self.definition.stage == Stage::Merge { Input::WrappedStates } else { Input::Arguments }
    }

    fn array(&self, states: Vec<Option<ScalarValue>>, stage: Stage) -> Result<ArrayRef> {
        let (nulls, null) =
            (states.iter().map(Option::is_some).collect(), ScalarValue::try_from(&self.compiled.state_type)?);
        let values = self.compiled.array(states.into_iter().map(|state| state.unwrap_or_else(|| null.clone())))?;
        match &self.wrapped {
            DataType::Struct(fields) if stage != Stage::Store => {
                Ok(Arc::new(StructArray::try_new(fields.clone(), vec![values], Some(nulls))?))
            }
            _ => Ok(values),
        }
    }
}

impl Groups {
    fn new(shared: &Arc<Shared>, count: usize) -> Groups {
        Groups { shared: Arc::clone(shared), states: States::of_groups(count) }
    }

    fn advance(&mut self, input: Input, rows: &ArrayRef, picks: impl Iterator<Item = (usize, usize)>) -> Result<()> {
        let idle = || self.shared.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let folder = idle().pop();
        let mut folder = folder.map_or_else(|| self.shared.new_folder(), Ok)?;
        folder.advance(&mut self.states, input, rows, picks)?;
        idle().push(folder);
        Ok(())
    }

    fn emit(&mut self, emit_to: EmitTo, stage: Stage) -> Result<ArrayRef> {
        let states = emit_to.take_needed(&mut self.states.all);
        self.states.bytes -= states.iter().flatten().map(ScalarValue::size).sum::<usize>();
        self.shared.array(states, stage)
    }

    fn only(&self, stage: Stage) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.shared.array(self.states.all.clone(), stage)?, 0)
    }
}

impl Accumulator for Groups {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.advance(self.shared.input(), &values[0], (0..values[0].len()).map(|row| (row, 0)))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.advance(Input::WrappedStates, &states[0], (0..states[0].len()).map(|row| (row, 0)))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.only(Stage::Whole)?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.only(self.shared.definition.stage)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.states.bytes
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.states.all.resize(groups_count, None);
        let passes =
            |(row, _): &(usize, usize)| filter.is_none_or(|filter| filter.is_valid(*row) && filter.value(*row));
        self.advance(self.shared.input(), &values[0], groups.iter().copied().enumerate().filter(passes))
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        self.states.all.resize(groups_count, None);
        self.advance(Input::WrappedStates, &states[0], groups.iter().copied().enumerate())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.emit(emit_to, Stage::Whole)?])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.emit(emit_to, self.shared.definition.stage)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (mut each, groups) = (Groups::new(&self.shared, 0), (0..values[0].len()).collect::<Vec<_>>());
        GroupsAccumulator::update_batch(&mut each, values, &groups, filter, groups.len())?;
        GroupsAccumulator::state(&mut each, EmitTo::All)
    }

    fn size(&self) -> usize {
        self.states.all.capacity() * size_of::<Option<ScalarValue>>() + self.states.bytes
    }
}
