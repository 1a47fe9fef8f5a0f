//! Functions, procedures and triggers, and what is `derived` from functions. `routines` describes stored functions to the binder, and
//! `standard_body` binds the bodies that are not in quotes.

pub mod aggregate;
pub mod derived;
pub mod function;
pub mod function_signature;
pub mod routines;
mod standard_body;
pub mod trigger;
