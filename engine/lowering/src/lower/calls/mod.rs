//! Calls of functions (`dispatch`) and operators (`operators`). Their arguments are lowered already, so nothing here recurses.

mod arithmetic;
pub(super) mod array_calls;
mod conditionals;
pub(super) mod dispatch;
pub(super) mod operators;
mod postgres18;
pub(super) mod ranges;
pub(super) mod registered;
pub(super) mod routines;
mod timescale;
