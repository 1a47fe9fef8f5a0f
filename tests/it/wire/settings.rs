//! What a session keeps of its start, what others see of it, and its cursors over the protocol.

use super::{raw_login, sql_addr, tags};
use crate::cluster::{Message, RawClient, Server, connect};

fn login(server: &Server, user: &str, options: &[(&str, &str)]) -> (RawClient, Vec<Message>) {
    let mut client = RawClient::open(sql_addr(server));
    let database = server.config().get_dbname().expect("a database");
    client.send_startup(&[&[("user", user), ("database", database)][..], options].concat());
    let mut messages = Vec::new();
    while !messages.last().is_some_and(|last: &Message| matches!(last.tag, 'Z' | 'E')) {
        messages.push(client.read().expect("an answer to the start-up packet"));
    }
    (client, messages)
}

fn value(client: &mut RawClient, sql: &str) -> String {
    let messages = client.ask(sql);
    let row = messages.iter().find(|message| message.tag == 'D').unwrap_or_else(|| panic!("{sql}: {messages:?}"));
    String::from_utf8(row.values().remove(0).unwrap_or_default()).unwrap()
}

/// Pools send DISCARD ALL between two uses of a connection.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn what_the_client_sent_at_the_start_survives_discard_all() {
    let server = Server::start().await;
    let options = [("options", "-c search_path=tenant7 -c statement_timeout=7s"), ("TimeZone", "Europe/Berlin")];
    let (mut client, _) = login(&server, "postgres", &options);
    for reset in ["RESET ALL", "DISCARD ALL"] {
        value(
            &mut client,
            "SET search_path = other; SET timezone = 'UTC'; SET statement_timeout = 0; SHOW search_path",
        );
        client.ask(reset);
        assert_eq!(value(&mut client, "SHOW search_path"), "tenant7", "{reset}");
        assert_eq!(value(&mut client, "SHOW timezone"), "Europe/Berlin", "{reset}");
        assert_eq!(value(&mut client, "SHOW statement_timeout"), "7s", "{reset}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_isolation_that_was_asked_for_when_the_session_began_is_the_one_it_has() {
    let server = Server::start().await;
    let serializable = [("options", "-c default_transaction_isolation=serializable")];
    let (mut client, _) = login(&server, "postgres", &serializable);
    assert_eq!(value(&mut client, "SHOW transaction_isolation"), "serializable");
}

/// A role is a right: it is taken by those who have it, also before the first statement.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nobody_starts_as_a_role_that_is_not_theirs() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("DROP ROLE IF EXISTS starter; CREATE ROLE starter LOGIN").await;
    let (_, refused) = login(&server, "starter", &[("options", "-c role=postgres")]);
    assert_eq!(refused.last().and_then(|message| message.field('C')).as_deref(), Some("42501"));
    session.run("ALTER ROLE starter SET role = 'postgres'").await;
    let (mut client, _) = login(&server, "starter", &[]);
    assert_eq!(value(&mut client, "SELECT current_user"), "starter");
    assert_eq!(value(&mut client, "SHOW is_superuser"), "off");
    client.send('X', b"");
    client.read_to_end();
    session.run("DROP ROLE starter").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_role_sees_its_own_statements_and_nobody_a_password() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("DROP ROLE IF EXISTS looker; CREATE ROLE looker LOGIN").await;
    let (mut looker, _) = login(&server, "looker", &[]);
    let (mut other, _) = login(&server, "postgres", &[("application_name", "other")]);
    value(&mut other, "SELECT 'a secret'");
    let seen = "SELECT query || coalesce(state, '-') || coalesce(client_port, 0) FROM pg_stat_activity \
                WHERE application_name = 'other'";
    assert_eq!(value(&mut looker, seen), "<insufficient privilege>-0");
    let own =
        "SELECT count(*) FROM pg_stat_activity WHERE usename = 'looker' AND query LIKE '%looker%' AND state = 'active'";
    assert_eq!(value(&mut looker, own), "1");
    if !server.is_reference() {
        other.ask("ALTER ROLE looker PASSWORD 'very secret' VALID UNTIL 'infinity'");
        let shown = session.value("SELECT query FROM pg_stat_activity WHERE application_name = 'other'").await;
        assert_eq!(shown, "ALTER ROLE looker PASSWORD '********' VALID UNTIL 'infinity'");
    }
    for mut client in [looker, other] {
        client.send('X', b"");
        client.read_to_end();
    }
    session.run("DROP ROLE looker").await;
}

/// As psycopg's server-side cursors do: DECLARE takes parameters, and the cursor is described and executed as a portal.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_declared_cursor_is_a_portal() {
    let server = Server::start().await;
    let (mut client, _) = raw_login(&server);
    client.ask("BEGIN");
    client.parse("", "DECLARE srv CURSOR FOR SELECT n FROM generate_series(1, $1::int) AS n", &[]);
    client.bind("", "", &[Some("5")], false);
    client.execute("", 0);
    client.sync();
    assert_eq!(tags(&client.read_until('Z')), "12CZ");
    for (rows_max, expected) in [(2, "DDsZ"), (0, "DDDCZ"), (2, "CZ")] {
        client.execute("srv", rows_max);
        client.sync();
        assert_eq!(tags(&client.read_until('Z')), expected);
    }
    assert_eq!(tags(&client.ask("FETCH 10 FROM srv")), "TCZ", "behind the last row there is none");
    client.send('C', b"Psrv\0");
    client.execute("srv", 0);
    client.sync();
    let closed = client.read_until('Z');
    assert_eq!((tags(&closed).as_str(), closed[1].field('C').as_deref()), ("3EZ", Some("34000")));
}

/// A name that is to be looked up comes as text.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_parameter_may_name_a_relation() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run("CREATE TABLE named (x int)").await;
    let (mut client, _) = raw_login(&server);
    client.parse("", "SELECT count(*) FROM pg_attribute WHERE attrelid = $1::regclass AND attnum > 0", &[]);
    client.bind("", "", &[Some("named")], false);
    client.execute("", 0);
    client.sync();
    let messages = client.read_until('Z');
    assert_eq!(tags(&messages), "12DCZ");
    assert_eq!(messages[2].values()[0].as_deref(), Some(&b"1"[..]));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn errors_point_at_the_literal() {
    let server = Server::start().await;
    let (mut client, _) = raw_login(&server);
    for (sql, position) in [
        ("SELECT 1, 'abc'::int", Some("11")),
        ("SELECT date '2020-13-01'", Some("13")),
        ("SELECT 1; SELECT cast('x' AS float8)", Some("23")),
        ("SELECT 'ab' || 'c' = 'abc', (1/0)", None),
    ] {
        let messages = client.ask(sql);
        let error = messages.iter().find(|message| message.tag == 'E').expect(sql);
        assert_eq!(error.field('P').as_deref(), position, "{sql}");
    }
    // A sleeping statement ends when it is told to.
    let messages = client.ask("SET statement_timeout = 50; SELECT pg_sleep(60)");
    assert_eq!(messages[messages.len() - 2].field('C').as_deref(), Some("57014"));
    assert!(connect(server.config()).await.is_ok());
}
