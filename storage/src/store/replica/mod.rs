//! What replicas of a chunk exchange. Each seals and compacts alone, so that files and addresses differ between them; what they
//! have in common are rows, each with the commit that added it and the one that removed it. The files are that history:
//! there is no other log of it.
//!
//! `history` reads it from segments and delta alike · `identity` names a row on every replica, and `search` finds it ·
//! `claims` turns addresses into identities and back, for open transactions · `export` and `import` move a range of commits,
//! whose rows `gather` makes into segments, and whose `removals` wait until `install` lists it all · `scrub` checks files and sums
//! rows up · `window` shows a range of commits to a query · `tier` moves the history to a slower place · `snapshot` exports
//! the rows without their history, for another cluster · `spilled` copies a private segment without its discarded rows.
//!
//! `wal::replication` has the formats. The coordinator decides which replicas exchange what.

mod claims;
mod export;
mod gather;
mod history;
mod identity;
mod import;
mod install;
mod removals;
mod scrub;
mod search;
mod snapshot;
mod spilled;
mod tier;
mod window;

pub(super) use claims::names_identities;
pub use export::Frames;
pub use import::Import;

type Head = wal::replication::frame::Head<segment::SegmentRecord>;
