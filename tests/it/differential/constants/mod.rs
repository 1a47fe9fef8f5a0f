//! Crosses the lists of constants in `cells.txt` with every write in `writes.txt`. What a write returns and stores must be the same
//! as in PostgreSQL, and the same with and without `constant_inserts`.

use super::pair::{answer, lines, sessions};
use crate::cluster::{Cluster, RawClient, Shape};

const ZONE: &str = "SET TIME ZONE 'Europe/Berlin'";
const TYPES: &str = "CREATE TYPE level AS ENUM ('low', 'mid', 'high');
    CREATE TYPE place AS (room text, floor integer);
    CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
    CREATE DOMAIN short AS varchar(2)";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn lists_of_constants_are_written_as_in_postgres() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let [reference, product] = sessions(&cluster).await;
    let mut plain = RawClient::login(cluster.sql_addr(), "postgres", "postgres").0;
    answer(&mut plain, "SET seriatim.disable_shortcuts = constant_inserts").unwrap();
    let mut all = [reference, product, plain];
    all.iter_mut().for_each(|session| run(session, ZONE));
    all[..2].iter_mut().for_each(|session| run(session, TYPES));

    let mut failures = Vec::new();
    for line in lines(include_str!("cells.txt")) {
        let parts: Vec<&str> = line.split(" | ").collect();
        let (ty, (bad, good)) = (parts[0], parts[1..].iter().partition::<Vec<&str>, _>(|cell| cell.starts_with('!')));
        all[..2].iter_mut().for_each(|session| run(session, &tables(ty, good[0])));
        let mut lists = vec![[&good[..], &["NULL"]].concat()];
        lists.extend(bad.iter().map(|cell| vec![good[0], "NULL", &cell[1..], &cell[1..]]));
        for write in lines(include_str!("writes.txt")) {
            if write.contains("unnest") && (ty.ends_with("[]") || ty == "place") {
                continue;
            }
            for cells in &lists {
                let sql = format!("BEGIN; {}; SELECT * FROM t ORDER BY id", filled(write, ty, cells));
                let [expected, found, without] = all.each_mut().map(|session| outcome(session, &sql));
                // Only the SQLSTATE of PostgreSQL's error counts.
                let coded = |outcome: &Result<Vec<String>, String>| outcome.clone().map_err(|it| it[..5].to_owned());
                if found != without || coded(&found) != coded(&expected) {
                    failures.push(format!("{sql}\nexpected {expected:?}\nfound {found:?}\nwithout {without:?}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

fn run(session: &mut RawClient, sql: &str) {
    assert_eq!(answer(session, sql), Ok(Vec::new()), "{sql}");
}

/// The rows, or the code, the message and the position of an error.
fn outcome(session: &mut RawClient, sql: &str) -> Result<Vec<String>, String> {
    let mut outcome = answer(session, sql);
    run(session, "ROLLBACK; DEALLOCATE ALL");
    if let Err(text) = &mut outcome {
        let messages = session.ask(sql);
        text.extend(messages.iter().filter(|message| message.tag == 'E').filter_map(|error| error.field('P')));
        run(session, "ROLLBACK; DEALLOCATE ALL");
    }
    outcome
}

fn tables(ty: &str, default: &str) -> String {
    format!(
        "DROP TABLE IF EXISTS t, numbered;
         CREATE TABLE t (id integer PRIMARY KEY DEFAULT 30, c {ty} DEFAULT {default});
         CREATE TABLE numbered (id serial, n integer, c {ty});
         INSERT INTO t VALUES (1, DEFAULT), (2, NULL)"
    )
}

fn filled(write: &str, ty: &str, cells: &[&str]) -> String {
    let rows = |row: &dyn Fn(usize, &str) -> String| {
        (1..).zip(cells).map(|(id, cell)| format!("({})", row(id, cell))).collect::<Vec<_>>().join(", ")
    };
    write
        .replace("{rows}", &rows(&|id, cell| format!("{id}, {cell}")))
        .replace("{typed}", &rows(&|id, cell| format!("{id}, ({cell})::{ty}")))
        .replace("{defaulted}", &rows(&|id, cell| format!("DEFAULT, {id}, {cell}")))
        .replace("{parameters}", &rows(&|id, _| format!("{id}, ${id}")))
        .replace("{cells}", &cells.join(", "))
        .replace("{last}", cells[cells.len() - 2])
        .replace("{type}", ty)
}
