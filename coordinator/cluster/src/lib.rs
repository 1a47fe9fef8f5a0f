//! Writes and commits across nodes. [`ingest`] routes rows to chunks and nodes; [`txn`] commits them, recovers, and keeps
//! replicas equal. The two import each other.
//!
//! It neither plans nor runs SQL, and stores no rows: nodes do, behind `proto::DataNode`. Its log is kept by `consensus`, and
//! its definitions by `catalog`.
//!
//! Invariants
//! - A commit is answered only after its record in the two-phase log is committed, or its only participant has fsynced.
//! - Only `txn` changes the catalog, and only `txn` tells nodes how a transaction ended. It lists more invariants.

pub mod ingest;
pub mod runtime;
pub mod txn;
