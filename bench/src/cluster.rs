//! Processes of the release binary: a coordinator and its nodes, or all in one. Killed when dropped.

use crate::load::{connect, retry, value};
use crate::process::{Process, scratch_dir};
use anyhow::{Context, Result, bail, ensure};
use std::fmt;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::Client;

/// A server that computes less in a second has finished its seals and indexes.
const IDLE_MS_MAX: f64 = 50.0;
const IDLE_CHECKS_MAX: u32 = 30;

/// What a run is made with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// A coordinator and so many nodes, a process each.
    Processes(u32),
    /// All in one process.
    Embedded,
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mode::Processes(1) => f.write_str("1 coordinator, 1 node"),
            Mode::Processes(nodes) => write!(f, "1 coordinator, {nodes} nodes"),
            Mode::Embedded => f.write_str("one process"),
        }
    }
}

pub struct Cluster {
    binary: PathBuf,
    mode: Mode,
    /// For every process.
    flags: Vec<String>,
    variables: Vec<(&'static str, String)>,
    processes: Vec<(String, Process)>,
    node_addrs: Vec<SocketAddr>,
    sql_addr: SocketAddr,
    http_addr: Option<SocketAddr>,
    /// Where the processes have certificates, by their names.
    certificates: Option<PathBuf>,
    /// It comes last, so that it is removed after the processes have ended.
    pub dir: TempDir,
}

impl Cluster {
    /// Starts an empty cluster in a new directory below `scratch`. Every process gets the flags and the environment variables.
    ///
    /// # Errors
    /// When a process does not get ready; its stderr is shown.
    pub async fn start(
        binary: &Path,
        scratch: &Path,
        mode: Mode,
        tls: bool,
        flags: &[&str],
        variables: Vec<(&'static str, String)>,
    ) -> Result<Cluster> {
        let dir = scratch_dir(scratch)?;
        let mut cluster = Cluster {
            binary: binary.to_owned(),
            mode,
            flags: flags.iter().map(|flag| flag.to_string()).collect(),
            variables,
            processes: Vec::new(),
            node_addrs: Vec::new(),
            sql_addr: ([127, 0, 0, 1], 0).into(),
            http_addr: None,
            certificates: tls.then(|| dir.path().join("certificates")),
            dir,
        };
        if let Some(dir) = &cluster.certificates {
            let mut command = Command::new(binary);
            command.args(["cert", "create", "--coordinator", "coordinator,127.0.0.1", "--dir"]).arg(dir);
            let Mode::Processes(nodes) = mode else { bail!("TLS is measured with one coordinator and its nodes") };
            (1..=nodes).for_each(|number| {
                command.args(["--node", &format!("dn{number},127.0.0.1")]);
            });
            ensure!(command.stdout(Stdio::null()).status()?.success(), "there are no certificates");
        }
        cluster.spawn_all()?;
        let client = retry(Duration::from_secs(30), 20, async || connect(&cluster.url()).await).await?;
        for (number, addr) in (1..).zip(&cluster.node_addrs) {
            let add = format!("SELECT add_data_node('dn{number}', host => '{}', port => {})", addr.ip(), addr.port());
            client.simple_query(&add).await.context("add_data_node")?;
        }
        Ok(cluster)
    }

    /// Kills every process without warning and starts them again where they were; returns the bytes their logs had, and
    /// how long it took from the start to the answer to `query`, in seconds.
    ///
    /// # Errors
    /// When a process does not come back, or the query fails.
    pub async fn crash(&mut self, query: &str) -> Result<(u64, f64)> {
        self.processes.clear();
        let log_bytes = bytes_under(self.dir.path(), "log")?;
        let started = Instant::now();
        self.spawn_all()?;
        // Nodes that are still replaying are not available.
        let ask = async || anyhow::Ok(connect(&self.url()).await?.simple_query(query).await?);
        retry(Duration::from_secs(120), 20, ask).await?;
        Ok((log_bytes, started.elapsed().as_secs_f64()))
    }

    /// Names and process ids.
    pub fn processes(&self) -> impl Iterator<Item = (&str, u32)> {
        self.processes.iter().map(|(name, process)| (name.as_str(), process.0.id()))
    }

    pub fn ids(&self) -> Vec<u32> {
        self.processes().map(|(_, id)| id).collect()
    }

    /// What all processes have computed so far.
    ///
    /// # Errors
    /// When a process has ended.
    pub fn processor_time(&self) -> Result<Duration> {
        self.processes().map(|(_, id)| processor_time(id)).sum()
    }

    /// The most memory each process has had resident so far, in MiB.
    pub fn peak_mib(&self) -> Vec<(String, u64)> {
        self.processes().map(|(name, id)| (name.to_owned(), peak_mib(id))).collect()
    }

    /// Data nodes keep the addresses of an earlier start.
    fn spawn_all(&mut self) -> Result<()> {
        let Mode::Processes(nodes) = self.mode else {
            self.sql_addr = self.spawn("embedded", "embedded", &["--trust", "--sql-addr", "127.0.0.1:0"])?;
            return Ok(());
        };
        self.node_addrs.resize(nodes as usize, ([127, 0, 0, 1], 0).into());
        (0..nodes as usize).try_for_each(|node| self.start_node_again(node))?;
        let arguments = ["--trust", "--sql-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"];
        self.sql_addr = self.spawn("coordinator", "coordinator", &arguments)?;
        Ok(())
    }

    /// # Errors
    /// When none of this name runs.
    pub fn kill_process(&mut self, name: &str) -> Result<()> {
        let place = self.processes.iter().position(|(process, _)| *process == name).context("not running")?;
        self.processes.remove(place);
        Ok(())
    }

    /// A data node, on its directory and its address.
    ///
    /// # Errors
    /// When it does not get ready.
    pub fn start_node_again(&mut self, node: usize) -> Result<()> {
        let (name, addr) = (format!("dn{}", node + 1), self.node_addrs[node].to_string());
        self.node_addrs[node] = self.spawn("node", &name, &["--node-addr", &addr, "--flight-addr", "127.0.0.1:0"])?;
        Ok(())
    }

    /// Runs a command of the binary that is a client of this cluster.
    ///
    /// # Errors
    /// When it fails; its stderr is shown.
    pub fn time_command(&self, words: &[&str], path: &Path) -> Result<Duration> {
        let (mut command, started) = (Command::new(&self.binary), Instant::now());
        command.args(words).arg(path).args(["--sql-addr", &self.sql_addr().to_string()]).stdout(Stdio::null());
        ensure!(command.status()?.success(), "{} failed", words[0]);
        Ok(started.elapsed())
    }

    pub fn sql_addr(&self) -> SocketAddr {
        self.sql_addr
    }

    pub fn http_addr(&self) -> SocketAddr {
        self.http_addr.expect("a coordinator was started")
    }

    pub fn url(&self) -> String {
        format!("host={} port={} user=postgres dbname=postgres", self.sql_addr.ip(), self.sql_addr.port())
    }

    /// Returns the address the process prints when it is ready.
    fn spawn(&mut self, role: &str, name: &str, arguments: &[&str]) -> Result<SocketAddr> {
        let mut command = Command::new(&self.binary);
        command.arg(role).arg("--data-dir").arg(self.dir.path().join(name)).args(arguments);
        command.args(&self.flags).envs(self.variables.iter().cloned());
        if let Some(certificates) = &self.certificates {
            command.arg("--tls").arg(certificates.join(name).with_extension("pem"));
        }
        let mut process = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()))?;
        let stdout = process.0.stdout.take().expect("stdout is piped");
        self.processes.push((name.to_owned(), process));
        let mut lines = BufReader::new(stdout).lines();
        let ready =
            lines.by_ref().map_while(|line| line.ok()).find_map(|line| match line.split_once(" listening on ")? {
                ("http", _) if role == "node" => None,
                ("http", address) => {
                    self.http_addr = address.trim().parse().ok();
                    None
                }
                (_, address) => address.trim().parse().ok(),
            });
        let Some(address) = ready else { bail!("{role} ended before it was ready") };
        // A full pipe would stop the process.
        std::thread::spawn(move || lines.for_each(drop));
        Ok(address)
    }
}

