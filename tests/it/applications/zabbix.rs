//! Zabbix 6.0 is installed as its manual says, and its server stores the values that the test sends. The server starts no
//! pollers, and its only enabled host is the test's own.

use super::{fixture, run_client, three_servers};
use crate::cluster::{Machines, free_addrs, required, send_signal};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

const VALUES: &str = r#"{"request": "sender data", "data": [
    {"host": "probe", "key": "load", "value": "1.5"}, {"host": "probe", "key": "load", "value": "9.5"},
    {"host": "probe", "key": "count", "value": "7"}, {"host": "probe", "key": "state", "value": "it's up"}]}"#;
const STORED: &str = "SELECT (SELECT sum(value) FROM history) = 11 AND (SELECT value FROM history_uint) = 7
    AND (SELECT value FROM history_text) = 'it''s up' AND EXISTS (SELECT FROM problem WHERE name = 'High load')";
const COMPRESSED: &str = "SELECT count(*) = 7 FROM timescaledb_information.jobs WHERE proc_name = 'policy_compression'";
const WAIT_MAX: Duration = Duration::from_secs(300);

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs Zabbix: use tests/applications/run"]
async fn zabbix_is_installed_and_stores_values() {
    let root = PathBuf::from(required("SERIATIM_ZABBIX"));
    let (machines, session) = three_servers().await;
    let role = format!("CREATE ROLE zabbix LOGIN PASSWORD '{}'", Machines::PASSWORD);
    session.run(&format!("{role}; GRANT CREATE ON SCHEMA public TO zabbix")).await;
    session.run("CREATE EXTENSION IF NOT EXISTS timescaledb CASCADE").await;
    // The newest that this Zabbix accepts.
    session.run("ALTER SYSTEM SET seriatim.postgres_version = 15").await;
    session.run("ALTER SYSTEM SET seriatim.timescaledb_version = '2.9.3'").await;
    let scripts = ["schema", "images", "data", "timescaledb"];
    let scripts = scripts.map(|name| root.join(format!("usr/share/zabbix-server-pgsql/{name}.sql")));
    for script in scripts.into_iter().chain([fixture("zabbix/probe.sql")]) {
        let (started, mut psql) = (Instant::now(), Command::new("psql"));
        psql.args(["-Xq", "-v", "ON_ERROR_STOP=1", "-U", "zabbix", "-d", "postgres", "-f"]).arg(&script);
        run_client(&machines, &mut psql);
        println!("{}: {:.1?}", script.display(), started.elapsed());
    }
    assert_eq!(session.value("SELECT count(*) > 10000 AND bool_and(name_upper = upper(name)) FROM items").await, "t");

    let server = Zabbix::start(&root, &machines);
    server.until_logged("started [trapper #1]").await;
    let answer = server.send(VALUES);
    assert!(answer.contains("processed: 4; failed: 0"), "{answer}");
    machines.until(0, STORED).await;
    machines.until(0, COMPRESSED).await;
    assert!(command(&root, &server.dir).args(["-R", "housekeeper_execute"]).status().unwrap().success());
    server.until_logged("housekeeper [deleted").await;
    let dir = server.dir.clone();
    // It writes its trends when it stops.
    drop(server);
    assert_eq!(session.value("SELECT max(value_max) FROM trends").await, "9.5");
    assert!(!log(&dir).contains("query failed"));
}

struct Zabbix {
    child: Child,
    addr: SocketAddr,
    dir: PathBuf,
}

impl Zabbix {
    fn start(root: &Path, machines: &Machines) -> Zabbix {
        let (addr, dir) = (free_addrs(1)[0], machines.dir.path().to_owned());
        let config = std::fs::read_to_string(fixture("zabbix/server.conf")).unwrap();
        let config = config
            .replace("{dir}", dir.to_str().unwrap())
            .replace("{port}", &addr.port().to_string())
            .replace("{sql_port}", &machines.sql_addr(0).port().to_string())
            .replace("{password}", Machines::PASSWORD);
        std::fs::write(dir.join("zabbix.conf"), config).unwrap();
        Zabbix { child: command(root, &dir).arg("--foreground").spawn().unwrap(), addr, dir }
    }

    async fn until_logged(&self, text: &str) {
        let (started, mut ticks) = (Instant::now(), tokio::time::interval(Duration::from_millis(100)));
        while !log(&self.dir).contains(text) {
            assert!(started.elapsed() < WAIT_MAX && !log(&self.dir).contains("query failed"), "waiting for {text}");
            ticks.tick().await;
        }
    }

    /// As `zabbix_sender` does.
    fn send(&self, request: &str) -> String {
        let (mut socket, mut answer) = (TcpStream::connect(self.addr).unwrap(), Vec::new());
        socket
            .write_all(&[&b"ZBXD\x01"[..], &(request.len() as u64).to_le_bytes(), request.as_bytes()].concat())
            .unwrap();
        socket.read_to_end(&mut answer).unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    }
}

impl Drop for Zabbix {
    /// SIGTERM lets it stop its own child processes.
    fn drop(&mut self) {
        send_signal("-TERM", self.child.id());
        drop(self.child.wait());
        println!("{}", log(&self.dir));
    }
}

fn command(root: &Path, dir: &Path) -> Command {
    let mut command = Command::new(root.join("usr/sbin/zabbix_server"));
    command.env("LD_LIBRARY_PATH", root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH)));
    command.env("SNMP_PERSISTENT_DIR", dir).arg("--config").arg(dir.join("zabbix.conf"));
    command
}

fn log(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("zabbix.log")).unwrap_or_default()
}
