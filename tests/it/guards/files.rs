//! A file that says who comes in either counts or stops the server from starting.

use crate::security::{Secured, run};

/// Writes a file into the data directory of server `c`.
pub fn write(secured: &Secured, name: &str, text: &str) {
    std::fs::create_dir_all(secured.path("c")).unwrap();
    std::fs::write(secured.path(&format!("c/{name}")), text).unwrap();
}

#[test]
fn access_rules_that_are_missing_open_nothing() {
    let mut secured = Secured::new();
    let own = secured.path("certs/c.pem");
    write(&secured, "pg_hba.conf", "host all postgres 127.0.0.0/8 scram-sha-256\n");
    for (setting, name) in [("hba_file", "pg_hba.cnof"), ("include_dir", "conf.d")] {
        write(&secured, "postgresql.conf", &format!("{setting} = '{name}'\n"));
        let error = secured.start("coordinator", "c", &["--tls", &own]).unwrap_err();
        assert!(error.contains(name), "{error}");
    }

    write(&secured, "postgresql.conf", "");
    let sql = secured.start("coordinator", "c", &["--tls", &own]).unwrap();
    secured.sql(sql, &format!("CREATE ROLE other LOGIN PASSWORD '{}'", crate::security::PASSWORD));
    std::fs::remove_file(secured.path("c/pg_hba.conf")).unwrap();
    secured.sql(sql, "SELECT pg_reload_conf()");
    let other = run(&["sql", "--sql-addr", &sql.to_string(), "-U", "other", "-d", "postgres", "-c", "SELECT 1"]);
    assert!(String::from_utf8_lossy(&other.stderr).contains("no pg_hba.conf entry"), "{other:?}");
}

#[test]
fn a_stock_configuration_starts_the_server() {
    let mut secured = Secured::new();
    write(&secured, "pg_hba.conf", "host all all 127.0.0.0/8 scram-sha-256\n");
    write(&secured, "postgresql.conf", include_str!("stock.conf"));
    secured.start("coordinator", "c", &[]).unwrap();
}
