//! What values the settings take, and how they are shown.

use super::*;

#[test]
fn values_are_checked_and_shown_as_postgres_shows_them() {
    let mut variables = Variables::default();
    variables.set("statement_timeout", "90s").unwrap();
    assert_eq!(variables.show("statement_timeout").unwrap(), "90s");
    variables.set("STATEMENT_TIMEOUT", "120000").unwrap();
    assert_eq!(variables.show("statement_timeout").unwrap(), "2min");
    assert_eq!(variables.raw("statement_timeout"), "120000");
    assert_eq!(variables.show("work_mem").unwrap(), "4MB");
    assert_eq!(variables.set("jit", "maybe").unwrap_err().code.as_str(), "22023");
    assert_eq!(variables.set("nonsense", "1").unwrap_err().code.as_str(), "42704");
    assert_eq!(variables.set("max_prepared_transactions", "1").unwrap_err().code.as_str(), "55P02");
    assert_eq!(variables.show("max_prepared_transactions").unwrap(), "150");
}

/// As PostgreSQL 15 takes, shows and refuses them.
#[test]
fn levels_of_synchronous_commit_are_postgres() {
    let mut variables = Variables::default();
    assert_eq!(variables.show("synchronous_commit").unwrap(), "on");
    for (given, shown) in [
        ("off", "off"),
        ("LOCAL", "local"),
        ("remote_write", "remote_write"),
        ("remote_apply", "remote_apply"),
        ("true", "on"),
        ("no", "off"),
        ("1", "on"),
        ("0", "off"),
    ] {
        variables.set("synchronous_commit", given).unwrap();
        assert_eq!(variables.show("synchronous_commit").unwrap(), shown);
    }
    let error = variables.set("synchronous_commit", "maybe").unwrap_err();
    assert_eq!(error.code.as_str(), "22023");
    assert_eq!(error.message, "invalid value for parameter \"synchronous_commit\": \"maybe\"");
    let hint = "Available values: local, remote_write, remote_apply, on, off.";
    assert_eq!(error.hint.as_deref(), Some(hint));
}

#[test]
fn what_came_at_the_start_survives_a_reset() {
    let mut variables = Variables::default();
    variables.set_start("statement_timeout", "5s").unwrap();
    variables.set("statement_timeout", "1s").unwrap();
    variables.reset_all();
    assert_eq!((variables.raw("statement_timeout"), variables.source("statement_timeout")), ("5000", "client"));
}

#[test]
fn settings_of_the_planner_are_taken_and_change_nothing() {
    let mut variables = Variables::default();
    for (name, value, shown) in [
        ("enable_sort", "off", "off"),
        ("enable_bitmapscan", "tru", "on"),
        ("jit_above_cost", "-1", "-1"),
        ("parallel_setup_cost", "1e3", "1000"),
        ("constraint_exclusion", "yes", "on"),
        ("effective_cache_size", "1GB", "1GB"),
    ] {
        variables.set(name, value).unwrap();
        assert_eq!(variables.show(name).unwrap(), shown, "{name}");
    }
    assert!(variables.set("enable_sort", "o").is_err());
}

#[test]
fn a_search_path_has_names_in_quotes() {
    let mut variables = Variables::default();
    for (path, schemas) in [
        ("\"$user\", public", &["me", "public"][..]),
        ("A, \"B c\",\"d,\"\"e\"", &["a", "B c", "d,\"e"]),
        ("\"\"", &[]),
        ("", &[]),
    ] {
        variables.set("search_path", path).unwrap();
        assert_eq!(variables.search_path("me"), schemas);
    }
}

/// Left to right in one session of PostgreSQL 15.
#[test]
fn a_part_of_the_date_style_changes_that_part() {
    let mut variables = Variables::default();
    for (given, shown) in
        [("DMY", "ISO, DMY"), ("SQL", "SQL, DMY"), ("postgres, mdy", "Postgres, MDY"), ("German", "German, DMY")]
    {
        variables.set("datestyle", given).unwrap();
        assert_eq!(variables.show("DateStyle").unwrap(), shown);
    }
    let before = variables.clone();
    assert_eq!(variables.set("DateStyle", "foo").unwrap_err().code.as_str(), "22023");
    variables.set("intervalstyle", "ISO_8601").unwrap();
    assert_eq!(variables.reported_changes(&before), [("IntervalStyle".to_owned(), "iso_8601".to_owned())]);
    assert_eq!(variables.styles().to_string(), "German, DMY; iso_8601");
}

#[test]
fn names_with_a_dot_are_free() {
    let mut variables = Variables::default();
    assert!(variables.show("myapp.user").is_err());
    variables.set("myapp.user", "7").unwrap();
    assert_eq!(variables.show("MyApp.User").unwrap(), "7");
}

#[test]
fn changes_of_reported_settings_are_told() {
    let before = Variables::default();
    let mut after = before.clone();
    after.set("timezone", "Asia/Tokyo").unwrap();
    after.set("jit", "on").unwrap();
    assert_eq!(after.reported_changes(&before), [("TimeZone".to_owned(), "Asia/Tokyo".to_owned())]);
}

#[test]
fn fifteen_settings_are_reported() {
    assert_eq!(Variables::default().reported().len(), 15);
}

#[test]
fn a_configuration_of_postgres_18_is_accepted() {
    let mut variables = Variables::default();
    for (name, value, shown) in [
        ("autovacuum_worker_slots", "16", "16"),
        ("io_method", "io_uring", "io_uring"),
        ("log_connections", "receipt, authorization", "on"),
        ("log_connections", "", "off"),
    ] {
        variables.set_configured(name, value).unwrap();
        assert_eq!(variables.show(name).unwrap(), shown, "{name}");
    }
    assert_eq!(check_setting("ssl_tls13_ciphers", "TLS_AES_256_GCM_SHA384").unwrap_err().code.as_str(), "0A000");
}
