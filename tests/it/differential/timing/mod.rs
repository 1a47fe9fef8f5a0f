//! Crosses every write in `writes.txt` with every trigger in `triggers.txt` and every way to read in `READERS`. What the write returns,
//! what it stores and what its triggers saw must be the same as in PostgreSQL.

use super::pair::{answer, lines, sessions};
use crate::cluster::{Cluster, Shape};

/// Each gives a number that changes with every row of the tables that triggers and foreign keys write.
const READERS: [&str; 5] =
    ["(SELECT n FROM effects)", "stable_sql()", "stable_plpgsql()", "volatile_sql()", "volatile_plpgsql()"];

const CONTENTS: &str = "SELECT * FROM parents ORDER BY id; SELECT * FROM children ORDER BY 1, 2;
    SELECT * FROM calls ORDER BY position";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn writes_read_and_fire_when_those_of_postgres_do() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let mut sessions = sessions(&cluster).await;
    let mut ask = |sql: &str| sessions.each_mut().map(|session| answer(session, sql));
    let done = [Ok(Vec::new()), Ok(Vec::new())];
    assert_eq!(ask(include_str!("setup.sql")), done);

    let mut failures = Vec::new();
    for triggers in lines(include_str!("triggers.txt")) {
        assert_eq!(ask(&format!("BEGIN; {triggers}; SAVEPOINT start")), done, "{triggers}");
        for write in lines(include_str!("writes.txt")) {
            let readers_count = if write.contains("{read}") { READERS.len() } else { 1 };
            for reader in &READERS[..readers_count] {
                let sql = write.replace("{read}", reader);
                // Only the SQLSTATE of an error counts.
                let outcomes = ask(&format!("{sql}; {CONTENTS}"));
                let [expected, found] = outcomes.map(|outcome| outcome.map_err(|error| error[..5].to_owned()));
                if found != expected {
                    failures.push(format!("{triggers}\n{sql}\nexpected {expected:?}\nfound {found:?}"));
                }
                assert_eq!(ask("ROLLBACK TO start"), done);
            }
        }
        assert_eq!(ask("ROLLBACK"), done);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
