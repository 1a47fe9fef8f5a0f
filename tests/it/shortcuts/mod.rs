//! `seriatim.disable_shortcuts` reaches every shortcut through every protocol, and changes no answer. The server's marks tell which
//! shortcuts it has taken.

mod cache_keys;
mod catalogs;
mod constants;

use crate::cluster::{Process, RawClient, Session, binary, connect, free_addrs, scratch_dir};
use crate::flight::client::Client;
use crate::http::Port;
use crate::http::prometheus::{send, series};
use proto::Shortcut;
use tempfile::TempDir;

/// A statement has passed through all caches after so many runs.
const RUNS: usize = 5;

struct Server {
    process: Process,
    http: Port,
    dir: TempDir,
}

impl Server {
    fn start(disabled: &str) -> Server {
        let (dir, http, mut command) = (scratch_dir(), free_addrs(1)[0], binary());
        let data = dir.path().join("data");
        std::fs::create_dir(&data).unwrap();
        std::fs::write(data.join("postgresql.conf"), format!("seriatim.disable_shortcuts = '{disabled}'\n")).unwrap();
        command.args([
            "embedded",
            "--trust",
            "--sql-addr",
            "127.0.0.1:0",
            "--http-addr",
            &http.to_string(),
            "--data-dir",
        ]);
        command.arg(data).env("SERIATIM_MARKS", dir.path().join("marks"));
        let process = Process::try_start(command, "sql listening on ", &dir.path().join("log")).unwrap();
        Server { process, http: Port(http), dir }
    }

    async fn connect(&self) -> Session {
        let config = format!("host=127.0.0.1 port={} user=postgres", self.process.address().port());
        connect(&config.parse().unwrap()).await.unwrap()
    }

    /// Runs the workload.
    async fn answers(&self) -> Vec<(&'static str, Vec<String>)> {
        let (session, mut answers) = (self.connect().await, Vec::new());
        let mut statements = include_str!("workload.sql").split("\n\n");
        session.run(statements.next().unwrap()).await;
        for sql in statements.flat_map(|sql| [sql; RUNS]) {
            answers.push((sql, session.lines(sql).await));
        }

        let (mut pipeline, _) = RawClient::login(self.process.address(), "postgres", "postgres");
        pipeline.parse("", "INSERT INTO readings VALUES ('2024-01-01', 'piped', $1)", &[]);
        for value in ["1", "2"] {
            pipeline.bind("", "", &[Some(value)], false);
            pipeline.execute("", 0);
        }
        pipeline.sync();
        pipeline.read_until('Z');
        assert_eq!(session.number("SELECT sum(value) FROM readings WHERE device = 'piped'").await, 3);

        pipeline.query("COPY notes FROM STDIN");
        pipeline.send('d', b"copied\n");
        pipeline.send('c', b"");
        pipeline.read_until('Z');
        assert_eq!(session.number("SELECT count(*) FROM notes WHERE note = 'COPIED'").await, 1);

        for format in ["text", "csv", "binary"] {
            pipeline.query(&format!(
                "COPY (SELECT *, E'a\\n,' FROM readings WHERE value < 4 ORDER BY 1, 3) TO STDOUT (FORMAT {format})"
            ));
            answers.push((format, vec![format!("{:?}", pipeline.read_until('Z'))]));
        }

        for value in [1.0, 2.0] {
            send(self.http, "/api/v1/write", "", &series("a", &[value])).is(204, "");
        }
        let mut flight = Client::connect(self.process.address()).await;
        flight.log_in("postgres", "").await.unwrap();
        flight.update("SET seriatim.flight_endpoints = nodes", None).await.unwrap();
        assert_eq!(flight.number("SELECT value::bigint FROM prometheus").await, 2);
        // Only a large result is offered on the nodes.
        flight.rows("SELECT repeat(device, 200) FROM readings", None).await.unwrap();
        answers
    }

    fn taken(&self) -> Vec<Shortcut> {
        let marks = std::fs::read_to_string(self.dir.path().join("marks")).unwrap();
        let is_taken = |shortcut: &Shortcut| marks.contains(&format!("shortcut: {} taken", shortcut.name()));
        Shortcut::ALL.iter().copied().filter(is_taken).collect()
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn a_server_without_shortcuts_takes_none_and_answers_the_same() {
    let (fast, plain) = (Server::start(""), Server::start("all"));
    for (fast, plain) in fast.answers().await.into_iter().zip(plain.answers().await) {
        assert_eq!(fast, plain);
    }
    assert_eq!(plain.taken(), []);
    // These need an empty cluster or many clients, and are checked in `backups::segments` and `writing::groups`.
    let others = [Shortcut::RestoredSegments, Shortcut::GroupedWrites];
    let all = Shortcut::ALL.iter().copied().filter(|shortcut| !others.contains(shortcut));
    assert_eq!(fast.taken(), all.collect::<Vec<_>>(), "the workload must take each shortcut");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it starts a server for each shortcut"]
async fn each_shortcut_can_be_disabled_alone() {
    let expected = Server::start("all").answers().await;
    for shortcut in Shortcut::ALL {
        let server = Server::start(shortcut.name());
        for (answer, expected) in server.answers().await.iter().zip(&expected) {
            assert_eq!(answer, expected, "{shortcut:?}");
        }
        assert!(!server.taken().contains(shortcut), "{shortcut:?}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_agent_gets_the_list_of_its_database_or_role() {
    let server = Server::start("");
    let session = server.connect().await;
    assert_eq!(session.code("SET seriatim.disable_shortcuts = 'plan_cache, nonsense'").await, "22023");
    let takes_label_cache = async |sql: &str| {
        session.run(sql).await;
        send(server.http, "/api/v1/write", "", &series("a", &[1.0])).is(204, "");
        server.taken().contains(&Shortcut::LabelCache)
    };
    assert!(!takes_label_cache("ALTER DATABASE postgres SET seriatim.disable_shortcuts = unnest, 'Label_Cache'").await);
    assert!(takes_label_cache("ALTER ROLE postgres SET seriatim.disable_shortcuts = unnest").await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_scan_without_the_page_cache_reads_its_pages_again() {
    let server = Server::start("");
    let session = server.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, v float8); SELECT create_hypertable('t', 'time')").await;
    session.run("INSERT INTO t SELECT to_timestamp(n), sin(n) FROM generate_series(1, 30000) n").await;
    session.run("ALTER TABLE t SET (timescaledb.compress)").await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
    let scan = async || session.lines("EXPLAIN (ANALYZE, BUFFERS) SELECT sum(v) FROM t").await.concat();
    for _ in 0..RUNS {
        scan().await;
    }
    assert!(scan().await.contains("read 0 bytes"));
    session.run("SET seriatim.disable_shortcuts = 'all'").await;
    assert!(!scan().await.contains("read 0 bytes"));
}
