//! Indexes: for each segment and [`proto::IndexKey`], a file of sorted keys with the positions of their rows.
//!
//! Segments never change, so an index is a static B-tree that is written once, from its leaves up. A block of unsealed rows gets the
//! same bytes in memory. The entries are numbered in their order, one *ordinal* for each row of each key. So two descents tell how many
//! rows a range of keys has, before any of them is read.
//!
//! - `key` encodes values so that their bytes sort as they do. The `indexer` gives each row its keys, for samples those of its `labels`.
//! - `build` passes them through the `sorter` to the `writer`. `node` and `frames` have the formats of the pieces, and `file` that of the whole.
//! - `lookup` turns predicates into ranges of keys. With a `reader`, `select` finds their rows, and `order` hands rows out one by one.
//!   `attached` does that with the indexes that a segment has at the moment.
//!
//! The files are not Parquet, because its readers hold the bounds of all pages in memory, and its writers all rows.
//!
//! The keys that writes probe also have a `bloom` filter. A block of random ids would otherwise read a leaf of every segment for each
//! id. The filter takes a tenth of the room of the leaves, so it stays cached far longer.
//!
//! Invariants
//! - An index is derived from its rows alone, and covers removed rows too. If it is missing or damaged, a scan is only slower.
//! - A search may find too many rows, but never too few. Rows whose keys are unknown have the empty key, which every search includes.

mod attached;
mod bloom;
mod build;
mod file;
mod frames;
mod indexer;
mod key;
mod labels;
mod lookup;
mod node;
mod order;
mod reader;
mod select;
mod sorter;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use attached::Indexes;
pub use bloom::ValueFilter;
pub use build::{build_index, index_in_memory, needs_index};
pub use file::{SortedIndex, check_index, index_file_name, segment_of_index};
pub use indexer::Indexer;
pub use lookup::Lookups;
pub use order::OrderedRows;
