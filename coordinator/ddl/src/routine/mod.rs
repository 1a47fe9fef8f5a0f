//! Functions, procedures and triggers. `routines` describes stored functions to the binder.

pub mod function;
pub mod function_signature;
pub mod routines;
pub mod trigger;
