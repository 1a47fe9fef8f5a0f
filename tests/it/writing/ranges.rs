//! Ranges in binary, and exclusion constraints under COPY and concurrent writers. All but the refusals holds on PostgreSQL too.

use crate::cluster::{Server, error_of};
use crate::writing::locks::{begun, until_one_waits};

const BOOKINGS: &str = "CREATE EXTENSION IF NOT EXISTS btree_gist; \
    CREATE TABLE bookings (room integer, hours int4range, EXCLUDE USING gist (room WITH =, hours WITH &&))";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn ranges_have_the_binary_form_of_postgres() {
    let server = Server::start().await;
    let session = server.connect().await;
    let query = "SELECT daterange('2000-01-02', NULL) AS a, int8range(1, 1) AS b, numrange(-1.50, 2, '(]') AS c, \
                 ARRAY[tstzrange('2024-01-01', 'infinity')] AS d";
    session.run(&format!("CREATE TABLE copied AS {query} LIMIT 0")).await;
    let bytes = session.copy_out(&format!("COPY ({query}) TO STDOUT (FORMAT binary)")).await;
    // The first two fields, after the header and the number of fields.
    assert_eq!(bytes[21..39], [0, 0, 0, 9, 0x12, 0, 0, 0, 4, 0, 0, 0, 1, 0, 0, 0, 1, 0x01]);
    session.copy_in("COPY copied FROM STDIN (FORMAT binary)", bytes).await.unwrap();
    assert_eq!(session.lines("SELECT * FROM copied").await, session.lines(query).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn multiranges_bit_strings_and_log_positions_have_the_binary_form_of_postgres() {
    let server = Server::start().await;
    let session = server.connect().await;
    let query = "SELECT int4multirange('[1,2)', '[3,)') AS a, B'101000001' AS b, '1/2'::pg_lsn AS c";
    session.run(&format!("CREATE TABLE copied AS {query} LIMIT 0")).await;
    let bytes = session.copy_out(&format!("COPY ({query}) TO STDOUT (FORMAT binary)")).await;
    let expected = "000000260000000200000011020000000400000001000000040000000200000009120000000400000003\
                    0000000600000009a080000000080000000100000002ffff";
    assert_eq!(bytes[21..], types::parse_bytea(&format!("\\x{expected}")).unwrap());
    session.copy_in("COPY copied FROM STDIN (FORMAT binary)", bytes).await.unwrap();
    assert_eq!(session.lines("SELECT * FROM copied").await, session.lines(query).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn user_defined_multiranges_have_the_binary_form_of_postgres() {
    let server = Server::start().await;
    let session = server.connect().await;
    let query = "SELECT floatmultirange('[1,2]', '(3,)') AS a, ARRAY[floatmultirange()] AS b";
    session.run("CREATE TYPE floatrange AS RANGE (SUBTYPE = float8)").await;
    session.run(&format!("CREATE TABLE copied AS {query} LIMIT 0")).await;
    let bytes = session.copy_out(&format!("COPY ({query}) TO STDOUT (FORMAT binary)")).await;
    let first = "00000032000000020000001906000000083ff00000000000000000000840\
                 000000000000000000000d10000000084008000000000000";
    assert_eq!(bytes[21..75], types::parse_bytea(&format!("\\x{first}")).unwrap());
    session.copy_in("COPY copied FROM STDIN (FORMAT binary)", bytes).await.unwrap();
    assert_eq!(session.lines("SELECT * FROM copied").await, session.lines(query).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_copy_cannot_load_rows_that_conflict() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run(BOOKINGS).await;
    let rows = "1\t[5,9)\n2\t[5,9)\n1\t[1,6)\n";
    let error = error_of(&session.copy_in("COPY bookings FROM STDIN", rows).await.unwrap_err());
    let detail = "Key (room, hours)=(1, [1,6)) conflicts with existing key (room, hours)=(1, [5,9)).";
    assert_eq!((error.code().code(), error.detail()), ("23P01", Some(detail)));
    assert_eq!(session.number("SELECT count(*) FROM bookings").await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_writer_waits_only_for_a_conflicting_row_at_every_isolation_level() {
    let server = Server::start().await;
    let (a, mut b) = (server.connect().await, server.connect().await);
    a.run(BOOKINGS).await;
    let plain = "INSERT INTO bookings VALUES (1, '[2,3)')";
    let skipping = "INSERT INTO bookings VALUES (1, '[2,3)') ON CONFLICT DO NOTHING";
    for (level, skipped) in [("READ COMMITTED", ""), ("REPEATABLE READ", "40001"), ("SERIALIZABLE", "40001")] {
        for (insert, ending, expected) in
            [(plain, "COMMIT", "23P01"), (plain, "ROLLBACK TO s", ""), (skipping, "COMMIT", skipped)]
        {
            a.run("BEGIN; SAVEPOINT s; INSERT INTO bookings VALUES (1, '[1,5)')").await;
            b.run(&format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO bookings VALUES (1, '[5,6)'), (2, '[1,5)')"))
                .await;
            let waiting = begun(b, insert);
            until_one_waits(&a).await;
            a.run(ending).await;
            let (back, code) = waiting.await.unwrap();
            assert_eq!(code, expected, "{level}: {insert} after {ending}");
            b = back;
            b.run("COMMIT").await;
            a.run("COMMIT").await;
            assert_eq!(a.number("SELECT count(*) FROM bookings WHERE room = 1 AND hours @> 2").await, 1);
            a.run("DELETE FROM bookings").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn what_ranges_lack_is_named() {
    let server = Server::start().await;
    let session = server.connect().await;
    for (sql, code, hint) in [
        ("CREATE TYPE r AS RANGE (SUBTYPE = inet)", "0A000", "uuid"),
        ("CREATE TYPE r AS RANGE (SUBTYPE = text, COLLATION = \"C\")", "0A000", "two columns"),
    ] {
        let error = session.client.batch_execute(sql).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert!(error.code().code() == code && error.hint().unwrap().contains(hint), "{sql}: {error}");
    }
}
