//! Processes of `seriatim server` on loopback, and their processor time. They are killed when dropped.

use crate::cluster::{leader_among, peak_mib, processor_time, until_idle};
use crate::http::Connection;
use crate::load::{connect, value};
use crate::process::{Process, remove_dir, scratch_dir, tied_command};
use crate::relay::Relay;
use anyhow::{Context, Result, bail, ensure};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub const VOTERS: usize = 3;
/// How many copies of each row three servers keep by default.
const REPLICAS: f64 = 2.0;
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// A machine that is merely busy must not cause an election.
const ELECTION_TIMEOUT: &str = "--election-timeout=2s";
/// Fewer unsealed bytes on all servers hardly change a figure.
const UNSEALED_BYTES_MAX: f64 = 12e6;
/// A chunk is sealed 90 seconds after its last write, unless it has few new rows.
const SEAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Compaction is stuck if its backlog stays the same for so long.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Server {
    command: Command,
    pub process: Process,
    pub url: String,
    pub sql_addr: SocketAddr,
    pub http_addr: SocketAddr,
}

pub struct Servers {
    pub all: Vec<Server>,
    /// The addresses of the first three.
    peers: String,
    /// For every server.
    flags: Vec<String>,
    /// If there is one, the servers reach each other through it.
    relay: Option<Arc<Relay>>,
    dir: PathBuf,
    /// It comes last, so that it is removed after the processes have ended.
    _scratch: Option<TempDir>,
}

impl Servers {
    /// The first three found the cluster, and the others join it.
    pub async fn start(binary: &Path, scratch: &Path, count: usize) -> Result<Servers> {
        Servers::start_with(binary, scratch, count, vec![ELECTION_TIMEOUT.to_owned()]).await
    }

    /// As `start`, with other flags for every server.
    pub async fn start_with(binary: &Path, scratch: &Path, count: usize, flags: Vec<String>) -> Result<Servers> {
        let scratch = scratch_dir(scratch)?;
        let servers = Servers::start_in(binary, scratch.path(), count, flags, None).await?;
        Ok(Servers { _scratch: Some(scratch), ..servers })
    }

    /// As `start_with`, with the relay on every link between two servers.
    pub async fn start_relayed(
        binary: &Path,
        scratch: &Path,
        count: usize,
        flags: Vec<String>,
        relay: Arc<Relay>,
    ) -> Result<Servers> {
        let scratch = scratch_dir(scratch)?;
        let servers = Servers::start_in(binary, scratch.path(), count, flags, Some(relay)).await?;
        Ok(Servers { _scratch: Some(scratch), ..servers })
    }

    /// Three servers with 1 GiB each. They continue with what an earlier run has left in `dir`, which is not removed.
    pub async fn open(binary: &Path, dir: &Path) -> Result<Servers> {
        Servers::open_with(binary, dir, 1).await
    }

    /// As `open`, with another budget.
    pub async fn open_with(binary: &Path, dir: &Path, memory_gib: u32) -> Result<Servers> {
        std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let flags = vec![ELECTION_TIMEOUT.to_owned(), format!("--memory={memory_gib}GiB")];
        Servers::start_in(binary, dir, VOTERS, flags, None).await
    }

    async fn start_in(
        binary: &Path,
        dir: &Path,
        count: usize,
        flags: Vec<String>,
        relay: Option<Arc<Relay>>,
    ) -> Result<Servers> {
        let mut servers =
            Servers { all: Vec::new(), peers: String::new(), flags, relay, dir: dir.to_owned(), _scratch: None };
        let peers = (1..=VOTERS).map(|number| servers.advertise(number)).collect::<Result<Vec<_>>>()?.join(",");
        servers.peers.clone_from(&peers);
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
        let (peers, addr) = (self.peers.clone(), self.advertise(self.all.len() + 1)?);
        self.spawn(binary, &["--join", &peers, "--advertise", &addr])?;
        self.until_ready().await
    }

    /// Returns where the others will reach a new server, and opens its ports on the relay.
    fn advertise(&self, number: usize) -> Result<String> {
        let raft_addr = lasting_addr(&self.dir, number, "raft")?;
        let Some(relay) = &self.relay else { return Ok(raft_addr.to_string()) };
        relay.open(lasting_addr(&self.dir, number, "node")?)?;
        Ok(relay.open(raft_addr)?.to_string())
    }

