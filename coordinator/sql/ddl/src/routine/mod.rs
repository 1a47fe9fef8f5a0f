//! Functions, procedures and triggers, and what is `derived` from functions. `routines` describes stored functions to the binder.

pub mod aggregate;
pub mod derived;
pub mod function;
pub mod function_signature;
pub mod routines;
pub mod trigger;
