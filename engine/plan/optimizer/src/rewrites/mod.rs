//! All rewrites of plans, in folders by subject. [`stages`] lists them in their order, and is the place to start reading.
//!
//! A rewrite's file is named after its entry function. Its comment has a query, a sketch of the plan before and after, in which inputs
//! are indented below their operator, and the conditions under which it is valid. [`rule`] makes DataFusion's rules of such functions.
pub mod effects;
mod expressions;
pub mod fallback;
mod filters;
pub mod first_rows;
mod groups;
pub mod joins;
pub mod meaning;
pub mod narrow_catalog_scans;
pub mod order;
pub mod prune_columns;
pub mod rule;
pub mod share_subplans;
pub mod stages;
pub mod subqueries;
