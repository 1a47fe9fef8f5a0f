//! Functions and operators of text. Those of `substring` also take a `bytea`.

pub mod catalog_forms;
pub mod escapes;
pub(crate) mod formatting;
pub(crate) mod letter_case;
pub mod like_pattern;
mod normal_forms;
pub mod padding;
mod regexp;
mod substring;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [
        catalog_forms::functions(),
        escapes::functions(),
        formatting::functions(),
        letter_case::functions(),
        like_pattern::functions(),
        normal_forms::functions(),
        padding::functions(),
        regexp::functions(),
        substring::functions(),
    ]
    .concat()
}
