//! The binary's own clients encrypt as `PGSSLMODE` says. Expected values: libpq.

use super::files::write;
use crate::cluster::binary;
use crate::security::{PASSWORD, Secured, ran};
use std::net::SocketAddr;

/// Whether the connection is encrypted; `None` when there is none. `127.0.0.1` is in no certificate here.
fn encrypted(secured: &Secured, server: SocketAddr, mode: Option<&str>, ca: Option<&str>) -> Option<bool> {
    let mut command = binary();
    command.env("PGPASSWORD", PASSWORD).env("HOME", secured.path("home"));
    command.env_remove("PGSSLMODE").envs(mode.map(|mode| ("PGSSLMODE", mode)));
    command.env_remove("PGSSLROOTCERT").envs(ca.map(|ca| ("PGSSLROOTCERT", secured.path(ca))));
    let query = "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let output = command.args(["sql", "--sql-addr", &server.to_string(), "-c", query]).output().unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).contains("TLSv1"))
}

#[test]
fn clients_encrypt_as_libpq_does() {
    let mut secured = Secured::new();
    let (named, own) = (secured.path("named"), secured.path("named/elsewhere.pem"));
    ran(&["cert", "create", "--dir", &named, "--coordinator", "elsewhere"]);
    let with_tls = secured.start("coordinator", "with", &["--tls", &own]).unwrap();
    let without_tls = secured.start("coordinator", "without", &[]).unwrap();
    write(&secured, "pg_hba.conf", "hostnossl all all all scram-sha-256\n");
    let only_clear = secured.start("coordinator", "c", &["--tls", &own]).unwrap();
    let (right, wrong) = (Some("named/ca.crt"), Some("certs/ca.crt"));
    for (server, mode, ca, expected) in [
        (with_tls, None, None, Some(true)),
        (with_tls, Some("disable"), None, Some(false)),
        (with_tls, Some("allow"), None, Some(false)),
        (with_tls, Some("require"), None, Some(true)),
        (with_tls, Some("require"), wrong, None),
        (with_tls, Some("verify-ca"), None, None),
        (with_tls, Some("verify-ca"), right, Some(true)),
        (with_tls, Some("verify-full"), right, None),
        (with_tls, Some("requrie"), None, None),
        (without_tls, None, None, Some(false)),
        (without_tls, Some("require"), None, None),
        (only_clear, None, None, Some(false)),
    ] {
        assert_eq!(encrypted(&secured, server, mode, ca), expected, "{server} {mode:?} {ca:?}");
    }
    for (server, name, value, gets_in) in [
        (with_tls, "PGCHANNELBINDING", "require", true),
        (with_tls, "PGCHANNELBINDING", "requrie", false),
        (without_tls, "PGCHANNELBINDING", "require", false),
        (with_tls, "PGREQUIRESSL", "1", true),
        (without_tls, "PGREQUIRESSL", "1", false),
    ] {
        let mut command = binary();
        command.env("PGPASSWORD", PASSWORD).env("HOME", secured.path("home")).env(name, value);
        command.env_remove("PGSSLMODE").env_remove("PGSSLROOTCERT");
        let output = command.args(["sql", "--sql-addr", &server.to_string(), "-c", "SELECT 1"]).output().unwrap();
        assert_eq!(output.status.success(), gets_in, "{server} {name}={value}");
    }
    let source = format!("postgres://postgres@{with_tls}/postgres?sslmode=verify-full");
    let mut command = binary();
    command.env("PGPASSWORD", PASSWORD).args(["import", &source, "--sql-addr", &without_tls.to_string()]);
    let said = command.output().unwrap().stderr;
    assert!(String::from_utf8_lossy(&said).contains("--source-ca-file"));
}
