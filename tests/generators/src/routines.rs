//! Loops and AFTER triggers that write, fail, catch errors and read their own writes. The product gathers their writes in batches,
//! and the rows, the notices, the error and its context must be the same on all servers.

use crate::budget::Budget;
use crate::connection::{Connection, Error, PATIENCE, Row, Server};
use dice::Dice;

/// The value 13 breaks a constraint in most tables.
const TABLES: &str = "
    CREATE TABLE source (i int, k int, v int);
    CREATE TABLE log (n serial, k int, v int CHECK (v <> 13));
    CREATE TABLE twin (n int DEFAULT nextval('log_n_seq'), k int, v int);
    CREATE TABLE once (i int PRIMARY KEY);
    CREATE TABLE latest (k int PRIMARY KEY, v int NOT NULL, hits int DEFAULT 1);
    CREATE TABLE child (k int REFERENCES latest, v int);
    CREATE TABLE stock (k int PRIMARY KEY, v int CHECK (v >= 0));
    CREATE FUNCTION total() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT sum(v) FROM stock); END'";

const RESET: &str = "
    DROP TRIGGER IF EXISTS a ON source; DROP TRIGGER IF EXISTS b ON source;
    DELETE FROM log; DELETE FROM twin; DELETE FROM once; DELETE FROM child; DELETE FROM latest; DELETE FROM stock;
    INSERT INTO stock SELECT generate_series(0, 8), 1000; INSERT INTO latest VALUES (0, 0), (1, 0)";

/// A batch that fails leaves gaps in a sequence, so only the order of its numbers counts.
const CONTENTS: &str = "
    SELECT name, k, v FROM (SELECT 'log' AS name, * FROM log UNION ALL SELECT 'twin', * FROM twin) AS numbered ORDER BY n;
    SELECT * FROM once ORDER BY i; SELECT * FROM latest ORDER BY k; SELECT * FROM child ORDER BY k, v;
    SELECT * FROM stock ORDER BY k";

/// `r` is the current row, and `x` is a variable.
const WRITES: [&str; 19] = [
    "INSERT INTO log (k, v) VALUES (r.k, r.v)",
    "INSERT INTO log (k, v) VALUES (r.i, x % 13)",
    "INSERT INTO log (k, v) VALUES (r.i, 12 / (13 - r.v))",
    "INSERT INTO twin (k, v) VALUES (r.i, x)",
    "INSERT INTO twin (k, v) VALUES (r.k, length(to_jsonb(r)::text))",
    "INSERT INTO once VALUES (CASE WHEN r.v = 13 THEN r.i - 1 ELSE r.i END + 100 * pass)",
    "INSERT INTO once VALUES (r.k), (r.i + 1000) ON CONFLICT DO NOTHING",
    "INSERT INTO latest VALUES (r.k, nullif(r.v, 13)) ON CONFLICT (k) DO UPDATE SET v = excluded.v",
    "INSERT INTO latest VALUES (r.k, r.v) ON CONFLICT (k) DO UPDATE SET hits = latest.hits + 1",
    "INSERT INTO latest VALUES (r.k, r.v) ON CONFLICT (k) DO UPDATE SET v = excluded.v WHERE latest.v < excluded.v",
    "INSERT INTO latest VALUES (r.k, 0) ON CONFLICT (k) DO UPDATE SET v = (latest.v * 2 + r.v) % 1000",
    "INSERT INTO child VALUES (CASE WHEN r.v = 13 THEN r.k + 1 ELSE r.k % 2 END, r.i)",
    "UPDATE latest SET hits = hits + r.v WHERE k = r.k",
    "UPDATE stock SET v = v - CASE WHEN r.v = 13 THEN 5000 ELSE r.v END WHERE k = r.k",
    "UPDATE stock SET v = x WHERE k = r.i - 1",
    "UPDATE stock SET v = v / 2 WHERE k = r.k AND v > 300",
    "INSERT INTO stock VALUES (r.k, 7) ON CONFLICT DO NOTHING",
    "DELETE FROM stock WHERE k = r.k AND v < 990 + r.v",
    "DELETE FROM once WHERE i = r.i",
];

