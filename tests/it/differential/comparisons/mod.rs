//! Crosses every type in `types.txt` with every operator that compares values, in `operators.txt`. The rows must be PostgreSQL's,
//! digit for digit.

use super::pair::{answer, lines, sessions};
use crate::cluster::{Cluster, Shape};

const SETUP: &str = "SET TIME ZONE 'UTC';
    CREATE EXTENSION citext;
    CREATE EXTENSION cube;
    CREATE TYPE level AS ENUM ('low', 'mid', 'high');
    CREATE TYPE place AS (room text, floor integer);
    CREATE TYPE floatrange AS RANGE (subtype = float8)";

/// Some types cannot be in a key, so these alone may be refused. A deferrable key looks up one value, a list, or many by a join.
const KEYS: [&str; 2] = [
    "CREATE TABLE k (LIKE s, UNIQUE (c));
    INSERT INTO k SELECT * FROM s ORDER BY id ON CONFLICT DO NOTHING;
    SELECT id, c FROM k ORDER BY id;
    DROP TABLE k",
    "CREATE TABLE k (LIKE s, n int, UNIQUE (c, n) DEFERRABLE);
    DO $$ DECLARE first int; size int; BEGIN
        FOREACH size IN ARRAY '{1,3,70}'::int[] LOOP FOR first IN SELECT id FROM s ORDER BY id LOOP BEGIN
            INSERT INTO k SELECT s.*, 100 * size + n FROM s, generate_series(1, size) n WHERE id = first;
        EXCEPTION WHEN unique_violation THEN END; END LOOP; END LOOP;
    END $$;
    SELECT id, count(*) FROM k GROUP BY id ORDER BY id;
    DROP TABLE k",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn every_operator_compares_every_type_as_postgres_does() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let [mut reference, mut product] = sessions(&cluster).await;
    let mut ask = |theirs: &str, ours: &str| [answer(&mut reference, theirs), answer(&mut product, ours)];
    assert_eq!(ask(SETUP, SETUP), [Ok(Vec::new()), Ok(Vec::new())]);

    let operators: Vec<&str> = lines(include_str!("operators.txt")).collect();
    let (mut unanswered, mut failures) = (operators.clone(), Vec::new());
    for line in lines(include_str!("types.txt")) {
        let parts: Vec<&str> = line.split(" | ").collect();
        let table = table(parts[0], &parts[2..]);
        assert_eq!(ask(&table, &table), [Ok(Vec::new()), Ok(Vec::new())], "{line}");
        for operator in operators.iter().copied().chain(KEYS) {
            let is_key = KEYS.contains(&operator);
            let (ours, theirs) = operator.split_once(" <=> ").unwrap_or((operator, operator));
            let [sql, theirs] = [ours, theirs].map(|form| if is_key { form.to_owned() } else { query(form, parts[1]) });
            // PostgreSQL lacks some pairs, such as the `sum` of texts.
            let [Ok(expected), found] = ask(&theirs, &sql) else { continue };
            unanswered.retain(|other| *other != operator);
            match found {
                Ok(rows) if rows == expected => {}
                Err(error) if is_key && error.starts_with("0A000") => {}
                found => failures.push(format!("{line}\n{sql}\nexpected {expected:?}\nfound {found:?}")),
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(unanswered.is_empty(), "PostgreSQL refuses these for all types: {unanswered:?}");
}

/// Makes the table `s`, which has each value and NULL twice.
fn table(ty: &str, values: &[&str]) -> String {
    let cells = values.iter().map(|value| format!("{}, '{}'", value.starts_with('~'), value.trim_start_matches('~')));
    let cells = cells.chain(["false, NULL".to_owned()]);
    let rows: Vec<String> = cells.clone().chain(cells).zip(1..).map(|(cells, id)| format!("({id}, {cells})")).collect();
    let rows = rows.join(", ");
    format!("DROP TABLE IF EXISTS s; CREATE TABLE s (id int, is_variant bool, c {ty}); INSERT INTO s VALUES {rows}")
}

fn query(operator: &str, value: &str) -> String {
    let rest = operator.replace("WITH RECURSIVE", ",");
    format!(
        "WITH RECURSIVE t AS NOT MATERIALIZED (SELECT id, id % 2 AS g, {value} AS v, is_variant FROM s), \
         u AS NOT MATERIALIZED (SELECT * FROM t WHERE NOT is_variant) {rest}"
    )
}
