//! The extended protocol: parameters, described and binary results, portals, pipelines.

use super::{raw_login, server_with_readings, tags};
use crate::cluster::Server;
use std::time::Duration;
use tokio_postgres::types::{ToSql, Type};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn parameters_get_their_types_from_their_place() {
    let server = server_with_readings().await;
    let session = server.connect().await;
    let cases: &[(&str, &[Type])] = &[
        ("SELECT * FROM readings WHERE device = $1", &[Type::INT4]),
        ("SELECT * FROM readings WHERE time >= $1 AND time < $2", &[Type::TIMESTAMPTZ, Type::TIMESTAMPTZ]),
        ("SELECT * FROM readings WHERE temp > $1 AND note = $2", &[Type::FLOAT8, Type::TEXT]),
        ("SELECT * FROM readings WHERE device = ANY ($1)", &[Type::INT4_ARRAY]),
        ("SELECT $1::int + $2", &[Type::INT4, Type::INT4]),
        ("INSERT INTO readings VALUES ($1, $2, $3, $4)", &[Type::TIMESTAMPTZ, Type::INT4, Type::FLOAT8, Type::TEXT]),
        ("SELECT * FROM readings LIMIT $1", &[Type::INT8]),
        ("SELECT upper($1)", &[Type::TEXT]),
        ("SELECT $1", &[Type::TEXT]),
    ];
    for (sql, types) in cases {
        let statement = session.client.prepare(sql).await.unwrap_or_else(|e| panic!("{sql}: {e:?}"));
        assert_eq!(statement.params(), *types, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn typed_and_untyped_parameters_select_the_same_rows() {
    let server = server_with_readings().await;
    let session = server.connect().await;
    let typed = "SELECT count(*) FROM readings WHERE device = $1 AND temp < $2";
    let rows = session.client.query_typed(typed, &[(&3_i16, Type::INT2), (&100.0_f64, Type::FLOAT8)]).await.unwrap();
    let from_int2 = rows[0].get::<_, i64>(0);
    let from_int4 = session.client.query_one(typed, &[&3_i32, &100.0_f64]).await.unwrap().get::<_, i64>(0);
    // device = 3 and n / 4.0 < 100: n of 3, 10, … below 400
    assert_eq!((from_int2, from_int4), (57, 57));

    let (mut client, _) = raw_login(&server);
    client.parse("", "SELECT count(*) FROM readings WHERE device = $1 AND time < $2", &[]);
    client.bind("", "", &[Some("3"), Some("2024-01-02T00:00:00.000+00:00")], false);
    client.execute("", 0);
    client.sync();
    let messages = client.read_until('Z');
    assert_eq!(tags(&messages), "12DCZ", "{messages:?}");
    assert_eq!(messages[2].values(), vec![Some(b"6".to_vec())]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn results_are_described_with_postgres_types() {
    let server = server_with_readings().await;
    let session = server.connect().await;
    let cases: &[(&str, &[(&str, Type)])] = &[
        (
            "SELECT * FROM readings",
            &[("time", Type::TIMESTAMPTZ), ("device", Type::INT4), ("temp", Type::FLOAT8), ("note", Type::TEXT)],
        ),
        (
            "SELECT count(*), sum(device), avg(device), avg(temp) FROM readings",
            &[("count", Type::INT8), ("sum", Type::INT8), ("avg", Type::NUMERIC), ("avg", Type::FLOAT8)],
        ),
        (
            "SELECT 1, 'a', 1.5, now(), true, NULL",
            &[
                ("?column?", Type::INT4),
                ("?column?", Type::TEXT),
                ("?column?", Type::NUMERIC),
                ("now", Type::TIMESTAMPTZ),
                ("?column?", Type::BOOL),
                ("?column?", Type::TEXT),
            ],
        ),
        (
            "SELECT 1::int2, 1::int8, 1::float4, '1 day'::interval, '2024-01-01'::date",
            &[
                ("int2", Type::INT2),
                ("int8", Type::INT8),
                ("float4", Type::FLOAT4),
                ("interval", Type::INTERVAL),
                ("date", Type::DATE),
            ],
        ),
        (
            "SELECT '12:00'::time, now()::timestamp, '\\x00'::bytea, ARRAY[1], ARRAY['a']",
            &[
                ("time", Type::TIME),
                ("now", Type::TIMESTAMP),
                ("bytea", Type::BYTEA),
                ("array", Type::INT4_ARRAY),
                ("array", Type::TEXT_ARRAY),
            ],
        ),
        (
            "SELECT CASE WHEN true THEN 1 END, coalesce(1, 2), 1::bigint::text, EXISTS (SELECT 1)",
            &[("case", Type::INT4), ("coalesce", Type::INT4), ("text", Type::TEXT), ("exists", Type::BOOL)],
        ),
    ];
    for (sql, columns) in cases {
        let statement = session.client.prepare(sql).await.unwrap_or_else(|e| panic!("{sql}: {e:?}"));
        let described = statement.columns().iter().map(|c| (c.name(), c.type_().clone())).collect::<Vec<_>>();
        assert_eq!(described, *columns, "{sql}");
    }
}

/// The bytes PostgreSQL 15 sends: recorded with this test against one.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn binary_results_have_postgres_bytes() {
    let server = Server::start().await;
    let (mut client, _) = raw_login(&server);
    let cases: &[(&str, &str)] = &[
        ("true", "01"),
        ("1::int2", "0001"),
        ("-2::int4", "fffffffe"),
        ("3::int8", "0000000000000003"),
        ("1.5::float4", "3fc00000"),
        ("-0.25::float8", "bfd0000000000000"),
        ("12345.678::numeric", "000300010000000300010929 1a7c"),
        ("-0.0001::numeric", "0001ffff400000040001"),
        ("0::numeric", "0000000000000000"),
        ("'héllo'::text", "68c3a96c6c6f"),
        ("'ab'::varchar", "6162"),
        ("'2000-01-02 00:00:00.000001+00'::timestamptz", "000000141dd76001"),
        ("'1999-12-31 00:00:00'::timestamp", "ffffffebe228a000"),
        ("'2000-01-02'::date", "00000001"),
        ("'12:34:56'::time", "0000000a8bda1c00"),
        ("'1 year 2 days 3 seconds'::interval", "00000000002dc6c0000000020000000c"),
        ("ARRAY[1, NULL]::int4[]", "0000000100000001000000170000000200000001000000040000 0001ffffffff"),
        ("'{}'::text[]", "000000000000000000000019"),
    ];
    for (expression, bytes) in cases {
        client.parse("", &format!("SELECT {expression}"), &[]);
        client.bind("", "", &[], true);
        client.execute("", 0);
        client.sync();
        let messages = client.read_until('Z');
        let row = messages.iter().find(|m| m.tag == 'D').unwrap_or_else(|| panic!("{expression}: {messages:?}"));
        let value = row.values().remove(0).expect("not NULL");
        let hex = value.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex, bytes.replace(' ', ""), "{expression}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn values_survive_the_way_in_and_out_in_binary() {
    let server = Server::start().await;
    let session = server.connect().await;
    session
        .run("CREATE TABLE every (a boolean, b int2, c int4, d int8, e float4, f float8, g text, h bytea, i int4[], j text[], t timestamptz NOT NULL)")
        .await;
    server.distribute(&session, "every", "t", "c").await;
    let when = std::time::UNIX_EPOCH + Duration::from_micros(1_704_164_645_123_456);
    let (texts, bytes) = (vec![Some("x".to_owned()), None], vec![0_u8, 255]);
    let insert = "INSERT INTO every VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
    let values: [&(dyn ToSql + Sync); 11] =
        [&true, &-1_i16, &7_i32, &i64::MAX, &1.5_f32, &-2.25_f64, &"ü", &bytes, &vec![1, 2], &texts, &when];
    assert_eq!(session.client.execute(insert, &values).await.unwrap(), 1);
    let row = session.client.query_one("SELECT * FROM every", &[]).await.unwrap();
    assert_eq!((row.get::<_, bool>(0), row.get::<_, i16>(1), row.get::<_, i32>(2)), (true, -1, 7));
    assert_eq!((row.get::<_, i64>(3), row.get::<_, f32>(4), row.get::<_, f64>(5)), (i64::MAX, 1.5, -2.25));
    assert_eq!((row.get::<_, String>(6), row.get::<_, Vec<u8>>(7)), ("ü".to_owned(), bytes));
    assert_eq!((row.get::<_, Vec<i32>>(8), row.get::<_, Vec<Option<String>>>(9)), (vec![1, 2], texts));
    assert_eq!(row.get::<_, std::time::SystemTime>(10), when);
    let nothing: [Option<i32>; 2] = [None, None];
    let some = "INSERT INTO every (t, c, b) VALUES ($1, $2, $3::int4)";
    assert_eq!(session.client.execute(some, &[&when, &nothing[0], &nothing[1]]).await.unwrap(), 1);
    assert_eq!(session.value("SELECT count(*) FROM every WHERE c IS NULL").await, "1");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_portal_hands_out_its_rows_in_pieces() {
    let server = server_with_readings().await;
    let (mut client, _) = raw_login(&server);
    client.ask("BEGIN");
    client.parse("s", "SELECT note FROM readings ORDER BY time", &[]);
    client.bind("p", "s", &[], false);
    client.sync();
    assert_eq!(tags(&client.read_until('Z')), "12Z");
    let mut notes = Vec::new();
    for end in ["s", "s", "C"] {
        client.execute("p", 400);
        client.sync();
        let messages = client.read_until('Z');
        assert_eq!(messages[messages.len() - 2].tag.to_string(), end);
        notes.extend(messages.iter().filter(|m| m.tag == 'D').map(|m| m.values().remove(0).expect("a note")));
    }
    assert_eq!(notes, (0..1000).map(|n| format!("note {n}").into_bytes()).collect::<Vec<_>>());
    client.ask("COMMIT");
    client.execute("p", 1);
    client.sync();
    let messages = client.read_until('Z');
    assert_eq!(messages[0].field('C').as_deref(), Some("34000"), "a portal ends with its transaction");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_error_skips_to_sync_and_flush_answers_without_one() {
    let server = Server::start().await;
    let (mut client, _) = raw_login(&server);
    client.parse("", "SELECT 1/0", &[]);
    client.bind("", "", &[], false);
    client.execute("", 0);
    client.parse("", "SELECT 2", &[]);
    client.sync();
    let messages = client.read_until('Z');
    assert_eq!(tags(&messages).trim_start_matches(['1', '2']), "EZ", "what follows the error is not answered");
    // Clients that wait for each answer say Sync when they have seen the error.
    client.parse("", "SELECT nothing", &[]);
    client.describe_statement("");
    client.flush();
    assert_eq!(client.read_until('E')[0].field('C').as_deref(), Some("42703"));
    client.sync();
    assert_eq!(tags(&client.read_until('Z')), "Z");
    client.parse("again", "SELECT $1::int4", &[]);
    client.describe_statement("again");
    client.flush();
    assert_eq!(tags(&client.read_until('T')), "1tT");
    client.bind("", "again", &[Some("5")], false);
    client.execute("", 0);
    client.sync();
    assert_eq!(tags(&client.read_until('Z')), "2DCZ");
    client.parse("again", "SELECT 1", &[]);
    client.sync();
    assert_eq!(client.read_until('Z')[0].field('C').as_deref(), Some("42P05"));
    client.bind("", "never", &[], false);
    client.sync();
    assert_eq!(client.read_until('Z')[0].field('C').as_deref(), Some("26000"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn many_executions_share_one_sync() {
    let server = server_with_readings().await;
    let (mut client, _) = raw_login(&server);
    client.parse("i", "INSERT INTO readings (time, device) VALUES ($1, $2)", &[]);
    for n in 1..=20 {
        client.bind("", "i", &[Some(&format!("2024-05-{n:02} 00:00+00")), Some(&n.to_string())], false);
        client.execute("", 0);
    }
    client.sync();
    assert_eq!(tags(&client.read_until('Z')), format!("1{}Z", "2C".repeat(20)));
    assert_eq!(server.connect().await.value("SELECT count(*) FROM readings").await, "1020");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_prepared_statement_lives_through_ddl() {
    let server = server_with_readings().await;
    let session = server.connect().await;
    let count = session.client.prepare("SELECT count(*) FROM readings WHERE device = $1").await.unwrap();
    let rows = async |device: i32| session.client.query_one(&count, &[&device]).await.unwrap().get::<_, i64>(0);
    assert_eq!(rows(0).await, 143);
    session.run("ALTER TABLE readings ADD COLUMN extra text").await;
    session.run("INSERT INTO readings VALUES ('2024-05-01', 0, 1, 'n', 'e')").await;
    assert_eq!(rows(0).await, 144);
}

/// Clients that parse each time share a plan; it must be theirs: with their types, their values, and the table's columns.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_that_is_prepared_again_and_again_stays_right() {
    let server = server_with_readings().await;
    let sessions = [server.connect().await, server.connect().await];
    let sql = "SELECT count(*) FROM readings WHERE device = $1 AND temp < $2 AND note <> 'nothing'";
    for round in 0..6 {
        let session = &sessions[round % 2];
        for device in 0..4 {
            let limit = [100.0, 12.5, 50.0][round % 3];
            let literal = format!("SELECT count(*) FROM readings WHERE device = {device} AND temp + 0 < {limit}");
            let expected = session.value(&literal).await;
            let rows = match round % 3 {
                0 => session.client.query(sql, &[&device, &limit]).await,
                1 => {
                    let typed: [(&(dyn ToSql + Sync), Type); 2] =
                        [(&(device as i16), Type::INT2), (&limit, Type::FLOAT8)];
                    session.client.query_typed(sql, &typed).await
                }
                _ => {
                    let typed: [(&(dyn ToSql + Sync), Type); 2] =
                        [(&i64::from(device), Type::INT8), (&limit, Type::FLOAT8)];
                    session.client.query_typed(sql, &typed).await
                }
            };
            let count = rows.unwrap()[0].get::<_, i64>(0);
            assert_eq!(count.to_string(), expected, "round {round}, device {device}");
        }
    }
    let all = "SELECT * FROM readings WHERE device = $1 LIMIT 1";
    for _ in 0..4 {
        assert_eq!(sessions[0].client.query(all, &[&3_i32]).await.unwrap()[0].len(), 4);
    }
    sessions[1].run("ALTER TABLE readings ADD COLUMN later int DEFAULT 7").await;
    for _ in 0..4 {
        let row = &sessions[0].client.query(all, &[&3_i32]).await.unwrap()[0];
        assert_eq!((row.len(), row.get::<_, i32>("later")), (5, 7));
    }
    sessions[1].run("ALTER TABLE readings DROP COLUMN note").await;
    assert!(sessions[0].client.query(sql, &[&3_i32, &100.0_f64]).await.is_err());
}

/// What a block writes first is there for its next statement, also where a driver says that nothing follows the block.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn blocks_functions_and_procedures_see_what_they_wrote() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("CREATE TABLE steps (id int, seen bigint)").await;
    let body = "BEGIN INSERT INTO steps VALUES (1, 0); INSERT INTO steps SELECT 2, count(*) FROM steps; END";
    let function = "BEGIN INSERT INTO steps VALUES (a, 0); RETURN (SELECT count(*) FROM steps); END";
    session.run(&format!("CREATE PROCEDURE p() LANGUAGE plpgsql AS $$ {body} $$")).await;
    session.run(&format!("CREATE FUNCTION f(a int) RETURNS bigint LANGUAGE plpgsql AS $$ {function} $$")).await;
    for block in [format!("DO $$ {body} $$"), "CALL p()".to_owned()] {
        session.client.execute(&block, &[]).await.unwrap();
        assert_eq!(session.lines("SELECT id, seen FROM steps ORDER BY id").await, ["1|0", "2|1"], "{block}");
        session.run("TRUNCATE steps").await;
    }
    let statement = session.client.prepare("SELECT f($1), f($1 + 1) AS second").await.unwrap();
    for expected in [(1_i64, 2_i64), (3, 4)] {
        let row = session.client.query_one(&statement, &[&5]).await.unwrap();
        assert_eq!((row.get(0), row.get(1)), expected);
    }
    assert_eq!(session.lines("SELECT id FROM steps ORDER BY id").await, ["5", "5", "6", "6"]);
    session.run("CREATE OR REPLACE FUNCTION f(a int) RETURNS bigint LANGUAGE sql AS 'SELECT -a::bigint'").await;
    let row = session.client.query_one(&statement, &[&5]).await.unwrap();
    assert_eq!((row.get::<_, i64>(0), row.get::<_, i64>(1)), (-5, -6));
}

/// Npgsql, pgx and tokio-postgres ask for all results in binary.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_record_of_create_hypertable_comes_in_binary() {
    struct Raw(Vec<u8>);
    impl<'a> tokio_postgres::types::FromSql<'a> for Raw {
        fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Raw, Box<dyn std::error::Error + Sync + Send>> {
            Ok(Raw(raw.to_vec()))
        }

        fn accepts(ty: &Type) -> bool {
            *ty == Type::RECORD
        }
    }
    let cluster = crate::cluster::Cluster::start(crate::cluster::Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(r#"CREATE TABLE "a,""b" (time timestamptz NOT NULL)"#).await;
    let row = session.client.query_one(r#"SELECT create_hypertable('"a,""b"', 'time')"#, &[]).await.unwrap();
    let field = |oid: u32, bytes: &[u8]| [&oid.to_be_bytes(), &(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let fields = [field(23, &1_i32.to_be_bytes()), field(19, b"public"), field(19, b"a,\"b"), field(16, &[1])];
    assert_eq!(row.get::<_, Raw>(0).0, [4_i32.to_be_bytes().to_vec(), fields.concat()].concat());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn constants_of_a_shared_plan_are_read_anew_under_another_search_path() {
    let server = server_with_readings().await;
    let session = server.connect().await;
    let client = &session.client;
    let tables = "CREATE TABLE visits (at date); CREATE SCHEMA other; CREATE TABLE other.visits (at timestamp); \
                  INSERT INTO other.visits VALUES ('2024-01-01 05:00'), ('2024-01-01 15:00')";
    client.batch_execute(tables).await.unwrap();
    let sql = "DELETE FROM visits WHERE at > '2024-01-01 10:00'";
    // A statement gets a shared plan when it comes again.
    for _ in 0..2 {
        client.execute(sql, &[]).await.unwrap();
    }
    let statement = client.prepare(sql).await.unwrap();
    client.batch_execute("SET search_path = other").await.unwrap();
    assert_eq!(client.execute(&statement, &[]).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn pipelined_constants_outlive_their_cached_statement() {
    let server = Server::start().await;
    let (session, (mut client, _)) = (server.connect().await, raw_login(&server));
    for _ in 0..2 {
        session.run("DROP TABLE IF EXISTS t; CREATE TABLE t (n int)").await;
        for n in 1..=4 {
            client.parse("", &format!("INSERT INTO t VALUES ({n})"), &[]);
            client.bind("", "", &[], false);
            client.execute("", 0);
        }
        client.sync();
        assert!(client.read_until('Z').iter().all(|message| message.tag != 'E'));
        assert_eq!(session.number("SELECT sum(n) FROM t").await, 10);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn pipelined_inserts_draw_their_numbers_once_if_a_later_value_fails() {
    let server = Server::start().await;
    let (session, (mut client, _)) = (server.connect().await, raw_login(&server));
    let (one_row, two_rows) = (("(10 / $1::int)", 1), ("(0), (10 / $1::int)", 2));
    let tables = ["v int, n serial", "n serial, v int"];
    for (columns, (rows, rows_count)) in tables.into_iter().flat_map(|it| [(it, one_row), (it, two_rows)]) {
        session.run(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t ({columns})")).await;
        for divisor in ["1", "2", "3", "4", "0", "5"] {
            client.parse("", &format!("INSERT INTO t (v) VALUES {rows} RETURNING n"), &[]);
            client.bind("", "", &[Some(divisor)], false);
            client.execute("", 0);
        }
        client.sync();
        // The value follows the number of columns and its own length.
        let returned = client.read_until('Z').into_iter().filter(|message| message.tag == 'D');
        let found = returned.map(|message| String::from_utf8_lossy(&message.body[6..]).into_owned());
        let expected = (1..=4 * rows_count).map(|n| n.to_string());
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{columns}: {rows}");
    }
}

/// The tags and the values are PostgreSQL's.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_only_row_of_pipelined_inserts_may_meet_a_stored_one() {
    let server = Server::start().await;
    let (session, (mut client, _)) = (server.connect().await, raw_login(&server));
    session.run("CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10)").await;
    for (action, tag, value) in [
        ("NOTHING", "INSERT 0 0", 10),
        ("UPDATE SET v = 0 WHERE t.v < excluded.v", "INSERT 0 0", 10),
        ("UPDATE SET v = 0 WHERE t.v < $1", "INSERT 0 0", 10),
        ("UPDATE SET v = t.v + excluded.v WHERE t.v > excluded.v", "INSERT 0 1", 13),
        ("UPDATE SET v = t.v + $1", "INSERT 0 1", 16),
    ] {
        client.parse("", &format!("INSERT INTO t SELECT 1, $1::int WHERE $1 = 3 ON CONFLICT (k) DO {action}"), &[]);
        for n in 1..=6 {
            client.bind("", "", &[Some(&n.to_string())], false);
            client.execute("", 0);
        }
        client.sync();
        let completed = client.read_until('Z').into_iter().filter(|message| message.tag == 'C');
        let found = completed.map(|message| String::from_utf8_lossy(&message.body).replace('\0', ""));
        let expected = (1..=6).map(|n| if n == 3 { tag } else { "INSERT 0 0" });
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{action}");
        assert_eq!(session.number("SELECT sum(v) FROM t").await, value, "{action}");
    }
}
