//! The lists of functions: all of them in the manual, and the management functions as `\df` shows them.

use super::page::root;
use super::parts::{Part, Parts, check};
use management::listed;
use std::collections::BTreeSet;

const SIGNATURES_FOLDER: &str = "engine/sql/tree/src/signatures/data";
/// The files whose functions have their arguments described on other pages.
const NAMES_ONLY: [&str; 3] = ["admin", "hyperfunctions", "prometheus"];
const NAMES_PER_LINE: usize = 4;
/// Functions that only Seriatim itself calls, or that are declared only to be refused.
const HIDDEN: &str = "allow_new_chunks array_put array_put_slice attach_chunk block_new_chunks cast_or_null \
    create_distributed_restore_point currval_or_null detach_chunk domain_check domain_subject domain_value \
    former_initcap former_lower former_upper from_collation_key from_unix_microseconds jsonb_put lastval_or_null multirange_of \
    null_fields_count object_name object_oid point_element promql_request raise_error_of_function range_of \
    rollup_of_history timescaledb_post_restore timescaledb_pre_restore three_way_compare to_collation_key \
    is_json json_object_without_nulls usec_to_interval with_collation";

/// Each file of signatures is one section of the page. The files are read as text, because the table does not keep their subjects.
#[test]
fn the_manual_lists_all_functions() {
    let mut parts = Parts::new();
    let mut known = HIDDEN.split_whitespace().map(str::to_owned).collect::<BTreeSet<String>>();
    for entry in std::fs::read_dir(root().join(SIGNATURES_FOLDER)).unwrap() {
        let path = entry.unwrap().path();
        let subject = path.file_stem().unwrap().to_str().unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        let (names, signatures): (BTreeSet<String>, BTreeSet<String>) = text.lines().filter_map(declared).unzip();
        let names = Vec::from_iter(names);
        let lines: Vec<String> = match NAMES_ONLY.contains(&subject) {
            true => names.chunks(NAMES_PER_LINE).map(|line| line.join(", ")).collect(),
            false => signatures.into_iter().collect(),
        };
        if !lines.is_empty() {
            parts.insert(subject.to_owned(), Part::Code(lines));
        }
        known.extend(names);
    }
    for function in tree::signatures::all().filter(|function| function.kind != tree::signatures::Kind::Operator) {
        assert!(known.contains(function.name), "the line of {function} was not understood");
    }
    check("docs/reference/all-functions.md", parts);
}

/// The name and the signature of the function on this line, if the manual shows it.
fn declared(line: &str) -> Option<(String, String)> {
    if ["#", "operator ", "cast "].into_iter().any(|start| line.starts_with(start)) {
        return None;
    }
    let (call, rest) = line.split_once(" -> ")?;
    let (head, parameters) = call.split_once('(')?;
    let (kind, name) = head.split_once(' ').unwrap_or(("", head));
    let result = if rest.starts_with('(') { rest.split_inclusive(')').next()? } else { rest.split(' ').next()? };
    let set = if kind == "rows" { "setof " } else { "" };
    let is_shown = HIDDEN.split_whitespace().all(|hidden| hidden != name);
    is_shown.then(|| (name.to_owned(), format!("{name}({parameters} → {set}{result}")))
}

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
