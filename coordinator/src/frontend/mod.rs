//! Who asks: one folder for each protocol, all of them over `service`. They share `login` with a password that is sent as it is,
//! the `worker` that runs a call's statements, and the `relay` to the leader.

pub mod flight;
pub mod http;
mod login;
pub mod pg;
mod relay;
mod worker;

pub use relay::Relay;

/// An SQL name that means exactly this.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
