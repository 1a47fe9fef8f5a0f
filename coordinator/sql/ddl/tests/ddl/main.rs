//! These tests stand outside of the crate, so that it is not compiled a second time for them.

#![cfg(test)]

mod compression;
mod type_names;
