//! A parameter is read by the definition that its type has at the Bind, on whichever server that was committed.

use crate::cluster::{Cluster, RawClient, Shape, connect};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_prepared_statement_knows_the_labels_that_another_server_has_just_committed() {
    let cluster = Cluster::start(Shape::Group).await;
    let leader = cluster.leader().await;
    let session = connect(&cluster.config_of(leader)).await.unwrap();
    session.run("CREATE TYPE state AS ENUM ('s'); CREATE TABLE events (state state)").await;
    let port = cluster.config_of((leader + 1) % 3).get_ports()[0];
    let (mut client, _) = RawClient::login((cluster.sql_addr().ip(), port).into(), "postgres", "postgres");
    client.parse("insert", "INSERT INTO events VALUES ($1)", &[]);
    client.sync();
    client.read_until('Z');
    let insert = |client: &mut RawClient, label: &str| {
        client.bind("", "insert", &[Some(label)], false);
        client.execute("", 0);
        client.sync();
        client.read_until('Z').iter().find(|message| message.tag == 'E').and_then(|error| error.field('C'))
    };
    for number in 0..4 {
        session.run(&format!("ALTER TYPE state ADD VALUE 's{number}'")).await;
        assert_eq!(insert(&mut client, &format!("s{number}")), None);
    }
    session.run("ALTER TYPE state RENAME VALUE 's' TO 't'").await;
    assert_eq!(insert(&mut client, "s").as_deref(), Some("22P02"));

    client.ask("BEGIN; SELECT 1");
    session.run("ALTER TYPE state ADD VALUE 'late'").await;
    assert_eq!(insert(&mut client, "late"), None);
    client.ask("COMMIT");
    assert_eq!(session.lines("SELECT state FROM events ORDER BY 1").await, ["s0", "s1", "s2", "s3", "late"]);
}
