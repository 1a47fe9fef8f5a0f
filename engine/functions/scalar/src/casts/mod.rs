//! Casts. `cast` converts between the Arrow types of single values; `literal` reads a value's text, and `text_form` writes it.

pub mod cast;
mod cast_array;
mod limited_time;
pub(crate) mod literal;
pub mod text_form;
pub mod typed_text;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [cast::functions(), cast_array::functions(), limited_time::functions(), typed_text::functions()].concat()
}
