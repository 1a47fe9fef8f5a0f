//! Sessions that are in the middle of random DDL while another server fails, and tables that are created during the failure. Whatever
//! becomes of those sessions, each table must be as its creator was told.

use crate::cluster::{Machines, Session};
use dice::Dice;

const DEFINITIONS: [&str; 5] = [
    "CREATE TABLE {} (n serial)",
    "CREATE VIEW {} AS SELECT 1",
    "CREATE TEMPORARY TABLE {} (n integer)",
    "CREATE TEMPORARY TABLE {} (n integer) ON COMMIT DROP",
    "CREATE TEMPORARY TABLE {} (n integer) ON COMMIT DELETE ROWS",
];
const TABLES_COUNT: usize = 4;

pub struct Bystanders {
    /// Each with the name of its relation, and the statement that has defined it.
    sessions: Vec<(Session, String, &'static str)>,
    tables: Vec<String>,
    /// One that does not fail.
    machine: usize,
}

impl Bystanders {
    /// Leaves a transaction open on each of the two other machines.
    pub async fn begin(machines: &Machines, victim: usize, dice: &Dice) -> Bystanders {
        let mut sessions = Vec::new();
        for machine in (0..3).filter(|machine| *machine != victim) {
            let (name, definition) = (new_name(dice), dice.pick(&DEFINITIONS));
            let begin = format!("ROLLBACK; BEGIN; {}; SELECT true", definition.replace("{}", &name));
            sessions.push((machines.until(machine, &begin).await, name, definition));
        }
        Bystanders { sessions, tables: (0..TABLES_COUNT).map(|_| new_name(dice)).collect(), machine: (victim + 1) % 3 }
    }

    pub async fn create_tables(&self, machines: &Machines) {
        let creations = self.tables.iter().map(|table| format!("CREATE TABLE IF NOT EXISTS {table} AS SELECT 1 AS n;"));
        machines.until(self.machine, &format!("{} SELECT true", creations.collect::<String>())).await;
    }

    /// Ends the transactions, once the cluster is whole again.
    pub async fn check(self, machines: &Machines, dice: &Dice) {
        for (session, name, definition) in &self.sessions {
            let end = dice.pick(&["COMMIT", "ROLLBACK"]);
            let is_committed = session.try_rows(end).await.is_ok() && end == "COMMIT";
            // A session that had to be ended has no answer.
            if let Ok(rows) = session.try_rows(&format!("SELECT 1 WHERE to_regclass('{name}') IS NOT NULL")).await {
                assert_eq!(rows.len() == 1, is_committed && !definition.ends_with("DROP"), "{definition}; {end}");
            }
        }
        let (session, tables) = (machines.until(self.machine, "SELECT true").await, self.tables.join(", "));
        assert_eq!(session.value(&format!("SELECT count(*) FROM {tables}")).await, "1", "a new table has lost its row");
        session.run(&format!("DROP TABLE {tables}")).await;
    }
}

fn new_name(dice: &Dice) -> String {
    format!("relation_{}", dice.roll())
}
