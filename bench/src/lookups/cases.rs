//! The tables and queries of the cases. Every query has exactly one right answer, in one order.

use Query::{Fixed, Resizing, Varying};

pub struct Tables {
    pub create: &'static str,
    /// Its name, and the width of its chunks.
    pub hypertable: Option<(&'static str, &'static str)>,
    /// PostgreSQL gets an index on the time instead of chunks, even if it has TimescaleDB.
    pub is_plain_on_postgres: bool,
    /// `size` takes the place of `:size`.
    pub fill: &'static str,
    pub size: u32,
    /// The queries are also measured at a tenth of the size.
    pub shows_growth: bool,
    /// The size of each of these indexes is reported, and the time of the load that builds them.
    pub indexes: &'static [&'static str],
    /// For our server.
    pub flags: &'static [&'static str],
    /// With their names. Only the last one may write, because the number of runs differs between servers.
    pub queries: &'static [(&'static str, Query)],
}

pub enum Query {
    Fixed(&'static str),
    /// Makes the text from the number of the run.
    Varying(fn(u32) -> String),
    /// The same for a statement that adds or removes rows. It stops before the size has changed much.
    Resizing {
        runs_max: u32,
        text: fn(u32) -> String,
    },
}

const DEFAULT: Tables = Tables {
    create: "",
    hypertable: None,
    is_plain_on_postgres: false,
    fill: "",
    size: 0,
    shows_growth: true,
    indexes: &[],
    flags: &[],
    queries: &[],
};
/// All but the last few megabytes are sealed at once.
const SEALED: &[&str] = &["--write-memory-mib", "16"];

pub const PAGES: Tables = Tables {
    create: "CREATE TABLE buyers (id integer PRIMARY KEY, name text);
        CREATE TABLE purchases (id bigint PRIMARY KEY, buyer integer, placed timestamptz, total float8);
        CREATE INDEX ON purchases (buyer)",
    fill: "INSERT INTO buyers SELECT i, md5(i::text) FROM generate_series(1, :size / 4) i;
        INSERT INTO purchases SELECT i, 1 + i::bigint * 48271 % (:size / 4), to_timestamp(i), i % 9973 / 4.0
            FROM generate_series(1, :size) i",
    size: 500_000,
    flags: SEALED,
    queries: &[
        ("newest 20 of 500,000 by id", Fixed("SELECT * FROM purchases ORDER BY id DESC LIMIT 20")),
        (
            "the same with a join",
            Fixed("SELECT p.id, name FROM purchases p JOIN buyers b ON b.id = buyer ORDER BY p.id DESC LIMIT 20"),
        ),
        (
            "a page by id",
            Varying(|run| format!("SELECT * FROM purchases WHERE id > {} ORDER BY id LIMIT 20", run % 100 * 431)),
        ),
    ],
    ..DEFAULT
};

pub const KEYS: Tables = Tables {
    create: "CREATE TABLE tokens (id uuid PRIMARY KEY, uses integer)",
    fill: "INSERT INTO tokens SELECT md5('token' || i)::uuid, i FROM generate_series(1, :size) i",
    size: 1_000_000,
    flags: SEALED,
    queries: &[
        (
            "a page by random uuid, of 1,000,000",
            Varying(|run| format!("SELECT * FROM tokens WHERE id > '{}' ORDER BY id LIMIT 20", uuid(run))),
        ),
        ("upsert of 100 new uuids into 1,000,000", Resizing { runs_max: 200, text: upsert }),
    ],
    ..DEFAULT
};

/// No index has the order of the rows.
pub const INDEXES: Tables = Tables {
    create: r#"CREATE TABLE members (id integer PRIMARY KEY, name text COLLATE "en-x-icu", score float8, token text);
        CREATE INDEX by_score ON members (score);
        CREATE INDEX by_token ON members (token text_pattern_ops);
        CREATE INDEX by_name ON members (name)"#,
    fill: "INSERT INTO members SELECT i, initcap(md5('name' || i)), i::bigint * 48271 % :size * 1000.0 / :size, md5('token' || i)
        FROM generate_series(1, :size) i",
    size: 1_000_000,
    indexes: &["by_score", "by_token", "by_name"],
    flags: SEALED,
    queries: &[
        (
            "a page by an indexed number, of 1,000,000",
            Varying(|run| format!("SELECT * FROM members WHERE score > {} ORDER BY score LIMIT 20", run * 37 % 999)),
        ),
        (
            "the rows with a prefix of an indexed text",
            Varying(|run| format!("SELECT * FROM members WHERE token LIKE '{}%' ORDER BY id", &uuid(run)[..5])),
        ),
        (
            "a page of names in the order of a language",
            Varying(|run| format!("SELECT * FROM members WHERE name > '{}' ORDER BY name LIMIT 20", &uuid(run)[..8])),
        ),
    ],
    ..DEFAULT
};

const TAKE_JOB: &str =
    "DELETE FROM jobs WHERE id = (SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING *";

pub const QUEUE: Tables = Tables {
    create: "CREATE TABLE jobs (id bigint PRIMARY KEY, task text)",
    fill: "INSERT INTO jobs SELECT i, 'send mail' FROM generate_series(1, :size) i",
    size: 200_000,
    queries: &[("take a job from 200,000", Resizing { runs_max: 2000, text: |_| TAKE_JOB.to_owned() })],
    ..DEFAULT
};

pub const CHUNKS: Tables = Tables {
    create: "CREATE TABLE levels (tank integer, time timestamptz, litres float8, PRIMARY KEY (tank, time))",
    hypertable: Some(("levels", "1 hour")),
    is_plain_on_postgres: true,
    fill: "INSERT INTO levels SELECT i % 3, to_timestamp(i * 1200), i FROM generate_series(0, 3 * :size - 1) i",
    size: 10_000,
    queries: &[
        ("`max(time)`, 10,000 chunks", Fixed("SELECT max(time) FROM levels")),
        ("newest row, 10,000 chunks", Fixed("SELECT * FROM levels ORDER BY time DESC LIMIT 1")),
    ],
    ..DEFAULT
};

/// Each truck reports every half hour, and begins a tour every two hours.
pub const JOINS: Tables = Tables {
    create: "CREATE TABLE positions (truck integer, time timestamptz, km float8, PRIMARY KEY (truck, time));
        CREATE TABLE tariffs (id integer PRIMARY KEY, begins timestamptz, ends timestamptz);
        CREATE TABLE tours (truck integer, begins timestamptz, ends timestamptz)",
    hypertable: Some(("positions", "7 days")),
    fill: "INSERT INTO positions SELECT truck, to_timestamp(i * 1800), i * 15 + truck
            FROM generate_series(0, 999) i, generate_series(1, :size) truck;
        INSERT INTO tariffs SELECT i, to_timestamp(i * 1800), to_timestamp(i * 1800 + 1799) FROM generate_series(0, 999) i;
        INSERT INTO tours SELECT truck, to_timestamp(i * 7200), to_timestamp(i * 7200 + 7199)
            FROM generate_series(0, 249) i, generate_series(1, :size) truck",
    size: 200,
    shows_growth: false,
    queries: &[
        (
            "200,000 rows in 1,000 ranges",
            Fixed("SELECT count(*), sum(id) FROM positions JOIN tariffs ON time BETWEEN begins AND ends"),
        ),
        (
            "in 50,000 ranges, with an equality",
            Fixed("SELECT count(*), sum(km) FROM positions JOIN tours USING (truck) WHERE time BETWEEN begins AND ends"),
        ),
        (
            "mean of two hours, for 5,000 rows",
            Fixed(
                "SELECT sum((SELECT avg(km) FROM positions
                    WHERE truck = p.truck AND time BETWEEN p.time - interval '2 hours' AND p.time))
                FROM positions p WHERE truck <= 5",
            ),
        ),
        (
            "previous row, for 5,000 rows",
            Fixed(
                "SELECT sum((SELECT km FROM positions WHERE truck = p.truck AND time < p.time ORDER BY time DESC LIMIT 1))
                FROM positions p WHERE truck <= 5",
            ),
        ),
        (
            "nearest row, for 481 times",
            Fixed(
                "SELECT sum(km) FROM generate_series(to_timestamp(600), to_timestamp(481 * 3600), '1 hour') wanted, LATERAL (
                    SELECT km FROM positions
                    WHERE truck = 9 AND time BETWEEN wanted - interval '1 hour' AND wanted + interval '1 hour'
                    ORDER BY abs(extract(epoch FROM time - wanted)) LIMIT 1) nearest",
            ),
        ),
        (
            "loose index scan, 200 steps",
            Fixed(
                "WITH RECURSIVE latest AS (
                    (SELECT * FROM positions ORDER BY truck DESC, time DESC LIMIT 1)
                    UNION ALL SELECT below.* FROM latest, LATERAL (
                        SELECT * FROM positions WHERE truck < latest.truck ORDER BY truck DESC, time DESC LIMIT 1) below)
                SELECT count(*), sum(km) FROM latest",
            ),
        ),
    ],
    ..DEFAULT
};

