//! Three processes of `seriatim server`: each on a host of its own with the usual ports where a test may make hosts, else on
//! loopback. Two more machines can join them, or three on loopback.

use super::{
    Host, Network, Polling, Process, RECOVERY_SECONDS, Session, binary_path, command_of, connect, free_addrs,
    scratch_dir, started,
};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use tempfile::TempDir;
use tokio_postgres::Config;

/// The first machines, which are named in `--peers`.
const FOUNDERS: usize = 3;
const COUNT: usize = 6;
/// A `Network` has no more addresses.
const HOSTS_COUNT: u32 = 5;

pub struct Machines {
    processes: [Option<Process>; COUNT],
    network: Option<Network>,
    /// Of each: where it serves SQL, its peers, its node and HTTP.
    addrs: Vec<Vec<SocketAddr>>,
    flags: Vec<String>,
    /// The program that the next server is started from.
    pub program: String,
    /// A library that the servers are started with.
    pub preload: Option<PathBuf>,
    /// Further variables of their environment.
    pub variables: Vec<(&'static str, String)>,
    pub dir: TempDir,
}

impl Machines {
    pub const PASSWORD: &str = "secret";
    pub const THREE_UP: &str = "SELECT ping_data_node('dn1') AND ping_data_node('dn2') AND ping_data_node('dn3')";

    /// Not started yet. `{}` in a flag stands for the member's number.
    pub fn on_loopback(flags: &[&str]) -> Machines {
        let (addrs, flags) =
            ((0..COUNT).map(|_| free_addrs(4)).collect(), flags.iter().map(ToString::to_string).collect());
        Machines {
            processes: Default::default(),
            network: None,
            addrs,
            flags,
            program: binary_path(),
            preload: None,
            variables: Vec::new(),
            dir: scratch_dir(),
        }
    }

    /// Three servers on loopback that have formed a cluster, and their machines with the leader's first.
    pub async fn three(flags: &[&str]) -> (Machines, [usize; FOUNDERS]) {
        Machines::three_with(flags, &[]).await
    }

    /// As `three`. Only the first machine gets the `environment`.
    pub async fn three_with(flags: &[&str], environment: &[(&str, &str)]) -> (Machines, [usize; FOUNDERS]) {
        // A busy machine must not cause an election.
        let mut machines = Machines::on_loopback(&[&["--election-timeout", "1500ms"][..], flags].concat());
        machines.start_with(0, environment);
        (1..FOUNDERS).for_each(|machine| machines.start(machine));
        for machine in 0..FOUNDERS {
            machines.until(machine, Machines::THREE_UP).await;
        }
        let leader = (0..FOUNDERS).find(|machine| machines.leads(*machine)).unwrap();
        (machines, [0, 1, 2].map(|next| (leader + next) % FOUNDERS))
    }

    pub fn on_hosts(flags: &[&str]) -> Machines {
        let mut machines = Machines::on_loopback(flags);
        let network = Network::start(HOSTS_COUNT).expect("network namespaces need root and iproute2");
        let addrs = |host: &Host| (5433..5437).map(|port| SocketAddr::new(host.there.parse().unwrap(), port)).collect();
        machines.addrs = network.hosts.iter().map(addrs).collect();
        machines.network = Some(network);
        machines
    }

    /// `None` on loopback.
    pub fn host(&self, machine: usize) -> Option<&Host> {
        self.network.as_ref().map(|network| &network.hosts[machine])
    }

    pub fn data_dir(&self, machine: usize) -> PathBuf {
        self.dir.path().join(format!("server{}", machine + 1))
    }

    pub fn sql_addr(&self, machine: usize) -> SocketAddr {
        self.addrs[machine][0]
    }

    pub fn http_addr(&self, machine: usize) -> SocketAddr {
        self.addrs[machine][3]
    }

    /// The value of `--peers`.
    pub fn peers(&self) -> String {
        (0..FOUNDERS).map(|machine| self.peer(machine)).collect::<Vec<_>>().join(",")
    }

    /// For its next start, on loopback.
    pub fn change_addresses(&mut self, machine: usize) {
        self.addrs[machine] = free_addrs(4);
    }

    pub fn peer(&self, machine: usize) -> String {
        let addr = self.addrs[machine][1];
        if self.network.is_some() { addr.ip().to_string() } else { addr.to_string() }
    }

    pub fn log(&self, machine: usize) -> String {
        std::fs::read_to_string(self.data_dir(machine).with_extension("log")).unwrap()
    }

    pub fn start(&mut self, machine: usize) {
        self.start_with(machine, &[]);
    }

    /// Starts the first three, and returns a session at the first once it reaches their data nodes.
    pub async fn start_founders(&mut self) -> Session {
        (0..FOUNDERS).for_each(|machine| self.start(machine));
        self.until(0, Machines::THREE_UP).await
    }

