//! Tests of `ingest`. They stand outside of the crate, so that it is not compiled a second time for them.

#![cfg(test)]

mod removal;
mod route;
mod scattered;
