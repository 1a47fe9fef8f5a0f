//! COPY and `seriatim import`.

pub mod copy;
pub mod copy_files;
pub mod follow;
pub mod import;
pub mod import_database;
pub mod import_pipes;
pub mod import_twice;
pub mod import_types;