/// Steps that a gathered write need not wait for.
const BLIND_STEPS: [&str; 4] = [
    "x := x + r.v",
    "RAISE NOTICE 'row %', r.i",
    "IF r.v = 13 THEN RAISE EXCEPTION 'unlucky row %', r.i; END IF",
    "FOR j IN 1..r.k % 2 LOOP x := x + j; END LOOP",
];

/// Steps that see the writes before them, or their outcome.
const SEEING_STEPS: [&str; 9] = [
    "IF FOUND THEN x := x + 1; END IF",
    "GET DIAGNOSTICS x = ROW_COUNT",
    "INSERT INTO twin (k, v) VALUES (r.i, FOUND::int)",
    "SELECT count(*) INTO x FROM log",
    "x := (SELECT sum(hits) FROM latest)",
    "x := coalesce(total(), 0)",
    "INSERT INTO twin (k, v) SELECT r.i, count(*) FROM once",
    "UPDATE latest SET v = v + 1 WHERE k = 0 RETURNING v INTO x",
    "INSERT INTO twin (k) VALUES (r.i); x := currval('log_n_seq'); x := x - (SELECT max(n) FROM twin)",
];

const HANDLER: &str = "EXCEPTION WHEN OTHERS THEN RAISE NOTICE 'caught % at %', SQLSTATE, x; END";

#[derive(Debug, PartialEq)]
struct Observed {
    error: Option<Error>,
    /// The routines in the error's context, the innermost first.
    routines: Vec<String>,
    notices: Vec<String>,
    contents: Vec<Row>,
}

struct Case {
    definitions: String,
    statement: String,
    /// Of a COPY.
    input: String,
}

/// Each side is a server, with a statement that its session runs first.
///
/// # Panics
/// At the first difference from the first side.
pub fn search(sides: &[(&Server, &str)], budget: Budget) {
    let name = |at: usize| format!("routines_{}_{at}", std::process::id());
    let open = |server: &Server, database: &str| Connection::open(server, database).expect("it is up");
    let mut sessions = Vec::new();
    for (at, (server, first)) in sides.iter().enumerate() {
        open(server, "postgres").run(&format!("CREATE DATABASE {}", name(at)));
        let mut session = open(server, &name(at));
        session.run(&format!("{TABLES}; {first}"));
        sessions.push(session);
    }
    let (mut runs_count, mut errors_count) = (0, 0);
    for seed in budget.seeds() {
        let case = draw(&Dice::new(seed));
        for session in &mut sessions {
            session.run(&format!("{RESET}; {}", case.definitions));
        }
        // The second run finds its statements prepared, and meets the rows of the first.
        for pass in 1..=2 {
            let all = sessions.iter_mut().map(|session| observe(session, &case, pass)).collect::<Vec<_>>();
            for (at, other) in all.iter().enumerate().skip(1) {
                let Case { definitions, statement, .. } = &case;
                assert_eq!(all[0], *other, "SERIATIM_SEED={seed}, run {pass}, side {at}\n{definitions}\n{statement}");
            }
            runs_count += 1;
            errors_count += usize::from(all[0].error.is_some());
        }
    }
    println!("{errors_count} of {runs_count} runs failed, in the same way on all sides");
    drop(sessions);
    for (at, (server, _)) in sides.iter().enumerate() {
        open(server, "postgres").run(&format!("DROP DATABASE {} WITH (FORCE)", name(at)));
    }
}

