//! `json` and `jsonb`. Arrow holds both as text.

mod access;
pub(crate) mod build;
pub mod edit;
mod path;
pub mod rows;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [access::functions(), build::functions(), edit::functions(), path::functions(), rows::functions()].concat()
}
