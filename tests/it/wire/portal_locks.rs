//! A portal with a row limit locks only the rows that it has sent.

use super::raw_login;
use crate::cluster::{RawClient, Server};

const JOBS: &str = "CREATE TABLE jobs (id int PRIMARY KEY, n int); INSERT INTO jobs SELECT generate_series(1, 6), 0";
const FREE: &str = "SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED";

/// The rows of one Execute, and then `suspended`, the command's tag or the code of the error.
fn executed(client: &mut RawClient, rows_max: i32) -> String {
    client.execute("p", rows_max);
    client.sync();
    let words = client.read_until('Z').into_iter().filter_map(|message| match message.tag {
        'D' => message.values().swap_remove(0).map(|value| String::from_utf8(value).unwrap()),
        's' => Some("suspended".to_owned()),
        'C' => Some(message.text()),
        'E' => message.field('C'),
        _ => None,
    });
    words.collect::<Vec<_>>().join(" ")
}

fn opened(server: &Server, query: &str) -> RawClient {
    let (mut client, _) = raw_login(server);
    client.ask("BEGIN");
    client.parse("", query, &[]);
    client.bind("p", "", &[], false);
    client
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_portal_locks_its_rows_as_they_are_sent() {
    let server = Server::start().await;
    let other = server.connect().await;
    other.run(JOBS).await;
    let queries = [
        "SELECT id FROM jobs ORDER BY id FOR UPDATE",
        "SELECT id FROM jobs WHERE n = 0 ORDER BY id LIMIT 9 FOR SHARE NOWAIT",
        FREE,
        "SELECT id + (random() * 0)::int FROM (SELECT * FROM jobs) AS s ORDER BY id LIMIT (SELECT 9) FOR UPDATE",
        "SELECT id + 0 FROM jobs WHERE n = 0 ORDER BY id LIMIT 9 FOR UPDATE SKIP LOCKED",
    ];
    // The later rounds meet the statement cache.
    for query in queries.repeat(3) {
        let mut client = opened(&server, query);
        assert_eq!(executed(&mut client, 2), "1 2 suspended", "{query}");
        assert_eq!(other.lines(FREE).await, ["3", "4", "5", "6"], "{query}");
        assert_eq!(executed(&mut client, 3), "3 4 5 suspended", "{query}");
        assert_eq!(other.lines(FREE).await, ["6"], "{query}");
        assert_eq!(executed(&mut client, 0), "6 SELECT 1", "{query}");
        assert!(other.lines(FREE).await.is_empty(), "{query}");
        client.ask("ROLLBACK");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn two_portals_share_a_queue_and_end_with_their_transactions() {
    let server = Server::start().await;
    let other = server.connect().await;
    other.run(JOBS).await;
    let (mut a, mut b) = (opened(&server, FREE), opened(&server, FREE));
    assert_eq!(executed(&mut a, 1), "1 suspended");
    assert_eq!(executed(&mut b, 2), "2 3 suspended");
    a.ask("DELETE FROM jobs WHERE id IN (1, 5)");
    other.run("DELETE FROM jobs WHERE id = 4").await;
    assert_eq!(executed(&mut a, 2), "6 SELECT 1");
    a.ask("ROLLBACK");
    b.ask("COMMIT; BEGIN");
    assert_eq!(executed(&mut b, 1), "34000");
}
