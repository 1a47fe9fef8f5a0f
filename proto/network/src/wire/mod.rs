//! `DataNode`, `Publisher`, `Peer` and `FlightServer` over gRPC. The only module of the workspace that knows tonic and prost.
//!
//! Errors travel as a tonic status whose details hold SQLSTATE, texts and reaction; a broken connection becomes
//! `CONNECTION_FAILURE` with `Reaction::Resolve` for calls that change something, `Retry` for the others.

mod channel;
mod client;
mod connection;
mod convert;
mod costs;
mod error;
mod flight;
mod framed;
mod group_commit;
mod health;
mod lease;
mod listener;
mod members;
mod multiplex;
mod peers;
mod process;
pub mod prometheus;
mod received;
mod server;
mod tasks;

pub use client::{GrpcNode, GrpcPublisher};
pub use flight::{FlightConnection, serve_flight, serve_tickets};
pub use lease::open_lease;
pub use peers::{PeerClient, check_stop_at, serve_peer, share};
pub use server::serve_node;

/// What `build.rs` made of `seriatim.proto`.
#[allow(clippy::unwrap_used, clippy::doc_markdown, clippy::large_enum_variant)]
pub(crate) mod v1 {
    tonic::include_proto!("seriatim.v1");
}
