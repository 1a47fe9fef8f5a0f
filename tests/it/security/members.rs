//! Coordinators and nodes among themselves: roles, new certificates, a running cluster that changes over, and passwords.

use super::{PASSWORD, Secured, ran, run};
use crate::cluster::{files_with, free_addrs, until_true};
use network::tls::{Encryption, Identity, Tls};
use network::wire::{GrpcNode, GrpcPublisher};
use proto::{CommitSeq, FetchRequest, NodeControl, Publisher, SqlState};
use std::sync::Arc;

const TABLE: &str = "CREATE TABLE t (time timestamptz NOT NULL, device integer, v double precision);
    SELECT create_distributed_hypertable('t', 'time', 'device');
    INSERT INTO t SELECT timestamptz '2024-01-01 00:00+00' + n * interval '1 minute', n % 10, n FROM generate_series(1, 1000) n;";

fn encryption(secured: &Secured, file: &str) -> Encryption {
    let text = std::fs::read(secured.path(file)).unwrap();
    let identity = Identity::new(&text, &text).unwrap();
    Encryption::new(Some(Arc::new(Tls::new(Some(&identity), None).unwrap())), false)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_members_of_the_cluster_reach_a_node() {
    let mut secured = Secured::new();
    let sql = secured.start_all(&[]);
    secured.sql(sql, TABLE);
    // Rows that nodes send each other are part of it.
    let joined = "SET seriatim.shuffle = 'on'; SELECT count(*) FROM t a JOIN t b ON a.v = b.v + 1";
    assert!(secured.sql(sql, joined).contains("999"));

    let address = secured.processes[0].address().to_string();
    let hello = async |encryption: &Encryption| GrpcNode::new(&address, encryption).unwrap().hello().await;
    assert!(hello(&encryption(&secured, "certs/c.pem")).await.is_ok());
    assert!(hello(&Encryption::default()).await.is_err(), "without TLS");
    let strangers = secured.path("strangers");
    ran(&["cert", "create", "--dir", &strangers, "--coordinator", "c"]);
    let refused = hello(&encryption(&secured, "strangers/c.pem")).await.unwrap_err();
    assert!(refused.detail.as_ref().is_some_and(|detail| detail.contains("another CA")), "{refused:?}");

    // A stolen node's file cannot lead, but nodes fetch rows from each other.
    let node = encryption(&secured, "certs/n2.pem");
    assert_eq!(hello(&node).await.unwrap_err().code, SqlState::DATA_NODE_INVALID_CONFIG);
    let fetched = |encryption: &Encryption| {
        let publisher = GrpcPublisher::new(&address, encryption).unwrap();
        let target = proto::NodeIdentity { cluster: proto::ClusterId([0; 16]), name: "n1".into() };
        async move { publisher.fetch(FetchRequest { from: target, snapshot: CommitSeq(1), exchange: 1, stream: 0 }).await }
    };
    let of_node = fetched(&node).await.map(drop).unwrap_err();
    let of_coordinator = fetched(&encryption(&secured, "certs/c.pem")).await.map(drop).unwrap_err();
    assert_ne!(of_node.code, SqlState::DATA_NODE_INVALID_CONFIG, "{}", of_node.message);
    assert_eq!(of_coordinator.code, SqlState::DATA_NODE_INVALID_CONFIG, "{}", of_coordinator.message);
    let log = std::fs::read_to_string(secured.log("n1")).unwrap();
    assert!(log.contains("a connection was refused") && log.contains("it speaks no TLS"), "{log}");
}

/// Process by process, as an operator does it, with questions and rows in between.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_running_cluster_changes_over_to_tls() {
    const MEMBERS: [(&str, &str); 3] = [("node", "n1"), ("node", "n2"), ("coordinator", "c")];
    let mut secured = Secured::new();
    // A port that the system chose may be given to somebody else while its process restarts.
    let addresses = free_addrs(MEMBERS.len()).iter().map(ToString::to_string).collect::<Vec<_>>();
    let address = |at: usize| [if MEMBERS[at].0 == "node" { "--node-addr" } else { "--sql-addr" }, &addresses[at]];
    for (at, (what, name)) in MEMBERS.into_iter().enumerate() {
        secured.start(what, name, &address(at)).unwrap();
    }
    let sql = |statement: &str| ran(&["sql", "--sql-addr", &addresses[2], "-c", statement]);
    for (name, address) in [("n1", &addresses[0]), ("n2", &addresses[1])] {
        let port = address.rsplit_once(':').unwrap().1;
        sql(&format!("SELECT add_data_node('{name}', host => '127.0.0.1', port => {port})"));
    }
    sql(TABLE);
    let joined = "SET seriatim.shuffle = 'on'; SELECT count(*) FROM t a JOIN t b ON a.v = b.v + 1";
    let mut rows = 1000;
    for more in [&["--insecure"][..], &[]] {
        for (at, (what, name)) in MEMBERS.into_iter().enumerate() {
            secured.processes.remove(0).terminate();
            let own = secured.path(&format!("certs/{name}.pem"));
            secured.start(what, name, &[&["--tls", &own], &address(at)[..], more].concat()).unwrap();
            // A node that was seen down is used again after the coordinator's next check.
            let up = "SELECT 'both up' WHERE ping_data_node('n1') AND ping_data_node('n2')";
            until_true("both nodes", async || sql(up).contains("both up")).await;
            sql("INSERT INTO t SELECT timestamptz '2024-02-01 00:00+00', n, -5 FROM generate_series(1, 10) n");
            rows += 10;
            assert!(sql("SELECT count(*) FROM t").contains(&rows.to_string()), "{name} {more:?}");
            assert!(sql(joined).contains("999"), "{name} {more:?}");
        }
    }
    let plain = GrpcNode::new(&addresses[0], &Encryption::default()).unwrap();
    assert!(plain.hello().await.is_err(), "without TLS");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn another_ca_comes_without_a_stop() {
    let mut secured = Secured::new();
    let sql = secured.start_all(&[]);
    secured.sql(sql, TABLE);
    let certs = secured.path("certs");
    let ends = |name: &str| ran(&["cert", "check", &secured.path(&format!("certs/{name}.pem")), "--host", "localhost"]);
    assert!(ends("c").contains("good    as a coordinator") && ends("c").contains("not     as a data node"));
    assert!(!run(&["cert", "check", &secured.path("certs/c.pem"), "--host", "example.com"]).status.success());
    for step in [&["new-ca"][..], &["renew"], &["renew", "--drop-old-ca"]] {
        ran(&[&["cert"], step, &["--dir", &certs]].concat());
        for process in &secured.processes {
            process.hang_up();
        }
        for name in ["c", "n1", "n2"] {
            secured.wait_for(name, "as the files have them now").await;
        }
        // A connection that was there before goes on, so a new one is what tells.
        let node =
            GrpcNode::new(&secured.processes[1].address().to_string(), &encryption(&secured, "certs/c.pem")).unwrap();
        assert!(node.hello().await.is_ok(), "{step:?}");
        assert!(secured.sql(sql, "SELECT count(*) FROM t").contains("1000"), "{step:?}");
    }
}

/// Wherever a password is typed, it is in no file afterwards, and nobody else sees it.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_password_is_found_nowhere() {
    let mut secured = Secured::new();
    let audit = secured.path("audit.log");
    let sql = secured.start_all(&["--log", "debug", "--audit-log", &audit]);
    for statement in [
        "CREATE ROLE r LOGIN PASSWORD '%'",
        "ALTER ROLE r PASSWORD '%'",
        "ALTER ROLE r WITH ENCRYPTED PASSWORD '%'",
        "ALTER USER r PASSWORD '%'; SELECT pg_sleep(0)",
        "PREPARE p AS SELECT 1; ALTER ROLE r PASSWORD '%'",
        "SELECT distributed_exec($$ALTER ROLE r PASSWORD '%'$$)",
    ] {
        secured.sql(sql, &statement.replace('%', PASSWORD));
    }
    let seen =
        "SELECT * FROM pg_stat_activity; SELECT * FROM pg_authid; SELECT * FROM pg_prepared_statements; SHOW ALL";
    assert!(!secured.sql(sql, seen).contains(PASSWORD));
    assert!(
        !run(&["sql", "--sql-addr", &sql.to_string(), "-c", &format!("ALTER ROLE r PASSWORD '{PASSWORD}' x")])
            .status
            .success()
    );
    secured.processes.drain(..).rev().for_each(|process| process.terminate());
    assert_eq!(files_with(secured.dir.path(), PASSWORD), Vec::<std::path::PathBuf>::new());
    let audit = std::fs::read_to_string(&audit).unwrap();
    assert!(audit.contains("connection authorized") && audit.contains("ALTER ROLE r PASSWORD '********'"), "{audit}");
}
