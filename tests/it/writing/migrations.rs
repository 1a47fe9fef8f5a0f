//! Migrations that read no row in PostgreSQL read none here, and those that let writers go on do so here too.

use crate::cluster::{Cluster, Member, Server, Shape};
use crate::writing::locks::{begun, until_one_waits};

const READINGS: &str = "
    CREATE EXTENSION citext;
    CREATE TYPE state AS ENUM ('on');
    CREATE DOMAIN label AS text;
    CREATE TABLE meters (id varchar(10) PRIMARY KEY);
    INSERT INTO meters VALUES ('a'), ('b');
    CREATE TABLE readings (
        time timestamptz NOT NULL, meter varchar(10) NOT NULL REFERENCES meters, kwh int, source varchar(10) DEFAULT 'api',
        mail citext DEFAULT 'A@b', price numeric(8,2) DEFAULT 1.5, seen timestamp(3) DEFAULT '2026-01-01 12:00', tags varchar(5)[] DEFAULT '{x}',
        site varchar(5) DEFAULT 'n' CONSTRAINT has_site CHECK (site IS NOT NULL));
    SELECT create_hypertable('readings', 'time', 'meter', 2, chunk_time_interval => interval '2 days');
    CREATE UNIQUE INDEX one_reading ON readings (meter, time, price);
    CREATE UNIQUE INDEX one_source ON readings (meter, time, source) WHERE kwh > 0;
    INSERT INTO readings (time, meter, kwh) SELECT timestamptz '2026-01-01' + n * interval '1 day', id, 1 FROM generate_series(0, 5) n, meters;
    ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'meter')";

/// As Django, Alembic, Rails and Prisma spell them. PostgreSQL 15 neither scans nor rewrites a table for them, except that it
/// rewrites it for the array and builds the partial index again.
const INSTANT: &str = r#"
    ALTER TABLE "readings" ALTER COLUMN "source" TYPE varchar(20)
    ALTER TABLE "readings" ALTER COLUMN "source" TYPE varchar(20) COLLATE "C"
    ALTER TABLE "readings" ALTER COLUMN "source" TYPE character varying(30) USING CAST("source" AS character varying(30))
    ALTER TABLE "readings" ALTER COLUMN "source" TYPE text USING "source"::text
    ALTER TABLE readings ALTER COLUMN source TYPE label USING source::label
    ALTER TABLE "readings" ALTER COLUMN "mail" TYPE text USING "mail"::text
    ALTER TABLE "readings" ALTER COLUMN "mail" TYPE citext
    ALTER TABLE "readings" ALTER COLUMN "tags" TYPE text[] USING "tags"::text[]
    ALTER TABLE "meters" ALTER COLUMN "id" TYPE varchar(20)
    ALTER TABLE "readings" ALTER COLUMN "meter" SET DATA TYPE TEXT
    ALTER TABLE "readings" ALTER COLUMN "price" TYPE numeric(12, 2)
    ALTER TABLE "readings" ALTER COLUMN "price" TYPE decimal
    ALTER TABLE "readings" ALTER COLUMN "seen" TYPE timestamp(6)
    ALTER TABLE "readings" ALTER COLUMN "seen" SET DATA TYPE TIMESTAMPTZ(6)
    ALTER TABLE readings ALTER COLUMN seen TYPE TIMESTAMP WITH TIME ZONE
    ALTER TABLE "readings" ALTER COLUMN "site" SET NOT NULL
    ALTER TABLE "readings" VALIDATE CONSTRAINT "has_site"
    ALTER TABLE "readings" DROP CONSTRAINT "has_site"
    ALTER TABLE "readings" ALTER COLUMN "site" DROP NOT NULL, ALTER COLUMN "site" SET DEFAULT 's'
    ALTER TABLE "readings" ADD COLUMN "made" timestamp with time zone DEFAULT (STATEMENT_TIMESTAMP()) NOT NULL
    ALTER TABLE "readings" ADD COLUMN "state" "state" NOT NULL DEFAULT 'on'
    ALTER TABLE "readings" ADD COLUMN "spare_id" varchar(20) NULL CONSTRAINT "spare" REFERENCES "meters"("id") DEFERRABLE INITIALLY DEFERRED
    ALTER TABLE "readings" ADD CONSTRAINT "small" CHECK ("kwh" < 100) NOT VALID
    ALTER TABLE "readings" ADD CONSTRAINT "sited" FOREIGN KEY ("site") REFERENCES "meters" ("id") NOT VALID
    ALTER TABLE "readings" RENAME COLUMN "site" TO "place"
    ALTER TABLE "readings" DROP COLUMN "place" CASCADE
    ALTER TYPE "state" ADD VALUE 'off'
    ALTER TABLE "readings" ADD CONSTRAINT "once" UNIQUE USING INDEX "one_reading" DEFERRABLE INITIALLY DEFERRED"#;

