//! The plan cache: physical plans that are used again with other constants. `constants` finds out which constants may be
//! exchanged, `template` keeps the plan and makes an instance of it for each run.

pub(crate) mod constants;
pub(crate) mod template;
