//! Indexes, and conditions that the store evaluates. Each column is computed from a row's number, so the test knows every answer.

use super::key_lists::rows_decoded;
use crate::backups::backup::run;
use crate::cluster::{Cluster, Member, Session, Shape, scratch_dir, until_true};

const ROWS: i64 = 18_000;
const SEALED_ROWS: i64 = 17_000;
const SEAL: &str = "SELECT count(compress_chunk(c)) FROM show_chunks('events') c";

/// A condition, and the numbers of the rows that meet it.
type Case = (&'static str, fn(i64) -> bool);

const INDEXED: &[Case] = &[
    ("id = md5('77')::uuid", |n| n == 77),
    ("id IN (md5('77')::uuid, md5('17500')::uuid, NULL)", |n| n == 77 || n == 17_500),
    ("n = 4242", |n| n == 4242),
    ("url = '/item/12'", |n| n % 3000 == 12),
    ("attrs->>'order' = 'o\"5'", |n| n == 5),
    ("attrs->>'order' IN ('o\"5', 'o\"6')", |n| n == 5 || n == 6),
    ("attrs->'cart'->>'sum' = '100.50' OR attrs->'cart'->>'sum' = '1.5'", |n| n == 100),
    ("attrs->'cart'->>'sum' = '100.50'", |n| n == 100),
    (r#"attrs @> '{"cart": {"sum": 1.005e2}}'"#, |n| n == 100),
    (r#"'{"tags": [20.0, null]}' <@ attrs"#, |n| n == 20),
    (r#"attrs @> '{"tags": [-0.0]}'"#, |n| n == 0),
];

const OTHERS: &[Case] = &[
    ("attrs->>'tags' = '[20, null]'", |n| n == 20),
    (r#"attrs @> '{"cart": {}}'"#, |_| true),
    (r"device LIKE 'd\_1_'", |n| (10..20).contains(&(n % 100))),
    ("device ILIKE 'D_1'", |n| n % 100 == 1),
    ("device NOT LIKE 'd_1%'", |n| !matches!(n % 100, 1 | 10..20)),
    ("device ~ '^d_12?$'", |n| matches!(n % 100, 1 | 12)),
    ("device ~ '^x_1|_33'", |n| n % 100 == 33),
    ("url LIKE '%/12_' AND n % 2 = 0", |n| (120..130).contains(&(n % 3000)) && n % 2 == 0),
    ("coalesce(url, 'none') LIKE 'n%'", |n| n % 3000 == 999),
    ("n % 100 = 7 AND 1 / (substr(device, 3)::int - 8) = -1", |n| n % 100 == 7),
    ("added LIKE 'ol%'", |n| n < SEALED_ROWS),
    ("added = 'old'", |n| n < SEALED_ROWS),
];

async fn insert(session: &Session, from: i64, to: i64) {
    let sql = format!(
        r#"INSERT INTO events SELECT timestamptz '2024-01-01' + n * interval '1 s', 'd_' || n % 100, n, md5(n::text)::uuid,
           '/item/' || nullif(n % 3000, 999),
           ('{{"order": "o\"' || n || '", "cart": {{"sum": ' || n || '.50}}, "tags": [' || n || ', null]}}')::jsonb
           FROM generate_series({from}, {to} - 1) n"#
    );
    session.run(&sql).await;
}

async fn create(session: &Session, rows_count: i64) {
    let sql = "CREATE TABLE events (time timestamptz NOT NULL, device text, n bigint, id uuid, url text, attrs jsonb);
        SELECT create_hypertable('events', 'time', 'device', 1); ALTER TABLE events SET (timescaledb.compress)";
    session.run(sql).await;
    insert(session, 0, rows_count).await;
}

pub(super) async fn plan_has(session: &Session, query: &str, words: &str) -> bool {
    session.lines(&format!("EXPLAIN ANALYZE {query}")).await.concat().contains(words)
}

pub(super) async fn until_built(session: &Session, index: &str) {
    until_true(index, async || session.number(&format!("SELECT pg_relation_size('{index}')")).await > 0).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn indexes_and_conditions_in_the_store_change_no_answer() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    create(&session, SEALED_ROWS).await;
    session.run(SEAL).await;
    session
        .run("ALTER TABLE events ADD added text DEFAULT 'old'; ALTER TABLE events ALTER added SET DEFAULT 'new'")
        .await;
    session.run("CREATE INDEX by_order ON events ((attrs->>'order'))").await;
    until_built(&session, "by_order").await;
    for condition in [r#"attrs->>'order' = 'o"5'"#, r#"attrs @> '{"order": "o\"5"}'"#] {
        let query = format!("SELECT n FROM events WHERE {condition}");
        assert!(plan_has(&session, &query, "by indexes").await && session.number(&query).await == 5, "{condition}");
    }
    let sql = "CREATE UNIQUE INDEX ON events (id, device, time); CREATE INDEX ON events (n, url, added) WHERE n < 0;
        CREATE INDEX by_attrs ON events USING gin (attrs jsonb_path_ops)";
    session.run(sql).await;
    until_built(&session, "by_attrs").await;
    insert(&session, SEALED_ROWS, ROWS).await;
    assert_eq!(session.run("DELETE FROM events WHERE id = md5('3012')::uuid").await, 1);
    for (condition, meets) in INDEXED.iter().chain(OTHERS) {
        let numbers = (0..ROWS).filter(|n| *n != 3012 && meets(*n)).collect::<Vec<_>>();
        let found = session.lines(&format!("SELECT count(*), sum(n) FROM events WHERE {condition}")).await;
        assert_eq!(found, [format!("{}|{}", numbers.len(), numbers.iter().sum::<i64>())], "{condition}");
        let newest =
            session.lines(&format!("SELECT n FROM events WHERE {condition} ORDER BY time DESC LIMIT 15")).await;
        assert_eq!(newest, numbers.iter().rev().take(15).map(i64::to_string).collect::<Vec<_>>(), "{condition}");
    }
    for (condition, _) in INDEXED {
        assert!(
            plan_has(&session, &format!("SELECT * FROM events WHERE {condition}"), "by indexes").await,
            "{condition}"
        );
    }
    assert!(plan_has(&session, "SELECT * FROM events WHERE device ~ '_3[34]'", "Rows decoded: 340").await);
    session.run("PREPARE one(text, text) AS SELECT n FROM events WHERE attrs->>$1 = $2").await;
    for n in [1, 16_999, 50, 17_001] {
        assert_eq!(session.value(&format!("EXECUTE one('order', 'o\"{n}')")).await, n.to_string());
    }

    // The condition fails on one device, which is first hidden and then removed.
    let failing = "SELECT count(*) FROM events WHERE 1 / (substr(device, 3)::int - 8) = -1";
    assert_eq!(session.code(failing).await, "22012");
    let sql = "CREATE ROLE reader; GRANT SELECT ON events TO reader; ALTER TABLE events ENABLE ROW LEVEL SECURITY;
        CREATE POLICY shown ON events USING (n % 100 <> 8); SET ROLE reader";
    session.run(sql).await;
    assert_eq!(session.number(failing).await, ROWS / 100);
    assert!(!plan_has(&session, "SELECT * FROM events WHERE device LIKE '%_8'", "Rows skipped").await);
    session.run("RESET ROLE; DELETE FROM events WHERE device = 'd_8'").await;
    assert_eq!(session.number(failing).await, ROWS / 100);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_index_follows_its_rows_until_it_is_dropped() {
    let (dir, mut cluster) = (scratch_dir(), Cluster::start(Shape::Processes).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    create(&session, 500).await;
    session.run("CREATE INDEX by_id ON events (id)").await;
    session.run(SEAL).await;
    until_built(&session, "by_id").await;
    let bytes = session.number("SELECT pg_indexes_size('events')").await;

    let chunk = session.value("SELECT show_chunks('events')::text").await;
    let node = session.value("SELECT node_name FROM seriatim_information.replicas").await;
    let other = (0..2).map(crate::cluster::node_name).find(|other| *other != node).unwrap();
    session.run(&format!("CALL timescaledb_experimental.copy_chunk('{chunk}', '{node}', '{other}')")).await;
    let both = "SELECT hypertable_index_size('by_id')";
    until_true("the copy's index", async || session.number(both).await > bytes).await;
    assert_eq!(
        session.number("SELECT sum(index_bytes)::bigint FROM chunks_detailed_size('events')").await,
        session.number(both).await
    );
    cluster.kill_and_restart(Member::Node(0));
    let session = cluster.connect_after_recovery().await;
    until_true("the index after a restart", async || session.number(both).await > bytes).await;

    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--table", "events", "--as", "restored"]).unwrap();
    session.run(&SEAL.replace("events", "restored")).await;
    let query = "SELECT * FROM restored WHERE id = md5('none')::uuid";
    until_true("the restored index", async || plan_has(&session, query, "by indexes 500").await).await;

    let files_count = |node| std::fs::read_dir(cluster.data_dir(Member::Node(node)).join("indexes")).unwrap().count();
    session.run("DROP INDEX by_id; DROP TABLE restored").await;
    until_true("the removal of the files", async || files_count(0) + files_count(1) == 0).await;
}

const PEOPLE: &str = r#"CREATE TABLE people (time int NOT NULL, id int, team int, score numeric, email text,
        name text COLLATE "en-x-icu", tags text[], bio text, city text);
    SELECT create_hypertable('people', 'time', chunk_time_interval => 1000000, create_default_indexes => false);
    ALTER TABLE people SET (timescaledb.compress);
    INSERT INTO people SELECT n, k, k / 20, k / 4.0, 'U' || k || '@x', (ARRAY['a', 'B'])[1 + k % 2] || k, ARRAY['t' || k, 'all'],
        'word' || k || 'x', 'c' || k FROM (SELECT n, n * 7919 % COUNT AS k FROM generate_series(0, COUNT - 1) n) numbers"#;

/// The name of an index, its definition, and queries that it must serve.
const LOOKUPS: &[(&str, &str, &[&str])] = &[
    ("by_team", "(team, id)", &["WHERE team = 7", "WHERE team = 7 ORDER BY id DESC LIMIT 3", "WHERE id IN (5, 77)"]),
    ("by_score", "(score)", &["WHERE score BETWEEN 10 AND 12.5", "ORDER BY score DESC LIMIT 10"]),
    ("by_email", "(lower(email))", &["WHERE lower(email) = 'u77@x'", "WHERE lower(email) LIKE 'u77@%'"]),
    (
        "by_name",
        "(name)",
        &[
            "WHERE name = 'a70'",
            "WHERE name > 'b5' ORDER BY name LIMIT 20",
            "WHERE (name, id) < ('B501', 3) ORDER BY name DESC, id DESC LIMIT 20",
        ],
    ),
    ("by_tags", "USING gin (tags)", &["WHERE tags @> '{all, t5}'", "WHERE tags && '{t5, t6}'"]),
    ("by_bio", "USING gin (to_tsvector('simple', bio))", &["WHERE to_tsvector('simple', bio) @@ 'word77x:*'"]),
];

/// Of two indexes, and of their table.
async fn scans_counts(session: &Session) -> [i64; 3] {
    let sql = |name: &str| format!("SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = '{name}'");
    let all = session.number("SELECT idx_scan FROM pg_stat_user_tables WHERE relname = 'people'").await;
    [session.number(&sql("by_email")).await, session.number(&sql("by_tags")).await, all]
}

/// No lookup finds more than 20 rows.
async fn lookups_decode_few_rows(rows_count: u32) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(&PEOPLE.replace("COUNT", &rows_count.to_string())).await;
    session.run(&SEAL.replace("events", "people")).await;
    for (name, definition, queries) in LOOKUPS {
        session.run(&format!("CREATE INDEX {name} ON people {definition}")).await;
        for query in queries.iter().map(|rest| format!("SELECT * FROM people {rest}")) {
            until_true(&query, async || (1..=100).contains(&rows_decoded(&session, &query).await)).await;
            let plan = session.lines(&format!("EXPLAIN {query}")).await.join("\n");
            assert!(plan.contains(&format!("Index Scan using {name} on people")), "{plan}");
        }
    }

    let [by_email, by_tags, all] = scans_counts(&session).await;
    session.run("PREPARE one(text) AS SELECT id FROM people WHERE lower(email) = lower($1)").await;
    for id in 0..6 {
        assert_eq!(session.value(&format!("EXECUTE one('U{id}@X')")).await, id.to_string());
    }
    assert_eq!(session.number("SELECT count(*) FROM people WHERE email LIKE '%U77@%'").await, 1);
    assert_eq!(scans_counts(&session).await, [by_email + 6, by_tags, all + 6]);

    // An index follows the default collation of its database.
    session
        .run("CREATE INDEX ON people (city); ALTER DATABASE postgres SET seriatim.default_collation = 'sv-x-icu'")
        .await;
    let page = "SELECT * FROM people WHERE city > 'C5' ORDER BY city LIMIT 5";
    until_true(page, async || (1..=100).contains(&rows_decoded(&session, page).await)).await;
    assert_eq!(session.value("SELECT city FROM people WHERE city > 'C5' ORDER BY city LIMIT 1").await, "c50");

    // A condition that may not pass a policy is not looked up, so no count tells whether a hidden row meets it.
    let sql = "CREATE ROLE reader; GRANT SELECT ON people TO reader; ALTER TABLE people ENABLE ROW LEVEL SECURITY;
        CREATE POLICY shown ON people USING (team = 1); SET ROLE reader";
    session.run(sql).await;
    for email in ["u25@x", "u77@x", "nobody"] {
        let query = format!("SELECT * FROM people WHERE lower(email) = '{email}'");
        assert!(plan_has(&session, &query, "using by_team on").await);
        assert_eq!(rows_decoded(&session, &query).await, rows_decoded(&session, "SELECT * FROM people").await);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_lookup_decodes_only_its_rows_and_is_counted() {
    lookups_decode_few_rows(3_000).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn a_lookup_decodes_no_more_rows_of_ten_times_the_table() {
    lookups_decode_few_rows(30_000).await;
}
