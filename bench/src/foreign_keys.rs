//! What a foreign key costs: the servers' processor time for an INSERT of one row, into tables with and without such keys.

use crate::args::ForeignKeysArgs;
use crate::cluster::Mode;
use crate::load::connect;
use anyhow::Result;
use std::time::Duration;

/// `audited` is like Zabbix's `items`: a trigger updates each new row.
const TABLES: &str = "
    CREATE TABLE kind (id int PRIMARY KEY);
    INSERT INTO kind SELECT generate_series(0, 99);
    CREATE TABLE plain (id int PRIMARY KEY, kind int, previous int, note text);
    CREATE TABLE referring (id int PRIMARY KEY, kind int REFERENCES kind, previous int, note text);
    CREATE TABLE chained (id int PRIMARY KEY, kind int REFERENCES kind, previous int REFERENCES chained, note text);
    CREATE TABLE audited (id int PRIMARY KEY, kind int REFERENCES kind, previous int REFERENCES audited, note text);
    CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN UPDATE audited SET note = upper(note) WHERE id = NEW.id; RETURN NULL; END';
    CREATE TRIGGER audit AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION audit()";
const NAMES: [&str; 4] = ["plain", "referring", "chained", "audited"];
/// The tables take turns, so that a busy machine slows them alike.
const TURNS_COUNT: u32 = 10;

/// Prints each line when it has it.
///
/// # Errors
/// A server's.
pub async fn run(args: &ForeignKeysArgs) -> Result<()> {
    println!("| µs of CPU for a row | {} |\n|---|---:|---:|---:|---:|", NAMES.join(" | "));
    for (title, begin, end) in [("autocommit", "", ""), ("one transaction", "BEGIN", "COMMIT")] {
        let cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
        let client = connect(&cluster.url()).await?;
        client.batch_execute(TABLES).await?;
        client.batch_execute(begin).await?;
        let (count, mut spent) = (args.rows.div_ceil(TURNS_COUNT), [Duration::ZERO; NAMES.len()]);
        for turn in 0..TURNS_COUNT {
            for (table, spent) in NAMES.iter().zip(&mut spent) {
                let before = cluster.processor_time()?;
                for id in turn * count..(turn + 1) * count {
                    let (kind, previous) = (id % 100, id.saturating_sub(1));
                    client
                        .batch_execute(&format!("INSERT INTO {table} VALUES ({id}, {kind}, {previous}, 'x')"))
                        .await?;
                }
                *spent += cluster.processor_time()? - before;
            }
        }
        client.batch_execute(end).await?;
        let each = spent.map(|spent| (spent / (count * TURNS_COUNT)).as_micros().to_string());
        println!("| {title} | {} |", each.join(" | "));
    }
    Ok(())
}
