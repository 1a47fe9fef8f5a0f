//! The templates of `to_char`, `to_timestamp` and `to_date`. `template` parses those of times, `write` and `read` apply them, and
//! `number` has those of numbers.

pub mod number;
pub mod read;
pub mod template;
pub mod write;
