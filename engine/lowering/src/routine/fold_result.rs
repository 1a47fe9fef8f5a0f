//! The last step of a user's aggregate, as a scalar function. It takes a wrapped state, or the list of a group's rows, and then
//! any direct arguments.

use super::fold::{Compiled, Folder, Input, States};
use crate::Surroundings;
use crate::lower::numbered_name;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{is_null, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use functions::rows::reshaped;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tree::derived::Fold;

#[derive(Debug)]
pub struct FoldResult {
    compiled: Arc<Compiled>,
    name: String,
    result: FieldRef,
    signature: Signature,
    /// Only for the frames of a window that the session folds.
    previous: Option<Mutex<Option<FoldedFrame>>>,
}

#[derive(Debug)]
struct FoldedFrame {
    /// Each run of a plan that calls the session has its own.
    config: Weak<ConfigOptions>,
    rows: ArrayRef,
    states: States,
}

impl FoldResult {
    pub fn function(fold: &Arc<Fold>) -> ScalarUDF {
        FoldResult::new(fold).into()
    }

    /// A frame that begins with the rows of the one before it goes on from that one's state.
    pub(crate) fn of_frames(fold: &Arc<Fold>) -> ScalarUDF {
        FoldResult { previous: Some(Mutex::default()), ..FoldResult::new(fold) }.into()
    }

    fn new(fold: &Arc<Fold>) -> FoldResult {
        FoldResult {
            previous: None,
            compiled: Compiled::new(fold),
            name: numbered_name(&fold.name, 0),
            result: Arc::new(fold.finish.slots[fold.finish.result].field(&fold.name, true)),
            signature: Signature::user_defined(Volatility::Stable),
        }
    }

    pub fn fold_of(function: &ScalarUDF) -> Option<&Arc<Fold>> {
        function.inner().downcast_ref::<FoldResult>().map(|own| &own.compiled.fold)
    }

    fn states_of(&self, lists: &ListArray, folder: &mut Folder, config: &Weak<ConfigOptions>) -> Result<ArrayRef> {
        let (mut states, rows, offsets) = (States::of_groups(lists.len()), lists.values(), lists.value_offsets());
        let groups = (0..lists.len()).filter(|group| lists.is_valid(*group));
        let rows_of = |group: usize| offsets[group] as usize..offsets[group + 1] as usize;
        if self.compiled.fold.appends {
            // Step by step, the array would be copied for each row.
            for group in groups {
                let counted =
                    rows_of(group).filter(|row| rows.is_valid(*row)).map(|row| row as u32).collect::<Vec<_>>();
                if !counted.is_empty() {
                    let values = take(rows.as_struct().column(0), &UInt32Array::from(counted), None)?;
                    let list: ArrayRef = Arc::new(SingleRowListArrayBuilder::new(values).build_list_array());
                    states.set(group, &reshaped(&list, &self.compiled.state_type)?, 0)?;
                }
            }
        } else if let Some(previous) = &self.previous {
            let previous = || previous.lock().unwrap_or_else(PoisonError::into_inner);
            for group in groups {
                let rows = lists.value(group);
                let known = previous().take().filter(|it| {
                    it.config.ptr_eq(config) && it.rows.len() <= rows.len() && *rows.slice(0, it.rows.len()) == *it.rows
                });
                let (done, mut own) = known.map_or_else(|| (0, States::of_groups(1)), |it| (it.rows.len(), it.states));
                folder.advance(&mut own, Input::Arguments, &rows, (done..rows.len()).map(|row| (row, 0)))?;
                states.all[group].clone_from(&own.all[0]);
                *previous() = Some(FoldedFrame { config: Weak::clone(config), rows, states: own });
            }
        } else {
            let picks = groups.flat_map(|group| rows_of(group).map(move |row| (row, group)));
            folder.advance(&mut states, Input::Arguments, rows, picks)?;
        }
        self.compiled.array(states.all.into_iter().map(|state| state.unwrap_or_else(|| folder.initial.clone())))
    }
}

impl PartialEq for FoldResult {
    fn eq(&self, other: &FoldResult) -> bool {
        self.compiled.fold == other.compiled.fold
    }
}

impl Eq for FoldResult {}

functions::hashed_by!(FoldResult, |it| &it.name);

impl ScalarUDFImpl for FoldResult {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let given = call.args[0].to_array(call.number_rows)?;
        let config = Arc::downgrade(&call.config_options);
        let mut folder = Folder::new(&self.compiled, Surroundings(call.config_options))?;
        let states = match given.as_list_opt() {
            Some(lists) => self.states_of(lists, &mut folder, &config)?,
            None => {
                let states = reshaped(given.as_struct().column(0), &self.compiled.state_type)?;
                zip(&is_null(&given)?, &folder.initial.to_scalar()?, &states)?
            }
        };
        folder.finish(states, &call.args[1..]).map(ColumnarValue::Array)
    }
}
