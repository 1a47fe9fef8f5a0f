//! The leader: how it is chosen, what it decides, and how gateways reach it. It runs no sessions.
//!
//! - [`membership`] knows which coordinators belong to the cluster. The one that is elected opens a sequencer.
//! - [`sequencer`] orders commits, keeps the locks, and looks after nodes and replicas.
//! - [`lease`] connects each gateway to that sequencer.
//!
//! Invariants
//! - The sequencer knows neither how it was elected nor how a call has reached it.
//! - Only `lease` knows the gateway.

pub mod lease;
pub mod membership;
pub mod sequencer;
