//! Seriatim as its users run it: processes on scratch directories, on loopback. Dropping
//! a cluster kills its processes and removes its files.
//!
//! Invariants
//! - Only processes started here are ever signalled, by their own id.
//! - Nothing waits for time to pass: a process is ready when it has printed its address.

mod failpoints;
mod files;
mod host;
mod machines;
mod polling;
mod process;
mod programs;
mod raw;
mod server;
mod session;
mod usage;

pub use files::{files_below, files_with, files_with_extension, flip_a_bit};
pub use host::{Host, Network};
pub use machines::Machines;
pub use polling::{Polling, until_true};
pub use process::Process;
pub use programs::{Running, outcome_of, python, result_of, run_with_input, stdout_of};
pub use raw::{Message, RawClient};
pub use server::{Server, postgres, postgres_server, scratch_database};
pub use session::{Session, connect, error_of};

use proto::test_mode;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio_postgres::config::TargetSessionAttrs;

/// How a cluster is spread over processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Coordinator, `dn1` and `dn2` in one process.
    Embedded,
    /// Three processes, the nodes added over SQL.
    Processes,
    /// As `Processes`, but with three coordinators that keep one log.
    Group,
}

/// Which process a fault meets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Member {
    /// With `Shape::Embedded` the whole cluster; 0 is the only one, unless there is a group.
    Coordinator(usize),
    /// 0 is `dn1`.
    Node(usize),
}

const NODES_COUNT: usize = 2;
/// Only binaries with debug assertions read it.
const FAILPOINT: &str = "SERIATIM_FAILPOINT";
/// If a cluster's directory has this folder, it is the tier.
pub const BUCKET: &str = "tier-bucket";
const COORDINATORS_COUNT: usize = 3;
/// Of one coordinator among several, which may have stopped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Recovery ends within seconds; a debug build on a busy machine is given a minute.
const RECOVERY_SECONDS: u64 = 60;
/// In the words of a process that cannot listen.
const PORT_TAKEN: &str = "Address already in use";

pub struct Cluster {
    shape: Shape,
    /// What the coordinators were started with besides.
    options: Vec<String>,
    /// Of the superuser, when there is `--trust` no more.
    password: Option<&'static str>,
    coordinators: Vec<Option<Process>>,
    nodes: Vec<Option<Process>>,
    sql_addrs: Vec<SocketAddr>,
    /// Where the coordinators of a group reach each other.
    peers: Vec<SocketAddr>,
    node_addrs: Vec<SocketAddr>,
    // Last, so that files go after the processes.
    dir: TempDir,
}

impl Cluster {
    /// A new, empty cluster with both nodes attached, whose superuser needs no password.
    pub async fn start(shape: Shape) -> Cluster {
        Cluster::start_with(shape, &[]).await
    }

    /// With flags for the coordinator, which with `Shape::Embedded` is the whole cluster.
    pub async fn start_with(shape: Shape, options: &[&str]) -> Cluster {
        Cluster::start_in(scratch_dir(), shape, options).await
    }

    /// All its processes have one folder as their bucket.
    pub async fn start_with_bucket(shape: Shape, options: &[&str]) -> Cluster {
        let dir = scratch_dir();
        std::fs::create_dir(dir.path().join(BUCKET)).unwrap();
        Cluster::start_in(dir, shape, options).await
    }

    /// In a directory that may have disks of its own; see `member_dir`.
    pub async fn start_in(dir: TempDir, shape: Shape, options: &[&str]) -> Cluster {
        let cluster = Cluster::launch(dir, shape, options);
        let session = cluster.connect().await;
        for (index, addr) in cluster.node_addrs.iter().enumerate() {
            let name = node_name(index);
            session
                .run(&format!("SELECT add_data_node('{name}', host => '{}', port => {})", addr.ip(), addr.port()))
                .await;
        }
        cluster
    }

    /// As `start`, but no node is attached yet: the tutorial does that. With `Shape::Embedded` its own two nodes, which
    /// have no address, are left out, and two node processes stand beside it.
    pub async fn start_bare(shape: Shape) -> Cluster {
        let mut cluster =
            Cluster::launch(scratch_dir(), shape, if shape == Shape::Embedded { &["--no-attach"] } else { &[] });
        if shape == Shape::Embedded {
            cluster.nodes = (0..NODES_COUNT)
                .map(|index| Some(started(start_node(cluster.dir.path(), index, None, None))))
                .collect();
            cluster.node_addrs = cluster.nodes.iter().flatten().map(Process::address).collect();
        }
        cluster
    }

