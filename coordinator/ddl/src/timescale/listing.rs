//! The functions as `\df` and `pg_proc` list them: those that manage hypertables, and those that the engine computes.

use pgcatalog::{ListedArgument, ListedFunction};
use std::sync::LazyLock;
use tree::Builtin;
use tree::signatures::{Kind, Parameter, Place};
use types::PgType;

/// Functions of other schemas than `public`, and those whose dimension type has no form here.
const UNLISTED: &[&str] = &[
    "by_range",
    "by_hash",
    "move_chunk",
    "copy_chunk",
    "cleanup_copy_chunk_operation",
    "drain_data_node",
    "remove_server",
    "set_voters",
    "set_default_replication_factor",
    "restore_stale_chunk",
    "restore_stale_node",
    "finalize_upgrade",
    "verify_replicas",
    "add_backup_policy",
];

const PROCEDURES: &[&str] = &[
    "distributed_exec",
    "run_job",
    "refresh_continuous_aggregate",
    "add_columnstore_policy",
    "remove_columnstore_policy",
    "convert_to_columnstore",
    "convert_to_rowstore",
    "recompress_chunk",
    "merge_chunks",
    "merge_chunks_concurrently",
    "split_chunk",
];

/// `(name, result, kind, arguments as name, type and default)` of what the engine computes.
type Computed = (&'static str, &'static str, char, Arguments);

const COMPUTED: &[Computed] = &[
    ("first", "anyelement", 'a', &[("", "anyelement", ""), ("", "\"any\"", "")]),
    ("last", "anyelement", 'a', &[("", "anyelement", ""), ("", "\"any\"", "")]),
    (
        "histogram",
        "integer[]",
        'a',
        &[
            ("", "double precision", ""),
            ("", "double precision", ""),
            ("", "double precision", ""),
            ("", "integer", ""),
        ],
    ),
    bucket("bigint", &[("bucket_width", "bigint", ""), ("ts", "bigint", "")]),
    bucket("bigint", &[("bucket_width", "bigint", ""), ("ts", "bigint", ""), ("offset", "bigint", "")]),
    bucket("integer", &[("bucket_width", "integer", ""), ("ts", "integer", "")]),
    bucket("integer", &[("bucket_width", "integer", ""), ("ts", "integer", ""), ("offset", "integer", "")]),
    bucket("smallint", &[("bucket_width", "smallint", ""), ("ts", "smallint", "")]),
    bucket("smallint", &[("bucket_width", "smallint", ""), ("ts", "smallint", ""), ("offset", "smallint", "")]),
    bucket("date", &[WIDTH, ("ts", "date", "")]),
    bucket("date", &[WIDTH, ("ts", "date", ""), ("origin", "date", "")]),
    bucket("date", &[WIDTH, ("ts", "date", ""), OFFSET]),
    bucket(STAMP, &[WIDTH, ("ts", STAMP, "")]),
    bucket(STAMP, &[WIDTH, ("ts", STAMP, ""), OFFSET]),
    bucket(STAMP, &[WIDTH, ("ts", STAMP, ""), ("origin", STAMP, "")]),
    bucket(INSTANT, &[WIDTH, ("ts", INSTANT, "")]),
    bucket(INSTANT, &[WIDTH, ("ts", INSTANT, ""), OFFSET]),
    bucket(
        INSTANT,
        &[
            WIDTH,
            ("ts", INSTANT, ""),
            ("timezone", "text", ""),
            ("origin", INSTANT, "NULL::timestamp with time zone"),
            ("offset", "interval", "NULL::interval"),
        ],
    ),
    bucket(INSTANT, &[WIDTH, ("ts", INSTANT, ""), ("origin", INSTANT, "")]),
    gapfill(
        "bigint",
        &[
            ("bucket_width", "bigint", ""),
            ("ts", "bigint", ""),
            ("start", "bigint", "NULL::bigint"),
            ("finish", "bigint", "NULL::bigint"),
        ],
    ),
    gapfill(
        "integer",
        &[
            ("bucket_width", "integer", ""),
            ("ts", "integer", ""),
            ("start", "integer", "NULL::integer"),
            ("finish", "integer", "NULL::integer"),
        ],
    ),
    gapfill(
        "smallint",
        &[
            ("bucket_width", "smallint", ""),
            ("ts", "smallint", ""),
            ("start", "smallint", "NULL::smallint"),
            ("finish", "smallint", "NULL::smallint"),
        ],
    ),
    gapfill("date", &[WIDTH, ("ts", "date", ""), ("start", "date", "NULL::date"), ("finish", "date", "NULL::date")]),
    gapfill(STAMP, &[WIDTH, ("ts", STAMP, ""), ("start", STAMP, NULL_STAMP), ("finish", STAMP, NULL_STAMP)]),
    gapfill(
        INSTANT,
        &[WIDTH, ("ts", INSTANT, ""), ("start", INSTANT, NULL_INSTANT), ("finish", INSTANT, NULL_INSTANT)],
    ),
    gapfill(
        INSTANT,
        &[
            WIDTH,
            ("ts", INSTANT, ""),
            ("timezone", "text", ""),
            ("start", INSTANT, NULL_INSTANT),
            ("finish", INSTANT, NULL_INSTANT),
        ],
    ),
    (
        "locf",
        "anyelement",
        'f',
        &[
            ("value", "anyelement", ""),
            ("prev", "anyelement", "NULL::unknown"),
            ("treat_null_as_missing", "boolean", "false"),
        ],
    ),
    interpolate("bigint", &[("value", "bigint", ""), PREV, NEXT]),
    interpolate("double precision", &[("value", "double precision", ""), PREV, NEXT]),
    interpolate("integer", &[("value", "integer", ""), PREV, NEXT]),
    interpolate("real", &[("value", "real", ""), PREV, NEXT]),
    interpolate("smallint", &[("value", "smallint", ""), PREV, NEXT]),
];

