//! The encodings of Parquet's pages that `storage` reads and writes itself, because that is quicker than the parquet crate.
//!
//! It turns bytes into values and back. It knows nothing of files, segments or transactions.
//!
//! Invariants
//! - What it writes is plain Parquet, which any reader can decode.
//! - Malformed bytes give an error, never a panic.

mod chunk;
pub mod hybrid;
pub mod packed;
pub mod packed_column;
pub mod page;
mod text_column;

pub use text_column::ShortPages;

/// The rows of a full page.
pub const PAGE_ROWS: usize = 8 << 10;
/// The rows of a short page. Ids and hashes compress as well in these, and a reader of single rows decompresses less.
pub const SHORT_PAGE_ROWS: usize = PAGE_ROWS / 8;
