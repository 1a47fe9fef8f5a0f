//! The benchmarks that the user can name.

use crate::application::ApplicationArgs;
use crate::args::{
    AggregatesArgs, EventsArgs, LargeArgs, LinesArgs, LiveArgs, MetricsArgs, PgbenchArgs, PlaceArgs, ReplicasArgs,
    ScaleArgs, ScaleOutArgs, ScansArgs, TsbsArgs,
};
use crate::changes::ChangesArgs;
use crate::commits::CommitsArgs;
use crate::everyday::EverydayArgs;
use crate::folder::{FolderArgs, TpchArgs};
use crate::growth::GrowthArgs;
use crate::lookups::LookupsArgs;
use crate::moving_in::MovingInArgs;
use crate::positions::PositionsArgs;
use crate::rules::RulesArgs;
use crate::shortcuts::ShortcutsArgs;
use crate::size::SizeArgs;
use crate::tiers::TiersArgs;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about = "Measures Seriatim over the Postgres wire")]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// TSBS devops (cpu-only): load, then the 15 queries and a scan.
    Tsbs(TsbsArgs),
    /// Visits of a web shop with text, ids, NULLs and a table of users: load, then 30 everyday queries.
    Events(EventsArgs),
    /// A fleet of devices, loaded in small commits and not compressed: 24 queries, then a dashboard while more rows arrive.
    Live(LiveArgs),
    /// Weeks of sensors' readings on three servers, beside TimescaleDB: queries of few and of all series, and panels beside a writer.
    Application(ApplicationArgs),
    /// Billions of readings and millions of series, beside a fiftieth of them: queries, restarts, a restore and more. It can be resumed.
    Size(SizeArgs),
    /// A folder of schema, data and queries from elsewhere, beside DuckDB and ClickHouse, with the answers compared.
    Folder(FolderArgs),
    /// Generates TPC-H with the Python package duckdb-extension-tpch, and runs it as a folder.
    Tpch(TpchArgs),
    /// What each shortcut gains on the workloads that it exists for.
    Shortcuts(ShortcutsArgs),
    /// Prometheus' remote write, and a dashboard in PromQL.
    Metrics(MetricsArgs),
    /// Processor time for rule files, and the delay of an alert with and without a failover.
    Rules(RulesArgs),
    /// TSBS or the web events with more and more rows: how cost grows.
    Scale(ScaleArgs),
    /// Processor time, messages, fsyncs and round trips for a request, as servers, clients and rows grow together.
    ScaleOut(ScaleOutArgs),
    /// What more tables, chunks, roles and clients cost, in processor time.
    Growth(GrowthArgs),
    /// What pages, queues, range joins and subqueries cost, in processor time.
    Lookups(LookupsArgs),
    /// Routines, triggers, an ORM's statements and other ordinary work at two sizes, over PostgreSQL's processor time.
    Everyday(EverydayArgs),
    /// What small commits of one client and of many cost on three servers, beside a PostgreSQL with a synchronous standby.
    Commits(CommitsArgs),
    /// Logical replication: its cost for commits, its delay and its rate; and the rate of `import --follow`.
    Changes(ChangesArgs),
    /// Writers that meet, under PostgreSQL's pgbench: readings with their devices, counters, a queue, transfers.
    Pgbench(PgbenchArgs),
    /// Writes with one replica and with two, catch-up, a move under load, backup and restore.
    Replicas(ReplicasArgs),
    /// Chunks in a bucket: cold and cached reads, an outage, what stays on the nodes, and replacing a node.
    Tiers(TiersArgs),
    /// Continuous aggregates: refreshes, queries, the panels of a dashboard, and what they cost a COPY.
    Aggregates(AggregatesArgs),
    /// As-of joins of trades with quotes.
    Ticks(EventsArgs),
    /// Positions against fences, their stored size, and exact search in vectors, beside PostGIS and pgvector.
    Positions(PositionsArgs),
    /// Ingest by line protocol.
    Lines(LinesArgs),
    /// `seriatim import` of rows that span one day and 400 days, for the first time and again.
    Import(PlaceArgs),
    /// History from InfluxDB, Prometheus and an export: the time and memory of its import, kills, and queries afterwards.
    MovingIn(MovingInArgs),
    /// One COPY and one UPDATE that are far larger than memory, beside a writer of single rows.
    Large(LargeArgs),
    /// Bytes a second of the vector kernels and of their scalar twins, next to the bandwidth of memory.
    Kernels,
    /// A sum, a filtered count and a grouped mean over the time to sum a plain array; first runs, and a moving range.
    Scans(ScansArgs),
}