/// Without its data nodes, a cluster can neither scan nor rewrite a table.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn instant_migrations_need_no_data_node() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("SET timezone = 'UTC'").await;
    session.run(READINGS).await;
    let daily = "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS \
                 SELECT time_bucket('1 day', time), sum(kwh) FROM readings GROUP BY 1";
    session.run(daily).await;
    session.run("SELECT drop_chunks('readings', older_than => timestamptz '2026-01-03')").await;
    session
        .run("SELECT compress_chunk(c) FROM show_chunks('readings', older_than => timestamptz '2026-01-05') c")
        .await;

    let nodes = [Member::Node(0), Member::Node(1)];
    for node in nodes {
        cluster.kill(node);
    }
    for statement in INSTANT.trim().lines() {
        session.run(statement).await;
    }
    for node in nodes {
        cluster.restart(node);
    }
    let session = cluster.connect_after_recovery().await;
    session
        .run("SET timezone = 'UTC'; INSERT INTO readings (time, meter, kwh) VALUES ('2026-01-03 01:00', 'a', 1)")
        .await;
    let rows = "SELECT source, mail, price, seen, tags, state, count(*) FROM readings WHERE meter = 'a' GROUP BY 1, 2, 3, 4, 5, 6";
    assert_eq!(session.lines(rows).await, ["api|A@b|1.50|2026-01-01 12:00:00+00|{x}|on|5"]);
    assert_eq!(session.number("SELECT sum(sum)::bigint FROM daily WHERE time_bucket < '2026-01-03'").await, 4);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_unique_index_is_built_concurrently_beside_writers_and_sees_their_rows() {
    const INDEX: &str = "CREATE UNIQUE INDEX CONCURRENTLY once ON t (n)";
    let server = Server::start().await;
    let (open, writer, mut builder) = (server.connect().await, server.connect().await, server.connect().await);
    open.run("CREATE TABLE t (n int); INSERT INTO t VALUES (1), (1)").await;
    open.run("BEGIN; INSERT INTO t VALUES (2)").await;
    assert_eq!(builder.code(INDEX).await, "23505", "the rows are compared before any wait for writers");
    open.run("ROLLBACK").await;

    for (passing, last, expected) in [(3, 1, "23505"), (1, 3, "23505"), (3, 3, "23505"), (3, 4, "")] {
        open.run("TRUNCATE t; INSERT INTO t VALUES (1)").await;
        open.run("BEGIN; INSERT INTO t VALUES (2)").await;
        let building = begun(builder, INDEX);
        until_one_waits(&writer).await;
        writer.run(&format!("INSERT INTO t VALUES ({passing})")).await;
        open.run(&format!("INSERT INTO t VALUES ({last}); COMMIT")).await;
        let (back, code) = building.await.unwrap();
        assert_eq!(code, expected, "{passing} and {last}");
        builder = back;
    }
    assert_eq!(writer.code("INSERT INTO t VALUES (4)").await, "23505");
}
