//! Statements and PostgreSQL 15's answers to them, in the form of the psql fixture; and errors.

use super::*;

const FIXTURE: &str = include_str!("../fixtures/statements.txt");

#[test]
fn statements_give_postgres_rows() {
    let catalog = Tutorial::recorded();
    let mut wrong = Vec::new();
    for entry in FIXTURE.split("### ").skip(1) {
        let (_, rest) = entry.split_once('\n').unwrap();
        let (sql, answer) = rest.split_once("\n---\n").unwrap();
        let expected: Vec<&str> = answer.trim_end_matches('\n').lines().collect();
        match try_run(&catalog, sql) {
            Err(error) => wrong.push(format!("{sql}\n{error}")),
            Ok(own) if own != expected => wrong.push(format!("{sql}\nexpected {expected:#?}\ngot {own:#?}")),
            Ok(_) => {}
        }
    }
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n\n"));
}

#[test]
fn a_users_mistake_is_an_error_with_postgres_code() {
    let catalog = Tutorial::recorded();
    let code = |sql: &str| try_run(&catalog, sql).unwrap_err().code.to_string();
    assert_eq!(code("SELECT nope FROM pg_class"), "42703");
    assert_eq!(code("SELECT c.nope FROM pg_class c"), "42703");
    assert_eq!(code("SELECT d.oid FROM pg_class c"), "42P01");
    assert_eq!(code("SELECT oid FROM pg_class, pg_namespace"), "42702");
    assert_eq!(code("SELECT nope(1) FROM pg_class"), "42883");
    assert_eq!(code("SELECT 'nope'::regclass"), "42P01");
    assert_eq!(code("SELECT 'nope'::regtype"), "42704");
    assert_eq!(code("SELECT oid::nope FROM pg_class"), "42704");
    assert_eq!(code("SELECT * FROM pg_class WHERE oid = 'x'"), "22P02");
    assert_eq!(code("SELECT * FROM pg_class WHERE relname = 1"), "42883");
    assert_eq!(code("SELECT * FROM pg_class WHERE relname"), "42804");
    assert_eq!(code("SELECT (SELECT oid FROM pg_class) FROM pg_am"), "21000");
    assert_eq!(code("SELECT 1 / 0 FROM pg_am"), "22012");
    assert_eq!(code("SELECT oid FROM pg_am WHERE count(*) > 1"), "42803");
    assert_eq!(code("SELECT oid FROM pg_am UNION SELECT oid, amname FROM pg_am"), "42601");
}

/// pg_dump gives up otherwise.
#[test]
fn every_type_has_a_schema() {
    let catalog = Tutorial::recorded();
    let sql =
        "SELECT count(*) FROM pg_type t WHERE NOT EXISTS (SELECT 1 FROM pg_namespace n WHERE n.oid = t.typnamespace)";
    assert_eq!(run_lines(&catalog, sql), ["count", "0"]);
}

#[test]
fn what_is_not_known_here_is_refused() {
    let catalog = Tutorial::recorded();
    let code = |sql: &str| try_run(&catalog, sql).unwrap_err().code;
    assert_eq!(code("SELECT a, x.b FROM pg_catalog.pg_future x WHERE c > 1").as_str(), "42P01");
    assert_eq!(code("SELECT nspname, pg_catalog.pg_future(oid) AS y FROM pg_namespace").as_str(), "42883");
    assert_eq!(code("SELECT pg_catalog.pg_future(1), current_user").as_str(), "42883");
    assert_eq!(run_lines(&catalog, "SELECT * FROM pg_sequences").len(), 1);
}

#[test]
fn parameters_take_the_type_of_what_they_meet() {
    let sql = "SELECT $1::text, relname FROM pg_class WHERE oid = $2 AND relkind = ANY ($3) AND relnatts > $4 AND oid = $5::regclass";
    let kinds = ScalarValue::List(ScalarValue::new_list_nullable(&["r".into()], &PgType::Char.arrow()));
    let values = ["x".into(), 16433_u32.into(), kinds, 1_i16.into(), "conditions".into()];
    let (prepared, lines) = try_run_with(&Tutorial::recorded(), sql, &values).unwrap();
    let expected = [PgType::Text, PgType::Oid, PgType::Array(Box::new(PgType::Char)), PgType::Int2, PgType::Text];
    assert_eq!(prepared.params(), expected);
    assert_eq!(lines, ["text|relname", "x|conditions"]);
}

#[test]
fn each_function_of_the_coordinator_has_a_body() {
    let of_the_session = ["current_user", "current_database", "current_setting", "statement_timestamp"];
    let missing = tree::signatures::all().filter(|function| {
        function.place == tree::signatures::Place::Coordinator
            && !answers(*function)
            && !of_the_session.contains(&function.implementation)
    });
    assert_eq!(missing.collect::<Vec<_>>(), []);
}
