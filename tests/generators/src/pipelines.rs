//! Pipelines of writes with errors in their middle. The product runs them as batches, and each statement must still get the tag, the
//! rows and the error that it gets from PostgreSQL, or when it runs by itself.

use crate::budget::Budget;
use crate::connection::{Connection, PATIENCE, Row, Server, Status};
use dice::Dice;

const PIPELINES: usize = 30;
const TIMES: [&str; 3] = ["2024-01-01", "2024-01-02", "2024-03-01"];

const TABLES: &str = "
    CREATE TABLE kinds (v int PRIMARY KEY);
    INSERT INTO kinds SELECT generate_series(-1, 5000) EXCEPT SELECT 4999;
    CREATE TABLE log (n serial, id int, seen bigint);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN INSERT INTO log (id, seen) SELECT NEW.id, count(*) FROM t; RETURN NEW; END';
    CREATE TABLE t (id int, time timestamptz, v int, tag varchar(4) DEFAULT 'none', n serial, PRIMARY KEY (id, time))";

/// A table has each of these with the chance beside it, in percent.
const FEATURES: [(usize, &str); 8] = [
    (50, "ALTER TABLE t ADD CHECK (v >= 0)"),
    (40, "ALTER TABLE t ALTER v SET NOT NULL"),
    (20, "ALTER TABLE t ADD UNIQUE (v, time)"),
    (30, "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES kinds"),
    (30, "ALTER TABLE t ADD twice bigint GENERATED ALWAYS AS (v::bigint * 2) STORED"),
    (50, "ALTER TABLE t ALTER n SET DEFAULT 0"),
    (10, "CREATE TRIGGER note AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION note()"),
    (10, "CREATE TRIGGER note_update BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION note()"),
];

/// A letter after `$` is a parameter: an id, a time, a value, a string, or a string that always fits. Whether one that is
/// too long fails an update of no row depends in PostgreSQL on whether its plan is generic.
const INSERTS: [&str; 7] = [
    "INSERT INTO t (id, time, v) VALUES ($i, $t, $v)",
    "INSERT INTO t VALUES ($i, $t, $v, $s)",
    "INSERT INTO t VALUES ($i, $t, $v, DEFAULT), ($i, $t, $v, $s)",
    "INSERT INTO t VALUES ($i, $t, 4000 / $v, upper($s))",
    "INSERT INTO t VALUES ($i::bigint, '2024-01-01', coalesce($v, 7))",
    "INSERT INTO t VALUES ($i, $t, (SELECT count(*) FROM t))",
    "INSERT INTO t SELECT $i, $t, 1 WHERE $v > 500",
];
const CONFLICTS: [&str; 8] = [
    "",
    "",
    " ON CONFLICT DO NOTHING",
    " ON CONFLICT (id, time) DO NOTHING",
    " ON CONFLICT (id, time) DO UPDATE SET v = excluded.v, tag = excluded.tag",
    " ON CONFLICT (id, time) DO UPDATE SET v = t.v + excluded.v WHERE t.v < excluded.v",
    " ON CONFLICT (id, time) DO UPDATE SET v = $v",
    " ON CONFLICT (id, time) DO UPDATE SET tag = $f WHERE t.v > $v",
];
const CHANGES: [&str; 10] = [
    "UPDATE t SET v = $v WHERE id = $i AND time = $t",
    "UPDATE t SET v = v + $v, tag = $f WHERE time = $t AND id = $i::bigint",
    "UPDATE t SET tag = 'x' WHERE id = $i AND time = '2024-01-01' AND v < $v",
    "UPDATE t SET v = v / $v WHERE id = $i AND time = $t",
    "UPDATE t SET v = (v + $v) % 1000, tag = left(tag || $f, 4) WHERE id = $i::int % 3 AND time = '2024-01-01'",
    "UPDATE t SET v = $v WHERE id = 1 AND time = '2024-01-01' AND v % 3 > 0",
    "UPDATE t SET id = $i WHERE id = $i AND time = $t",
    "DELETE FROM t WHERE id = $i AND time = $t",
    "DELETE FROM t WHERE id = $i AND time = $t AND v > $v",
    "DELETE FROM t WHERE id = $i",
];
const RETURNING: [&str; 5] = ["", "", " RETURNING *", " RETURNING v + 1, n", " RETURNING id, $s::text"];

/// Several runs of one statement.
#[derive(Debug)]
struct Series {
    sql: String,
    is_parsed_anew: bool,
    parameters: Vec<Row>,
}

#[derive(Debug, PartialEq)]
struct Observed {
    /// The tag and the rows of each statement before the first error.
    results: Vec<(String, Vec<Row>)>,
    code: Option<String>,
    status: Status,
    contents: Vec<Row>,
}

/// # Panics
/// At the first difference, and if no pipeline has failed in its middle.
pub fn search(product: &Server, postgres: &Server, budget: Budget) {
    compare([product, postgres], "", budget);
}

/// As [`search`], but the reference is the product without batches and writes by key.
pub fn search_shortcuts(product: &Server, budget: Budget) {
    compare([product, product], "SET seriatim.disable_shortcuts = 'pipelined_inserts,writes_by_key'", budget);
}

