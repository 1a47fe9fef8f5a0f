//! The types that users define: enums, ranges, composite types and domains.

pub mod alter_domain;
pub mod composite;
mod cron;
pub mod domain;
mod enum_label;
pub mod extension;
pub mod postgis;
pub mod range;
pub mod user_type;
