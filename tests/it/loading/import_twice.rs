//! Imports of rows that the table has already, and imports by roles with few privileges.

use crate::backups::backup::run;
use crate::cluster::{Cluster, Session, Shape, binary, scratch_dir};

struct Importer {
    cluster: Cluster,
    session: Session,
}

impl Importer {
    async fn start() -> Importer {
        let cluster = Cluster::start(Shape::Embedded).await;
        Importer { session: cluster.connect().await, cluster }
    }

    fn import(&self, role: &str, files: &[String], flags: &str) -> Result<String, String> {
        let dir = scratch_dir();
        let paths = (0..files.len()).map(|at| dir.path().join(format!("{at}.csv")).display().to_string());
        let paths = paths.collect::<Vec<_>>();
        paths.iter().zip(files).for_each(|(path, text)| std::fs::write(path, text).unwrap());
        let arguments = ["import", "--table", "t"].into_iter().chain(paths.iter().map(String::as_str));
        let arguments = arguments.chain(flags.split_whitespace()).collect::<Vec<_>>();
        run(&self.cluster, &[("PGUSER", role), ("PGDATABASE", "postgres")], &arguments)
    }

    #[track_caller]
    fn loads(&self, role: &str, rows: &str, flags: &str, words: &str) {
        let said = self.import(role, &[file(rows)], flags).unwrap();
        assert!(said.contains(words), "{said}");
    }

    #[track_caller]
    fn stops(&self, role: &str, rows: &str, flags: &str, words: &str) {
        let said = self.import(role, &[file(rows)], flags).unwrap_err();
        assert!(said.contains(words), "{said}");
    }

    /// In the form that `file` takes.
    async fn rows(&self) -> String {
        let rows = "SELECT concat(extract(day FROM time), ',', sensor, ',', v) FROM t ORDER BY time, sensor, v";
        self.session.lines(rows).await.join(" ")
    }
}

/// Each word is a row: a day of March, a sensor and a value.
fn file(rows: &str) -> String {
    let lines = rows.split(' ').map(|row| format!("2026-03-0{}\n", row.replacen(',', " 10:00,", 1)));
    format!("time,sensor,v\n{}", lines.collect::<String>())
}