const STAMP: &str = "timestamp without time zone";
const INSTANT: &str = "timestamp with time zone";
const WIDTH: (&str, &str, &str) = ("bucket_width", "interval", "");
const OFFSET: (&str, &str, &str) = ("offset", "interval", "");
const NULL_STAMP: &str = "NULL::timestamp without time zone";
const NULL_INSTANT: &str = "NULL::timestamp with time zone";
const PREV: (&str, &str, &str) = ("prev", "record", "NULL::record");
const NEXT: (&str, &str, &str) = ("next", "record", "NULL::record");

type Arguments = &'static [(&'static str, &'static str, &'static str)];

const fn bucket(result: &'static str, arguments: Arguments) -> Computed {
    ("time_bucket", result, 'f', arguments)
}

const fn gapfill(result: &'static str, arguments: Arguments) -> Computed {
    ("time_bucket_gapfill", result, 'f', arguments)
}

const fn interpolate(result: &'static str, arguments: Arguments) -> Computed {
    ("interpolate", result, 'f', arguments)
}

/// All functions that manage hypertables, jobs and nodes, in the order of their names.
pub fn functions() -> &'static [ListedFunction] {
    static FUNCTIONS: LazyLock<Vec<ListedFunction>> = LazyLock::new(|| {
        let is_of_postgres = |function: &Builtin| {
            function.name.starts_with("pg_") || matches!(function.implementation, "set_config" | "crosstab")
        };
        let served =
            tree::signatures::all().filter(|own| own.place == Place::Session && own.implementation != "refused");
        let mut all = served.filter(|function| !is_of_postgres(function)).map(of_signature).collect::<Vec<_>>();
        all.sort_by_key(|function| function.name);
        all
    });
    &FUNCTIONS
}

