//! Leases: how a gateway finds the leader, and how its calls get there and back.
//!
//! It does not know what a request means. That is up to `gateway` and `sequencer`. This module joins the two, so its
//! `tests/` run whole transactions. In the leader's own process a lease is a direct call ([`HeldLease::own`]).
//!
//! The life of a lease between processes:
//! 1. [`Leases::renew`] (`renewal`) opens a stream to every voter. The [`Grantor`] (`grantor`) of the one that leads makes an
//!    offer, the gateway accepts it, and the leader sends the whole catalog.
//! 2. `remote` collects the gateway's calls, and sends those that are ready in one frame (`messages`).
//! 3. `serving` starts them in their order. It sends the answers that are ready in one frame, with an update of the mirror.
//! 4. The lease ends when the stream breaks, after three seconds of `silence`, or with the leadership. Then step 1 follows.
//!
//! Invariants
//! - An update is taken after the answers of its frame are ready, and installed before their callers wake.
//! - A `sync` is answered by a request that left after it was called. Only one such request is under way.
//! - A mirror has ended before any call fails for the loss of its lease.
//! - No clock decides what is safe: it does not matter which side ends a lease first.

mod grantor;
mod messages;
mod remote;
mod renewal;
mod serving;
mod silence;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use grantor::Grantor;
pub use renewal::{Dialer, HeldLease, Leases, OverGrpc};
