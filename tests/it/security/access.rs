//! Who comes in: passwords, `pg_hba.conf` and the other files of a data directory.

use super::{PASSWORD, Secured, ran, run};
use crate::cluster::{result_of, until_true};

fn login(secured: &Secured, port: u16, flags: &[&str]) -> Result<String, String> {
    let (address, ca) = (format!("localhost:{port}"), secured.path("certs/ca.crt"));
    let secure = ["--ca-file", ca.as_str()];
    let encrypted = if flags.contains(&"plain") { &["--sslmode", "disable"][..] } else { &secure };
    let flags = flags.iter().copied().filter(|flag| *flag != "plain").collect::<Vec<_>>();
    let query = "SELECT current_user, ssl, version FROM pg_stat_ssl";
    result_of(run(&[&["sql", "--sql-addr", &address, "-c", query], encrypted, &flags].concat()))
}

/// The tutorial's files, as they are written there.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_files_of_a_data_directory_say_who_comes_in() {
    let mut secured = Secured::new();
    let (own, dir) = (secured.path("certs/c.pem"), secured.path("c"));
    std::fs::create_dir_all(&dir).unwrap();
    let write = |name: &str, text: &str| std::fs::write(format!("{dir}/{name}"), text).unwrap();
    write(
        "postgresql.conf",
        "max_prepared_transactions = 150\nenable_partitionwise_aggregate = on\npassword_encryption = 'scram-sha-256'\n\
         shared_buffers = 6GB\nwork_mem = 7MB # tuned\ntimescaledb.last_tuned = '2020-10-01'\nlog_connections = on\n",
    );
    write("pg_hba.conf", "hostssl all postgres localhost scram-sha-256\n");
    let sql = secured.start("coordinator", "c", &["--tls", &own]).unwrap();
    assert!(login(&secured, sql.port(), &[]).unwrap().contains("TLSv1.3"));
    let refused = login(&secured, sql.port(), &["plain"]).unwrap_err();
    let wanted = "no pg_hba.conf entry for host \"127.0.0.1\", user \"postgres\", database \"postgres\", no encryption";
    assert!(refused.contains(wanted), "{refused}");
    let shown = secured.sql(sql, "SHOW shared_buffers; SHOW work_mem; SHOW ssl; SHOW timescaledb.last_tuned");
    for value in ["6GB", "7MB", "on", "2020-10-01"] {
        assert!(shown.contains(value), "{value}: {shown}");
    }

    // A broken file changes nothing, and says where it is broken.
    write("pg_hba.conf", "hostssl all postgres localhost scram-sha-256\nhost all all nonsense/8 trust\n");
    assert!(secured.sql(sql, "SELECT pg_reload_conf()").contains('t'));
    let rules = secured.sql(sql, "SELECT line_number, auth_method, error FROM pg_hba_file_rules");
    assert!(rules.contains("specifying both host name and CIDR mask is invalid: \"nonsense/8\""), "{rules}");
    assert!(login(&secured, sql.port(), &["plain"]).is_err());
    write("pg_hba.conf", "host all postgres 127.0.0.0/8 trust\n");
    secured.sql(sql, "SELECT pg_reload_conf()");
    assert!(login(&secured, sql.port(), &["plain"]).is_ok());
    write("pg_hba.conf", "host all postgres 127.0.0.0/8 reject\n");
    secured.processes[0].hang_up();
    secured.wait_for("c", "were read again").await;
    secured.wait_for_count("c", "were read again", 2).await;
    assert!(login(&secured, sql.port(), &["plain"]).unwrap_err().contains("pg_hba.conf rejects connection"));

    // Nor does a process start with one.
    secured.processes.pop().unwrap().terminate();
    write("postgresql.conf", "work_mem = 7MB\nwork_men = 8MB\n");
    let error = secured.start("coordinator", "c", &["--tls", &own]).unwrap_err();
    assert!(error.contains("unrecognized configuration parameter \"work_men\"") && error.contains("line 2"), "{error}");
}

/// The tutorial's way to a first password, and to the machines that a data node listens to.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_node_listens_to_the_coordinators_of_its_file() {
    let mut secured = Secured::new();
    let dir = secured.path("n1");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(format!("{dir}/pg_hba.conf"), "host all postgres 10.0.0.1/32 scram-sha-256\n").unwrap();
    let tls = |name: &str| secured.path(&format!("certs/{name}.pem"));
    let (own, node) = (tls("c"), tls("n1"));
    let node = secured.start("node", "n1", &["--tls", &node]).unwrap();
    let sql = secured.start("coordinator", "c", &["--tls", &own]).unwrap();
    let (address, ca) = (format!("localhost:{}", sql.port()), secured.path("certs/ca.crt"));
    let add = format!("SELECT add_data_node('n1', host => '127.0.0.1', port => {})", node.port());
    let output = run(&["sql", "--sql-addr", &address, "--ca-file", &ca, "-c", &add]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("pg_hba.conf"), "{output:?}");
    std::fs::write(format!("{dir}/pg_hba.conf"), "host all postgres localhost scram-sha-256\n").unwrap();
    secured.processes[0].hang_up();
    secured.wait_for("n1", "as the files have them now").await;
    until_true("the new node", async || {
        run(&["sql", "--sql-addr", &address, "--ca-file", &ca, "-c", &add]).status.success()
    })
    .await;
}

#[test]
fn a_client_knows_whom_it_talks_to() {
    let mut secured = Secured::new();
    let own = secured.path("certs/c.pem");
    let sql = secured.start("embedded", "c", &["--tls", &own]).unwrap();
    let strangers = secured.path("strangers");
    ran(&["cert", "create", "--dir", &strangers, "--coordinator", "c"]);
    let address = format!("localhost:{}", sql.port());
    let other = run(&["sql", "--sql-addr", &address, "--ca-file", &secured.path("strangers/ca.crt"), "-c", "SELECT 1"]);
    assert!(!other.status.success() && !String::from_utf8_lossy(&other.stderr).contains(PASSWORD));
    assert!(secured.sql(sql, "SELECT 1 + 1").contains('2'));
}