pub fn listed() -> Vec<ListedFunction> {
    let own = functions().iter().filter(|function| !UNLISTED.contains(&function.name)).cloned();
    let computed = COMPUTED.iter().map(|(name, result, kind, arguments)| ListedFunction {
        name,
        kind: *kind,
        arguments: arguments.iter().map(|(name, ty, default)| ListedArgument { name, ty, default }).collect(),
        result: (*result).to_owned(),
        set: false,
    });
    own.chain(computed).collect()
}

fn of_signature(function: Builtin) -> ListedFunction {
    // What only create_hypertable takes.
    let is_shown = |argument: &ListedArgument| argument.name != "distributed" || function.name == "create_hypertable";
    let columns = function.result_columns();
    let result = match columns[..] {
        _ if PROCEDURES.contains(&function.name) => String::new(),
        [(_, ty)] if function.kind == Kind::Rows => format!("SETOF {ty}"),
        [(_, ty)] => ty.to_string(),
        _ => {
            let columns = columns.iter().map(|(name, ty)| format!("{} {ty}", name.unwrap_or_default()));
            format!("TABLE({})", columns.collect::<Vec<_>>().join(", "))
        }
    };
    ListedFunction {
        name: function.name,
        kind: if result.is_empty() { 'p' } else { 'f' },
        arguments: function.parameters().iter().map(of_parameter).filter(is_shown).collect(),
        result,
        set: function.kind == Kind::Rows || columns.len() > 1,
    }
}

/// As TimescaleDB declares it. The texts are made once, and kept for the life of the process.
fn of_parameter(parameter: &Parameter) -> ListedArgument {
    let name = parameter.names().next().unwrap_or_default();
    let ty: &str = match parameter.written {
        _ if name == "chunk_sizing_func" => "regproc",
        "text" if name.ends_with("column_name") => "name",
        "any" => "\"any\"",
        "anyelement" => "anyelement",
        written => PgType::parse(written).map_or(written, |ty| ty.to_string().leak()),
    };
    let default: &str = match (parameter.default, name, parameter.written) {
        (None, ..) => "",
        (_, "chunk_sizing_func", _) => "'_timescaledb_functions.calculate_chunk_interval'::regproc",
        (_, "chunk_time_interval", _) => "NULL::bigint",
        (Some(None), _, "any" | "anyelement") => "NULL::unknown",
        (Some(None), ..) => format!("NULL::{ty}").leak(),
        (Some(Some(text)), ..) => text,
    };
    ListedArgument { name, ty, default }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(name: &str) -> String {
        let function = listed().into_iter().find(|function| function.name == name).unwrap();
        function.argument_list(true)
    }

    /// As TimescaleDB's SQL declares them, in `\df`'s spelling.
    #[test]
    fn signatures_read_as_timescaledb_declares_them() {
        assert_eq!(
            arguments("add_data_node"),
            "node_name name, host text DEFAULT NULL::text, database name DEFAULT NULL::name, \
             port integer DEFAULT NULL::integer, if_not_exists boolean DEFAULT false, \
             bootstrap boolean DEFAULT true, password text DEFAULT NULL::text"
        );
        assert_eq!(
            arguments("show_chunks"),
            "relation regclass, older_than \"any\" DEFAULT NULL::unknown, newer_than \"any\" DEFAULT NULL::unknown, \
             created_before \"any\" DEFAULT NULL::unknown, created_after \"any\" DEFAULT NULL::unknown"
        );
        assert_eq!(arguments("first"), "anyelement, \"any\"");
        let created = listed().into_iter().find(|function| function.name == "create_hypertable").unwrap();
        assert_eq!(created.result, "TABLE(hypertable_id integer, schema_name name, table_name name, created boolean)");
    }

    #[test]
    fn every_type_in_a_list_has_an_oid() {
        for function in listed() {
            assert!(function.argument_oids().iter().all(|oid| *oid != 0), "{}", function.name);
        }
    }
}