    fn spawn(&mut self, binary: &Path, flags: &[&str]) -> Result<()> {
        let number = self.all.len() + 1;
        let addr = |role: &str| lasting_addr(&self.dir, number, role);
        let (sql_addr, http_addr) = (addr("sql")?, addr("http")?);
        let mut command = tied_command(binary);
        command.args(["server", "--trust", "--log", "error"]).args(&self.flags).args(flags);
        command.arg("--data-dir").arg(self.dir.join(format!("server{number}")));
        for role in ["sql", "http", "raft", "node"] {
            command.arg(format!("--{role}-addr")).arg(addr(role)?.to_string());
        }
        let process = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::null()))?;
        let url = format!("host={} port={} user=postgres dbname=postgres", sql_addr.ip(), sql_addr.port());
        self.all.push(Server { command, process, url, sql_addr, http_addr });
        Ok(())
    }

    /// Waits until every server reaches every data node.
    pub async fn until_ready(&mut self) -> Result<()> {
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

    /// Kills all servers and starts them again, which empties their caches.
    pub async fn restart(&mut self) -> Result<()> {
        self.all.iter_mut().for_each(|server| server.process.kill());
        self.all.iter_mut().try_for_each(Server::start_again)?;
        self.until_ready().await
    }

    /// Kills a server and removes its data. An interruption leaves it all of its files or none.
    pub fn lose_disk(&mut self, index: usize) -> Result<()> {
        let lost = self.dir.join("lost");
        self.all[index].process.kill();
        remove_dir(&lost)?;
        std::fs::rename(self.dir.join(format!("server{}", index + 1)), &lost)?;
        remove_dir(&lost)
    }

    /// Waits until the rows of a load are in segments, and compacted.
    pub async fn until_settled(&self) -> Result<()> {
        let started = Instant::now();
        until_idle(&self.ids()).await?;
        while self.gauge("seriatim_node_write_memory_bytes").await? > UNSEALED_BYTES_MAX
            && started.elapsed() < SEAL_TIMEOUT
        {
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        self.until_compacted().await
    }

    /// Waits until the servers are idle, and have nothing left to compact.
    pub async fn until_compacted(&self) -> Result<()> {
        let (mut last_bytes, mut changed) = (0.0_f64, Instant::now());
        loop {
            until_idle(&self.ids()).await?;
            let bytes = self.gauge("seriatim_compaction_backlog_bytes").await?;
            if bytes == 0.0 {
                return Ok(());
            }
            if bytes != last_bytes {
                (last_bytes, changed) = (bytes, Instant::now());
            }
            ensure!(changed.elapsed() < COMPACTION_TIMEOUT, "compaction is stuck with a backlog of {bytes} bytes");
        }
    }

    /// The sum over all servers and labels. It is zero for a release that lacks the gauge.
    pub async fn gauge(&self, name: &str) -> Result<f64> {
        let mut sum = 0.0;
        for server in &self.all {
            sum += Connection::open(server.http_addr).await?.gauge(name).await?;
        }
        Ok(sum)
    }

    /// The size of one replica of a hypertable.
    pub async fn table_bytes(&self, table: &str) -> Result<f64> {
        let size = value(&connect(&self.all[0].url).await?, &format!("SELECT hypertable_size('{table}')")).await?;
        Ok(size.parse::<f64>()? / REPLICAS)
    }

    /// The most memory that any one server has had resident since its start.
    pub fn peak_mib(&self) -> f64 {
        self.ids().into_iter().map(peak_mib).max().unwrap_or(0) as f64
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

/// The members of a cluster remember each other's addresses, so these are stored beside their data.
fn lasting_addr(dir: &Path, number: usize, role: &str) -> Result<SocketAddr> {
    let path = dir.join(format!("server{number}.{role}"));
    if !path.exists() {
        let taken = std::fs::read_dir(dir)?.filter_map(|entry| std::fs::read_to_string(entry.ok()?.path()).ok());
        let (taken, mut addr) = (taken.collect::<Vec<_>>(), free_addr()?.to_string());
        // An interrupted run may have stored addresses on which nobody listens yet.
        while taken.contains(&addr) {
            addr = free_addr()?.to_string();
        }
        std::fs::write(dir.join("address"), addr)?;
        std::fs::rename(dir.join("address"), &path)?;
    }
    Ok(std::fs::read_to_string(&path)?.parse()?)
}

/// The port lies below those that the system gives to connections, so none of them takes it before the server listens.
pub fn free_addr() -> Result<SocketAddr> {
    static NEXT: AtomicU16 = AtomicU16::new(16_000);
    let mut addrs = (0..1000).map(|_| SocketAddr::from(([127, 0, 0, 1], NEXT.fetch_add(1, Ordering::Relaxed))));
    addrs.find(|addr| TcpListener::bind(addr).is_ok()).context("no port is free")
}
