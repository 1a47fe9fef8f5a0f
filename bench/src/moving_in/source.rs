//! Generated history in an InfluxDB or a Prometheus on loopback, or in an export with one field in each line.

use crate::cluster::until_idle;
use crate::http::Connection;
use crate::load::retry;
use crate::metrics::peers;
use crate::metrics::samples::{HOST_SERIES, field, requests, varint};
use crate::process::{Process, scratch_dir};
use crate::servers::free_addr;
use anyhow::Result;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// 2025-01-02 00:00 UTC.
pub const START_S: u64 = 1_735_776_000;
/// The time between two steps. In a step, each field or series gets one value.
pub const INTERVAL_S: u64 = 60;
pub const STEP_VALUES: u64 = HOSTS * FIELDS;
const HOSTS: u64 = 1000;
const FIELDS: u64 = 10;
/// When a source only sends, one request asks for so much time.
const READ_S: u64 = 4 * 3600;
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);
const EXPORT: &str = "export.lp";

#[derive(Debug, Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Kind {
    Influxdb,
    Prometheus,
    Export,
}

pub struct Source {
    kind: Kind,
    addr: SocketAddr,
    server: Option<Process>,
    /// It comes last, so that it is removed after the server has ended.
    dir: TempDir,
}

impl Kind {
    /// Its name, and the columns with the values.
    pub fn table(self) -> (&'static str, Vec<String>) {
        match self {
            Kind::Prometheus => ("prometheus", vec!["value".to_owned()]),
            _ => ("cpu", (0..FIELDS).map(|field| format!("usage_{field}")).collect()),
        }
    }

    /// Writes the history as agents do, which repeat a request that a busy server has refused.
    pub async fn write(self, addr: SocketAddr, steps: u64) -> Result<()> {
        if self == Kind::Prometheus {
            for body in requests(STEP_VALUES as usize / HOST_SERIES, times_s(steps), INTERVAL_S, HOST_SERIES / 2) {
                let send = async || Connection::open(addr).await?.remote_write(body.clone()).await;
                retry(WRITE_TIMEOUT, 500, send).await?;
            }
        } else {
            for step in 0..steps {
                let lines: String = (0..HOSTS).map(|host| line(host, step, 0..FIELDS) + "\n").collect();
                let send = async || Connection::open(addr).await?.write_lines(lines.clone()).await;
                retry(WRITE_TIMEOUT, 500, send).await?;
            }
        }
        Ok(())
    }
}

impl Source {
    pub async fn filled(kind: Kind, scratch: &Path, steps: u64) -> Result<Source> {
        let mut source = Source { kind, addr: free_addr()?, server: None, dir: scratch_dir(scratch)? };
        source.restart().await?;
        if let Some(server) = &source.server {
            kind.write(source.addr, steps).await?;
            until_idle(&[server.0.id()]).await?;
        } else {
            export(&source.dir.path().join(EXPORT), steps)?;
        }
        Ok(source)
    }

    /// Kills the server if it runs, and starts it.
    pub async fn restart(&mut self) -> Result<()> {
        self.server = None;
        let addr = self.addr;
        let (program, arguments, probe) = match self.kind {
            Kind::Export => return Ok(()),
            Kind::Prometheus => (peers::ALL[0].0, format!("{}={addr}", peers::ALL[0].1), "/-/ready"),
            Kind::Influxdb => {
                // Debian's build has its own name for the setting of usage reports.
                let settings = format!(
                    "reporting-disabled = true\nreporting-enabled = false\nbind-address = '127.0.0.1:0'\n\
                     [meta]\ndir = 'meta'\n[data]\ndir = 'data'\nwal-dir = 'wal'\n\
                     [monitor]\nstore-enabled = false\n[http]\nbind-address = '{addr}'\n"
                );
                std::fs::write(self.dir.path().join("settings"), settings)?;
                ("influxd", "-config settings".to_owned(), "/query?q=CREATE+DATABASE+postgres")
            }
        };
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(self.dir.path());
        self.server = Some(Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))?);
        retry(Duration::from_secs(100), 100, async || Connection::open(addr).await?.get(probe).await).await.map(drop)
    }

    /// For `seriatim import`.
    pub fn arguments(&self) -> Vec<String> {
        match self.kind {
            Kind::Influxdb => vec![format!("influxdb://{}/postgres", self.addr)],
            Kind::Prometheus => vec![format!("prometheus://{}", self.addr)],
            Kind::Export => vec!["--points".to_owned(), self.dir.path().join(EXPORT).display().to_string()],
        }
    }

    /// How long the server takes to send everything to a client that discards it. It is NaN for an export.
    pub async fn sending_s(&self, steps: u64) -> Result<f64> {
        if self.kind == Kind::Export {
            return Ok(f64::NAN);
        }
        let (mut connection, started) = (Connection::open(self.addr).await?, Instant::now());
        for start_s in times_s(steps).step_by(READ_S as usize) {
            let end_s = start_s + READ_S;
            if self.kind == Kind::Prometheus {
                connection.protobuf("/api/v1/read", read_request(start_s..end_s)?.into()).await?;
            } else {
                let query = format!("SELECT *::field FROM cpu WHERE time >= {start_s}s AND time < {end_s}s GROUP BY *");
                let query = form_urlencoded::byte_serialize(query.as_bytes()).collect::<String>();
                connection.get(&format!("/query?db=postgres&epoch=ns&chunked=true&q={query}")).await?;
            }
        }
        Ok(started.elapsed().as_secs_f64())
    }
}

fn times_s(steps: u64) -> Range<u64> {
    START_S..START_S + steps * INTERVAL_S
}

/// Its time is in seconds.
fn line(host: u64, step: u64, fields: Range<u64>) -> String {
    let value = |field: u64| (((step * HOSTS + host) * 7919 + field * 31) % 9973) as f64 / 100.0;
    let fields = fields.map(|field| format!("usage_{field}={}", value(field))).collect::<Vec<_>>();
    format!("cpu,host=host_{host},rack={} {} {}", host % 40, fields.join(","), START_S + step * INTERVAL_S)
}

/// As in InfluxDB's exports, all times of one field come before the next field.
fn export(path: &Path, steps: u64) -> Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for (host, field) in (0..STEP_VALUES).map(|at| (at / FIELDS, at % FIELDS)) {
        for step in 0..steps {
            writeln!(file, "{}000000000", line(host, step, field..field + 1))?;
        }
    }
    Ok(file.flush()?)
}

/// A compressed request of remote read for all series.
fn read_request(times_s: Range<u64>) -> Result<Vec<u8>> {
    let (mut matcher, mut query, mut request) = (Vec::new(), Vec::new(), Vec::new());
    field(&mut matcher, 2, b"job");
    field(&mut matcher, 3, b"node");
    for (key, time_ms) in [(0x08, times_s.start * 1000), (0x10, times_s.end * 1000 - 1)] {
        query.push(key);
        varint(&mut query, time_ms);
    }
    field(&mut query, 3, &matcher);
    field(&mut request, 1, &query);
    Ok(snap::raw::Encoder::new().compress_vec(&request)?)
}
