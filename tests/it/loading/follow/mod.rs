//! `seriatim import postgres://… --follow`. The source needs `wal_level = logical`, and its rows are the right ones.
//!
//! In the scripts beside this file, a statement ends with `;` at the end of a line, and runs at the source. These lines do more:
//!
//! | line | meaning |
//! |---|---|
//! | `\follow FLAGS`, `\kill` | Starts or kills the follower. |
//! | `\equal` | Waits until all tables are equal, except those called `skipped`. |
//! | `\applied` | Also checks that nothing has been copied since the last wait. |
//! | `\said TEXT`, `\stops TEXT` | Waits until the follower has printed this, or has failed with it. |
//! | `\succeeds FLAGS: TEXT`, `\fails FLAGS: TEXT` | Runs another import, which prints this. |
//! | `\here SQL`, `\same SQL` | Runs it at the target, or on both sides with one result. |
//! | `\printed TEXT` | Checks that the last such import has printed this too. |
//! | `\refused CODE SQL` | Runs it at the target, where it fails with this SQLSTATE. |
//! | `\meanwhile SQL` | Runs it at the source while an import waits to write to the table `marks`. The import succeeds. |
//! | `\login ROLE PASSWORD` | Logs in at the target. |
//! | `\slots COUNT` | Waits until the source has so many slots, and nobody uses them. |
//!
//! `ROLE_` stands for a prefix that no other test's roles have.

mod multi_node;

use super::import_database::Sides;
use crate::cluster::{Polling, Running, scratch_dir};
use crate::replicas::until;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

const TABLES: &str = "SELECT oid::regclass FROM pg_class WHERE relkind IN ('r', 'p') AND NOT relispartition \
    AND relnamespace::regnamespace::text !~ '^(pg_|_timescaledb|information_schema)' AND relname <> 'skipped'";
const SLOTS: &str = "SELECT count(*), count(active_pid) FROM pg_replication_slots WHERE database = current_database()";

struct Move {
    follower: Option<Running>,
    sides: Sides,
    dir: TempDir,
    report: String,
}

impl Move {
    async fn start() -> Move {
        let sides = Sides::start().await;
        sides.source.run("CREATE TABLE marks (n serial)").await;
        Move { follower: None, sides, dir: scratch_dir(), report: String::new() }
    }

    fn follow(&mut self, flags: &str) {
        self.spawn(&format!("--follow {flags}"));
    }

    fn spawn(&mut self, flags: &str) {
        let (mut command, log) = (self.sides.command(), File::create(self.dir.path().join("log")).unwrap());
        command.args(flags.split_whitespace()).stdout(log.try_clone().unwrap()).stderr(log);
        self.follower = Some(Running(command.spawn().unwrap()));
    }