const ADMIN: &str = "postgres";
const TABLE: &str = "CREATE TABLE t (time timestamptz, sensor text, v float8); SELECT create_hypertable('t', 'time')";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn without_flags_equal_rows_are_skipped_one_to_one_and_doubts_stop_the_import() {
    let it = Importer::start().await;
    let said =
        it.import(ADMIN, &[file("1,a,0.5 2,,1.5 2,,1.5"), file("2,,1.50 2,,1.5 2,,1.5 3,a,")], "--create").unwrap();
    assert!(said.contains("2 rows are in the table already") && said.contains("2 rows loaded"), "{said}");
    let said = it.import(ADMIN, &[file("1,b,0.5 3,b,")], "").unwrap();
    assert!(!said.contains("already") && said.contains("2 rows from the same period"), "{said}");
    it.stops(ADMIN, "1,a,0.5 3,a,7.5 4,a,1", "", "--key time,sensor --duplicates replace");
    it.stops(ADMIN, "1,c,1 1,a,0.5 2,c,1", "", "by chance");
    it.stops(ADMIN, "9,a,0.5", "--skip time", "by chance");
    assert_eq!(it.rows().await, "1,a,0.5 1,b,0.5 2,,1.5 2,,1.5 2,,1.5 3,a, 3,b,");

    it.session.run("DELETE FROM t WHERE v IS DISTINCT FROM 0.5").await;
    it.loads(ADMIN, "1,b,0.5 3,b,", "", "1 rows loaded");
    it.loads(ADMIN, "1,b,0.5 3,b,", "", "0 rows loaded");
    it.loads(ADMIN, "1,b,0.5", "--duplicates add", "1 rows loaded");
    it.stops(ADMIN, "1,a,2.5", "", "--key time,sensor --duplicates replace");
    it.loads(ADMIN, "1,a,2.5", "--duplicates add", "1 rows loaded");
    assert_eq!(it.rows().await, "1,a,0.5 1,a,2.5 1,b,0.5 1,b,0.5 3,b,");
    it.stops(ADMIN, "1,a,2.5", "--key time --duplicates replace", "does not tell apart");
    it.loads(ADMIN, "1,a,2.5", "--key time,sensor --duplicates replace", "1 replaced");
    assert_eq!(it.rows().await, "1,a,2.5 1,b,0.5 1,b,0.5 3,b,");

    it.session.run("ALTER TABLE t ADD unit text").await;
    let said = it.import(ADMIN, &[file("1,a,2.5,kW").replace(",v", ",v,unit")], "").unwrap_err();
    assert!(said.contains("--key time,sensor --duplicates replace"), "{said}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_corrected_text_is_not_taken_for_another_series() {
    let it = Importer::start().await;
    let days = |second: &str| [format!("time,weather\n2026-03-01 10:00,rain\n2026-03-02 10:00,{second}\n")];
    it.import(ADMIN, &days("fog"), "--create").unwrap();
    let said = it.import(ADMIN, &days("snow"), "").unwrap_err();
    assert!(said.contains("--key time --duplicates replace"), "{said}");
    it.import(ADMIN, &days("snow"), "--key time --duplicates replace").unwrap();
    assert_eq!(it.session.lines("SELECT weather FROM t ORDER BY time").await, ["rain", "snow"]);

    it.session.run("DROP TABLE t").await;
    let flows = |flow: i32, phase: &str| [format!("time,flow,phase\n2026-03-01 10:00,{flow}.5,{phase}\n")];
    it.import(ADMIN, &flows(1, "provisional"), "--create").unwrap();
    let said = it.import(ADMIN, &flows(1, "final"), "").unwrap_err();
    assert!(said.contains("but another text"), "{said}");
    it.import(ADMIN, &flows(2, "upstream"), "").unwrap();

    it.session.run("DROP TABLE t").await;
    for (message, flags) in [("stopping", "--create"), ("starting", "")] {
        it.import(ADMIN, &[format!("time,message\n2026-03-01 10:00,{message}\n")], flags).unwrap();
    }
    assert_eq!(it.session.lines("SELECT count(*) FROM t").await, ["2"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_file_is_loaded_again_as_far_as_its_rows_are_gone() {
    let (it, rows) = (Importer::start().await, "1,a,1 2,a,2 3,a,3");
    it.loads(ADMIN, rows, "--create", "3 rows loaded");
    for (statement, flags, loaded) in [
        ("TRUNCATE t", "", "3 rows loaded"),
        ("DELETE FROM t WHERE v <> 2", "", "2 rows loaded"),
        ("DELETE FROM t WHERE v = 2", "--duplicates add", "1 rows loaded"),
        (format!("DROP TABLE t; {TABLE}").as_str(), "", "3 rows loaded"),
    ] {
        it.session.run(statement).await;
        it.loads(ADMIN, rows, flags, loaded);
        assert_eq!(it.rows().await, rows);
    }
    it.stops(ADMIN, rows, "--time-zone +01:00", "with other columns or values");

    // The import cannot recognize what a trigger has changed, but it sees an empty table.
    let trigger = "CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.sensor := upper(NEW.sensor); RETURN NEW; END';
        CREATE TRIGGER shout BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION shout(); TRUNCATE t";
    it.session.run(trigger).await;
    it.loads(ADMIN, rows, "", "3 rows loaded");
    let said = it.import(ADMIN, &[file(rows), file("4,a,4")], "").unwrap_err();
    assert!(said.contains("its rows may be gone"), "{said}");
    assert_eq!(it.rows().await, "1,A,1 2,A,2 3,A,3 4,A,4");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn skipping_under_a_trigger_neither_doubles_nor_omits_a_row() {
    let (it, skip) = (Importer::start().await, "--duplicates skip");
    let trigger = "CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.sensor := upper(NEW.sensor); RETURN NEW; END';
        CREATE TRIGGER shout BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION shout()";
    it.session.run(&format!("{TABLE}; {trigger}")).await;
    it.loads(ADMIN, "1,a,1 2,a,2", skip, "2 rows loaded");
    it.loads(ADMIN, "3,a,3", skip, "1 rows loaded");
    it.loads(ADMIN, "3,B,3", skip, "1 rows loaded");
    for flags in [skip, "", "--key time,sensor --duplicates replace"] {
        it.stops(ADMIN, "2,a,2 4,a,4", flags, "trigger changes these rows");
    }
    it.session.run("DELETE FROM t WHERE v = 1").await;
    it.stops(ADMIN, "1,a,1 2,a,2", skip, "its rows may be gone");
    it.session.run("ALTER TABLE t ADD UNIQUE (time, sensor)").await;
    it.loads(ADMIN, "1,a,1 2,a,2", skip, "1 rows loaded, 1 skipped");
    assert_eq!(it.rows().await, "1,A,1 2,A,2 3,A,3 3,B,3");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn skipping_under_row_security_neither_doubles_nor_omits_a_row() {
    let (it, skip) = (Importer::start().await, "--duplicates skip");
    let policies = "CREATE ROLE b LOGIN; GRANT ALL ON t TO b; GRANT CREATE ON SCHEMA public TO b; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        CREATE POLICY writes ON t FOR INSERT WITH CHECK (true); CREATE POLICY reads ON t FOR SELECT USING (sensor = current_user)";
    it.session.run(&format!("{TABLE}; {policies}")).await;
    it.loads("b", "1,a,1", "", "1 rows loaded");
    it.stops("b", "1,a,1 2,a,2", skip, "it hides them");
    it.loads("b", "1,b,1 2,b,2", skip, "2 rows loaded");
    it.loads("b", "1,b,1 2,b,2", skip, "0 rows loaded");
    it.session.run("DELETE FROM t WHERE v = 2").await;
    it.stops("b", "1,b,1 2,b,2", skip, "its rows may be gone");
    it.loads("b", "1,b,1 2,b,2", "--again --duplicates skip", "1 rows loaded");
    assert_eq!(it.rows().await, "1,a,1 1,b,1 2,b,2");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_line_without_values_is_left_out_only_if_the_table_cannot_hold_it() {
    let (it, files) = (Importer::start().await, [file("1,a,1 2,a,2") + ",,\n"]);
    // The second file makes `v` a float, so the first is read again.
    it.import(ADMIN, &[files[0].clone(), file("3,a,0.5")], "--create").unwrap();
    it.import(ADMIN, &files, "").unwrap();
    it.session.run("DROP TABLE t; CREATE TABLE t (time timestamptz, sensor text, v float8)").await;
    assert!(it.import(ADMIN, &files, "").unwrap_err().contains("is the empty line 4 a row with NULL?"));
    it.import(ADMIN, &files, "--odd-lines fill").unwrap();
    assert_eq!(it.rows().await, "1,a,1 2,a,2 ,,");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_file_that_corrects_every_value_and_its_status_stops_the_import() {
    let it = Importer::start().await;
    let with_status = |rows: &str| [file(rows).replace(",v", ",v,status")];
    it.import(ADMIN, &with_status("1,a,1.1,estimated 2,a,2.1,estimated"), "--create").unwrap();
    let said = it.import(ADMIN, &with_status("1,a,1.5,final 2,a,2.5,final"), "").unwrap_err();
    assert!(said.contains("--key time,sensor --duplicates replace"), "{said}");
    assert_eq!(it.rows().await, "1,a,1.1 2,a,2.1");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn neither_a_steady_reading_nor_a_state_is_taken_for_a_series() {
    let it = Importer::start().await;
    let with_header = |header: &str, rows: &str| [file(rows).replace("sensor,v", header)];
    for (header, first, corrected) in [
        ("count", "1,11 2,11", "1,12 2,12"),
        ("sensor,v", "1,a,1 2,a,2 3,a,3", "2,a,7"),
        ("sensor,pump,v", "1,a,on,1 2,a,off,2 3,a,on,3", "1,a,on,1 2,a,on,2 3,a,on,3"),
    ] {
        it.import(ADMIN, &with_header(header, first), "--create").unwrap();
        let said = it.import(ADMIN, &with_header(header, corrected), "").unwrap_err();
        assert!(said.contains("--duplicates replace"), "{said}");
        it.session.run("DROP TABLE t").await;
    }
    it.import(ADMIN, &[file("1,7,1 2,7,2"), file("1,8,1 2,8,3")], "--create").unwrap();
    assert_eq!(it.rows().await, "1,7,1 1,8,1 2,7,2 2,8,3");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_key_skips_or_replaces_whether_or_not_the_table_has_it() {
    let it = Importer::start().await;
    it.session.run(&format!("{TABLE}; ALTER TABLE t ADD note text")).await;
    it.stops(ADMIN, "1,a,1 1,a,2 1,,3", "--duplicates replace", "needs --key");
    it.stops(ADMIN, "1,a,1 1,a,2 1,,3", "--key time,sensor", "another row of the file");
    it.loads(ADMIN, "1,a,1 1,a,2 1,,3", "--key time,sensor --duplicates skip", "only the first");
    it.loads(ADMIN, "1,,4 1,b,4", "--key Time,sensor --duplicates skip", "1 rows loaded");
    assert_eq!(it.rows().await, "1,a,1 1,b,4 1,,3");
    it.session.run("UPDATE t SET note = 'kept'").await;
    it.loads(ADMIN, "1,a,5 1,,6 1,a, 9,a,7", "--key time,sensor --duplicates replace", "1 rows loaded, 2 replaced");
    assert_eq!(it.rows().await, "1,a, 1,b,4 1,,6 9,a,7");
    assert_eq!(it.session.number("SELECT count(note) FROM t").await, 3);

    it.session.run("DROP TABLE t").await;
    it.loads(ADMIN, "1,a,1 1,,1", "--create --key time,sensor", "2 rows loaded");
    it.loads(ADMIN, "1,a,1 1,,1 1,,2 2,a,2", "", "2 rows loaded");
    it.stops(ADMIN, "1,a,1 2,a,3 3,a,3", "", "2 rows are in the table already, and 1 of them");
    it.loads(ADMIN, "1,a,1 2,a,3 3,a,3", "--duplicates replace", "1 rows loaded, 1 replaced");
    assert_eq!(it.rows().await, "1,a,1 1,,1 1,,2 2,a,3 3,a,3");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn values_are_compared_as_the_table_stores_them() {
    let it = Importer::start().await;
    let columns = "time timestamptz(0), a numeric(4, 1), b numeric, c real, d char(5), e json, f varchar(3)";
    it.session.run(&format!("CREATE TABLE t ({columns})")).await;
    let import = |row: &str, flags: &str| it.import(ADMIN, &[format!("time,a,b,c,d,e,f\n2026-03-01 {row}\n")], flags);
    import("10:00:00.2+00,1.26,1.5,0.1,x\\',{},abc", "").unwrap();
    import("11:00:00.1+01,1.31,1.50,0.100000001,x\\',{},abc", "").unwrap();
    assert!(
        import("10:00:00+00,1.3,1.5,0.1,x,{},abcd", "--key time --duplicates replace").unwrap_err().contains("22001")
    );
    assert_eq!(it.session.number("SELECT count(*) FROM t").await, 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn every_role_that_may_insert_can_import() {
    let it = Importer::start().await;
    it.session.run(TABLE).await;
    let roles = "REVOKE CREATE ON SCHEMA public FROM PUBLIC; REVOKE TEMP ON DATABASE postgres FROM PUBLIC;
        CREATE ROLE blind LOGIN; CREATE ROLE narrow LOGIN; CREATE ROLE b LOGIN; GRANT INSERT ON t TO blind;
        GRANT INSERT (time, sensor, v), SELECT (time, sensor), UPDATE (v) ON t TO narrow; GRANT ALL ON t TO b";
    it.session.run(roles).await;
    it.loads("blind", "1,a,1", "", "may be added a second time");
    it.stops("blind", "1,a,1", "--duplicates skip", "42501");
    it.loads(ADMIN, "2,a,2", "", "1 rows loaded");
    it.loads("narrow", "2,a, 3,a,3", "--key time,sensor --duplicates replace", "1 rows loaded, 1 replaced");
    it.session.run("ALTER TABLE t ADD UNIQUE (time, sensor)").await;
    it.stops("blind", "3,a,3 4,a,4", "", "1 rows have a key that is in the table already");
    it.loads("blind", "3,a,3 4,a,4", "--duplicates skip", "1 rows loaded, 1 skipped");

    let policies = "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (sensor = current_user);
        CREATE POLICY recent ON t AS RESTRICTIVE FOR UPDATE USING (time > '2026-03-06')";
    it.session.run(policies).await;
    it.loads("b", "5,b,5", "", "1 rows loaded");
    it.loads("b", "5,b,5 6,b,6", "", "1 rows are in the table already");
    it.loads("b", "6,b,7", "--duplicates replace", "1 replaced");
    it.stops("b", "5,b,8 6,b,8", "--duplicates replace", "1 rows cannot be replaced");
    it.stops("b", "1,a,9", "--duplicates replace", "row-level security");
    assert_eq!(it.rows().await, "1,a,1 2,a, 3,a,3 4,a,4 5,b,5 6,b,7");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn two_imports_at_once_do_not_both_add_a_row() {
    let (it, dir) = (Importer::start().await, scratch_dir());
    it.session.run(TABLE).await;
    let holder = it.cluster.connect().await;
    holder.run("BEGIN; LOCK TABLE t IN SHARE MODE").await;
    let mut imports = ["1,a,1 2,a,2", "2,a,2 3,a,3"].map(|rows| {
        let (path, address) = (dir.path().join(rows), it.cluster.sql_addr().to_string());
        std::fs::write(&path, file(rows)).unwrap();
        binary()
            .args(["import", "--table", "t", "--sql-addr", &address])
            .arg(path)
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap()
    });
    let waiting =
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query !~ 'seriatim_imports'";
    while it.session.number(waiting).await < 2 && imports.iter_mut().all(|own| own.try_wait().unwrap().is_none()) {}
    holder.run("COMMIT").await;
    assert!(imports.iter_mut().all(|own| own.wait().unwrap().success()));
    assert_eq!(it.rows().await, "1,a,1 2,a,2 3,a,3");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_import_that_could_not_be_resumed_loads_all_rows_or_none() {
    let it = Importer::start().await;
    let table = "CREATE TABLE t (n integer CHECK (n < 2)); REVOKE CREATE ON SCHEMA public FROM PUBLIC;
        CREATE ROLE blind LOGIN; GRANT INSERT ON t TO blind";
    it.session.run(table).await;
    let two_parts = format!("n\n{}2\n", "1\n".repeat(20_000));
    assert!(it.import("blind", &[two_parts], "--connections 1").unwrap_err().contains("t_n_check"));
    assert_eq!(it.session.number("SELECT count(*) FROM t").await, 0);
}