    /// Starts one more node and adds it.
    pub async fn add_node(&mut self) {
        let index = self.nodes.len();
        let node = started(start_node(self.dir.path(), index, None, None));
        let (name, port) = (node_name(index), node.address().port());
        self.node_addrs.push(node.address());
        self.nodes.push(Some(node));
        self.connect().await.run(&format!("SELECT add_data_node('{name}', host => '127.0.0.1', port => {port})")).await;
    }

    /// Where the nodes of `start_bare` listen.
    pub fn bare_nodes(&self) -> &[SocketAddr] {
        &self.node_addrs
    }

    fn launch(dir: TempDir, shape: Shape, options: &[&str]) -> Cluster {
        let nodes = match shape {
            Shape::Embedded => Vec::new(),
            Shape::Processes | Shape::Group => {
                (0..NODES_COUNT).map(|i| started(start_node(dir.path(), i, None, None))).collect()
            }
        };
        Cluster::launch_with(shape, dir, nodes, &[&["--trust"], options].concat(), None)
    }

    /// On directories that may be there already, and whose catalog then says where the nodes listen; the superuser has this
    /// password. Waits for a port that somebody else has: another run of the same test.
    pub async fn adopt(shape: Shape, dir: TempDir, ports: &[u16], options: &[&str], password: &'static str) -> Cluster {
        let mut nodes = Vec::new();
        for (index, port) in ports.iter().enumerate() {
            let addr = SocketAddr::from(([127, 0, 0, 1], *port));
            nodes.push(start_when_port_is_free(|| start_node(dir.path(), index, Some(addr), None)).await);
        }
        Cluster::launch_with(shape, dir, nodes, options, Some(password))
    }

    fn launch_with(
        shape: Shape,
        dir: TempDir,
        nodes: Vec<Process>,
        options: &[&str],
        password: Option<&'static str>,
    ) -> Cluster {
        let node_addrs = nodes.iter().map(Process::address).collect();
        let nodes = nodes.into_iter().map(Some).collect();
        let options = options.iter().map(|option| (*option).to_owned()).collect::<Vec<_>>();
        let peers = if shape == Shape::Group { free_addrs(COORDINATORS_COUNT) } else { Vec::new() };
        let start = |index| started(start_coordinator(dir.path(), shape, index, &peers, &options, None, None));
        let coordinators = (0..peers.len().max(1)).map(start).collect::<Vec<_>>();
        let sql_addrs = coordinators.iter().map(Process::address).collect();
        let coordinators = coordinators.into_iter().map(Some).collect();
        Cluster { shape, options, password, coordinators, nodes, sql_addrs, peers, node_addrs, dir }
    }

    pub fn sql_addr(&self) -> SocketAddr {
        self.sql_addrs[0]
    }

    pub fn data_dir(&self, member: Member) -> PathBuf {
        member_dir(self.dir.path(), member)
    }

    /// As the superuser, in the database `postgres`, with the session's zone set to UTC.
    pub async fn connect(&self) -> Session {
        let session = match self.shape {
            Shape::Embedded | Shape::Processes => connect(&self.config("postgres")).await,
            Shape::Group => Ok(self.led().await),
        };
        let session = session.expect("a running cluster accepts connections");
        session.run("SET TIME ZONE 'UTC'").await;
        session
    }

    pub fn config(&self, database: &str) -> tokio_postgres::Config {
        let mut config = tokio_postgres::Config::new();
        config.user("postgres").dbname(database).password(self.password.unwrap_or_default());
        for addr in &self.sql_addrs {
            config.host(addr.ip().to_string()).port(addr.port());
        }
        if self.shape == Shape::Group {
            config.target_session_attrs(TargetSessionAttrs::ReadWrite).connect_timeout(CONNECT_TIMEOUT);
        }
        config
    }

    /// SIGKILL: the process gets no chance to write anything more.
    pub fn kill(&mut self, member: Member) {
        self.slot(member).take().expect("only a running member is killed").kill();
    }

    /// SIGTERM; panics unless the process ends with exit code 0.
    pub fn terminate(&mut self, member: Member) {
        self.slot(member).take().expect("only a running member is terminated").terminate();
    }

    /// Starts a member again on its directory and its address.
    pub fn restart(&mut self, member: Member) {
        self.try_restart(member).unwrap_or_else(|why| panic!("{why}"));
    }

    pub fn kill_and_restart(&mut self, member: Member) {
        self.kill(member);
        self.restart(member);
    }

    /// # Errors
    /// What the process said when it ended instead of getting ready.
    pub fn try_restart(&mut self, member: Member) -> Result<(), String> {
        let process = self.start_again(member, None)?;
        *self.slot(member) = Some(process);
        Ok(())
    }

