//! The session as the crates `ddl` and `write` see it. Each has a trait `Context`, through which it runs queries and routines.

mod for_aggregates;
mod for_ddl;
mod for_writes;
mod own_script;
mod table_rewrite;
