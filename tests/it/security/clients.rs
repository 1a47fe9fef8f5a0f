//! Real clients over TLS.

use super::{PASSWORD, Secured};
use crate::clients::program;
use crate::cluster::{python, stdout_of};

const TABLE: &str = "CREATE TABLE t (time timestamptz NOT NULL, device integer, v double precision);
    SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => interval '1 year');
    INSERT INTO t SELECT timestamptz '2024-01-01 00:00+00' + n * interval '1 minute', n % 100, n FROM generate_series(1, 200000) n;";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with psycopg, asyncpg and clients of Arrow Flight SQL"]
async fn clients_encrypt_and_take_no_other_server() {
    let mut secured = Secured::new();
    let sql = secured.start_all(&[]);
    secured.sql(sql, TABLE);
    let mut command = python();
    command.arg(program("encrypted.py")).arg(format!("localhost:{}", sql.port())).arg(secured.path("certs/ca.crt"));
    stdout_of(command.env("PGPASSWORD", PASSWORD));
}
