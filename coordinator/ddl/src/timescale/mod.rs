//! TimescaleDB's functions over our catalog, in their beta and final names. Its views are relations of `pgcatalog`.
//!
//! Their signatures are in `admin.txt` of `tree::signatures`, and plans call them through the session's `host`.
//!
//! `host` hands a call to its function, and `arguments` has what that is given · `listing` the functions for `\df` · `nodes` data
//! nodes · `distributed_exec` · `attachment` which tables use which of them · `replicas` their factor, copies and moves ·
//! `hypertable` making and changing hypertables · `chunks` showing and dropping chunks · `sizes` what they weigh · `compression`
//! its table options · `compress` compressing chunks · `policies` adding and removing them · `jobs` changing and running jobs ·
//! `continuous` refreshing continuous aggregates · `options` the names of options · `new_table` a hypertable from CREATE TABLE ·
//! `rechunk` merging and splitting chunks · `reorder` sorting them · `tablespaces` of which there are none · `backups` their schedule ·
//! `skipping` chunk skipping · `label` hypertables from dumps · `statistics` what the nodes say of chunks.
//!
//! Invariants
//! - A function only adds changes to the statement's transaction; whatever it did is undone by ROLLBACK. Adding a data
//!   node, copies, moves and drains are the exceptions, and refused inside a transaction block. Sealing rows (`compress`) changes no answer.

mod arguments;
mod attachment;
mod backups;
mod chunks;
mod compress;
mod compression;
mod continuous;
mod dimensions;
mod distributed_exec;
mod host;
mod hypertable;
mod jobs;
mod label;
mod listing;
mod new_table;
mod nodes;
mod options;
mod policies;
mod rechunk;
mod reorder;
mod replicas;
mod servers;
mod sizes;
mod skipping;
mod statistics;
mod tablespaces;
mod upgrade;
mod value;

pub use arguments::{Argument, Arguments, void};
pub use chunks::unchangeable_chunk;
pub(crate) use compression::CompressionOptions;
pub use host::{Afterwards, call, is_resumable};
pub(crate) use host::{Host, with_host};
pub(crate) use label::apply as apply_label;
pub use listing::functions;
pub use listing::listed;
pub(crate) use new_table::NewHypertable;
pub(crate) use options::{OptionKey, TimescaleOptions};
pub use statistics::{Statistics, bytes_of};
pub use value::interval_us;
