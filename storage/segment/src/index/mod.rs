//! Indexes: a Bloom filter for each page of a segment, in a file of its own for each [`proto::IndexKey`].
//!
//! `terms` turns values and predicates into hashes, `bloom` is the filter, `build` makes a file's bytes, and `file` has their format
//! and looks hashes up. A lookup reads about a kilobyte for each row group, so no filter is kept in memory.
//!
//! An index is derived from its segment alone, and covers removed rows too. If it is missing or damaged, a scan is only slower.

mod bloom;
mod build;
mod file;
mod terms;

pub use bloom::ValueFilter;
pub use build::{build_index, check_index};
pub use file::{PageIndex, index_file_name};
pub(crate) use terms::Lookup;