    fn said(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Whether the follower has succeeded, if it has ended.
    fn outcome(&mut self) -> Option<bool> {
        self.follower.as_mut()?.0.try_wait().unwrap().map(|status| status.success())
    }

    async fn until(&mut self, what: &str, holds: impl AsyncFn(&mut Move) -> bool) {
        let mut polling = Polling::with_pause_ms(100, 120);
        loop {
            let has_ended = self.follower.is_none() || self.outcome().is_some();
            if holds(self).await {
                return;
            }
            let message = format!("waited in vain for {what}:\n{}", self.said());
            assert!(!has_ended, "{message}");
            polling.pause(|| message).await;
        }
    }

    async fn until_equal(&mut self, table: &str) {
        let query = format!("TABLE {table}");
        let mut expected = self.sides.source.rows(&query).await;
        expected.sort();
        self.until(table, async |it| {
            it.sides.target.try_rows(&query).await.is_ok_and(|mut rows| {
                rows.sort();
                rows == expected
            })
        })
        .await;
    }

    /// Until a commit that is made now has arrived.
    async fn until_current(&mut self) {
        if self.follower.is_some() && self.outcome().is_none() {
            self.sides.source.run("INSERT INTO marks DEFAULT VALUES").await;
            self.until_equal("marks").await;
        }
    }

    async fn until_all_equal(&mut self) {
        for table in self.sides.source.lines(TABLES).await {
            self.until_equal(&table).await;
        }
        self.until_current().await;
    }

    /// A follower makes way for any other import that has one of its flags.
    async fn import(&mut self, flags: &str, succeeds: bool, text: &str) {
        let (done, said) = self.sides.import(&flags.split_whitespace().collect::<Vec<_>>());
        assert!(done == succeeds && said.contains(text), "{flags}: {said}");
        self.report = said;
        if !flags.is_empty() && self.follower.is_some() {
            self.until("the takeover", async |it| it.outcome() == Some(true)).await;
            self.follower = None;
        }
    }

    async fn import_around(&mut self, statement: &str) {
        // With a default, the trial of the definitions would already wait for the lock.
        self.sides.source.run("DROP SEQUENCE marks_n_seq CASCADE; INSERT INTO marks VALUES (1)").await;
        self.sides.target.run("CREATE TABLE marks (n int NOT NULL)").await;
        self.sides.target.run("BEGIN; LOCK marks IN SHARE MODE").await;
        self.spawn("");
        let copying = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'COPY%marks%'";
        self.until("the copy", async |it| !it.sides.source.rows(copying).await.is_empty()).await;
        self.sides.source.run(statement).await;
        self.sides.target.run("COMMIT").await;
        self.until("the import", async |it| it.outcome() == Some(true)).await;
        self.follower = None;
    }

    fn pgbench(&self, options: &str) -> Running {
        let mut command = Command::new("pgbench");
        command.args(options.split(' ')).arg(self.sides.url()).stdout(Stdio::null()).stderr(Stdio::null());
        Running(command.spawn().expect("pgbench is installed"))
    }
}

async fn run(script: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/loading/follow").join(script);
    let (mut it, mut statement, mut copies_count) = (Move::start().await, String::new(), 0);
    let prefix = it.sides.source.value("SELECT current_database() || '_'").await;
    let text = std::fs::read_to_string(path).unwrap().replace("ROLE_", &prefix);
    for (number, line) in (1..).zip(text.lines()) {
        let Some(command) = line.strip_prefix('\\') else {
            statement += &format!("{line}\n");
            if line.ends_with(';') {
                it.sides.source.run(&std::mem::take(&mut statement)).await;
            }
            continue;
        };
        println!("{script}:{number}: {line}");
        match command.split_once(' ').unwrap_or((command, "")) {
            ("follow", flags) => it.follow(flags),
            ("kill", _) => it.follower = None,
            (verb @ ("equal" | "applied"), _) => {
                it.until_all_equal().await;
                let before = std::mem::replace(&mut copies_count, it.said().matches(": copied").count());
                assert!(verb == "equal" || before == copies_count, "{}", it.said());
            }
            ("said", text) => it.until(text, async |it| it.said().contains(text)).await,
            ("stops", text) => {
                it.until(text, async |it| it.outcome() == Some(false) && it.said().contains(text)).await;
                it.follower = None;
            }
            (verb @ ("succeeds" | "fails"), rest) => {
                let (flags, text) = rest.split_once(": ").unwrap();
                it.import(flags, verb == "succeeds", text).await;
            }
            ("printed", text) => assert!(it.report.contains(text), "{}", it.report),
            ("refused", rest) => {
                let (code, sql) = rest.split_once(' ').unwrap();
                assert_eq!(it.sides.target.code(sql).await, code);
            }
            ("login", rest) => {
                let (role, password) = rest.split_once(' ').unwrap();
                assert!(it.sides.lets_in(role, password).await);
            }
            ("meanwhile", sql) => it.import_around(sql).await,
            ("here", sql) => _ = it.sides.target.run(sql).await,
            ("same", sql) => it.sides.agree(&[sql]).await,
            ("slots", count) => until(&it.sides.source, SLOTS, &[format!("{count}|0").as_str()]).await,
            _ => panic!("there is no such command"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn all_tables_are_equal_after_two_kills_under_pgbench() {
    let mut it = Move::start().await;
    assert!(it.pgbench("-i --foreign-keys --partitions 4").0.wait().unwrap().success());
    let mut writers = it.pgbench("-n -c 3 -R 200 -T 600");
    until(&it.sides.source, "SELECT count(*) > 0 FROM pgbench_history", &["t"]).await;
    it.follow("");
    let some = "SELECT 1 FROM pgbench_accounts LIMIT 1";
    it.until("the first rows", async |it| it.sides.target.try_rows(some).await.is_ok_and(|rows| !rows.is_empty()))
        .await;
    it.follower = None;

    it.follow("");
    it.until_current().await;
    it.until_current().await;
    it.follower = None;

    it.follow("");
    let sums = "SELECT sum(delta) FROM pgbench_history UNION SELECT sum(abalance) FROM pgbench_accounts \
        UNION SELECT sum(tbalance) FROM pgbench_tellers UNION SELECT sum(bbalance) FROM pgbench_branches";
    for _ in 0..3 {
        it.until_current().await;
        assert_eq!(it.sides.target.lines(sums).await.len(), 1, "commits arrive atomically");
    }
    it.until("the lag", async |it| it.said().contains("lag: ")).await;
    assert!(!it.said().contains("copied"), "{}", it.said());
    it.import("--finish", false, "is still being written to").await;

    assert!(writers.0.try_wait().unwrap().is_none());
    drop(writers);
    let sessions =
        "SELECT pid FROM pg_stat_activity WHERE application_name = 'pgbench' AND datname = current_database()";
    until(&it.sides.source, sessions, &[]).await;
    it.import("--finish", true, "public.pgbench_accounts: 100000 rows").await;
    it.until_all_equal().await;
    assert_eq!(it.sides.target.code("DELETE FROM pgbench_branches").await, "23503");
    assert_eq!(it.sides.source.value(SLOTS).await, "0|0");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn the_last_step_reads_only_what_has_changed_on_either_side() {
    let mut it = Move::start().await;
    let tables = "CREATE TABLE readings (id int PRIMARY KEY); INSERT INTO readings SELECT generate_series(1, 250000); \
        CREATE TABLE settled AS SELECT generate_series(1, 9) AS n; CREATE TABLE meddled AS TABLE settled; ANALYZE";
    it.sides.source.run(tables).await;
    it.follow("");
    it.until("the comparison", async |it| it.said().contains("all rows are compared")).await;
    it.follower = None;
    it.sides.source.run("INSERT INTO readings SELECT generate_series(250001, 250100)").await;
    it.sides.target.run("UPDATE meddled SET n = 0 WHERE n = 5").await;

    // A session reports what it has read before it leaves this view.
    let sessions =
        "SELECT pid FROM pg_stat_activity WHERE application_name = 'seriatim import' AND datname = current_database()";
    let reads = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'readings'";
    until(&it.sides.source, sessions, &[]).await;
    let before = it.sides.source.number(reads).await;
    it.import("--finish", true, "public.readings: 250100 rows; 50100 were compared now").await;
    until(&it.sides.source, sessions, &[]).await;
    let count = it.sides.source.number(reads).await - before;
    assert!((50_100..51_000).contains(&count), "{count}");
    for line in ["public.settled: 9 rows; 0 were compared now", "public.meddled: its 9 rows differ"] {
        assert!(it.report.contains(line), "{}", it.report);
    }
    it.sides.agree(&["SELECT count(*), sum(id) FROM readings", "TABLE meddled ORDER BY n"]).await;

    // The proofs add up to the digest by which a later run knows that the source still has the same rows.
    it.sides.target.run("INSERT INTO readings VALUES (0)").await;
    it.import("--finish", true, "public.readings: was loaded before").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn changes_with_keys_are_applied_without_a_copy() {
    run("values.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn what_cannot_be_applied_is_copied_again() {
    run("copies.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn it_stops_with_the_cause_and_continues_afterwards() {
    run("stops.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn chunks_are_followed_through_compression_and_retention() {
    run("hypertables.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn changes_during_an_import_are_copied_again() {
    run("contents.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn every_object_is_copied_or_named() {
    run("catalogs.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn no_role_gains_a_right_or_runs_code_as_the_importer() {
    run("rights.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn constraints_are_validated_after_the_pause() {
    run("constraints.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn a_changed_type_stops_the_switch() {
    run("types.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn compression_hides_no_rows_and_jobs_delete_none() {
    run("jobs.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn an_aggregate_stores_only_what_its_owner_sees() {
    run("joins.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn an_aggregate_shows_what_the_next_run_of_its_policy_will() {
    run("scheduled.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn without_a_policy_corrections_count_and_no_stored_row_is_lost() {
    run("unscheduled.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn new_prices_reach_only_the_buckets_that_the_source_would_refresh() {
    run("prices.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn a_change_climbs_only_as_far_as_the_windows_of_nested_aggregates_let_it() {
    run("nested.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn buckets_that_a_policy_has_not_reached_do_not_become_history() {
    run("awaited.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn slices_that_are_copied_again_leave_the_buckets_as_at_the_source() {
    run("followed_buckets.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn routines_are_there_for_the_rows_that_name_them() {
    run("routines.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn a_repeated_import_takes_or_names_later_changes() {
    run("repeated.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn a_repeated_import_names_a_changed_generated_column() {
    run("generated.sql").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL 18: set SERIATIM_REFERENCE"]
async fn narrow_memberships_and_createrole_do_not_widen() {
    run("memberships.sql").await;
}
