//! Crosses every type in `types.txt` with every operator that compares values, in `operators.txt`. The rows must be PostgreSQL's,
//! digit for digit.

use crate::cluster::{Cluster, RawClient, Shape, postgres, scratch_database};
use tokio_postgres::config::Host;

const SETUP: &str = "SET TIME ZONE 'UTC';
    CREATE EXTENSION citext;
    CREATE EXTENSION cube;
    CREATE TYPE level AS ENUM ('low', 'mid', 'high');
    CREATE TYPE floatrange AS RANGE (subtype = float8)";

/// Some types cannot be in a key, so this alone may be refused.
const UNIQUE_KEY: &str = "CREATE TABLE k (LIKE s, UNIQUE (c));
    INSERT INTO k SELECT * FROM s ORDER BY id ON CONFLICT DO NOTHING;
    SELECT id, c FROM k ORDER BY id;
    DROP TABLE k";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn every_operator_compares_every_type_as_postgres_does() {
    let config = scratch_database(&postgres()).await;
    let [Host::Tcp(host)] = config.get_hosts() else { panic!("SERIATIM_REFERENCE names one host, by TCP") };
    let addr = format!("{host}:{}", config.get_ports()[0]).parse().unwrap();
    let cluster = Cluster::start(Shape::Embedded).await;
    let mut sessions = [
        RawClient::login(addr, config.get_user().unwrap_or("postgres"), config.get_dbname().unwrap()).0,
        RawClient::login(cluster.sql_addr(), "postgres", "postgres").0,
    ];
    answer(&mut sessions[0], "SET jit = off").unwrap();
    let mut ask = |sql: &str| sessions.each_mut().map(|session| answer(session, sql));
    assert_eq!(ask(SETUP), [Ok(Vec::new()), Ok(Vec::new())]);

    let operators: Vec<&str> = lines(include_str!("operators.txt")).collect();
    let (mut unanswered, mut failures) = (operators.clone(), Vec::new());
    for line in lines(include_str!("types.txt")) {
        let parts: Vec<&str> = line.split(" | ").collect();
        assert_eq!(ask(&table(parts[0], &parts[2..])), [Ok(Vec::new()), Ok(Vec::new())], "{line}");
        for operator in operators.iter().copied().chain([UNIQUE_KEY]) {
            let is_key = operator == UNIQUE_KEY;
            let sql = if is_key { operator.to_owned() } else { query(operator, parts[1]) };
            // PostgreSQL lacks some pairs, such as the `sum` of texts.
            let [Ok(expected), found] = ask(&sql) else { continue };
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

fn lines(file: &str) -> impl Iterator<Item = &str> {
    file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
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

/// The rows, or the code and the message of an error.
fn answer(session: &mut RawClient, sql: &str) -> Result<Vec<String>, String> {
    let messages = session.ask(sql);
    if let Some(error) = messages.iter().find(|message| message.tag == 'E') {
        return Err(['C', 'M'].map(|code| error.field(code).unwrap_or_default()).join(" "));
    }
    let text = |value: Option<Vec<u8>>| value.map_or("NULL".to_owned(), |bytes| String::from_utf8(bytes).unwrap());
    let rows = messages.iter().filter(|message| message.tag == 'D');
    Ok(rows.map(|row| row.values().into_iter().map(text).collect::<Vec<_>>().join("|")).collect())
}
