//! Other users of the machine can read nothing that a server or a tool has written.

use crate::backups::backup::run;
use crate::cluster::{BUCKET, Cluster, Member, Shape, scratch_dir};
use crate::compat::{PASSWORD, unpack};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

fn is_open(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.permissions().mode() & 0o077 != 0)
}

/// The path and all below it. A running server may remove a file at any time.
fn all_within(path: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    entries.flat_map(|entry| all_within(&entry.path())).chain([path.to_owned()]).collect()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn all_that_servers_and_tools_create_is_private() {
    let (files, dir) = (scratch_dir(), scratch_dir());
    let (bucket, place) = (dir.path().join(BUCKET), |name: &str| files.path().join(name).display().to_string());
    std::fs::create_dir(&bucket).unwrap();
    std::fs::set_permissions(&bucket, Permissions::from_mode(0o755)).unwrap();
    let cluster = Cluster::start_in(dir, Shape::Embedded, &["--copy-dir", &place("")]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time')").await;
    session.run("INSERT INTO t VALUES ('2025-01-06'), ('2025-03-06')").await;
    session.run("SELECT tier_chunk(chunk) FROM show_chunks('t', older_than => timestamptz '2025-02-01') chunk").await;
    crate::replicas::until(&session, "SELECT count(*) FROM timescaledb_osm.tiered_chunks", &["1"]).await;
    session.run("COPY t TO 'copied.csv'").await;
    run(&cluster, &[], &["export", &place("exported.csv"), "--table", "t"]).unwrap();
    run(&cluster, &[], &["backup", &place("backups")]).unwrap();

    let written = ["copied.csv", "exported.csv", "backups"].map(|name| files.path().join(name));
    for root in written.into_iter().chain([cluster.data_dir(Member::Coordinator(0)), bucket]) {
        assert!(root.exists(), "{}", root.display());
        let open = all_within(&root).into_iter().filter(|path| is_open(path)).collect::<Vec<_>>();
        assert!(open.is_empty(), "{open:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_folders_of_an_earlier_release_are_closed() {
    let dir = unpack("0a517079", "embedded");
    for folder in all_within(dir.path()).into_iter().filter(|path| path.is_dir()) {
        std::fs::set_permissions(folder, Permissions::from_mode(0o755)).unwrap();
    }
    let cluster = Cluster::adopt(Shape::Embedded, dir, &[], &[], PASSWORD).await;
    let data = cluster.data_dir(Member::Coordinator(0));
    for folder in ["", "coordinator", "dn1", "dn2"].map(|name| data.join(name)) {
        assert!(folder.is_dir() && !is_open(&folder), "{}", folder.display());
    }
}
