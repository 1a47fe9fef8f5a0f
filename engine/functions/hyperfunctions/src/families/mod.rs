//! The summaries themselves: how each takes a value, merges with another, and answers. None of them knows of columns or calls.

pub mod candlestick;
pub mod counter;
pub mod counts;
pub mod downsampling;
pub mod percentiles;
pub mod statistics;
pub mod time_weight;
pub mod timeline;
