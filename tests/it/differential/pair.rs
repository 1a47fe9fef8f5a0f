//! A session of PostgreSQL beside one of Seriatim, for tests that cross the lines of text files.

use crate::cluster::{Cluster, RawClient, postgres, scratch_database};
use tokio_postgres::config::Host;

/// PostgreSQL's session, in a new database, and then that of the cluster.
pub async fn sessions(cluster: &Cluster) -> [RawClient; 2] {
    let config = scratch_database(&postgres()).await;
    let [Host::Tcp(host)] = config.get_hosts() else { panic!("SERIATIM_REFERENCE names one host, by TCP") };
    let addr = format!("{host}:{}", config.get_ports()[0]).parse().unwrap();
    let mut reference = RawClient::login(addr, config.get_user().unwrap_or("postgres"), config.get_dbname().unwrap()).0;
    answer(&mut reference, "SET jit = off").unwrap();
    [reference, RawClient::login(cluster.sql_addr(), "postgres", "postgres").0]
}

/// Those that are neither empty nor comments.
pub fn lines(file: &str) -> impl Iterator<Item = &str> {
    file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The rows, or the code and the message of an error.
pub fn answer(session: &mut RawClient, sql: &str) -> Result<Vec<String>, String> {
    let messages = session.ask(sql);
    if let Some(error) = messages.iter().find(|message| message.tag == 'E') {
        return Err(['C', 'M'].map(|code| error.field(code).unwrap_or_default()).join(" "));
    }
    let text = |value: Option<Vec<u8>>| value.map_or("NULL".to_owned(), |bytes| String::from_utf8(bytes).unwrap());
    let rows = messages.iter().filter(|message| message.tag == 'D');
    Ok(rows.map(|row| row.values().into_iter().map(text).collect::<Vec<_>>().join("|")).collect())
}
