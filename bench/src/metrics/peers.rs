//! Prometheus and VictoriaMetrics as processes on loopback.

use crate::http::Connection;
use crate::load::retry;
use crate::process::Process;
use crate::servers::free_addr;
use anyhow::{Context, Result};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Programs and their arguments, of which the last takes the address. Nobody caches results, or drops old samples.
pub const ALL: [(&str, &str); 2] = [
    (
        "prometheus",
        "--config.file=/dev/null --storage.tsdb.path=data --storage.tsdb.retention.time=50y \
         --web.enable-remote-write-receiver --web.listen-address",
    ),
    (
        "victoria-metrics",
        "-storageDataPath=data -retentionPeriod=50y -search.disableCache -search.maxUniqueTimeseries=100000000 \
         -httpListenAddr",
    ),
];

pub struct Peer {
    pub process: Process,
    pub addr: SocketAddr,
}

impl Peer {
    pub async fn start(program: &str, arguments: &str, dir: &Path) -> Result<Peer> {
        let addr = free_addr()?;
        let mut command = Command::new(program);
        command.args(format!("{arguments}={addr}").split(' ')).current_dir(dir);
        let peer = Peer { process: Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))?, addr };
        let ask = async || Connection::open(addr).await?.get("/api/v1/query?query=1").await;
        retry(Duration::from_secs(30), 100, ask).await.with_context(|| format!("{program} did not get ready"))?;
        Ok(peer)
    }
}