    fn start_again(&mut self, member: Member, failpoint: Option<&str>) -> Result<Process, String> {
        assert!(self.slot(member).is_none(), "only a member that was stopped is started again");
        match member {
            Member::Coordinator(index) => {
                let addr = Some(self.sql_addrs[index]);
                let (shape, peers, options) = (self.shape, &self.peers, &self.options);
                start_coordinator(self.dir.path(), shape, index, peers, options, addr, failpoint)
            }
            Member::Node(index) => start_node(self.dir.path(), index, Some(self.node_addrs[index]), failpoint),
        }
    }

    /// A session with any coordinator, as soon as the group has a leader; panics when that takes longer than it may.
    pub async fn led(&self) -> Session {
        let mut polling = Polling::for_seconds(RECOVERY_SECONDS);
        let mut last = String::new();
        loop {
            // One after the other: who has stopped takes the connection and never speaks, and a client that tries them by
            // itself waits there.
            for coordinator in 0..self.sql_addrs.len() {
                match tokio::time::timeout(CONNECT_TIMEOUT, connect(&self.config_of(coordinator))).await {
                    Ok(Ok(session)) => return session,
                    Ok(Err(e)) => last = format!("{e:?}"),
                    Err(_) => last = format!("coordinator {} is silent", coordinator + 1),
                }
            }
            polling.pause(|| format!("nobody leads: {last}")).await;
        }
    }

    /// The coordinator that leads.
    pub async fn leader(&self) -> usize {
        self.led().await.number("SELECT (seriatim_status()::jsonb ->> 'leader')::bigint").await as usize - 1
    }

    /// A connection string for one coordinator alone.
    pub fn config_of(&self, coordinator: usize) -> tokio_postgres::Config {
        let mut config = tokio_postgres::Config::new();
        let addr = self.sql_addrs[coordinator];
        config.host(addr.ip().to_string()).port(addr.port()).user("postgres").dbname("postgres");
        config.password(self.password.unwrap_or_default());
        config
    }

    /// Stops the process in the middle of whatever it does, or lets it go on.
    pub fn pause(&mut self, member: Member, paused: bool) {
        let process = self.slot(member).as_ref().expect("only a running member is paused");
        if paused { process.pause() } else { process.resume() }
    }

    /// A connection string for each coordinator.
    pub fn configs(&self) -> Vec<tokio_postgres::Config> {
        (0..self.sql_addrs.len()).map(|coordinator| self.config_of(coordinator)).collect()
    }

    /// What the process said on stderr.
    pub fn log(&mut self, member: Member) -> String {
        self.slot(member).as_ref().expect("a running member").log_tail()
    }

    /// A session on a cluster that has just been started again and may still be settling what it left in doubt. Asks
    /// until every node answers; panics when that takes longer than recovery may.
    pub async fn connect_after_recovery(&self) -> Session {
        let mut polling = Polling::for_seconds(RECOVERY_SECONDS);
        loop {
            match self.ask_all_nodes().await {
                Ok(session) => return session,
                Err(e) => polling.pause(|| format!("not settled: {e:?}")).await,
            }
        }
    }

    async fn ask_all_nodes(&self) -> Result<Session, tokio_postgres::Error> {
        let session = connect(&self.config("postgres")).await?;
        session.try_rows("SET TIME ZONE 'UTC'").await?;
        let tables = session.try_rows("SELECT hypertable_name FROM timescaledb_information.hypertables").await?;
        for table in tables.concat().into_iter().flatten() {
            session.try_rows(&format!("SELECT count(*) FROM {table}")).await?;
        }
        Ok(session)
    }

    pub fn members(&self) -> Vec<Member> {
        let coordinators = (0..self.coordinators.len()).map(Member::Coordinator);
        coordinators.chain((0..self.nodes.len()).map(Member::Node)).collect()
    }

    pub fn is_group(&self) -> bool {
        self.shape == Shape::Group
    }

    fn slot(&mut self, member: Member) -> &mut Option<Process> {
        match member {
            Member::Coordinator(index) => &mut self.coordinators[index],
            Member::Node(index) => &mut self.nodes[index],
        }
    }
}

/// Where a cluster's directories are; removed with it.
pub fn scratch_dir() -> TempDir {
    tempfile::Builder::new().prefix("seriatim-it-").tempdir().unwrap()
}

