//! Random queries and writes use every kind of index. Their twin is the same statement without the shortcut `scan_predicates`.
//!
//! Each value is computed from a small number, so the same expression fills a column and makes the constants that it is compared with.

use super::indexes::until_built;
use crate::cluster::{Cluster, Member, Session, Shape};
use dice::Dice;
use generators::budget::Budget;
use std::path::Path;

const ROWS: u32 = 500;
/// Values are made of the numbers below it.
const NUMBERS: u32 = 211;
const PLAIN: &str = "SET seriatim.disable_shortcuts = scan_predicates";
const WORD: &str = "(ARRAY['a', 'B', 'é', 'Ab ', 'ß', 'b-'])[1 + # % 6] || # / 3";

/// Each with its type, and its value for the number `#`.
const COLUMNS: &[(&str, &str, &str)] = &[
    ("i", "int", "# - 100"),
    (
        "f",
        "float8",
        "CASE # % 40 WHEN 0 THEN float8 'NaN' WHEN 1 THEN float8 '-0' WHEN 2 THEN 0 ELSE (# - 99) / 8.0 END",
    ),
    ("r", "real", "# / 10.0"),
    ("n", "numeric", "CASE # WHEN 7 THEN numeric 'NaN' ELSE round((# / 2 - 50) / 4.0, 2 + # % 3) END"),
    ("d", "numeric(8, 2)", "(# - 50) / 4.0"),
    ("ok", "bool", "# % 30 = 0"),
    ("s", "text", WORD),
    ("l", r#"text COLLATE "de-x-icu""#, WORD),
    ("c", "char(8)", WORD),
    ("padded", "bpchar", "# / 2 || repeat(' ', # % 3)"),
    ("ci", "citext", WORD),
    ("e", "mood", "(ARRAY['sad', 'calm', 'happy'])[1 + least(# % 40, 2)]"),
    ("iv", "interval", "CASE # % 2 WHEN 0 THEN # / 2 * interval '1 day' ELSE # / 2 * interval '24 h' END"),
    ("ip", "inet", "'10.0.' || # || '.1'"),
    ("at", "timestamptz", "timestamptz '2024-01-01' + # * interval '7 h'"),
    (
        "j",
        "jsonb",
        "jsonb_build_object('k', round(# / 2, # % 2), 'o', jsonb_build_object('w', 'w' || #), 'n' || # % 50, ARRAY[#])",
    ),
    ("tags", "text[]", "ARRAY['t' || #, 't' || # % 7, nullif('u' || # % 90, 'u1')]"),
    ("line", "text", "'Pumps ' || left(md5(#::text), 6) || ' stopped word' || # % 70"),
    ("words", "tsvector", "'v' || # || ' w' || # % 30"),
];

const INDEXES: &str = "(i); (f); (r DESC); (n); (d); (ok, i); (s text_pattern_ops); (l); (c); (padded); (ci); (e, at); (iv); (ip);
    (lower(s)); (i, l) WHERE ok; ((j->>'k')); (((j->>'k')::numeric)); ((1000 / i)); ((at AT TIME ZONE 'Asia/Kolkata')); (s COLLATE \"sv-x-icu\");
    (tags); USING hash (line); USING gin (j); USING gin (tags); USING gin (line gin_trgm_ops); USING gin (words);
    USING gin (to_tsvector('english', coalesce(line, '') || ' ' || coalesce(s, '')))";

/// What can be ordered besides the columns, each with its constant. `{name}` is the value of a column for some number.
const EXPRESSIONS: &[(&str, &str)] = &[
    ("lower(s)", "lower({s})"),
    ("j->>'k'", "{j}->>'k'"),
    ("(j->>'k')::numeric", "{i}"),
    ("at AT TIME ZONE 'Asia/Kolkata'", "{at} AT TIME ZONE 'Asia/Kolkata'"),
    (r#"s COLLATE "sv-x-icu""#, "{s}"),
    (r#"l COLLATE "C""#, "{s}"),
    ("ci::text", "{s}"),
    ("i", "{i}::bigint * 50000000"),
    ("i", "{d}"),
    ("r", "{f}"),
    ("d", "{n} + 0.001"),
];

const SEARCHES: &[&str] = &[
    "ok",
    "NOT ok AND i = {i}",
    "e = {e} AND at > {at}",
    "i <> 0 AND 1000 / i = 1000 / nullif({i}, 0)",
    "s LIKE left({s}, 2) || '%'",
    "l LIKE left({s}, 2) || '%'",
    "lower(s) LIKE lower(left({s}, 3)) || '_%'",
    "ci LIKE left({s}, 2) || '%'",
    "j @> jsonb_build_object('k', {j}->'k')",
    "j @> jsonb_build_object('o', {j}->'o')",
    "j->'o'->>'w' = {j}->'o'->>'w'",
    "j ? ('n' || # % 60)",
    "j ?| ARRAY['n' || # % 60, 'none']",
    "j ?& ARRAY['n' || # % 60, 'k']",
    "tags @> ARRAY['t' || #, 't' || # % 7]",
    "tags && {tags}[1:1]",
    "tags <@ {tags}",
    "'u' || # % 90 = ANY (tags)",
    "line ILIKE '%' || upper(substr({line}, 5, 6)) || '%'",
    "line LIKE '%' || substr({line}, 8, 2) || '%word_'",
    "words @@ ('v' || # / 10 || ':* & !w3')::tsquery",
    "words @@ ('v' || # || ' | w' || # % 30 || ' & v1:*')::tsquery",
    "to_tsvector('english', coalesce(line, '') || ' ' || coalesce(s, '')) @@ plainto_tsquery('english', 'pump word' || # % 70)",
];

/// `#` and each `{name}` become values of the parameters.
fn filled(dice: &Dice, template: &str) -> String {
    let with_values = COLUMNS.iter().fold(template.to_owned(), |text, (name, ty, value)| {
        let ty = ty.split(" COLLATE").next().unwrap();
        text.replace(&format!("{{{name}}}"), &format!("(({value})::{ty})"))
    });
    with_values.replace('#', dice.pick(&["$1", "$2"]))
}

/// A value that can be ordered, and the template of its constants.
fn ordered(dice: &Dice) -> (String, String) {
    if dice.percent(30) {
        let (value, constant) = dice.pick(EXPRESSIONS);
        return (format!("({value})"), format!("({constant})"));
    }
    let (name, ..) = dice.pick(&COLUMNS[..COLUMNS.len() - 1]);
    (name.to_owned(), format!("{{{name}}}"))
}

fn condition(dice: &Dice, (value, constant): &(String, String), depth: u32) -> String {
    let [a, b] = [(); 2].map(|()| filled(dice, constant));
    let other = || condition(dice, &ordered(dice), depth + 1);
    match dice.below(if depth < 2 { 14 } else { 11 }) {
        0 | 1 => format!("{value} = {a}"),
        2 => format!("{value} {} {a}", dice.pick(&["<", "<=", ">", ">=", "IS NOT DISTINCT FROM"])),
        3 => format!("{value} BETWEEN {a} AND {b}"),
        4 => format!("{value} IN ({a}, {b}, NULL)"),
        5 => format!("({value}, id) {} ({a}, 250)", dice.pick(&["<", ">", ">="])),
        6 => format!("{value} {}", dice.pick(&["IS NULL", "IS NOT NULL"])),
        7 => format!("{value} = (SELECT {a})"),
        8..11 => filled(dice, dice.pick(SEARCHES)),
        11 => format!("({value} = {a} OR {})", other()),
        _ => format!("({} {} {})", other(), dice.pick(&["AND", "OR"]), other()),
    }
}

fn query(dice: &Dice) -> String {
    let first = ordered(dice);
    let filter = condition(dice, &first, 0);
    let (value, direction) = (&first.0, dice.pick(&["", "DESC", "NULLS FIRST", "DESC NULLS LAST"]));
    let limit = dice.pick(&["1", "5", "20 OFFSET 7", "200"]);
    match dice.below(6) {
        0 => format!("SELECT id FROM items ORDER BY {value} {direction}, id LIMIT {limit}"),
        1 | 2 => format!("SELECT id FROM items WHERE {filter} ORDER BY {value} {direction}, id LIMIT {limit}"),
        _ => format!("SELECT count(*), sum(id) FROM items WHERE {filter}"),
    }
}

fn insert(dice: &Dice, first: u32, count: u32) -> String {
    let values = COLUMNS.iter().map(|(_, ty, value)| {
        let number = format!("((id * {} + {}) % {NUMBERS})", dice.between(1..NUMBERS), dice.below(NUMBERS));
        format!("CASE WHEN id % {} > 0 THEN ({})::{ty} END", dice.between(20..40_u32), value.replace('#', &number))
    });
    let names = COLUMNS.iter().map(|(name, ..)| *name).collect::<Vec<_>>();
    let replaced = names.iter().map(|name| format!("{name} = excluded.{name}")).collect::<Vec<_>>().join(", ");
    format!(
        "INSERT INTO items (id, time, {}) SELECT id, id % 2, {} FROM generate_series({first}, {first} + {count} - 1) id
        ON CONFLICT (id, time) DO UPDATE SET {replaced}",
        names.join(", "),
        values.collect::<Vec<_>>().join(", ")
    )
}

async fn create(session: &Session, dice: &Dice) {
    let columns = COLUMNS.iter().map(|(name, ty, _)| format!("{name} {ty}")).collect::<Vec<_>>().join(", ");
    let sql = format!(
        "DROP TABLE IF EXISTS items; CREATE TABLE items (id int, time int, {columns}, PRIMARY KEY (id, time));
        SELECT create_hypertable('items', 'time', chunk_time_interval => {}); ALTER TABLE items SET (timescaledb.compress);
        GRANT SELECT ON items TO reader; ALTER TABLE items ENABLE ROW LEVEL SECURITY;
        CREATE POLICY shown ON items USING (lower(s) > 'b' OR i < 0)",
        dice.pick(&[1, 2])
    );
    session.run(&sql).await;
    session.run(&insert(dice, 0, ROWS)).await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('items') c").await;
    for (number, definition) in INDEXES.split(';').enumerate() {
        session.run(&format!("CREATE INDEX index{number} ON items {definition}")).await;
    }
    for number in 0..INDEXES.split(';').count() {
        until_built(session, &format!("index{number}")).await;
    }
}

/// The later runs of a prepared statement have a cached plan.
async fn compare(session: &Session, dice: &Dice, query: &str) {
    session.run(&format!("PREPARE compared (int, int) AS {query}")).await;
    let runs = [(); 3].map(|()| format!("EXECUTE compared({}, {})", dice.below(NUMBERS), dice.below(NUMBERS)));
    let mut answers = Vec::new();
    for run in &runs {
        answers.push(session.lines(run).await);
    }
    session.run(PLAIN).await;
    for (run, answer) in runs.iter().zip(answers) {
        assert_eq!(answer, session.lines(run).await, "{query}; {run}");
    }
    session.run("RESET seriatim.disable_shortcuts; DEALLOCATE compared").await;
}

/// An `UPDATE` or a `DELETE` must change as many rows as a scan finds.
async fn change(session: &Session, dice: &Dice) {
    let filter = format!("({}) AND id % 4 = {}", condition(dice, &ordered(dice), 0), dice.below(4));
    let filter = ["$1", "$2"].iter().fold(filter, |text, it| text.replace(it, &dice.below(NUMBERS).to_string()));
    session.run(PLAIN).await;
    let count = session.number(&format!("SELECT count(*) FROM items WHERE {filter}")).await;
    session.run("RESET seriatim.disable_shortcuts").await;
    let start = dice.pick(&["DELETE FROM items", "UPDATE items SET i = i + 1, l = s, tags = tags[2:], j = j - 'k'"]);
    assert_eq!(session.run(&format!("{start} WHERE {filter}")).await, count as u64, "{start} WHERE {filter}");
}

/// Changes some bytes of each index file below `dir`, and returns how many files there are.
fn damage(dir: &Path, dice: &Dice) -> usize {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let counts = paths.map(|path| {
        if path.is_dir() {
            return damage(&path, dice);
        }
        let mut bytes = if dir.ends_with("indexes") { std::fs::read(&path).unwrap() } else { Vec::new() };
        if bytes.is_empty() {
            return 0;
        }
        let at = dice.below(bytes.len());
        bytes[at] ^= 1 << dice.below(8_u32);
        std::fs::write(&path, bytes).unwrap();
        1
    });
    counts.sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn every_kind_of_index_answers_as_a_scan() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let mut session = cluster.connect().await;
    let sql = "CREATE EXTENSION citext; CREATE EXTENSION pg_trgm; CREATE TYPE mood AS ENUM ('sad', 'calm', 'happy');
        CREATE ROLE reader";
    session.run(sql).await;
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let dice = Dice::for_purpose(seed, "indexes");
        create(&session, &dice).await;
        let mut steps = ["sealed", "changed", "open", "hidden", "compacted", "damaged"];
        dice.shuffle(&mut steps[1..]);
        for step in steps {
            match step {
                "changed" | "open" => {
                    if step == "open" {
                        session.run("BEGIN").await;
                    }
                    session.run(&insert(&dice, dice.below(ROWS), 60)).await;
                    change(&session, &dice).await;
                }
                "hidden" => _ = session.run("BEGIN; SET LOCAL ROLE reader").await,
                "compacted" => _ = session.run("SELECT reorder_chunk(c) FROM show_chunks('items') c").await,
                "damaged" => {
                    let server = Member::Coordinator(0);
                    cluster.terminate(server);
                    assert!(damage(&cluster.data_dir(server), &dice) > 0);
                    cluster.restart(server);
                    session = cluster.connect_after_recovery().await;
                }
                _ => {}
            }
            for _ in 0..if step == "sealed" { 6 } else { 2 } {
                compare(&session, &dice, &query(&dice)).await;
            }
            if matches!(step, "open" | "hidden") {
                session.run(dice.pick(&["COMMIT", "ROLLBACK"])).await;
            }
        }
    }
}
