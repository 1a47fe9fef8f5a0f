//! Functions and operators of arrays. What they share with other functions is in [`crate::lists`].

pub mod access;
mod block;
pub mod collected;
mod edit;
mod position;
pub mod quantified;
pub mod subscripts;
pub mod variadic;

pub use edit::ELEMENTS_MAX;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [
        access::functions(),
        block::functions(),
        collected::functions(),
        edit::functions(),
        position::functions(),
        quantified::functions(),
        subscripts::functions(),
        variadic::functions(),
    ]
    .concat()
}
