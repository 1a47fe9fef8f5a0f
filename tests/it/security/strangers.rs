//! A machine without a certificate, and one with a stolen one.

use super::{PASSWORD, Secured};
use crate::cluster::{Host, binary, until_true};
use network::tls::{Encryption, Identity, Tls};
use network::wire::GrpcNode;
use proto::NodeControl;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What a busy machine may take for what needs no time.
const AT_ONCE: Duration = Duration::from_secs(5);

/// A host of the same network that has no certificate.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it makes network namespaces"]
async fn a_stranger_on_the_network_cannot_read_write_or_disturb() {
    let stranger = Host::start().expect("a network namespace");
    let mut secured = Secured::new();
    let file = |name: &str| secured.path(&format!("certs/{name}.pem"));
    let (own, node) = (file("c"), file("n1"));
    let here = |port: u16| format!("{}:{port}", stranger.here);
    let node = secured.start("node", "n1", &["--tls", &node, "--node-addr", &here(0)]).unwrap();
    let sql = secured.start("coordinator", "c", &["--tls", &own, "--sql-addr", "0.0.0.0:0"]).unwrap();
    secured.sql(sql, &format!("SELECT add_data_node('n1', host => '{}', port => {})", stranger.here, node.port()));
    secured.sql(sql, "CREATE TABLE t (a integer); INSERT INTO t VALUES (7)");

    let there = |arguments: &[&str]| {
        let mut command = stranger.command(binary().get_program().to_str().unwrap());
        let output = command.env("PGPASSWORD", PASSWORD).args(arguments).output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    // Even with the password: it would travel unprotected.
    let (ok, said) = there(&["sql", "--sslmode", "disable", "--sql-addr", &here(sql.port()), "-c", "SELECT * FROM t"]);
    assert!(!ok && said.contains("no pg_hba.conf entry") && said.contains("no encryption"), "{said}");
    assert!(said.contains("--ca-file"), "{said}");
    // A coordinator of his own gets no word out of the node.
    let (dir, add) = (secured.path("strange"), format!("host => '{}', port => {}", stranger.here, node.port()));
    let script = format!(
        "{binary} coordinator --data-dir {dir} --trust --sql-addr 127.0.0.1:5433 & \
         for i in $(seq 100); do {binary} sql -c \"SELECT 1\" && break; sleep 0.1; done; \
         {binary} sql -c \"SELECT add_data_node('n1', {add})\"; code=$?; kill %1; exit $code",
        binary = binary().get_program().to_str().unwrap()
    );
    let output = stranger.command("ip").args(["link", "set", "lo", "up"]).output().unwrap();
    assert!(output.status.success());
    let output = stranger.command("bash").args(["-c", &script]).output().unwrap();
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("could not connect"),
        "{output:?}"
    );

    // 300 connections to each port that say nothing, and one that says a lot.
    let flood = format!(
        "ulimit -n 2000; for port in {} {}; do for i in $(seq 300); do exec {{fd}}<>/dev/tcp/{}/$port; done; done; \
         head -c 50000000 /dev/zero >/dev/tcp/{}/{}; echo flooded; sleep 60",
        node.port(),
        sql.port(),
        stranger.here,
        stranger.here,
        node.port()
    );
    let mut flooding = stranger.command("timeout").args(["8", "bash", "-c", &flood]).spawn().unwrap();
    until_true("the refusal of a connection", async || {
        std::fs::read_to_string(secured.log("n1")).unwrap().contains("one is turned away")
    })
    .await;
    let started = Instant::now();
    assert!(secured.sql(sql, "INSERT INTO t VALUES (8); SELECT sum(a) FROM t").contains("15"));
    let text = std::fs::read(secured.path("certs/c.pem")).unwrap();
    let identity = Identity::new(&text, &text).unwrap();
    let member = Encryption::new(Some(Arc::new(Tls::new(Some(&identity), None).unwrap())), false);
    GrpcNode::new(&here(node.port()), &member).unwrap().hello().await.unwrap();
    assert!(started.elapsed() < AT_ONCE, "{:?}", started.elapsed());
    // Killing `timeout` would leave its shell running.
    flooding.wait().unwrap();
}