/// The session of the second server begins with `setup`.
fn compare(servers: [&Server; 2], setup: &str, budget: Budget) {
    let names = [0, 1].map(|side| format!("pipelines_{}_{side}", std::process::id()));
    let open = |side: usize, database: &str| Connection::open(servers[side], database).expect("it is up");
    let (mut admins, mut statements, mut late_errors) = ([0, 1].map(|side| open(side, "postgres")), 0, 0);
    let mut on_databases = |command: &str| {
        for (admin, name) in admins.iter_mut().zip(&names) {
            admin.run(&format!("{command} DATABASE {name}"));
        }
    };
    for seed in budget.seeds() {
        let dice = Dice::new(seed);
        on_databases("CREATE");
        let mut sides = [0, 1].map(|side| open(side, &names[side]));
        sides[1].run(setup);
        let definitions = define(&dice, &mut sides);
        for number in 1..=PIPELINES {
            // A batch that fails has drawn numbers for all its rows, as a sequence with a cache would.
            run_on_both(
                &mut sides,
                &format!("SELECT setval('t_n_seq', {number}000), setval('log_n_seq', {number}000)"),
            );
            let pipeline = (0..dice.between(1..4)).map(|_| series(&dice)).collect::<Vec<_>>();
            let begin = dice.pick(&["", "", "BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"]);
            let [ours, theirs] = sides.each_mut().map(|side| observe(side, begin, &pipeline));
            assert_eq!(ours, theirs, "SERIATIM_SEED={seed}, pipeline {number}\n{definitions}\n{begin} {pipeline:?}");
            statements += ours.results.len();
            late_errors += usize::from(ours.code.is_some() && !ours.results.is_empty());
        }
        drop(sides);
        on_databases("DROP");
    }
    println!("{statements} statements succeeded, and {late_errors} pipelines failed in their middle");
    assert!(late_errors > 0);
}

fn run_on_both(sides: &mut [Connection; 2], sql: &str) {
    for side in sides {
        side.run(sql);
    }
}

/// Returns what it has drawn.
fn define(dice: &Dice, sides: &mut [Connection; 2]) -> String {
    let features = FEATURES.iter().filter(|(chance, _)| dice.percent(*chance)).map(|(_, sql)| *sql);
    let features = features.collect::<Vec<_>>().join("; ");
    run_on_both(sides, &format!("{TABLES}; {features}"));
    let layout =
        dice.pick(&["", "SELECT create_hypertable('t', 'time')", "SELECT create_hypertable('t', 'time', 'id', 2)"]);
    // A unique key must have all partitioning columns.
    let layout = if features.contains("UNIQUE") && layout.contains("'id'") { "" } else { layout };
    sides[0].run(layout);
    format!("{features}; {layout}")
}

fn series(dice: &Dice) -> Series {
    let write = if dice.percent(60) { [dice.pick(&INSERTS), dice.pick(&CONFLICTS)] } else { [dice.pick(&CHANGES), ""] };
    let template = write.concat() + dice.pick(&RETURNING);
    let mut parts = template.split('$');
    let (mut sql, mut letters) = (parts.next().unwrap_or_default().to_owned(), Vec::new());
    for part in parts {
        letters.push(&part[..1]);
        sql = format!("{sql}${}{}", letters.len(), &part[1..]);
    }
    // With few ids, statements meet each other's rows.
    let (ids, runs) = (dice.pick(&[2, 6, 30, 30, 1000]), dice.pick(&[1, 2, 3, 5, 8, 40]));
    // Which of two errors in one statement comes first is not promised, so only one with a single row gets a bad value.
    let bad_run = (dice.one_in(4) && !sql.contains("), (")).then(|| (dice.below(runs), dice.below(letters.len())));
    let row = |run| {
        let values = letters.iter().enumerate();
        values.map(|(at, letter)| parameter(dice, letter, ids, bad_run == Some((run, at)))).collect()
    };
    Series { parameters: (0..runs).map(row).collect(), sql, is_parsed_anew: dice.one_in(3) }
}

fn parameter(dice: &Dice, letter: &str, ids: u32, is_bad: bool) -> Option<String> {
    Some(match letter {
        _ if is_bad && dice.one_in(4) => return None,
        "v" if is_bad => dice.pick(&["-1", "0", "4999", "many"]).to_owned(),
        "i" | "t" | "s" if is_bad => "neither short nor a number".to_owned(),
        "i" => dice.below(ids).to_string(),
        "t" => dice.pick(&TIMES).to_owned(),
        "v" => dice.between(1..1000).to_string(),
        _ => dice.pick(&["a", "b", "", "it's"]).to_owned(),
    })
}

fn observe(side: &mut Connection, begin: &str, pipeline: &[Series]) -> Observed {
    side.run(begin);
    for series in pipeline {
        for (run, parameters) in series.parameters.iter().enumerate() {
            if run == 0 || series.is_parsed_anew {
                side.parse("", &series.sql);
            }
            side.execute("", parameters);
        }
    }
    side.sync();
    let (reply, status) = (side.poll(PATIENCE).expect("the server answers"), side.status);
    side.run("COMMIT");
    let mut results = reply.results.into_iter().map(|result| (result.tag, result.rows)).collect::<Vec<_>>();
    results.iter_mut().filter(|(tag, _)| tag.starts_with("DELETE")).for_each(|(_, rows)| rows.sort());
    let contents = side.run("SELECT * FROM t ORDER BY id, time; SELECT * FROM log ORDER BY n").rows;
    Observed { results, code: reply.error.map(|error| error.code), status, contents }
}
