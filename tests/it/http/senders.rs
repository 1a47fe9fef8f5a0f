//! Two agents that scrape the same targets, of which one is stored.

use super::prometheus::{field, sample, send};
use super::{Answer, Port};
use crate::cluster::{Cluster, Session, Shape, free_addrs, scratch_dir};
use crate::replicas::until;
use tempfile::TempDir;

/// The tests move the clock by minutes, so the time that they take themselves does not matter.
const PATH: &str = "/api/v1/write?db=postgres&failover_after=1h";
const CHOICES: &str = "SELECT role_name, cluster, replica FROM _prometheus_senders ORDER BY 1, 2";

struct Server {
    _cluster: Cluster,
    session: Session,
    port: Port,
    dir: TempDir,
}

impl Server {
    async fn start() -> Server {
        let (dir, port) = (scratch_dir(), Port(free_addrs(1)[0]));
        let (clock, addr) = (dir.path().join("clock"), port.0.to_string());
        let flags = ["--http-addr", &addr, "--test-clock-file", clock.to_str().unwrap()];
        let cluster = Cluster::start_with(Shape::Embedded, &flags).await;
        Server { session: cluster.connect().await, _cluster: cluster, port, dir }
    }

    async fn set_clock_ahead(&self, minutes: u64) {
        let goal = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 60 * minutes;
        std::fs::write(self.dir.path().join("clock"), (60 * minutes).to_string()).unwrap();
        until(&self.session, &format!("SELECT now() >= to_timestamp({goal})"), &["t"]).await;
    }

    /// Each series is given by its cluster, its replica and its one value.
    fn write(&self, role: &str, all: &[(&str, &str, i64)]) -> Answer {
        let body = all.iter().flat_map(|&(cluster, replica, value)| series(cluster, replica, value));
        send(self.port, &format!("{PATH}&u={role}"), "", &body.collect::<Vec<_>>())
    }

    async fn stored(&self) -> Vec<String> {
        self.session.lines("SELECT value, _series FROM prometheus ORDER BY 1").await
    }
}

/// The value is also the time.
fn series(cluster: &str, replica: &str, value: i64) -> Vec<u8> {
    let labels = [("__name__", "up"), ("__replica__", replica), ("cluster", cluster)];
    let labels = labels.map(|(name, value)| field(1, [field(1, name), field(2, value)].concat()));
    field(1, [labels.concat(), sample(value, value as f64)].concat())
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn one_replica_of_each_cluster_is_stored_until_it_falls_silent() {
    let server = Server::start().await;
    server.write("postgres", &[("x", "a", 1)]).is(204, "");
    server.write("postgres", &[("x", "b", 2)]).is(202, "");
    let mixed = [("x", "b", 3), ("y", "b", 4), ("x", "", 5), ("x", "b", 6), ("", "b", 7), ("y", "c", 8), ("x", "a", 9)];
    server.write("postgres", &mixed).is(202, "");
    // The label cache must not take these bytes for those above.
    send(server.port, "/api/v1/write", "", &series("x", "a", 10)).is(204, "");
    server
        .write("postgres", &[("z".repeat(256).as_str(), "a", 11), ("x", "\0", 12)])
        .is(400, "255 bytes")
        .is(400, "NUL");
    send(server.port, "/api/v1/write?failover_after=0", "", &series("x", "a", 13)).is(400, "between 1s and 1h");

    let symbols = ["", "__name__", "up", "__replica__", "a", "b", "cluster", "x"].map(|symbol| field(4, symbol));
    for (replica, value, status) in [(4, 14, 204), (5, 15, 202)] {
        let series = field(5, [field(1, [1, 2, 3, replica, 6, 7]), sample(value, value as f64)].concat());
        let answer =
            send(server.port, PATH, ";proto=io.prometheus.write.v2.Request", &[symbols.concat(), series].concat());
        assert!(answer.is(status, "").head.contains("samples-written: 1\r"));
    }

    server.set_clock_ahead(40).await;
    server.write("postgres", &[("x", "b", 16)]).is(202, "");
    server.write("postgres", &[("x", "a", 17)]).is(204, "");
    server.set_clock_ahead(80).await;
    server.write("postgres", &[("x", "b", 18)]).is(202, "");
    server.set_clock_ahead(101).await;
    server.write("postgres", &[("x", "b", 19)]).is(204, "");
    server.write("postgres", &[("x", "a", 20)]).is(202, "");
    let expected = [
        r#"1|up{"cluster":"x"}"#,
        r#"4|up{"cluster":"y"}"#,
        r#"5|up{"cluster":"x"}"#,
        r#"7|up{"__replica__":"b"}"#,
        r#"9|up{"cluster":"x"}"#,
        r#"10|up{"__replica__":"a","cluster":"x"}"#,
        r#"14|up{"cluster":"x"}"#,
        r#"17|up{"cluster":"x"}"#,
        r#"19|up{"cluster":"x"}"#,
    ];
    assert_eq!(server.stored().await, expected);
    assert_eq!(server.session.lines(CHOICES).await, ["postgres|x|b", "postgres|y|b"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_role_has_a_bounded_number_of_clusters_and_cannot_silence_those_of_another() {
    let server = Server::start().await;
    let session = &server.session;
    send(server.port, "/api/v1/write", "", &series("", "", 1)).is(204, "");
    session.run("CREATE ROLE agent LOGIN; CREATE ROLE rival LOGIN; CREATE ROLE stranger LOGIN").await;
    session.run("GRANT INSERT ON prometheus TO agent, rival; GRANT CREATE ON SCHEMA public TO stranger").await;
    server.write("agent", &[("x", "a", 2)]).is(503, "empty POST request");
    session.run("SET ROLE stranger; CREATE TABLE _prometheus_senders (); RESET ROLE").await;
    server.write("postgres", &[("x", "a", 2)]).is(503, "does not belong");
    session.run("DROP TABLE _prometheus_senders").await;
    server.port.post(PATH, &[], "").is(204, "");

    server.write("stranger", &[("x", "s", 2)]).is(403, "permission denied");
    server.write("rival", &[("x", "r", 3)]).is(204, "");
    server.write("agent", &[("x", "a", 4)]).is(204, "");
    session.run("SET ROLE rival").await;
    assert_eq!(session.lines(CHOICES).await, ["rival|x|r"]);
    assert_eq!(session.run("UPDATE _prometheus_senders SET replica = 'r'").await, 1);
    for refused in [
        "INSERT INTO _prometheus_senders VALUES ('agent', 'y', 'r', now())",
        "UPDATE _prometheus_senders SET role_name = 'postgres'",
        "LOCK TABLE _prometheus_senders",
    ] {
        assert_eq!(session.code(&format!("BEGIN; {refused}")).await, "42501", "{refused}");
        session.run("ROLLBACK").await;
    }
    session.run("RESET ROLE").await;

    let fill = "INSERT INTO _prometheus_senders SELECT 'agent', n::text, 'a', now() FROM generate_series(1, 998) n";
    session.run(fill).await;
    server.write("agent", &[("y", "a", 5), ("z", "a", 6)]).is(400, "1 samples were stored").is(400, "1000 clusters");
    server.write("rival", &[("z", "r", 7)]).is(204, "");
    server.set_clock_ahead(61).await;
    server.write("agent", &[("z", "a", 8)]).is(204, "");
    assert_eq!(session.number("SELECT count(*) FROM _prometheus_senders WHERE role_name = 'agent'").await, 1000);
    assert_eq!(session.lines("SELECT value FROM prometheus ORDER BY 1").await, ["1", "3", "4", "5", "7", "8"]);
}
