//! The keys by which values are compared. `comparison` names the key of each type. Most keys are computed beside the other
//! functions of their type.

pub mod canonical;
pub mod comparison;
mod enumeration;
pub mod nested_keys;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [vec![canonical::function()], enumeration::functions(), nested_keys::functions()].concat()
}