    pub fn start_with(&mut self, machine: usize, environment: &[(&str, &str)]) {
        let place = if machine < FOUNDERS {
            format!("server --member {} --peers {}", machine + 1, self.peers())
        } else {
            format!("server --join {} --advertise {}", self.peers(), self.peer(machine))
        };
        self.processes[machine] = Some(started(self.try_start(machine, &place, environment)));
    }

    /// `place` is the command with the flags that say where it belongs.
    pub fn start_as(&mut self, machine: usize, place: &str) {
        self.processes[machine] = Some(started(self.try_start(machine, place, &[])));
    }

    pub fn try_start(&self, machine: usize, place: &str, environment: &[(&str, &str)]) -> Result<Process, String> {
        let (member, own) = ((machine + 1).to_string(), |at: usize| self.addrs[machine][at].to_string());
        let host = self.host(machine);
        let mut command = host.map_or_else(|| command_of(&self.program), |host| host.command(&self.program));
        command.envs(self.preload.iter().map(|library| ("LD_PRELOAD", library)));
        command.current_dir(self.dir.path()).env("SERIATIM_SUPERUSER_PASSWORD", Machines::PASSWORD);
        command.envs(self.variables.iter().cloned()).envs(environment.iter().copied());
        command.args(place.split_whitespace());
        command.args(["--sql-addr", &own(0), "--http-addr", &own(3), "--data-dir"]).arg(self.data_dir(machine));
        command.args(self.flags.iter().map(|flag| flag.replace("{}", &member)));
        if host.is_none() && place.starts_with("server") {
            // A former `embedded` also takes the next port, which may be in use.
            let node = if place.contains("--peers") || machine > 0 { own(2) } else { "127.0.0.1:0".to_owned() };
            command.args(["--node-addr", &node]);
        }
        Process::try_start(command, "sql listening on ", &self.data_dir(machine).with_extension("log"))
    }

    pub fn process(&self, machine: usize) -> &Process {
        self.processes[machine].as_ref().expect("it runs")
    }

    /// To kill or to terminate it.
    pub fn take(&mut self, machine: usize) -> Process {
        self.processes[machine].take().expect("it runs")
    }

    pub fn config(&self, machine: usize) -> Config {
        let (mut config, addr) = (Config::new(), self.sql_addr(machine));
        config.host(addr.ip().to_string()).port(addr.port()).user("postgres").password(Machines::PASSWORD);
        config
    }

    pub fn leads(&self, machine: usize) -> bool {
        let (mut socket, mut status) = (TcpStream::connect(self.addrs[machine][3]).unwrap(), [0; 12]);
        socket.write_all(b"GET /leader HTTP/1.0\r\n\r\n").unwrap();
        socket.read_exact(&mut status).unwrap();
        status.ends_with(b"200")
    }

    /// The whole answer, with its headers.
    pub fn http_get(&self, machine: usize, path: &str) -> String {
        let mut socket = TcpStream::connect(self.http_addr(machine)).unwrap();
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        std::io::read_to_string(socket).unwrap()
    }

    /// The name is given without the prefix `seriatim_`.
    pub fn metric(&self, machine: usize, name: &str) -> u64 {
        let (text, name) = (self.http_get(machine, "/metrics"), format!("seriatim_{name} "));
        text.lines().find_map(|line| line.strip_prefix(&name)).expect(&name).parse().unwrap()
    }

    /// Asks until the body of the answer begins so.
    pub async fn until_http(&self, machine: usize, path: &str, beginning: &str) {
        let mut polling = Polling::for_seconds(RECOVERY_SECONDS);
        loop {
            let answer = self.http_get(machine, path);
            if answer.contains(&format!("\r\n\r\n{beginning}")) {
                return;
            }
            polling.pause(|| format!("{path}: {answer}")).await;
        }
    }

    /// A session at this machine in which the statements have just ended well, and the last has given `t`. Asks until then,
    /// whoever leads.
    pub async fn until(&self, machine: usize, statements: &str) -> Session {
        let mut polling = Polling::for_seconds(RECOVERY_SECONDS);
        let mut session = None;
        loop {
            let asked = async {
                let session =
                    if let Some(session) = session.take() { session } else { connect(&self.config(machine)).await? };
                session.try_rows(statements).await.map(|rows| (session, rows))
            };
            let last = match asked.await {
                Ok((session, rows)) if rows.last() == Some(&vec![Some("t".to_owned())]) => return session,
                Ok((kept, rows)) => {
                    session = Some(kept);
                    format!("{rows:?}")
                }
                Err(error) => format!("{error:?}"),
            };
            polling.pause(|| format!("{statements}: {last}")).await;
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.processes.iter().flatten().for_each(|process| println!("{}\n", process.log_tail()));
        }
    }
}
