//! The binder beside PostgreSQL 15. Each case of `answers.txt` is a statement, and then what PostgreSQL said when it was
//! asked to describe it: the names and types of its columns and parameters, or `!` and its error, with the position where we
//! keep one.

#![cfg(test)]

use binder::{BoundQuery, Catalog, Environment, Relation, RelationColumn, bind_query};
use proto::Result;
use tree::{Body, Constant, ExprKind, RelationName};
use types::{PgType, TimeContext, TimeZone};

/// The primary key of `t` is `id`.
const TABLES: [(&str, &str); 2] = [
    ("t", "id int; name varchar(20); at timestamptz; price numeric(10,2); r real; tags text[]; doc jsonb"),
    ("u", "id bigint; v float8"),
];

struct Tables;

impl Catalog for Tables {
    fn relation(&self, name: &RelationName) -> Result<Option<Relation>> {
        let column = |column: &str| {
            let (name, ty) = column.split_once(' ').unwrap();
            RelationColumn { name: name.to_owned(), ty: PgType::parse(ty).unwrap(), hidden: false }
        };
        let RelationName::Written { name, .. } = name else { return Ok(None) };
        Ok(TABLES.iter().find(|(own, _)| own == name).map(|(own, columns)| Relation {
            schema: Some("public".to_owned()),
            columns: columns.split("; ").map(column).collect(),
            primary_key: if *own == "t" { vec![0] } else { Vec::new() },
            has_ctid: true,
        }))
    }

    fn user_type(&self, _: Option<&str>, _: &str) -> Result<Option<PgType>> {
        Ok(None)
    }
}

fn bind_at(sql: &str, time: TimeContext) -> Result<BoundQuery> {
    let syntax::ast::Statement::Select(query) = syntax::parse(sql).unwrap().remove(0).statement else {
        panic!("{sql}")
    };
    bind_query(
        &query,
        &[],
        &Environment {
            catalog: &Tables,
            time,
            database: "db",
            variables: binder::Variables::NONE,
            visibility: binder::Visibility::All,
        },
    )
}

fn bind(sql: &str) -> Result<BoundQuery> {
    bind_at(sql, TimeContext::UTC)
}

fn described(sql: &str, with_position: bool) -> String {
    match bind(sql) {
        Ok(bound) => {
            let columns = bound.query.columns.iter().map(|column| format!("{}: {}", column.name, column.ty.external()));
            let parameters = bound.parameters.iter().zip(1..).map(|(ty, number)| format!("; ${number}: {ty}"));
            columns.collect::<Vec<_>>().join(", ") + &parameters.collect::<String>()
        }
        Err(error) => {
            let position = error.location.filter(|_| with_position).map(|offset| offset + 1);
            format!("! {} {}{}", error.code, error.message, position.map(|at| format!(" at {at}")).unwrap_or_default())
        }
    }
}

#[test]
fn names_types_and_mistakes_are_those_of_postgres() {
    let cases = include_str!("answers.txt").split("\n\n").map(|case| case.trim_end().split_once('\n').unwrap());
    let differing = cases.filter_map(|(sql, theirs)| {
        let ours = described(sql, theirs.rsplit_once(" at ").is_some_and(|(_, at)| at.parse::<u32>().is_ok()));
        (ours != theirs).then(|| format!("{sql}\n  PostgreSQL: {theirs}\n  ours:       {ours}\n"))
    });
    let differing = differing.collect::<String>();
    assert!(differing.is_empty(), "{differing}");
}

#[test]
fn a_constant_keeps_the_instant_that_it_meant_where_it_was_written() {
    let tokyo = TimeContext { zone: TimeZone::Fixed(9 * 3600), ..TimeContext::UTC };
    let bound = bind_at("SELECT id FROM t WHERE at IN ('2024-01-01 00:00', '2024-01-02')", tokyo).unwrap();
    let mut constants = Vec::new();
    bound.query.visit(&mut |expr| constants.extend(expr.as_constant().cloned()));
    assert_eq!(constants, ["2023-12-31 15:00:00+00", "2024-01-01 15:00:00+00"].map(|text| Constant::Text(text.into())));
    assert!(!bound.reads_clock);
    assert!(bind("SELECT id FROM t WHERE at > 'today'").unwrap().reads_clock);
}

#[test]
fn an_aggregate_of_outer_columns_belongs_to_the_outer_query() {
    let Body::Select(outer) = bind("SELECT (SELECT max(t.id) FROM u) FROM t").unwrap().query.body else { panic!() };
    let ExprKind::Subquery(inner) = &outer.outputs[0].value.kind else { panic!() };
    assert_eq!(outer.grouping.as_ref().map(|grouping| grouping.aggregates.len()), Some(1));
    assert!(matches!(&inner.query.body, Body::Select(inner) if inner.grouping.is_none()));
}

#[test]
fn a_named_query_is_computed_once_only_where_that_shows() {
    let is_shared = |named: &str, from: &str| {
        bind(&format!("WITH w AS {named} SELECT 1 FROM {from}")).unwrap().query.with[0].shared
    };
    assert!(is_shared("(SELECT random())", "w, w AS x"));
    assert!(is_shared("(SELECT id FROM t LIMIT 1)", "w, w AS x"));
    assert!(is_shared("MATERIALIZED (SELECT 1)", "w, w AS x"));
    assert!(!is_shared("(SELECT random())", "w"));
    assert!(!is_shared("(SELECT id FROM t)", "w, w AS x"));
}

#[test]
fn extensions_are_bound() {
    for sql in [
        "SELECT id FROM t QUALIFY row_number() OVER (ORDER BY at) = 1",
        "SELECT name, count(*) FROM t GROUP BY ALL",
        "SELECT name, count(*) AS n FROM t GROUP BY name HAVING n > 1",
        "SELECT id AS n FROM t ORDER BY n + 1",
        "SELECT * FROM (SELECT 1)",
    ] {
        assert_eq!(bind(sql).err().map(|error| error.message), None, "{sql}");
    }
}
