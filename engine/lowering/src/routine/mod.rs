//! Executes the steps of PL/pgSQL (`tree::program`). The coordinator compiles them.
//!
//! A [`Frame`] holds the slots of some rows that are at the same step, and gives each step its meaning. An [`Expression`] is
//! computed over a frame: `direct`ly if it is simple arithmetic on single values, and else by the `evaluator`.
//! A `slot` lets a loop read a `part` of a large value, or `edit` it, without a copy.
//!
//! There are two drivers. A session runs one row, and does the steps that need it. A [`Routine`] runs a body without such steps
//! over a whole batch, for a trigger or as a [`function`] of a plan.
//! A user's `aggregate` is a `fold` of such routines over the rows of each group.

mod aggregate;
mod batch;
mod catching;
mod changes;
mod direct;
mod edit;
mod expression;
mod fold;
mod fold_result;
mod formula;
mod frame;
mod handlers;
mod outline;
mod part;
mod slot;
mod udf;

pub use aggregate::UserAggregate;
pub use batch::Routine;
pub use expression::{Computation, Expression};
pub use fold_result::FoldResult;
pub use frame::{Flow, Frame};
pub use handlers::{diagnostic, handler};
pub use udf::{RoutineFunction, function};

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use functions::error::from_datafusion;
use functions::rows::reshaped;
use proto::Result;
use types::PgType;

/// Values of the type `ty`, in the Arrow type in which slots hold them.
///
/// # Errors
/// If they are not of that type.
pub fn held_as(values: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    reshaped(values, &ty.arrow()).map_err(from_datafusion)
}

pub fn null(ty: &PgType) -> ScalarValue {
    ScalarValue::try_from(&ty.arrow()).expect("each of our types has a NULL")
}
