//! Roles, privileges and policies.

pub mod grant;
pub mod policy;
pub mod rights;
pub mod role;
pub mod type_usage;
