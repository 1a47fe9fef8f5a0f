//! `pg_dump` 18, which reads other catalogs than its predecessors once a server reports 18.

use crate::cluster::{Cluster, Shape, connect, postgres, required, scratch_database, stdout_of};
use std::process::Command;
use tokio_postgres::Config;

const SCHEMA: &str = "
    CREATE DOMAIN code AS text NOT NULL;
    CREATE TABLE hall (tenant int, id serial, name text CONSTRAINT has_name NOT NULL,  PRIMARY KEY (tenant, id));
    CREATE TABLE pump (tenant int NOT NULL, hall int, note text CHECK (note IS JSON), test jsonpath,
        words tsvector GENERATED ALWAYS AS (to_tsvector('english', note)) STORED, UNIQUE NULLS NOT DISTINCT (tenant, hall),
        FOREIGN KEY (tenant, hall) REFERENCES hall ON DELETE SET NULL (hall));
    CREATE TABLE whole (k int NOT NULL) PARTITION BY LIST (k);
    CREATE TABLE part PARTITION OF whole DEFAULT;
    CREATE INDEX ON pump USING gin (words);
    CREATE PUBLICATION halls FOR TABLE hall;
    GRANT SELECT, UPDATE (name) ON hall TO PUBLIC;
    INSERT INTO hall (tenant, name) VALUES (1, 'east');
    INSERT INTO pump VALUES (1, 1, '[\"pumps\"]', '$.a')";

const FACTS: [&str; 5] = [
    "SELECT typnotnull FROM pg_type WHERE typname = 'code'",
    "SELECT table_name, column_name, data_type, is_nullable FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, 2",
    "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('hall'::regclass, 'pump'::regclass)
        ORDER BY 1",
    "SELECT column_name, privilege_type FROM information_schema.column_privileges WHERE grantee = 'PUBLIC' AND table_name = 'hall' ORDER BY 1, 2",
    "SELECT *, nextval('hall_id_seq') FROM pump",
];

/// As SQL, without the commands of `psql`.
fn dumped(config: &Config) -> String {
    let mut command = Command::new(format!("{}/pg_dump", required("SERIATIM_POSTGRES18")));
    command.args(["--inserts", "-h", "127.0.0.1", "-U", "postgres", "-p", &config.get_ports()[0].to_string()]);
    command.arg(config.get_dbname().unwrap()).env("PGOPTIONS", "-c seriatim.postgres_version=18");
    stdout_of(&mut command).lines().filter(|line| !line.starts_with('\\')).collect::<Vec<_>>().join("\n")
}

async fn facts(config: &Config) -> Vec<String> {
    let (session, mut all) = (connect(config).await.unwrap(), Vec::new());
    for sql in FACTS {
        all.extend(session.lines(sql).await);
    }
    all
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL 18: set SERIATIM_REFERENCE and SERIATIM_POSTGRES18"]
async fn a_dump_of_either_system_loads_into_both() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (servers, mut dumps, mut expected) = ([postgres(), cluster.config("postgres")], Vec::new(), None);
    for server in &servers {
        let original = scratch_database(server).await;
        connect(&original).await.unwrap().run(SCHEMA).await;
        dumps.push(dumped(&original));
        expected.get_or_insert(facts(&original).await);
    }
    for (dump, server) in dumps.iter().flat_map(|dump| servers.iter().map(move |server| (dump, server))) {
        let copy = scratch_database(server).await;
        connect(&copy).await.unwrap().run(dump).await;
        assert_eq!(Some(facts(&copy).await), expected, "{dump}");
    }
}
