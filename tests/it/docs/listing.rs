//! The management functions as `\df` lists them.

use management::listed;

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
