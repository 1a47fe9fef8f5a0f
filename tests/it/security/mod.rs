//! Three processes with `--tls`: members know each other by certificates that `seriatim cert` made, and clients encrypt.

mod access;
mod clients;
mod definers;
mod files;
mod foreign_objects;
mod front_ends;
mod members;
mod passwords;
mod public;
mod strangers;

use crate::cluster::{Process, binary, scratch_dir, until_true};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Output;
use tempfile::TempDir;

pub const PASSWORD: &str = "pa55word-marked-7f3a";

/// Runs the binary to its end.
pub fn run(arguments: &[&str]) -> Output {
    let mut command = binary();
    command.env("PGPASSWORD", PASSWORD).args(arguments).output().unwrap()
}

/// What it printed; panics when it failed.
pub fn ran(arguments: &[&str]) -> String {
    let output = run(arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A coordinator and two nodes that are started one by one.
pub struct Secured {
    pub processes: Vec<Process>,
    pub dir: TempDir,
}

impl Secured {
    /// With a CA, and a file for each process.
    pub fn new() -> Secured {
        let secured = Secured { processes: Vec::new(), dir: scratch_dir() };
        let certs = secured.path("certs");
        let local = |name: &str| format!("{name},localhost,127.0.0.1");
        ran(&[
            "cert",
            "create",
            "--dir",
            &certs,
            "--coordinator",
            &local("c"),
            "--node",
            &local("n1"),
            "--node",
            &local("n2"),
        ]);
        secured
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    /// # Errors
    /// What the process said when it ended instead of getting ready.
    pub fn start(&mut self, what: &str, name: &str, flags: &[&str]) -> Result<SocketAddr, String> {
        let mut command = binary();
        let (address, ready) = match what {
            "node" => ("--node-addr", "node listening on "),
            _ => ("--sql-addr", "sql listening on "),
        };
        command.args([what, "--data-dir", &self.path(name)]).args(flags);
        if !flags.contains(&address) {
            command.args([address, "127.0.0.1:0"]);
        }
        command.env("SERIATIM_SUPERUSER_PASSWORD", PASSWORD);
        let process = Process::try_start(command, ready, &self.log(name))?;
        let address = process.address();
        self.processes.push(process);
        Ok(address)
    }

    pub fn log(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.log"))
    }

    /// All three with certificates, and both nodes attached; where the coordinator listens.
    pub fn start_all(&mut self, flags: &[&str]) -> SocketAddr {
        let tls = |name: &str| self.path(&format!("certs/{name}.pem"));
        let (own, first, second) = (tls("c"), tls("n1"), tls("n2"));
        let nodes = [("n1", first), ("n2", second)]
            .map(|(name, file)| self.start("node", name, &["--tls", &file, "--flight-addr", "127.0.0.1:0"]).unwrap());
        let sql = self.start("coordinator", "c", &[&["--tls", own.as_str()], flags].concat()).unwrap();
        for (name, node) in ["n1", "n2"].into_iter().zip(nodes) {
            self.sql(sql, &format!("SELECT add_data_node('{name}', host => '127.0.0.1', port => {})", node.port()));
        }
        sql
    }

    /// Until a process has written this to its log.
    pub async fn wait_for(&self, name: &str, text: &str) {
        self.wait_for_count(name, text, 1).await;
    }

    pub async fn wait_for_count(&self, name: &str, text: &str, count: usize) {
        let log = self.log(name);
        until_true(text, async || std::fs::read_to_string(&log).unwrap().matches(text).count() >= count).await;
    }

    /// What `seriatim sql` prints, over TLS.
    pub fn sql(&self, address: SocketAddr, statement: &str) -> String {
        let (address, ca) = (format!("localhost:{}", address.port()), self.path("certs/ca.crt"));
        ran(&["sql", "--sql-addr", &address, "--ca-file", &ca, "-c", statement])
    }
}
