//! Indexes: a Bloom filter for each page of a segment, in a file of its own for each [`proto::IndexKey`].
//!
//! `terms`, `grams` and `labels` turn values and predicates into hashes, `bloom` is the filter, `build` makes a file's bytes, `file` has their format,
//! and `lookup` reads about a kilobyte of it for each hash and row group. Only filters that are much used are in the page cache.
//!
//! An index is derived from its segment alone, and covers removed rows too. If it is missing or damaged, a scan is only slower.

mod bloom;
mod build;
mod file;
mod grams;
mod labels;
mod lookup;
mod terms;

pub use bloom::ValueFilter;
pub use build::{build_index, check_index, needs_index};
pub use file::{PageIndex, index_file_name};
pub(crate) use lookup::Candidate;
pub(crate) use terms::Lookup;
