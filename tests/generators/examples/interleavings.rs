//! Runs random interleavings on servers that are already running.

use clap::Parser;
use generators::budget::Budget;
use generators::connection::Server;
use generators::interleavings::Search;
use std::net::SocketAddr;
use std::process::ExitCode;

/// The variables SERIATIM_SEED, SERIATIM_ROUNDS, SERIATIM_SECONDS and SERIATIM_FAILURES say where to begin and when to stop.
#[derive(Parser)]
struct Arguments {
    /// The SQL addresses of the servers of one cluster, which must let postgres in without a password
    #[arg(required = true)]
    servers: Vec<SocketAddr>,
    /// The address of a PostgreSQL 15 to compare with
    #[arg(long)]
    postgres: Option<SocketAddr>,
    /// How many interleavings run at once
    #[arg(long, default_value_t = 6)]
    lanes: usize,
    /// Print failures as they were found
    #[arg(long)]
    no_shrink: bool,
}

fn main() -> ExitCode {
    let Arguments { servers, postgres, lanes, no_shrink } = Arguments::parse();
    let (servers, postgres) = (servers.into_iter().map(Server::from).collect(), postgres.map(Server::from));
    let report =
        Search { servers, postgres, lanes_count: lanes, budget: Budget::from_environment(1000), shrinks: !no_shrink }
            .run();
    println!("{report}");
    if report.failed_seeds.is_empty() && !report.excuses_too_many() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
