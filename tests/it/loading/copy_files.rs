//! COPY to and from files of the server, which are those in `--copy-dir`.

use crate::cluster::{Cluster, Session, Shape, binary, scratch_dir};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

async fn serving(dir: &Path) -> (Cluster, Session) {
    let cluster = Cluster::start_with(Shape::Embedded, &["--copy-dir", dir.to_str().unwrap()]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (id integer PRIMARY KEY, note text)").await;
    (cluster, session)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn files_are_read_and_written_whole_or_not_at_all() {
    let dir = scratch_dir();
    let (_cluster, session) = serving(dir.path()).await;
    // Of several reads.
    let rows: String = (0..100_000).map(|id| format!("{id},\"line {id}\nand, \"\"more\"\"\"\n")).collect();
    let (text, path) = (format!("id,note\n{rows}"), dir.path().join("in put.csv"));
    fs::write(&path, &text).unwrap();
    assert_eq!(session.run(&format!("COPY t FROM '{}' (FORMAT csv, HEADER)", path.display())).await, 100_000);
    assert_eq!(session.run("COPY (SELECT * FROM t ORDER BY id) TO 'out.csv' (FORMAT csv, HEADER)").await, 100_000);
    let written = || fs::read_to_string(dir.path().join("out.csv")).unwrap();
    assert!(written() == text);

    assert_eq!(session.code("COPY (SELECT 1 / (id - 99999) FROM t) TO 'out.csv'").await, "22012");
    assert!(written() == text);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "an unfinished file is left");

    assert_eq!(session.run("COPY t TO 'all.bin' (FORMAT binary)").await, 100_000);
    session.run("TRUNCATE t").await;
    fs::write(&path, format!("{rows}x,y\n")).unwrap();
    assert_eq!(session.code("COPY t FROM 'in put.csv' (FORMAT csv)").await, "22P02");
    assert_eq!(session.number("SELECT count(*) FROM t").await, 0);
    assert_eq!(session.run("COPY t FROM 'all.bin' (FORMAT binary) WHERE id < 10").await, 10);
    assert_eq!(session.value("SELECT note FROM t WHERE id = 9").await, "line 9\nand, \"more\"");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_superusers_reach_files_and_only_those_of_the_folder() {
    let outer = scratch_dir();
    let (dir, other) = (outer.path().join("exchange"), outer.path().join("exchange-other"));
    fs::create_dir_all(dir.join("folder")).unwrap();
    fs::write(&other, "1\tother\n").unwrap();
    fs::write(dir.join("rows"), "2\town\n").unwrap();
    symlink(outer.path(), dir.join("up")).unwrap();
    symlink(&other, dir.join("link")).unwrap();
    let (_cluster, session) = serving(&dir).await;
    for name in [other.to_str().unwrap(), "../exchange-other", "up/exchange-other", "../missing", "", "."] {
        assert_eq!(session.code(&format!("COPY t FROM '{name}'")).await, "42501", "{name}");
        assert_eq!(session.code(&format!("COPY t TO '{name}'")).await, "42501", "{name}");
    }
    for (sql, code) in [
        ("COPY t FROM 'link'", "42501"),
        ("COPY t TO 'link'", ""),
        ("COPY t FROM 'missing'", "58P01"),
        ("COPY t TO 'missing/rows'", "58P01"),
        ("COPY t FROM 'folder'", "42809"),
        ("COPY t TO 'folder'", "42809"),
        ("COPY t TO PROGRAM 'true'", "42501"),
        ("CREATE ROLE clerk; GRANT ALL ON t TO clerk; SET ROLE clerk", ""),
        ("COPY t FROM 'rows'", "42501"),
        ("COPY t TO 'rows'", "42501"),
        ("RESET ROLE; COPY t FROM 'rows'", ""),
    ] {
        assert_eq!(session.code(sql).await, code, "{sql}");
    }
    assert_eq!(fs::read_to_string(&other).unwrap(), "1\tother\n");
    assert_eq!(session.value("SELECT string_agg(note, ',') FROM t").await, "own");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn without_a_folder_of_its_own_copy_has_no_files() {
    let (cluster, dir) = (Cluster::start(Shape::Embedded).await, scratch_dir());
    let sql = format!("COPY (SELECT 1) TO '{}/rows'", dir.path().display());
    assert_eq!(cluster.connect().await.code(&sql).await, "42501");

    let mut command = binary();
    command.args(["embedded", "--trust", "--sql-addr", "127.0.0.1:0", "--copy-dir"]).arg(dir.path());
    let output = command.arg("--data-dir").arg(dir.path().join("data")).output().unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("must not lie in each other"), "{output:?}");
}
