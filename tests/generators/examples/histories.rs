//! Runs the generator of histories against servers that are already running. `docs/develop/testing.md` lists its variables.

use clap::Parser;
use generators::histories::{Search, Servers};
use std::net::SocketAddr;

#[derive(Parser)]
struct Addresses {
    /// The SQL address of a Seriatim that runs with --trust and a tier
    sql: SocketAddr,
    /// Its HTTP address
    http: SocketAddr,
    /// A PostgreSQL 15 that lets `postgres` in without a password
    postgres: Option<SocketAddr>,
}

fn main() {
    let Addresses { sql, http, postgres } = Addresses::parse();
    let servers = Servers { product: sql.into(), http, postgres: postgres.map(Into::into) };
    Search::from_environment(servers).run().assert_passed();
}
