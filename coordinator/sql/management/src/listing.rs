//! The functions as `\df` and `pg_proc` list them: those that manage hypertables, and those that the engine computes.

use pgcatalog::{ListedArgument, ListedFunction};
use std::sync::LazyLock;
use tree::Builtin;
use tree::signatures::{Kind, Parameter, is_administrative};
use types::PgType;

/// A name, a type and a default.
type Declared = (&'static str, &'static str, &'static str);

const INTEGERS: [&str; 3] = ["bigint", "integer", "smallint"];
const STAMP: &str = "timestamp without time zone";
const INSTANT: &str = "timestamp with time zone";
const FLOAT: &str = "double precision";

/// All functions that manage hypertables, jobs and nodes, in the order of their names.
pub fn functions() -> &'static [ListedFunction] {
    static FUNCTIONS: LazyLock<Vec<ListedFunction>> = LazyLock::new(|| managing(|_| true));
    &FUNCTIONS
}

pub fn listed() -> Vec<ListedFunction> {
    static LISTED: LazyLock<Vec<ListedFunction>> =
        LazyLock::new(|| [managing(|function| !function.is_unlisted), computed()].concat());
    LISTED.clone()
}

fn managing(is_wanted: fn(&Builtin) -> bool) -> Vec<ListedFunction> {
    let served = tree::signatures::all().filter(|own| is_administrative(own.name) && own.implementation != "refused");
    let mut all = served.filter(is_wanted).map(of_signature).collect::<Vec<_>>();
    all.sort_by_key(|function| function.name);
    all
}

/// What the engine computes, as TimescaleDB declares it. The order decides their oids.
fn computed() -> Vec<ListedFunction> {
    let mut all = Vec::new();
    let mut add = |name, kind, result: &str, arguments: &[Declared]| {
        let arguments = arguments.iter().map(|(name, ty, default)| ListedArgument { name, ty, default }).collect();
        all.push(ListedFunction { name, kind, arguments, result: result.to_owned(), set: false });
    };
    let optional = |name, ty| -> Declared { (name, ty, format!("NULL::{ty}").leak()) };
    let step = |ty| if INTEGERS.contains(&ty) { ty } else { "interval" };
    let bucket = |ty, more: &[Declared]| [&[("bucket_width", step(ty), ""), ("ts", ty, "")], more].concat();
    let zone = ("timezone", "text", "");
    for name in ["first", "last"] {
        add(name, 'a', "anyelement", &[("", "anyelement", ""), ("", "\"any\"", "")]);
    }
    add("histogram", 'a', "integer[]", &[FLOAT, FLOAT, FLOAT, "integer"].map(|ty| ("", ty, "")));
    let times = INTEGERS.into_iter().chain(["date", STAMP, INSTANT]);
    for ty in times.clone() {
        let (offset, origin) = (("offset", step(ty), ""), ("origin", ty, ""));
        let forms: &[&[Declared]] = match ty {
            "date" => &[&[], &[origin], &[offset]],
            STAMP => &[&[], &[offset], &[origin]],
            INSTANT => &[&[], &[offset], &[zone, optional("origin", ty), optional("offset", "interval")], &[origin]],
            _ => &[&[], &[offset]],
        };
        forms.iter().for_each(|more| add("time_bucket", 'f', ty, &bucket(ty, more)));
    }
    for (ty, zone) in times.map(|ty| (ty, None)).chain([(INSTANT, Some(zone))]) {
        let more = [zone.as_slice(), &[optional("start", ty), optional("finish", ty)]].concat();
        add("time_bucket_gapfill", 'f', ty, &bucket(ty, &more));
    }
    let (previous, skips) = (("prev", "anyelement", "NULL::unknown"), ("treat_null_as_missing", "boolean", "false"));
    add("locf", 'f', "anyelement", &[("value", "anyelement", ""), previous, skips]);
    for ty in ["bigint", FLOAT, "integer", "real", "smallint"] {
        add("interpolate", 'f', ty, &[("value", ty, ""), optional("prev", "record"), optional("next", "record")]);
    }
    all
}

fn of_signature(function: Builtin) -> ListedFunction {
    // What only create_hypertable takes.
    let is_shown = |argument: &ListedArgument| argument.name != "distributed" || function.name == "create_hypertable";
    let columns = function.result_columns();
    let result = match columns[..] {
        _ if function.is_procedure => String::new(),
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