/// The position of the leader's HTTP address.
pub async fn leader_among(http_addrs: Vec<SocketAddr>) -> Result<usize> {
    for (index, addr) in http_addrs.into_iter().enumerate() {
        let (mut socket, mut status) = (TcpStream::connect(addr).await?, [0; 12]);
        socket.write_all(b"GET /leader HTTP/1.0\r\n\r\n").await?;
        socket.read_exact(&mut status).await?;
        if status.ends_with(b"200") {
            return Ok(index);
        }
    }
    bail!("no server leads")
}

/// The user and system time of a process so far.
#[cfg(target_os = "linux")]
pub fn processor_time(id: u32) -> Result<Duration> {
    Ok(nix::time::clock_getcpuclockid(nix::unistd::Pid::from_raw(id.try_into()?))?.now()?.into())
}

#[cfg(not(target_os = "linux"))]
pub fn processor_time(_id: u32) -> Result<Duration> {
    bail!("this benchmark measures the processor time of other processes, which needs Linux")
}

/// The processor time of several processes so far.
pub fn used_ms(ids: &[u32]) -> Result<f64> {
    ids.iter().map(|id| Ok(processor_time(*id)?.as_secs_f64() * 1e3)).sum()
}

/// Waits for a second in which the processes compute next to nothing, but for half a minute at most.
pub async fn until_idle(ids: &[u32]) -> Result<()> {
    for _ in 0..IDLE_CHECKS_MAX {
        let before = used_ms(ids)?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        if used_ms(ids)? - before < IDLE_MS_MAX * ids.len() as f64 {
            break;
        }
    }
    Ok(())
}

