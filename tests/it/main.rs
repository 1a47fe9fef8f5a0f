//! The whole of Seriatim from outside: the binary as users start it, spoken to over the Postgres wire; and the contract
//! of `DataNode`, which the node itself and its gRPC client must both keep. One test binary, so that it links once.
//!
//! It is not the place for a crate's own cases; those stand beside the code.
//!
//! Knobs (environment)
//! - `SERIATIM_SEED`: replays the random choices a failing test printed. `SERIATIM_ROUNDS=n`: `histories`, `differential` and
//!   `continuous` make n runs.
//! - `SERIATIM_CHECK_EVERY=n`: `continuous::model` compares only after every n-th step.
//! - `SERIATIM_REFERENCE`: the connection string of a PostgreSQL 15 server. The tests of plain PostgreSQL behaviour then
//!   run there instead, which is how the tests themselves are checked. `SERIATIM_RECORD=1` besides writes what that
//!   server answered into `tests/slt` and `tests/interleavings`.
//! - `SERIATIM_SLT`: only the scripts whose name contains it.
//! - `SERIATIM_ISOLATION_SPECS`: the folder `src/test/isolation/specs` of PostgreSQL's source.
//! - `SERIATIM_COMPAT`: the commit whose data directories `compat::record` writes.
//! - `SERIATIM_BINARY`: the server to start instead of the one that is built with the tests, such as a release build.
//! - `SERIATIM_TEST_THRESHOLDS=usual`: the tests and their servers use the thresholds of production, instead of `lowered` ones.
//! - `SERIATIM_TEST_GROUPS=1`: the servers commit each write as a group if they can, even one that has no company.
//! - `SERIATIM_LOAD_SECONDS`, `SERIATIM_LOAD_RATE`: how long and how hard `mixed_load` runs.
//! - `SERIATIM_SOAK_TABLES`, `SERIATIM_SOAK_WEEKS`, `SERIATIM_SOAK_CHUNKS`: the sizes of `soak`.
//! - `SERIATIM_FULL_SIZE`: `capacity` runs at the size that the docs speak of.
//! - `SERIATIM_FAULTS`: how many machines die in `replicas::servers` and `changes::subscriber`.
//! - `SERIATIM_ZABBIX`, `SERIATIM_DBT`: where `applications` finds these programs; `tests/applications/run` sets them.
//! - `SERIATIM_PYTHON`: a Python with the packages that `.ci/requirements.txt` lists.
//! - `SERIATIM_S3`: the loopback address of an S3 server that `tiers` uses instead of moto.
//! - `SERIATIM_PREVIOUS_BINARY`: the binary of the previous release, for `upgrades`.
//!
//! A test that needs another program or root, or that is slow, is ignored with the reason, and `--include-ignored` runs it.
//! The reason's words before the colon decide which part of CI runs it: see `.ci/stages.sh`.
//!
//! A binary with debug assertions dies where `killpoints` says (`SERIATIM_FAILPOINT=point:passage`).

#![allow(clippy::unwrap_used, reason = "all of this is test code, helpers included")]

mod applications;
mod backups;
mod bank;
mod changes;
mod clients;
mod cluster;
mod compat;
mod compositions;
mod continuous;
mod contract;
mod differential;
mod docs;
mod failures;
mod flight;
mod former_definitions;
mod guards;
mod histories;
mod http;
mod injected;
mod interleavings;
mod jobs;
mod killpoints;
mod late_space;
mod lifecycle;
mod limits;
mod loading;
mod mixed_load;
mod monitoring;
mod own_sql;
mod pgbench;
mod positions;
mod psql;
mod queries;
mod readers;
mod replicas;
mod rules;
mod security;
mod shell;
mod shortcuts;
mod simulation;
mod slt;
mod soak;
mod texts;
mod tiers;
mod tsbs;
mod tutorial;
#[cfg(debug_assertions)]
mod upgrades;
mod variables;
mod watched;
mod wire;
mod writing;
