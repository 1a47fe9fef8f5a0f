//! Trigram indexes against the plain scan, `citext` in sealed and distributed rows, and the binary forms of the extensions' types.

use super::indexes::{plan_has, until_built};
use crate::cluster::{Cluster, Shape};
use dice::Dice;
use generators::budget::Budget;

const SEAL: &str = "SELECT count(compress_chunk(c)) FROM show_chunks('logs') c";
/// Two pages. Most lines repeat, so that a debug build indexes them quickly.
const LOGS: &str = r"CREATE EXTENSION pg_trgm; CREATE TABLE logs (time timestamptz NOT NULL, n int, line text);
    SELECT create_hypertable('logs', 'time'); ALTER TABLE logs SET (timescaledb.compress);
    INSERT INTO logs SELECT timestamptz '2024-01-01' + n * interval '1 s', n, CASE n % 10 WHEN 1 THEN NULL WHEN 0 THEN
        (ARRAY['Disk FULL', 'İstanbul ırmak', 'ΟΔΟΣ οδος', '100% a_b', 'C:\Temp\x', 'Straße ſK', 'Größe'])[n / 1400 + 1]
        || ' ' || left(md5(n::text), 14) ELSE 'fine' END FROM generate_series(0, 9799) n;
    CREATE INDEX by_line ON logs USING gin (line gin_trgm_ops)";

/// A condition with a part of one of the lines, in which some characters have become wildcards.
fn condition(dice: &Dice, lines: &[String]) -> String {
    let line = dice.pick(lines);
    let part = line.chars().skip(dice.below(12)).take(2 + dice.below(16)).map(|c| match c {
        _ if dice.percent(8) => dice.pick(&["_", "%"]).to_owned(),
        _ if c == '\\' || dice.percent(20) => format!("\\{c}"),
        _ => c.to_string(),
    });
    let pattern = format!("'%{}%'", part.collect::<String>());
    match dice.below(9) {
        0 => format!("line NOT LIKE {pattern}"),
        1 => format!("upper(line) LIKE upper({pattern})"),
        2 => format!("lower(line) = lower('{line}')"),
        3 => format!("(line LIKE {pattern} OR {})", condition(dice, lines)),
        4 | 5 => format!("line ILIKE {}({pattern})", dice.pick(&["upper", "lower"])),
        _ => format!("line LIKE {pattern}"),
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_trigram_index_skips_pages_and_changes_no_answer() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, plain) = (cluster.connect().await, cluster.connect().await);
    session.run(LOGS).await;
    session.run(SEAL).await;
    until_built(&session, "by_line").await;
    for condition in [
        "line LIKE '%k FULL%'",
        "line ILIKE '%GRÖß%'",
        "line ILIKE ANY (ARRAY['%disk%', '%temp%'])",
        "upper(line) LIKE '%IRMAK%'",
        "line ~* 'full'",
        "line LIKE '%' || left(md5('9000'), 12) || '%'",
    ] {
        assert!(
            plan_has(&session, &format!("SELECT * FROM logs WHERE {condition}"), "by indexes").await,
            "{condition}"
        );
    }
    plain.run("SET seriatim.disable_shortcuts = scan_predicates").await;
    assert!(!plan_has(&plain, "SELECT * FROM logs WHERE line LIKE '%k FULL%'", "by indexes").await);
    let lines = plain.lines("SELECT line FROM logs WHERE n % 10 = 0 ORDER BY n").await;
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let dice = Dice::for_purpose(seed, "trigrams");
        for _ in 0..40 {
            let query = format!("SELECT count(*), sum(n) FROM logs WHERE {}", condition(&dice, &lines));
            assert_eq!(session.lines(&query).await, plain.lines(&query).await, "{query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_citext_space_column_keeps_equal_names_together() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let sql = "CREATE EXTENSION citext; CREATE TABLE logs (time timestamptz, host citext, PRIMARY KEY (host, time));
        CREATE TABLE texts (time timestamptz NOT NULL, host text);
        SELECT create_hypertable('logs', 'time', 'host', 2), create_hypertable('texts', 'time', 'host', 2);
        ALTER TABLE logs SET (timescaledb.compress, timescaledb.compress_segmentby = 'host');
        INSERT INTO logs SELECT timestamptz '2024-01-01' + at * interval '1 s', word || n
            FROM generate_series(1, 20) n, unnest(ARRAY['Host', 'HOST', 'host']) WITH ORDINALITY w (word, at);
        INSERT INTO texts SELECT * FROM logs";
    session.run(sql).await;
    session.run(SEAL).await;
    until_built(&session, "logs_pkey").await;
    let view = "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 day', time), host, count(*) FROM logs GROUP BY 1, 2";
    session.run(view).await;
    for (rows, count) in [
        ("logs WHERE host = 'hOsT7'", 3),
        ("logs WHERE host::text IN ('HOST1', 'HOST2')", 2),
        ("logs JOIN texts ON logs.host::text = texts.host", 60),
        ("logs a JOIN logs b USING (host)", 180),
        ("(SELECT DISTINCT host FROM logs) hosts", 20),
        ("(SELECT DISTINCT ON (host) * FROM logs ORDER BY host, time DESC) latest WHERE host::text LIKE 'host%'", 20),
        ("(SELECT host::text, count(*) FROM logs GROUP BY 1) spellings", 60),
        ("daily WHERE count = 3 AND host <> 'hoST1'", 19),
    ] {
        assert_eq!(session.number(&format!("SELECT count(*) FROM {rows}")).await, count, "{rows}");
    }
    assert!(plan_has(&session, "SELECT * FROM logs WHERE host = 'hOsT7'", "excluded during planning: 1").await);
    assert_eq!(session.run("INSERT INTO logs SELECT time, upper(host) FROM texts ON CONFLICT DO NOTHING").await, 0);
    assert_eq!(session.code("INSERT INTO logs VALUES ('2024-01-01 00:00:01', 'hosT9')").await, "23505");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn binary_forms_are_those_of_postgres() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session
        .run("CREATE EXTENSION citext; CREATE EXTENSION cube; CREATE TABLE t (a citext, b point, c cube, d cube)")
        .await;
    let numbers = [2.5_f64, -1.0].map(f64::to_be_bytes).concat();
    let cube = |header: u32| [&header.to_be_bytes()[..], &numbers].concat();
    let mut file = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x04".to_vec();
    for field in [b"Ann".to_vec(), numbers.clone(), cube(1), cube(0x8000_0002)] {
        file.extend((field.len() as u32).to_be_bytes().into_iter().chain(field));
    }
    file.extend([0xff; 2]);
    session.copy_in("COPY t FROM STDIN (FORMAT binary)", &file).await.unwrap();
    assert_eq!(session.lines("SELECT * FROM t").await, ["Ann|(2.5,-1)|(2.5),(-1)|(2.5, -1)"]);
    assert_eq!(session.copy_out("COPY t TO STDOUT (FORMAT binary)").await, file);
    let row = session.client.query_one("SELECT a FROM t WHERE a = ANY ($1)", &[&vec!["ANN"]]).await.unwrap();
    assert_eq!(row.get::<_, &str>(0), "Ann");
}
