//! Where the errors of definitions point.

use super::raw_login;
use crate::cluster::Server;

/// Each fails. A `^` stands before the place that PostgreSQL reports, if it reports one.
const MISTAKES: &[&str] = &[
    "SELECT 'é'; CREATE TABLE t (nope int, b ^nope)",
    "CREATE TABLE ^nope.t (a int)",
    "CREATE TEMP TABLE ^public.t (a int)",
    "CREATE TABLE t (nope int, LIKE ^nope)",
    "CREATE TABLE t (a int PRIMARY KEY, b int ^PRIMARY KEY)",
    "CREATE TABLE t (a int, ^CONSTRAINT k UNIQUE (b))",
    "CREATE TABLE t (a int, ^UNIQUE (a, a))",
    "CREATE TABLE t (a int CHECK (a ^> true))",
    "CREATE TABLE t (a int CHECK (a > ^(SELECT 1)))",
    "CREATE TABLE t (a int, b int DEFAULT 1 + ^a)",
    "CREATE TABLE t (a int DEFAULT ^'x')",
    "CREATE TABLE t (a int) PARTITION BY RANGE (^t)",
    "CREATE TABLE t PARTITION OF parent FOR VALUES ^IN (1)",
    "CREATE TABLE t PARTITION OF parent FOR VALUES FROM (1, ^2) TO (1, 1)",
    "CREATE TABLE t PARTITION OF parent FOR VALUES FROM (MINVALUE, ^2) TO (1, 1)",
    "CREATE TABLE t PARTITION OF parent DEFAULT; CREATE TABLE u PARTITION OF parent ^DEFAULT",
    "CREATE TABLE nope AS SELECT ^nope",
    "CREATE VIEW nope AS SELECT 1 FROM ^nope",
    "CREATE INDEX nope ON parent (a) WHERE ^nope",
    "ALTER TABLE parent ADD c ^nope",
    "ALTER TABLE parent DROP nope",
    "DROP TABLE nope",
    "CREATE ROLE r LOGIN ^NOLOGIN",
    "CREATE DATABASE d ^COLOUR blue",
    "CREATE TYPE r AS RANGE (subtype = date, ^subtype = date)",
    "CREATE FUNCTION f() RETURNS int LANGUAGE sql STABLE ^VOLATILE AS 'SELECT 1'",
    "CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS $$ BEGIN ^EXIT; END $$",
    "CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN IF true THEN END ^LOOP; END'",
    "DO $$ BEGIN IF true THEN NULL; END^; $$",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn errors_of_definitions_point_where_those_of_postgres_do() {
    let server = Server::start().await;
    let (mut client, _) = raw_login(&server);
    client.ask("CREATE TABLE parent (a int, b int) PARTITION BY RANGE (a, b)");
    for marked in MISTAKES {
        let messages = client.ask(&marked.replace('^', ""));
        let error = messages.iter().find(|message| message.tag == 'E').expect(marked);
        let expected = marked.chars().position(|c| c == '^').map(|at| (at + 1).to_string());
        assert_eq!(error.field('P'), expected, "{marked}");
    }
}
