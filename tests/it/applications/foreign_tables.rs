//! PostgreSQL's `postgres_fdw`, which changes our rows by their `ctid`s if it cannot send a statement whole.

use crate::cluster::{Cluster, Session, Shape, connect, postgres, scratch_database};

const TABLES: &str = "
    CREATE TABLE parts (id int, price int);
    INSERT INTO parts SELECT n, n FROM generate_series(1, 500) n;
    CREATE TABLE readings (time timestamptz NOT NULL, id int, price int);
    INSERT INTO readings SELECT to_timestamp(n * 10000), n % 50, n FROM generate_series(1, 500) n";

/// A PostgreSQL that has `TABLES` itself, and ours in the schema `ours`.
async fn sides(cluster: &Cluster) -> (Session, Session) {
    let (ours, theirs) = (cluster.connect().await, connect(&scratch_database(&postgres()).await).await.unwrap());
    ours.run(TABLES).await;
    ours.run("SELECT create_hypertable('readings', 'time', 'id', migrate_data => true)").await;
    theirs.run(TABLES).await;
    let config = cluster.config("postgres");
    let password = String::from_utf8_lossy(config.get_password().unwrap_or_default());
    let port = cluster.sql_addr().port();
    let link = format!(
        "CREATE EXTENSION postgres_fdw;
         CREATE SERVER ours FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{port}', dbname 'postgres');
         CREATE USER MAPPING FOR CURRENT_USER SERVER ours OPTIONS (user 'postgres', password '{password}');
         CREATE SCHEMA ours;
         IMPORT FOREIGN SCHEMA public FROM SERVER ours INTO ours;
         CREATE TABLE changes AS SELECT n * 7 AS id, n AS more FROM generate_series(1, 20) n"
    );
    theirs.run(&link).await;
    (ours, theirs)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn a_foreign_table_is_changed_as_a_local_one() {
    let cluster = Cluster::start(Shape::Processes).await;
    let (ours, theirs) = sides(&cluster).await;
    ours.run("ALTER TABLE readings SET (timescaledb.compress)").await;
    ours.run("SELECT compress_chunk(c) FROM show_chunks('readings', older_than => to_timestamp(2000000)) c").await;
    let changes = [
        "UPDATE # t SET price = price + more FROM changes c WHERE c.id = t.id",
        "DELETE FROM # t USING changes c WHERE c.id = t.id + 1",
        "BEGIN; UPDATE # SET price = -price WHERE id < 9 AND random() < 2; DELETE FROM # WHERE id < 3 AND random() < 2; COMMIT",
    ];
    for table in ["parts", "readings"] {
        let mut results = Vec::new();
        for name in [format!("public.{table}"), format!("ours.{table}")] {
            let mut counts = Vec::new();
            for change in changes {
                counts.push(theirs.run(&change.replace('#', &name)).await);
            }
            results.push((counts, theirs.lines(&format!("SELECT id, price FROM {name} ORDER BY 1, 2")).await));
        }
        assert_eq!(results[0], results[1], "{table}");
    }
}
