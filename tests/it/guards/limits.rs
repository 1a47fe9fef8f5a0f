//! Limits on sessions. Expected values: PostgreSQL 15.

use super::login;
use crate::cluster::{Cluster, Member, Shape, error_of, member_dir, scratch_dir};

async fn refusal(cluster: &Cluster, role: &str) -> String {
    let error = error_of(&login(cluster, role).await.err().expect("the login is refused"));
    format!("{}: {}", error.code().code(), error.message())
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn connections_are_limited_for_all_but_superusers() {
    let dir = scratch_dir();
    let data_dir = member_dir(dir.path(), Member::Coordinator(0));
    std::fs::create_dir_all(&data_dir).unwrap();
    std::fs::write(data_dir.join("postgresql.conf"), "max_connections = 20\nsuperuser_reserved_connections = 16\n")
        .unwrap();
    let cluster = Cluster::start_in(dir, Shape::Embedded, &[]).await;
    let root = cluster.connect().await;
    root.run("CREATE ROLE one LOGIN CONNECTION LIMIT 1; CREATE ROLE app LOGIN; ALTER ROLE postgres CONNECTION LIMIT 0")
        .await;
    let _first = login(&cluster, "one").await.unwrap();
    assert_eq!(refusal(&cluster, "one").await, "53300: too many connections for role \"one\"");
    let _superusers = (cluster.connect().await, cluster.connect().await);
    assert!(refusal(&cluster, "app").await.starts_with("53300: remaining connection slots are reserved"));
    cluster.connect().await;
}
