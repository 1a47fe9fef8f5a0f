//! UPDATE, DELETE and upsert of one row by a unique key. They need no query plan: the node looks the key up, and an evaluator
//! computes the successor.
//!
//! A gateway makes a [`KeyedWrite`] of a bound statement (`compile`), and a [`KeyedRun`] for each execution (`request`). The node's
//! [`Resolver`] turns that into an ordinary removal and an ordinary new row (`resolve`). Simple upserts of many rows need no
//! evaluator either (`overwrite`).
//!
//! Invariants
//! - No error of an expression or a constraint comes from here. The change is declined, and the statement's query reports it.
//! - The successor has the keys of the row, so it stays in its chunk.
//! - The work is small and bounded, since it can neither be cancelled nor wait for admission.

mod compile;
mod overwrite;
mod request;
mod resolve;

pub use compile::{KeyedWrite, conjuncts, key_positions};
pub use overwrite::{conflict_rules, point_rules};
pub use request::{KeyedRun, RunOptions};
pub use resolve::Resolver;

use definitions::ColumnDef;
use proto::{CommitSeq, Scalar, Shortcuts, SubTxn};
use serde::{Deserialize, Serialize};
use tree::{Column, Expr};

/// Of the values of a request, and of a stored value that an expression reads. Larger ones take the way of a query.
const VALUES_BYTES_MAX: usize = 32 << 10;
/// It describes each column in about 150 bytes.
const PROGRAM_BYTES_MAX: usize = 128 << 10;
/// Of a whole row, whose other columns are only copied.
const ROW_BYTES_MAX: usize = 1 << 20;

/// What all executions of a statement share. It travels as JSON.
#[derive(Serialize, Deserialize)]
struct Program {
    columns: Vec<ColumnDef>,
    /// The positions of the key's columns.
    key: Vec<usize>,
    /// What expressions read: the stored row, the proposed row of an upsert, and the parameters.
    inputs: Vec<Column>,
    /// The proposed row is inserted if no row has its key.
    inserts: bool,
    /// A row for which it does not hold stays as it is.
    condition: Option<Expr>,
    /// The new values, by the positions of their columns; `None` for DELETE.
    set: Option<Vec<(usize, Expr)>>,
    /// The table's constraints that the change may violate. They read the successor in the place of the stored row.
    checks: Vec<Expr>,
}

/// The body of a `WriteKind::Change`, in postcard's encoding.
#[derive(Serialize, Deserialize)]
struct Request<'a> {
    program: &'a str,
    key: Vec<Scalar>,
    /// The inputs after the stored row.
    values: Vec<Option<Scalar>>,
    snapshot: CommitSeq,
    own_until: Option<SubTxn>,
    time_zone: &'a str,
    time_zones: u64,
    styles: u32,
    now_us: i64,
    shortcuts: Shortcuts,
    wants_identity: bool,
    wants_deleted: bool,
}
