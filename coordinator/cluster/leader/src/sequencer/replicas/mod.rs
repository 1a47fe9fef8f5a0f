//! Replicas of chunks. Every replica that is in sync votes in the two-phase commit; which ones are stands in the catalog. There is
//! no quorum and no raft group for a chunk, so that two copies survive the loss of one.
//!
//! On a gateway: `holders` which replicas have all its writes, and what its commit says of the others · `choice` which
//! one a statement reads. In the background: `balance` decides what to add and remove, `rebalance` what to move, and `upkeep`
//! does it · `catch_up` chooses replicas that are behind, and `batch` brings them in sync, at the end under barriers ·
//! `renewal` takes an empty disk for a lost one · `revival` goes on from a set in the bucket · `stale` renews a node
//! that has lost commits · `scrub` checks files and compares. `hints` are the second copy while a node is away.
//! `removed` repairs replicas that are listed although they were dropped. For people: `loss` and `status`.
//!
//! Invariants
//! - A commit is on every replica that is in sync behind it. Its own record marks the others as behind: the mark and the first
//!   commit that the replica lacks happen together or not at all, and chunks that nobody writes to stay in sync.
//! - No replica that is behind takes part in a commit. So it has exactly the commits up to its mark or its last catch-up.
//! - A replica gets in sync only while no commit on its chunk is under way.
//! - A statement reads replicas that are in sync in a catalog that is no older than its snapshot.
//!
//! The bytes of a copy go from node to node (`transfer`). Its barriers, its marker and its commit stay on the leader.

mod balance;
mod batch;
mod catch_up;
mod hints;
mod loss;
mod rebalance;
mod removed;
mod renewal;
mod revival;
mod scrub;
mod stale;
mod status;
mod transfer;
mod upkeep;

pub(crate) use hints::CommitHints;
pub use loss::describe_chunks;