/// Where a member of a cluster in this directory has its data.
pub fn member_dir(dir: &Path, member: Member) -> PathBuf {
    match member {
        Member::Coordinator(index) => coordinator_dir(dir, index),
        Member::Node(index) => node_dir(dir, index),
    }
}

pub fn node_name(index: usize) -> String {
    format!("dn{}", index + 1)
}

pub fn binary_path() -> String {
    std::env::var("SERIATIM_BINARY").unwrap_or_else(|_| env!("CARGO_BIN_EXE_seriatim").to_owned())
}

pub fn binary() -> Command {
    command_of(&binary_path())
}

/// A binary of ours under test, with nothing of the developer's environment that it would read.
pub fn command_of(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_remove("SERIATIM_SUPERUSER_PASSWORD").env_remove(FAILPOINT);
    command.env(test_mode::VARIABLE, test_mode::thresholds());
    command
}

fn started(process: Result<Process, String>) -> Process {
    process.unwrap_or_else(|why| panic!("{why}"))
}

pub async fn start_when_port_is_free(start: impl Fn() -> Result<Process, String>) -> Process {
    let mut polling = Polling::for_seconds(RECOVERY_SECONDS);
    loop {
        match start() {
            Err(why) if why.contains(PORT_TAKEN) => polling.pause(|| why).await,
            process => return started(process),
        }
    }
}

fn start_coordinator(
    dir: &Path,
    shape: Shape,
    index: usize,
    peers: &[SocketAddr],
    options: &[String],
    addr: Option<SocketAddr>,
    failpoint: Option<&str>,
) -> Result<Process, String> {
    let mut command = binary();
    command.envs(failpoint.map(|failpoint| (FAILPOINT, failpoint)));
    command.arg(match shape {
        Shape::Embedded => "embedded",
        Shape::Processes | Shape::Group => "coordinator",
    });
    command.arg("--data-dir").arg(coordinator_dir(dir, index)).args(options).args(tier_flag(dir));
    if !peers.is_empty() {
        let all = peers.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",");
        command.args(["--peers", &all, "--member", &(index + 1).to_string()]);
    }
    command.args(["--sql-addr", &addr_or_any(addr)]);
    Process::try_start(command, "sql listening on ", &coordinator_dir(dir, index).with_extension("log"))
}

fn start_node(dir: &Path, index: usize, addr: Option<SocketAddr>, failpoint: Option<&str>) -> Result<Process, String> {
    let mut command = binary();
    command.envs(failpoint.map(|failpoint| (FAILPOINT, failpoint)));
    command.arg("node").arg("--data-dir").arg(node_dir(dir, index)).args(tier_flag(dir));
    command.args(["--node-addr", &addr_or_any(addr), "--flight-addr", "127.0.0.1:0"]);
    Process::try_start(command, "node listening on ", &dir.join(format!("{}.log", node_name(index))))
}

fn tier_flag(dir: &Path) -> Option<String> {
    dir.join(BUCKET).exists().then(|| format!("--tier-to=file://{}", dir.join(BUCKET).display()))
}

/// One that is still free when the process is started again.
fn addr_or_any(addr: Option<SocketAddr>) -> String {
    addr.unwrap_or_else(|| free_addrs(1)[0]).to_string()
}

fn coordinator_dir(dir: &Path, index: usize) -> PathBuf {
    dir.join(format!("coordinator{}", index + 1))
}

/// Free at the moment: others are told of them before anybody listens there. They lie below the ports that the system gives
/// to connections, one of which would be taken in the meantime now and then.
pub fn free_addrs(count: usize) -> Vec<SocketAddr> {
    const PORTS: std::ops::Range<u32> = 20_000..32_000;
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let port = |_| {
        let offset = std::process::id().wrapping_mul(97).wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
        SocketAddr::from(([127, 0, 0, 1], (PORTS.start + offset % (PORTS.end - PORTS.start)) as u16))
    };
    let is_free = |addr: &SocketAddr| std::net::TcpListener::bind(addr).is_ok();
    (0..PORTS.end - PORTS.start).map(port).filter(is_free).take(count).collect()
}

fn node_dir(dir: &Path, index: usize) -> PathBuf {
    dir.join(node_name(index))
}

/// The value of a variable without which a test cannot run. Such a test is ignored unless it is asked for.
pub fn required(variable: &str) -> String {
    std::env::var(variable).unwrap_or_else(|_| panic!("this test needs {variable}"))
}

/// Uses the shell's own `kill`, because a small system lacks the program. Returns whether there is such a process.
pub fn send_signal(signal: &str, process: u32) -> bool {
    Command::new("sh").args(["-c", &format!("kill {signal} {process}")]).status().unwrap().success()
}
