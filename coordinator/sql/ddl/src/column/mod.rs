//! Columns as they are declared. `column_domain` gives one the rules of its domain, and `query_domains` finds the domains of a
//! query's columns. `collation` finds their collations.

pub mod collation;
pub mod column_domain;
pub mod declaration;
pub mod query_domains;
