//! COPY and `seriatim import`.

pub mod copy;
pub mod copy_files;
pub mod import;
pub mod import_database;
