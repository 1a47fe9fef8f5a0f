//! Copies history from an `influx` server, from its `export`, or from a `prometheus`. The importer is one more agent: the `sender`
//! posts the points to the HTTP port, so names, types and privileges have their one implementation there.
//!
//! A server is read in `windows` of time, through an `endpoint`. `fields` decides where a field of several types goes, and `answer`
//! reads InfluxDB's JSON. The `merger` joins the fields of an export's points. Over SQL, the `target` is checked, and has the notes on
//! the `progress`, which an export checks by the `footprint` of its points. The `report` counts.
//!
//! Invariants
//! - A point that is sent again overwrites itself, so any part may be repeated. A table in which it would not is refused.
//! - Every run reads all of a server, because late points may lie anywhere. Notes only save sending what is there already.
//! - What has a value that was left out is not noted, so a later run names that again.
//! - Memory depends on the number of measurements and fields, and not on the length of the history.

mod answer;
mod endpoint;
mod export;
mod fields;
mod footprint;
mod influx;
mod merger;
mod progress;
mod prometheus;
mod report;
mod sender;
mod target;
mod windows;

use super::{Import, database};
use anyhow::{bail, ensure};
use sniffer::ReadOptions;
use std::ops::Range;

const HEADING: &str = "InfluxDB and Prometheus";

#[derive(Default, PartialEq, clap::Args)]
pub struct PointOptions {
    /// Streams exports of InfluxDB, with all their measurements, to --http-url
    #[arg(long, help_heading = HEADING)]
    points: bool,

    /// The HTTP port that takes the points, such as `https://db1:8086`, or several separated by commas
    #[arg(long, value_name = "URL", value_delimiter = ',', help_heading = HEADING)]
    http_url: Vec<String>,

    /// Leaves out earlier points. The time is in UTC unless it says otherwise
    #[arg(long, value_name = "TIME", value_parser = windows::parse_ns, help_heading = HEADING)]
    since: Option<i64>,

    /// Leaves out the points from this time on
    #[arg(long, value_name = "TIME", value_parser = windows::parse_ns, help_heading = HEADING)]
    until: Option<i64>,

    /// Copies only the series of Prometheus that this selector matches, such as `{job="node"}`
    #[arg(long = "match", value_name = "SELECTOR", help_heading = HEADING)]
    selector: Option<String>,

    /// Removes this label from the series of Prometheus
    #[arg(long, value_name = "LABEL", help_heading = HEADING)]
    drop_label: Vec<String>,

    /// The database to take from an export that has several
    #[arg(long, value_name = "NAME", requires = "points", help_heading = HEADING)]
    from_database: Option<String>,

    /// The retention policy that goes to the schema `public` [default: the server's default, or `autogen` in an export]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    default_policy: Option<String>,
}

impl PointOptions {
    fn times_ns(&self) -> Range<i64> {
        self.since.unwrap_or(i64::MIN)..self.until.unwrap_or(i64::MAX)
    }

    /// The name of a source in the notes. Another selection of it is another import.
    fn noted(&self, source: &str) -> String {
        let PointOptions { since, until, selector, drop_label, from_database, default_policy, .. } = self;
        serde_json::json!([source, since, until, selector, drop_label, from_database, default_policy]).to_string()
    }
}

/// # Errors
/// If another kind of import has these flags.
pub fn is_meant(args: &Import) -> anyhow::Result<bool> {
    let is_meant = args.points.points || address(args).is_some_and(|address| !database::is_address(address));
    ensure!(
        is_meant || args.points == PointOptions::default(),
        "--http-url, --since, --until, --match, --drop-label and --default-policy need influxdb://, prometheus:// or --points"
    );
    Ok(is_meant)
}

fn address(args: &Import) -> Option<&str> {
    // A mistyped URL may have a password too, which the error about a missing file would print.
    let is_url = |text: &&str| text.contains("://") || text.split_once(':').is_some_and(|(_, rest)| rest.contains('@'));
    args.files.iter().filter(|file| !file.exists()).filter_map(|file| file.to_str()).find(is_url)
}

/// # Errors
/// When it cannot go on, or has left out anything.
pub async fn run(args: &Import) -> anyhow::Result<()> {
    let (options, address) = (&args.points, address(args));
    ensure!(
        address.is_none_or(|address| ["influxdb://", "prometheus://"].iter().any(|scheme| address.starts_with(scheme))),
        "a source begins with postgres://, influxdb:// or prometheus://, and --points takes files"
    );
    ensure!(args.table.is_none() && !args.create, "points make their own tables, so leave out --table and --create");
    ensure!(
        ReadOptions { time_format: None, ..args.read.clone() } == ReadOptions::default()
            && args.load.key.is_empty()
            && args.load.duplicates.is_none(),
        "points are copied as they are, and overwrite stored ones; of the flags for files, only --time-format and --again apply"
    );
    ensure!(
        !(args.follow || args.finish || args.abandon),
        "only a PostgreSQL can be followed; let the agents write to both systems"
    );
    ensure!(
        args.dry_run || !options.http_url.is_empty(),
        "--http-url says where the points go; --dry-run writes nothing"
    );
    ensure!(!options.times_ns().is_empty(), "--since must be before --until");
    ensure!(address.is_none() || args.files.len() == 1, "import one server at a time");
    match address {
        Some(address) if address.starts_with("prometheus://") => prometheus::run(address, args).await,
        _ if options.selector.is_some() || !options.drop_label.is_empty() => {
            bail!("--match and --drop-label need prometheus://")
        }
        Some(address) => influx::run(address, args).await,
        None => export::run(args).await,
    }
}
