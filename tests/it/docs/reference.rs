//! The reference lists what the code has. Most of it is asked of the running binary, as a user would ask.

use super::flags;
use super::page::Page;
use super::parts::{Part, Parts, check, code};
use crate::cluster::{Cluster, Session, Shape, free_addrs};
use crate::http::Port;
use management::functions;
use pgcatalog::ListedFunction;
use proto::Shortcut;
use std::collections::{BTreeMap, BTreeSet};

/// Longer signatures are wrapped.
const SIGNATURE_WIDTH_MAX: usize = 110;
const SETTINGS_PAGE: &str = "docs/reference/settings.md";

#[test]
fn the_flags_are_those_of_the_binary() {
    check("docs/reference/flags.md", flags::parts());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_functions_are_those_of_the_server() {
    let (_cluster, session) = server().await;
    let sql = "SELECT proname, pg_get_function_arguments(p.oid), pg_get_function_result(p.oid) \
               FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = 'public' ORDER BY p.oid";
    let mut signatures = BTreeMap::<String, Vec<String>>::new();
    for row in texts(&session, sql).await {
        signatures.entry(row[0].clone()).or_default().extend(signature(&row[0], &row[1], &row[2]));
    }
    // The catalog leaves out some of ours. PostgreSQL's own functions are described in its manual.
    for function in functions() {
        signatures.entry(function.name.to_owned()).or_insert_with(|| unlisted_signature(function));
    }
    let parts = signatures.into_iter().map(|(name, lines)| (name, Part::Code(lines)));
    check("docs/reference/functions.md", parts.collect());
}

#[test]
fn the_shortcuts_are_those_of_the_code() {
    let rows = Shortcut::ALL
        .iter()
        .map(|shortcut| vec![code(shortcut.name()), shortcut.gain().to_string(), shortcut.description().to_owned()]);
    let table = Part::Table { header: &["Name", "Gain", "What it does"], rows: rows.collect() };
    check("docs/reference/shortcuts.md", Parts::from([("shortcuts".to_owned(), table)]));
}

#[test]
fn every_hyperfunction_is_described() {
    let page = Page::read("docs/query/hyperfunctions.md");
    let own = tree::signatures::all().filter(|signature| hyperfunctions::is_hyperfunction(signature.implementation));
    // Only continuous aggregates call `rollup_of_history`.
    let names =
        own.map(|signature| signature.name).filter(|name| *name != "rollup_of_history").collect::<BTreeSet<_>>();
    assert!(names.contains("stats_agg") && names.contains("vwap"), "{names:?}");
    let missing = names.into_iter().filter(|name| !page.text.contains(&format!("`{name}("))).collect::<Vec<_>>();
    assert!(missing.is_empty(), "{} lacks {missing:?}", page.path);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_types_are_those_that_a_column_can_have() {
    let (_cluster, session) = server().await;
    let sql = "SELECT format_type(oid, NULL) FROM pg_type WHERE typtype = 'b' AND typcategory <> 'A' ORDER BY 1";
    let mut rows = Vec::new();
    for (number, name) in session.lines(sql).await.iter().enumerate() {
        if session.code(&format!("CREATE TABLE probe_{number} (value {name})")).await.is_empty() {
            rows.push(vec![code(name), String::new()]);
        }
    }
    let table = Part::Table { header: &["Type", "Description"], rows };
    check("docs/reference/types.md", Parts::from([("types".to_owned(), table)]));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_views_are_those_of_the_server() {
    let (_cluster, session) = server().await;
    let sql = "SELECT nspname, relname, attname, format_type(atttypid, NULL) \
               FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace \
               WHERE (nspname LIKE 'timescaledb%' OR nspname LIKE 'seriatim%') AND attnum > 0 ORDER BY attnum";
    let mut views = BTreeMap::<String, Vec<Vec<String>>>::new();
    for row in texts(&session, sql).await {
        let column = vec![code(&row[2]), short_types(&row[3]), String::new()];
        views.entry(format!("{}.{}", row[0], row[1])).or_default().push(column);
    }
    let header: &[&str] = &["Column", "Type", "Description"];
    let parts = views.into_iter().map(|(name, rows)| (name, Part::Table { header, rows }));
    check("docs/reference/views.md", parts.collect());
}

/// All of our own and of TimescaleDB's settings, and those of PostgreSQL's that the page chooses to describe.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_settings_are_those_of_the_server() {
    let (_cluster, session) = server().await;
    let page = Page::read(SETTINGS_PAGE);
    let sql = "SELECT name, boot_val, vartype, array_to_string(enumvals, ', '), unit, short_desc FROM pg_settings";
    let mut groups = BTreeMap::<String, Vec<Vec<String>>>::new();
    for row in texts(&session, sql).await {
        let group = match row[0].split_once('.') {
            Some((prefix, _)) => prefix,
            None if page.text.contains(&format!("\n| `{}` | ", row[0])) => "postgresql",
            None => continue,
        };
        let values = match (row[3].as_str(), row[4].as_str()) {
            ("", "") => row[2].clone(),
            ("", unit) => format!("{} ({unit})", row[2]),
            (choices, _) => choices.to_owned(),
        };
        let setting = vec![code(&row[0]), code(&row[1]), values, row[5].clone()];
        groups.entry(format!("settings of {group}")).or_default().push(setting);
    }
    let header: &[&str] = &["Setting", "Default", "Values", "Description"];
    check(SETTINGS_PAGE, groups.into_iter().map(|(name, rows)| (name, Part::Table { header, rows })).collect());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_metrics_are_those_of_the_server() {
    let address = free_addrs(1)[0];
    let _cluster = Cluster::start_with(Shape::Embedded, &["--http-addr", &address.to_string()]).await;
    let answer = Port(address).get("/metrics").text();

    let mut rows = Vec::new();
    for (name, help) in answer.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' ')) {
        let opening = format!("# TYPE {name} ");
        let kind = answer.lines().find_map(|line| line.strip_prefix(opening.as_str())).expect("a metric has a type");
        rows.push(vec![code(name), kind.to_owned(), help.to_owned()]);
    }
    let table = Part::Table { header: &["Metric", "Type", "Description"], rows };
    check("docs/reference/metrics.md", Parts::from([("metrics".to_owned(), table)]));
}

async fn server() -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE EXTENSION IF NOT EXISTS timescaledb").await;
    (cluster, session)
}