fn draw(dice: &Dice) -> Case {
    let (count, keys) = (dice.pick(&[3, 7, 12]), dice.pick(&[2, 5, 50]));
    let unlucky = if dice.percent(70) { dice.between(1..count + 1) } else { 0 };
    let rows = (1..=count).map(|i: u32| format!("{i},{},{}", i % keys, if i == unlucky { 13 } else { i * 7 % 10 }));
    let rows = rows.collect::<Vec<_>>();
    let values = format!("VALUES ({})", rows.join("), ("));
    let (mut definitions, mut input) = (String::new(), String::new());
    let mut statement = if dice.percent(50) {
        let (last, body) = (dice.pick(&SEEING_STEPS[..2]), steps(dice, 2));
        let query = format!("SELECT * FROM ({values}) AS given (i, k, v) ORDER BY i");
        let body = format!("FOR r IN {query} LOOP {body} END LOOP; {last}; RAISE NOTICE 'x is %', x;");
        definitions = function("run() RETURNS void", "", "r record;", &body);
        "PERFORM run()".to_owned()
    } else {
        for name in &["a", "b"][..dice.between(1..3_usize)] {
            let options = dice.pick(&["", "", "", "SECURITY DEFINER", "SET search_path = public"]);
            let body = format!("{} RETURN NULL;", steps(dice, 2));
            definitions += &function(&format!("{name}() RETURNS trigger"), options, "r ALIAS FOR NEW;", &body);
            let when = dice.pick(&["", "", "WHEN (NEW.i % 3 > 0)", "WHEN (NEW.i < 6)"]);
            definitions += &format!(
                "CREATE TRIGGER {name} AFTER INSERT ON source FOR EACH ROW {when} EXECUTE FUNCTION {name}();\n"
            );
        }
        if dice.one_in(4) {
            input = rows.join("\n") + "\n";
        }
        format!("INSERT INTO source {values}")
    };
    statement = match dice.one_in(3) {
        _ if !input.is_empty() => "COPY source FROM STDIN (FORMAT csv)".to_owned(),
        true => format!("DO $$ DECLARE x int; BEGIN {statement}; {HANDLER} $$"),
        false => statement.replace("PERFORM", "SELECT"),
    };
    Case { definitions, statement, input }
}

fn function(head: &str, options: &str, variables: &str, body: &str) -> String {
    let variables = format!("{variables} x bigint := 1; pass int := current_setting('routines.pass');");
    format!(
        "CREATE OR REPLACE FUNCTION {head} LANGUAGE plpgsql {options} AS $$ DECLARE {variables} BEGIN {body} END $$;\n"
    )
}

fn steps(dice: &Dice, depth: usize) -> String {
    let step = |_| match dice.below(20) {
        0..=2 if depth > 0 => {
            let condition = dice.pick(&["r.i % 2 = 0", "r.i % 5 > 0", "r.v > 2"]);
            format!("IF {condition} THEN {} ELSE {} END IF;", steps(dice, depth - 1), steps(dice, 0))
        }
        3 if depth > 0 => format!("BEGIN {} {HANDLER};", steps(dice, depth - 1)),
        4 => format!("{};", dice.pick(&SEEING_STEPS)),
        5 | 6 => format!("IF r.i = {} THEN {}; END IF;", dice.between(2..9), dice.pick(&SEEING_STEPS)),
        7..=9 => format!("{};", dice.pick(&BLIND_STEPS)),
        _ => format!("{};", dice.pick(&WRITES)),
    };
    (0..dice.between(1..depth + 2)).map(step).collect::<Vec<_>>().join(" ")
}

fn observe(session: &mut Connection, case: &Case, pass: u32) -> Observed {
    session.run(&format!("SET routines.pass = {pass}"));
    session.send_copy(&case.statement, case.input.clone().into_bytes());
    let reply = session.poll(PATIENCE).expect("the server answers");
    // PostgreSQL also names lines and statements, and the DO block.
    let routines = reply.context.lines().filter_map(|line| line.strip_prefix("PL/pgSQL function ")?.split_once('('));
    let routines = routines.map(|(name, _)| name.to_owned()).collect();
    Observed { error: reply.error, routines, notices: reply.notices, contents: session.run(CONTENTS).rows }
}
