//! `FORMAT parquet`. A type that Parquet has keeps it, and any other travels as its text, so every value comes back as it was.
//!
//! `write` streams a file, a row group at a time. `read` needs the whole file, because its directory is at the end. `limits`
//! looks at a client's file before anything is allocated for it: at its footer and at its `pages`.

mod limits;
mod pages;
mod read;
mod write;

pub use limits::ParquetLimits;
pub use read::{ParquetReader, ParquetTarget};
pub use write::ParquetWriter;

use arrow::array::ArrayRef;
use proto::{Error, Result, SqlState};
use std::fmt::Display;
use types::{PgType, TimeContext};

/// Converts a column of numbers, times or bytes between its form inside and the one that Arrow's users know.
pub type Convert = fn(&ArrayRef, &PgType, &TimeContext) -> Result<ArrayRef>;

fn invalid(cause: impl Display) -> Error {
    Error::new(SqlState::BAD_COPY_FILE_FORMAT, format!("invalid Parquet file: {cause}"))
}

fn internal(cause: impl Display) -> Error {
    Error::internal(cause.to_string())
}