/// NULL is the empty text.
async fn texts(session: &Session, sql: &str) -> Vec<Vec<String>> {
    let rows = session.rows(sql).await;
    rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect()
}

fn short_types(text: &str) -> String {
    text.replace("timestamp with time zone", "timestamptz").replace("timestamp without time zone", "timestamp")
}

/// From arguments and result as the catalog prints them. A procedure has no result.
fn signature(name: &str, arguments: &str, result: &str) -> Vec<String> {
    // `DEFAULT NULL::text` becomes `= NULL`.
    let arguments = arguments.split(", ").map(|argument| argument.split("::").next().unwrap_or(argument));
    let arguments = arguments.collect::<Vec<_>>().join(", ").replace(" DEFAULT ", " = ");
    let result = if result.is_empty() { String::new() } else { format!(" → {result}") };
    let mut lines = vec![String::new()];
    for piece in short_types(&format!("{name}({arguments}){result}")).split_inclusive(", ") {
        if lines.last().is_some_and(|line| line.len() + piece.len() > SIGNATURE_WIDTH_MAX) {
            lines.push("    ".to_owned());
        }
        lines.last_mut().expect("there is a line").push_str(piece);
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

fn unlisted_signature(function: &ListedFunction) -> Vec<String> {
    let arguments = function.arguments.iter().map(|argument| match argument.default {
        "" => format!("{} {}", argument.name, argument.ty),
        default => format!("{} {} DEFAULT {default}", argument.name, argument.ty),
    });
    signature(function.name, &arguments.collect::<Vec<_>>().join(", "), &function.result)
}
