//! Reads TimescaleDB's options. The management functions use them too.

pub mod compression;
pub mod new_hypertable;
pub mod options;
pub mod slice_width;
