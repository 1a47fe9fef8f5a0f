//! The types that users define: enums, ranges and domains.

pub mod domain;
pub mod user_type;
