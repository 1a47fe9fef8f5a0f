//! Integers, floats, numerics and money. The operators are in `arithmetic`, `integers` and `numeric`, and most functions in `math`.

pub mod arithmetic;
mod degrees;
pub mod digits;
pub mod float_digits;
pub mod greatest;
mod hyperbolic;
mod integers;
mod logarithms;
mod math;
pub mod money;
mod numeric;
mod to_number;
mod width_bucket;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [
        arithmetic::functions(),
        degrees::functions(),
        vec![float_digits::function()],
        greatest::functions(),
        hyperbolic::functions(),
        integers::functions(),
        math::functions(),
        money::functions(),
        numeric::functions(),
        to_number::functions(),
    ]
    .concat()
}