/// The process of PostgreSQL that serves a client.
pub async fn backend_id(client: &Client) -> Result<u32> {
    local_backend(value(client, "SELECT pg_backend_pid()").await?.parse()?)
}

/// Returns the id, if it is that of a process of PostgreSQL here.
pub fn local_backend(id: u32) -> Result<u32> {
    let program = std::fs::read_to_string(format!("/proc/{id}/comm")).unwrap_or_default();
    ensure!(program.starts_with("post"), "PostgreSQL must run on this machine, and not in a container of its own");
    Ok(id)
}

/// What a process has read from files so far, whether or not the system had it cached.
pub fn read_bytes(id: u32) -> Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{id}/io"))?;
    Ok(counters.lines().find_map(|line| line.strip_prefix("rchar: ")).context("reads are not counted")?.parse()?)
}

/// The most memory that a process has had resident so far.
pub fn peak_mib(id: u32) -> u64 {
    status_mib(id, "VmHWM:")
}

/// The sum of the peaks of processes that run one program. They share its pages, so only the largest mapping of them counts.
pub fn joint_peak_mib(ids: &[u32]) -> u64 {
    let mapped = ids.iter().map(|id| status_mib(*id, "RssFile:")).collect::<Vec<_>>();
    let own = ids.iter().zip(&mapped).map(|(id, mapped)| peak_mib(*id).saturating_sub(*mapped)).sum::<u64>();
    own + mapped.into_iter().max().unwrap_or(0)
}

fn status_mib(id: u32, label: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with(label));
    let kib = line.and_then(|line| line.split_whitespace().nth(1)).and_then(|kib| kib.parse::<u64>().ok());
    kib.unwrap_or(0) >> 10
}

/// Of the files in all folders of this name.
fn bytes_under(dir: &Path, folder: &str) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }
        if entry.file_name() == folder {
            for file in std::fs::read_dir(entry.path())? {
                bytes += file?.metadata()?.len();
            }
        } else {
            bytes += bytes_under(&entry.path(), folder)?;
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_says_how_many_processes_there_are() {
        assert_eq!(Mode::Processes(2).to_string(), "1 coordinator, 2 nodes");
        assert_eq!(Mode::Processes(1).to_string(), "1 coordinator, 1 node");
        assert_eq!(Mode::Embedded.to_string(), "one process");
    }
}
