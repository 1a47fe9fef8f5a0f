//! Real applications, unchanged, against our servers. Each test runs only if an environment variable says where its application
//! is. `tests/applications/run` downloads dbt or Zabbix and sets that variable.

mod cron;
mod dbt;
mod foreign_tables;
mod newer_dumps;
mod versions;
mod zabbix;

use crate::cluster::{Machines, Session, stdout_of};
use std::path::{Path, PathBuf};
use std::process::Command;

async fn three_servers() -> (Machines, Session) {
    let mut machines = Machines::on_loopback(&[]);
    let session = machines.start_founders().await;
    (machines, session)
}

/// A path in `tests/applications`.
fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/applications").join(name)
}

/// Runs a client of the first server, which must succeed.
fn run_client(machines: &Machines, command: &mut Command) {
    let port = machines.sql_addr(0).port().to_string();
    command.envs([("PGHOST", "127.0.0.1"), ("PGPORT", port.as_str()), ("PGPASSWORD", Machines::PASSWORD)]);
    stdout_of(command);
}
