//! The HTTP port by hand-made requests: who is let in, and bodies that are cut, huge or many. `lines` and `prometheus` are about
//! what they say; real agents, HTTPS and the way to the leader are in `tests/clients/examples.py`.

mod admission;
mod console;
pub mod histogram_writes;
mod lines;
mod many_tables;
mod metrics;
mod neighbours;
mod overwrites;
pub mod prometheus;
mod promql;
mod real_agents;
mod senders;
mod sensors;
mod strangers;

use crate::backups::backup;
use crate::cluster::{Cluster, Machines, Session, Shape, flip_a_bit, free_addrs, scratch_dir};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

pub struct Answer {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Answer {
    fn of(mut socket: TcpStream) -> Answer {
        let mut all = Vec::new();
        socket.read_to_end(&mut all).unwrap();
        let body = all.split_off(all.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4);
        let head = String::from_utf8(all).unwrap();
        Answer { status: head[9..12].parse().unwrap(), head, body }
    }

    #[track_caller]
    pub fn is(self, status: u16, text: &str) -> Answer {
        let body = String::from_utf8_lossy(&self.body);
        assert!(self.status == status && body.contains(text), "{}{body}", self.head);
        self
    }

    pub fn text(self) -> String {
        String::from_utf8(self.body).unwrap()
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

#[derive(Clone, Copy)]
pub struct Port(pub SocketAddr);

impl Port {
    fn begin(self, path: &str, headers: &[&str], length: usize, body: &[u8]) -> TcpStream {
        let (mut socket, headers) =
            (TcpStream::connect(self.0).unwrap(), headers.iter().flat_map(|line| [line, "\r\n"]).collect::<String>());
        socket.set_read_timeout(Some(std::time::Duration::from_secs(120))).unwrap();
        let head = format!(
            "POST {path} HTTP/1.1\r\n{headers}Host: {}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n",
            self.0
        );
        socket.write_all(&[head.as_bytes(), body].concat()).unwrap();
        socket
    }

    pub fn post(self, path: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Answer {
        Answer::of(self.begin(path, headers, body.as_ref().len(), body.as_ref()))
    }

    pub fn get(self, path: &str) -> Answer {
        self.get_from(&self.0.to_string(), path)
    }

    /// HTTP/1.0 spares the test from decoding chunks.
    fn get_from(self, host: &str, path: &str) -> Answer {
        let mut socket = TcpStream::connect(self.0).unwrap();
        socket.write_all(format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).unwrap();
        Answer::of(socket)
    }

    pub fn metric(self, name: &str) -> u64 {
        let text = self.get("/metrics").text();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or_else(|| panic!("there is no metric {name}"))
    }

    pub fn allocations(self) -> u64 {
        self.get("/allocations").text().trim().parse().expect("a debug build counts its allocations")
    }

    /// As an agent does, until the answer is final.
    fn deliver(self, path: &str, headers: &[&str], body: &str) -> Answer {
        (0..2000).map(|_| self.post(path, headers, body)).find(|answer| answer.status != 503).unwrap()
    }
}

pub async fn started() -> (Cluster, Session, Port) {
    let addr = free_addrs(1)[0];
    let cluster = Cluster::start_with(Shape::Embedded, &["--http-addr", &addr.to_string()]).await;
    let session = cluster.connect().await;
    (cluster, session, Port(addr))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn bodies_that_are_cut_or_too_large_write_nothing() {
    let ((_cluster, session, port), packed) = (started().await, ["Content-Encoding: gzip"]);
    let [stalled, cut] = [0; 2].map(|_| port.begin("/write", &[], 100, b"m v=2 2\nm v=2"));
    cut.shutdown(Shutdown::Both).unwrap();
    port.post("/write", &packed, gzip(b"m v=1 1")).is(204, "");
    port.post("/write", &packed, gzip(b"m v=3 3").split_last().unwrap().1).is(400, "not valid gzip");
    port.post("/write", &packed, gzip(&[b'\n'; 1 << 20]).repeat(1000)).is(413, "25000000 bytes");
    Answer::of(port.begin("/write", &[], 1 << 40, b"m v=4 4\n")).is(413, "25000000 bytes");
    port.post("/write", &[], (0..1001).map(|n| format!("m{n} v=1\n")).collect::<String>()).is(413, "measurements");
    port.post("/write", &[], (0..20_000).map(|n| format!("m v{}=1 {n}\n", n % 1000)).collect::<String>())
        .is(413, "cells");
    port.post("/write", &["Content-Encoding: br"], "m v=5 5").is(415, "gzip");
    Answer::of(stalled).is(503, "nothing was written");
    assert_eq!(session.lines("SELECT v FROM m").await, ["1"]);
}

/// All make the same table, add columns and write one common point.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn a_flood_of_new_agents_loses_nothing() {
    let (_cluster, session, port) = started().await;
    std::thread::scope(|scope| {
        for agent in 0..40 {
            scope.spawn(move || {
                port.deliver("/write", &[], &format!("m,agent={agent} v=1 1\nm f{}=1 1\nother v=1 {agent}", agent % 4))
                    .is(204, "")
            });
        }
    });
    assert_eq!(
        session.value("SELECT count(*), sum(v), sum(f0 + f1 + f2 + f3), (SELECT count(*) FROM other) FROM m").await,
        "41|40|4|40"
    );
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn any_server_takes_writes_of_roles_with_passwords_and_rights() {
    let mut machines = Machines::on_loopback(&["--election-timeout", "3s"]);
    let session = machines.start_founders().await;
    session.run("CREATE ROLE agent LOGIN PASSWORD 'a:b'").await;
    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    let (follower, path, token) =
        ((leader + 1) % 3, "/api/v2/write?bucket=postgres/autogen", ["Authorization: Token agent:a:b"]);
    let port = Port(machines.http_addr(follower));
    let once = || port.deliver("/write?u=postgres&p=secret", &["Idempotency-Key: it's 1"], "m v=1").is(204, "");
    once();
    assert!(port.deliver(path, &[], "m v=2").is(401, "no user name").head.contains("www-authenticate: Basic realm="));
    for (path, headers) in [("/console/sql", &[][..]), (path, &["Origin: http://other.test"][..])] {
        assert!(
            port.deliver(path, headers, "").is(401, "no user name").head.contains("www-authenticate: Token realm=")
        );
    }
    port.deliver(path, &["Authorization: Token secret"], "m v=2").is(401, "ROLE:PASSWORD");
    port.deliver(path, &token, "m v=2").is(403, "permission denied");
    port.deliver("/write?db=none", &token, "m v=2").is(404, "does not exist");
    session.run("GRANT INSERT ON m TO agent").await;
    port.deliver(path, &token, "m v=10 1").is(204, "");

    // The console's token stands for the password until the logout or a new password, and only in the console.
    let (login, sql) = ("/console/login?db=postgres", "/console/sql?db=postgres");
    let [kept, ended] = [(); 2]
        .map(|()| format!("X-Console-Token: {}", port.deliver(login, &token, "").json()["token"].as_str().unwrap()));
    port.post("/console/logout", &[&ended], "").is(204, "");
    port.deliver(sql, &[&ended], "SELECT 1").is(401, "log in again");
    port.deliver(sql, &[&kept], "SELECT current_user").is(200, "agent");
    port.deliver(login, &[&kept], "").is(401, "no user name");
    port.deliver(path, &[&kept], "m v=2").is(401, "no user name");
    session.run("ALTER ROLE agent PASSWORD 'c'").await;
    port.deliver(sql, &[&kept], "SELECT 1").is(401, "has changed");
    port.deliver(path, &token, "m v=2").is(401, "password authentication failed");

    machines.take(leader).kill();
    machines.until(follower, "INSERT INTO m VALUES (now(), 0, '', 0); SELECT true").await;
    once();
    assert_eq!(machines.until(follower, "SELECT count(*) > 0 FROM m").await.value("SELECT sum(v) FROM m").await, "11");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_console_runs_sql_within_limits_and_for_no_other_page() {
    let ((_cluster, session, port), path) = (started().await, "/console/sql");
    let result = port
        .post(path, &[&format!("Origin: http://{}", port.0)], "SELECT n, NULL FROM generate_series(1, 1000000000) n")
        .is(200, "")
        .json();
    assert_eq!((result["rows"][9999].to_string(), &result["truncated"]), ("[\"10000\",null]".to_owned(), &true.into()));
    port.post(path, &["Origin: http://other.test"], "CREATE TABLE t (a integer)").is(403, "other web pages");
    port.post(path, &["Origin: http://other.test", "Host: other.test"], "CREATE TABLE t (a integer)")
        .is(403, "other web pages");
    port.post(path, &[], "BEGIN; CREATE TABLE t (a integer)").is(400, "left open");
    port.post("/console/sql?explain=yes", &[], "SELECT 1; CREATE TABLE t (a integer)").is(400, "only one");
    assert_eq!(session.code("SELECT * FROM t").await, "42P01");

    // Another role's statement is planned in a session of that role, by those who could take it.
    session.run("CREATE ROLE author LOGIN; CREATE ROLE viewer LOGIN; CREATE TABLE private AS SELECT 7 AS v").await;
    let plan = "/console/sql?db=postgres&explain=yes&role=author";
    port.post(plan, &[], "SELECT v FROM private").is(403, "permission denied for table private");
    session.run("GRANT SELECT ON private TO author").await;
    port.post(plan, &[], "SELECT v FROM private").is(200, "QUERY PLAN");
    port.post(&format!("{plan}&u=viewer"), &[], "SELECT v FROM private").is(403, "permission denied to plan");
    session.run("GRANT author TO viewer").await;
    port.post(&format!("{plan}&u=viewer"), &[], "SELECT v FROM private").is(200, "QUERY PLAN");

    let slow = "SELECT count(*) FROM seriatim_information.slow_queries WHERE query = 'SELECT pg_sleep(0.2)' AND duration_ms >= 200";
    session.run("SELECT pg_sleep(0.2)").await;
    assert_eq!(session.value(slow).await, "1");
    session.run("CREATE ROLE other; SET ROLE other").await;
    assert_eq!(session.value(slow).await, "0");
}

/// Agents drop what is answered with 400.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn agents_are_asked_to_send_again_during_a_restore() {
    let ((source, _, port), dir) = (started().await, scratch_dir());
    let place = dir.path().to_str().unwrap();
    port.post("/write", &[], "m v=1 1").is(204, "");
    backup::run(&source, &[], &["backup", place]).unwrap();
    // A flipped bit stops the restore in its middle.
    for layer in backup::layers(place) {
        flip_a_bit(&layer);
    }
    let (target, _, port) = started().await;
    backup::run(&target, &[], &["restore", place]).unwrap_err();
    for line in ["m v=2 2", "new v=2 2"] {
        port.post("/write", &[], line).is(503, "55000");
    }
    prometheus::send(port, "/api/v1/write", "", &prometheus::series("a", &[1.0])).is(503, "55000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn requests_one_after_the_other_need_one_connection() {
    let (_cluster, session, port) = started().await;
    session.run("CREATE ROLE one LOGIN CONNECTION LIMIT 1").await;
    for _ in 0..20 {
        // `one:`, and a table that makes closing the session take a commit.
        port.post("/console/sql?db=postgres", &["Authorization: Basic b25lOg=="], "CREATE TEMP TABLE t (n int)")
            .is(200, "");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_console_loads_a_file_once_atomically_and_as_its_sender() {
    let ((_cluster, session, port), file) = (started().await, "time;kWh\n15.01.2026 10:00;70000\n");
    let send = |more: &str| port.post(&format!("/console/import?db=postgres&name=a.csv&table=meter&{more}"), &[], file);
    let preview = send("dry_run=yes&options=--time-zone%20'Europe/Berlin'").is(200, "day first").json();
    assert_eq!(preview["rows"], serde_json::json!([["2026-01-15 10:00:00+01", "70000"]]));
    send("options=other.csv").is(400, "unexpected argument");
    send("options=--type%20kwh=smallint").is(400, "22003");
    session.run("CREATE ROLE visitor LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC").await;
    send("u=visitor").is(403, "permission denied");
    assert_eq!(session.code("TABLE meter").await, "42P01");
    for (more, loaded) in [("dry_run=", 1), ("", 0), ("options=--again", 1)] {
        assert_eq!(send(more).is(200, "").json()["loaded"], loaded);
    }
    assert_eq!(session.number("SELECT sum(kwh)::bigint FROM meter").await, 140_000);

    session.run("TRUNCATE meter; GRANT SELECT, INSERT, UPDATE ON meter TO visitor").await;
    assert_eq!(send("u=visitor").is(200, "").json()["loaded"], 1);
    let send = |rows: &str, more: &str| {
        let path = format!("/console/import?db=postgres&name=b.csv&table=meter&u=visitor&{more}");
        port.post(&path, &[], format!("{file}{rows}"))
    };
    for (more, loaded) in [("dry_run=yes", 0), ("", 1)] {
        assert_eq!(
            send("15.01.2026 11:00;1\n", more).is(200, "1 rows are in the table already").json()["loaded"],
            loaded
        );
    }
    send("15.01.2026 11:00;2\n", "").is(400, "--key time --duplicates replace");
    assert_eq!(
        send("15.01.2026 11:00;2\n", "options=--key=time+--duplicates=replace").is(200, "").json()["replaced"],
        1
    );
    assert_eq!(session.number("SELECT sum(kwh)::bigint FROM meter").await, 70_002);

    // Only the owner can widen the inferred type.
    let fraction = "16.01.2026 11:00;0,5\n";
    send(fraction, "dry_run=yes").is(200, "would be changed from bigint");
    send(fraction, "").is(403, "as the table's owner");
    let path = "/console/import?db=postgres&name=c.csv&table=meter";
    port.post(path, &[], format!("time;kWh\n{fraction}")).is(200, "was changed from bigint");
    assert_eq!(session.value("SELECT sum(kwh) FROM meter").await, "70002.5");
}