/// Each line names a job of its own. The jobs that are asked for are scattered over the table.
pub const LOGS: Tables = Tables {
    create: "CREATE TABLE journal (time timestamptz NOT NULL, line text)",
    hypertable: Some(("journal", "7 days")),
    is_plain_on_postgres: true,
    fill: "INSERT INTO journal SELECT to_timestamp(i / 10), 'worker' || i % 200
                || CASE i % 7 WHEN 0 THEN ' has cancelled job' ELSE ' has finished job' END
                || i::bigint * 48271 % :size || ' after ' || i % 997 || ' ms'
            FROM generate_series(1, :size) i;
        CREATE INDEX by_word ON journal USING gin (to_tsvector('english', line))",
    size: 1_000_000,
    shows_growth: true,
    indexes: &["by_word"],
    flags: SEALED,
    queries: &[
        ("a rare word in indexed log lines", Varying(|run| lines_with(&format!("job{run}")))),
        // Six digits begin one job of a million, and eleven of ten million.
        ("a prefix of rare words", Varying(|run| lines_with(&format!("job{}:*", 100_000 + run * 7919 % 900_000)))),
    ],
};

fn lines_with(query: &str) -> String {
    format!(
        "SELECT * FROM journal WHERE to_tsvector('english', line) @@ to_tsquery('english', '{query}') ORDER BY time"
    )
}

fn upsert(run: u32) -> String {
    let rows = (0..100).map(|row| format!("('{}', 1)", uuid(100 * run + row))).collect::<Vec<_>>();
    format!("INSERT INTO tokens VALUES {} ON CONFLICT (id) DO UPDATE SET uses = excluded.uses", rows.join(", "))
}

/// Fibonacci hashing scatters the numbers over all uuids, and gives each a different one.
fn uuid(number: u32) -> String {
    format!("{:032x}", u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}
