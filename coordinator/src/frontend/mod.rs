//! Who asks: one folder for each protocol, all of them over `service`. They share the `worker` that runs a call's statements,
//! and the `relay` to the leader.

pub mod flight;
pub mod http;
pub mod pg;
mod relay;
mod worker;

pub use relay::Relay;

/// An SQL name that means exactly this.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
