//! Processes of `seriatim server` on loopback, and their processor time. They are killed when dropped.

use crate::cluster::{leader_among, processor_time};
use crate::load::{connect, value};
use crate::process::{Process, scratch_dir};
use anyhow::{Context, Result, bail, ensure};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub const VOTERS: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Server {
    command: Command,
    pub process: Process,
    pub url: String,
    pub http_addr: SocketAddr,
}

pub struct Servers {
    pub all: Vec<Server>,
    /// The addresses of the first three.
    peers: String,
    /// For every server.
    flags: Vec<String>,
    dir: TempDir,
}

impl Servers {
    /// The first three found the cluster, and the others join it.
    pub async fn start(binary: &Path, scratch: &Path, count: usize) -> Result<Servers> {
        // A machine that is merely busy must not cause an election.
        Servers::start_with(binary, scratch, count, vec!["--election-timeout=2s".to_owned()]).await
    }

    /// As `start`, with other flags for every server.
    pub async fn start_with(binary: &Path, scratch: &Path, count: usize, flags: Vec<String>) -> Result<Servers> {
        let dir = scratch_dir(scratch)?;
        let peers = (0..VOTERS).map(|_| Ok(free_addr()?.to_string())).collect::<Result<Vec<_>>>()?.join(",");
        let mut servers = Servers { all: Vec::new(), peers: peers.clone(), flags, dir };
        for number in 1..=VOTERS {
            servers.spawn(binary, &["--peers", &peers, "--member", &number.to_string()])?;
        }
        servers.until_ready().await?;
        for _ in VOTERS..count {
            servers.join(binary).await?;
        }
        Ok(servers)
    }

    /// Adds a server and waits for it, so that their numbers follow their order.
    pub async fn join(&mut self, binary: &Path) -> Result<()> {
        let peers = self.peers.clone();
        self.spawn(binary, &["--join", &peers, "--advertise", &free_addr()?.to_string()])?;
        self.until_ready().await
    }

    fn spawn(&mut self, binary: &Path, flags: &[&str]) -> Result<()> {
        let (sql_addr, http_addr) = (free_addr()?, free_addr()?);
        let mut command = Command::new(binary);
        command.args(["server", "--trust", "--log", "error"]).args(&self.flags).args(flags);
        command.arg("--data-dir").arg(self.dir.path().join(format!("server{}", self.all.len() + 1)));
        for (flag, addr) in [("--sql-addr", sql_addr), ("--http-addr", http_addr), ("--node-addr", free_addr()?)] {
            command.arg(flag).arg(addr.to_string());
        }
        let process = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::null()))?;
        let url = format!("host={} port={} user=postgres dbname=postgres", sql_addr.ip(), sql_addr.port());
        self.all.push(Server { command, process, url, http_addr });
        Ok(())
    }

    /// Waits until every server reaches every data node.
    async fn until_ready(&mut self) -> Result<()> {
        let pings = (1..=self.all.len()).map(|number| format!("ping_data_node('dn{number}')")).collect::<Vec<_>>();
        let (query, started) = (format!("SELECT {}", pings.join(" AND ")), Instant::now());
        for server in &mut self.all {
            loop {
                let answer = async { value(&connect(&server.url).await?, &query).await }.await;
                if answer.as_ref().is_ok_and(|answer| answer == "t") {
                    break;
                }
                ensure!(server.process.0.try_wait()?.is_none(), "a server ended before it was ready");
                ensure!(started.elapsed() < START_TIMEOUT, "the cluster did not start: {answer:?}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    /// The leader's index in `all`.
    pub async fn leader(&self) -> Result<usize> {
        leader_among(self.all.iter().map(|server| server.http_addr).collect()).await
    }

    pub fn ids(&self) -> Vec<u32> {
        self.all.iter().map(|server| server.process.0.id()).collect()
    }

    /// The processor time of each server so far.
    pub fn seconds(&self) -> Result<Vec<f64>> {
        self.all.iter().map(|server| Ok(processor_time(server.process.0.id())?.as_secs_f64())).collect()
    }
}

impl Server {
    /// Starts a killed server on the same directory and addresses.
    pub fn start_again(&mut self) -> Result<()> {
        self.process = Process::spawn(&mut self.command)?;
        Ok(())
    }

    /// The processor time of the thread that writes the coordinator's log.
    pub fn raft_seconds(&self) -> Result<f64> {
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.process.0.id()))? {
            let thread = thread?.path();
            if std::fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.trim() == "raft") {
                let times = std::fs::read_to_string(thread.join("schedstat"))?;
                return Ok(times.split(' ').next().unwrap_or_default().parse::<f64>()? / 1e9);
            }
        }
        bail!("the server has no raft thread")
    }
}

/// The port lies below those that the system gives to connections, so none of them takes it before the server listens.
fn free_addr() -> Result<SocketAddr> {
    static NEXT: AtomicU16 = AtomicU16::new(16_000);
    let mut addrs = (0..1000).map(|_| SocketAddr::from(([127, 0, 0, 1], NEXT.fetch_add(1, Ordering::Relaxed))));
    addrs.find(|addr| TcpListener::bind(addr).is_ok()).context("no port is free")
}
