//! Runs composed queries on servers that are already running.

use clap::Parser;
use generators::budget::Budget;
use generators::compositions::Search;
use std::net::SocketAddr;

/// The variables SERIATIM_SEED, SERIATIM_ROUNDS, SERIATIM_SECONDS and SERIATIM_FAILURES say where to begin and when to stop.
#[derive(Parser)]
struct Arguments {
    /// The SQL address of a Seriatim that runs with --trust
    sql: SocketAddr,
    /// A PostgreSQL 15 that lets `postgres` in without a password
    postgres: SocketAddr,
    /// Print failures only as they were found
    #[arg(long)]
    no_shrink: bool,
}

fn main() {
    let Arguments { sql, postgres, no_shrink } = Arguments::parse();
    let budget = Budget::from_environment(20);
    Search { product: sql.into(), postgres: postgres.into(), budget, shrinks: !no_shrink }.run().assert_passed();
}
