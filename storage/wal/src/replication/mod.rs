//! The formats in which replicas exchange rows: the `frame`s of an export, the `identity` of a row, and `hints`. A store writes and
//! reads them, and a coordinator carries them from node to node.
//!
//! It touches no disk, and does not decide who exchanges what.
//!
//! Invariants
//! - Backups keep these bytes. A format may gain a kind of frame, and never changes otherwise.

pub mod frame;
pub mod hints;
pub mod identity;

pub use frame::ExportHead;
pub use hints::{HintChunks, HintReplay};
