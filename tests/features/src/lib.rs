//! This crate has no code. Its manifest turns on every feature of a third-party crate that the workspace uses anywhere.
//!
//! Cargo resolves features for the packages that a command names, so `cargo test -p CRATE` would compile Arrow and DataFusion
//! again with fewer of them. Each crate has this one as a dev-dependency, and therefore gets the same builds as the workspace.
//! The price is that the first such command in a new clone compiles more than that crate needs. Release builds are unaffected.
//!
//! `.ci/features` names the features that are missing here.
