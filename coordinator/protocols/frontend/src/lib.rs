//! The protocols that clients speak: [`pg`], [`flight`] and [`http`]. They share the `worker` that runs a call's statements.
//!
//! It does not know what a statement means, and knows neither the catalog nor the cluster.
//!
//! Invariants
//! - A front end reaches SQL only through the traits of `service`.
//! - pgwire is used in `pg` and nowhere else.

pub mod flight;
pub mod http;
pub mod pg;
mod worker;

/// An SQL name that means exactly this.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
