//! Functions that lowering and the rules put into a plan. They belong to no type.

pub mod as_of;
pub mod column_type;
pub mod first_of_group;
pub mod identity;
pub mod in_set;
pub mod nested_constant;
pub(crate) mod raise_error;
pub mod rows_needed;
pub mod subquery;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [
        as_of::functions(),
        vec![column_type::function(), nested_constant::function(), rows_needed::function()],
        first_of_group::functions(),
        identity::functions(),
        raise_error::functions(),
        subquery::functions(),
    ]
    .concat()
}
