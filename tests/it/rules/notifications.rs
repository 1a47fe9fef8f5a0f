//! What Alertmanagers are sent, and what an operator learns if that fails.

use super::receivers::{Alertmanager, Receiver};
use super::{group, load};
use crate::cluster::{Cluster, Machines, Member, Shape, binary, scratch_dir, until_true};
use crate::replicas::{until, until_whole};
use axum::http::StatusCode;
use serde_json::{Value, json};

/// Each row of the table is an alert.
const HOT: &str = "{ alert: Hot, expr: 'SELECT room FROM hot', labels: { sensor-id: a, sensor_id: b },
    annotations: { summary: 'In {{ $labels.room }}' } }";
/// Neither a template nor JSON may read it as anything but text.
const ROOM: &str = "{{ $value }} \"},\\ <b>\n°";

/// From the alert's start to its end.
fn seconds_valid(alert: &Value) -> u64 {
    let time = |name: &str| humantime::parse_rfc3339(alert[name].as_str().unwrap()).unwrap();
    time("endsAt").duration_since(time("startsAt")).unwrap().as_secs()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn each_address_has_its_own_retries_and_repeats_and_the_status_names_what_fails() {
    let (dir, silent, mut receiver) = (scratch_dir(), Receiver::start().await, Receiver::start().await);
    let (clock, urls) =
        (dir.path().join("clock"), format!("http://{},http://ann:hid%2Fden@{}/am/", silent.addr, receiver.addr));
    let flags = [
        ["--alertmanager-url", &urls],
        ["--alert-label", "site=oslo"],
        ["--alert-label", "room=any"],
        ["--external-url", "https://db.example/"],
        ["--test-clock-file", clock.to_str().unwrap()],
    ];
    let mut cluster = Cluster::start_with(Shape::Embedded, flags.as_flattened()).await;
    let session = cluster.connect().await;
    let rules = [
        "{ alert: Hot, expr: 'SELECT 7 AS room', annotations: { at: '{{ $externalLabels.site }} {{ $externalURL }}' } }",
        "{ alert: Pending, expr: 'SELECT 1 AS value', for: 1d }",
        "{ alert: Broken, expr: 'SELECT n FROM missing' }",
    ];
    session.run(&load("a.yml", &group("type: sql, interval: 10m, query_offset: 1h", &rules))).await;
    std::fs::write(&clock, "600").unwrap();

    let first = receiver.request().await;
    assert_eq!(first.uri, "/am/api/v2/alerts");
    assert_eq!(first.headers["authorization"], "Basic YW5uOmhpZC9kZW4=");
    assert_eq!(first.body.as_array().unwrap().len(), 1);
    let alert = first.body[0].clone();
    assert_eq!(alert["labels"], json!({"alertname": "Hot", "room": "7", "site": "oslo"}));
    assert_eq!(alert["annotations"], json!({"at": "oslo https://db.example"}));
    assert_eq!(alert["generatorURL"], "https://db.example/#alerts?db=postgres");
    assert!((2400..3600).contains(&seconds_valid(&alert)), "{alert}");
    first.answer(StatusCode::SERVICE_UNAVAILABLE);

    // A refusal is not retried before the next repeat.
    let retry = receiver.request().await;
    assert!(seconds_valid(&retry.body[0]) < seconds_valid(&alert) + 60);
    retry.answer(StatusCode::BAD_REQUEST);
    let is_refused = "SELECT seriatim_status()::text LIKE '%status 400%'";
    until(&session, is_refused, &["t"]).await;
    let status = binary().args(["status", "--sql-addr", &cluster.sql_addr().to_string()]).output().unwrap();
    let (status, log) = (String::from_utf8(status.stdout).unwrap(), cluster.log(Member::Coordinator(0)));
    assert!(status.contains("rule Broken of a.yml fails"), "{status}");
    let problems = "SELECT problem ->> 'message' FROM json_array_elements(seriatim_status() -> 'problems') AS problem";
    let problems = session.lines(problems).await.join("\n");
    let listed = binary().args(["rules", "list", "--sql-addr", &cluster.sql_addr().to_string()]).output().unwrap();
    for text in [status, log, problems, String::from_utf8(listed.stderr).unwrap()] {
        assert!(text.contains(&format!("http://{}", receiver.addr)) && !text.contains("ann:"), "{text}");
    }

    std::fs::write(&clock, "660").unwrap();
    let repeated = receiver.request().await.body[0].clone();
    assert_eq!(repeated["startsAt"], alert["startsAt"]);
    assert!(seconds_valid(&repeated) >= seconds_valid(&alert) + 60);
    until(&session, is_refused, &["f"]).await;

    session.run(&load("a.yml", &group("type: sql, interval: 10m", &rules[..1]))).await;
    until(&session, "SELECT seriatim_status() #>> '{rules,failing_count}'", &["0"]).await;
}

#[test]
fn a_bad_address_is_refused_without_its_password() {
    let dir = scratch_dir();
    for url in ["ann:hidden@127.0.0.1", "http://ann:1/hidden@127.0.0.1", "http://ann:hidden,x@127.0.0.1"] {
        for (flag, expected) in [("--trust", "address 1 of --alertmanager-url"), ("--help", "--alertmanager-url")] {
            let mut command = binary();
            command.args(["embedded", flag, "--sql-addr", "127.0.0.1:0", "--data-dir"]).arg(dir.path());
            let said = format!("{:?}", command.env("SERIATIM_ALERTMANAGER_URL", url).output().unwrap());
            assert!(said.contains(expected) && !said.contains("hidden"), "{said}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Alertmanager"]
async fn the_webhook_is_called_once_for_firing_and_once_for_resolved_across_a_failover() {
    let mut alertmanager = Alertmanager::start().await;
    let flags = ["--alertmanager-url", &alertmanager.url, "--external-url", "https://db.example"];
    let (mut machines, [leader, followers @ ..]) = Machines::three(&flags).await;
    let session = machines.until(leader, "SELECT true").await;
    session.run(&format!("CREATE TABLE hot (room text PRIMARY KEY); INSERT INTO hot VALUES ('{ROOM}')")).await;
    session.run(&load("a.yml", &group("type: sql, interval: 1s", &[HOT]))).await;
    let fired = alertmanager.called("Hot", "firing").await;
    // Debian's Alertmanager refuses the name `sensor-id`.
    assert_eq!(fired["labels"], json!({"alertname": "Hot", "room": ROOM, "_sensor_id": "a", "sensor_id": "b"}));
    assert_eq!(fired["annotations"]["summary"], format!("In {ROOM}"));
    for path in ["rules", "alerts"] {
        let answer = machines.http_get(followers[0], &format!("/api/v1/{path}?p={}", Machines::PASSWORD));
        assert!(answer.contains(r#""state":"firing""#), "{answer}");
    }

    until_whole(&session).await;
    machines.take(leader).kill();
    // The next leader sends the alert again, and the Alertmanager knows it.
    let is_silent =
        |machine| machines.http_get(machine, "/metrics").contains("\nprometheus_notifications_sent_total 0\n");
    until_true("a notification", async || !followers.into_iter().all(is_silent)).await;
    machines.until(followers[0], "DELETE FROM hot; SELECT true").await;
    assert_eq!(alertmanager.called("Hot", "resolved").await["startsAt"], fired["startsAt"]);

    // No further call comes before that for another alert.
    machines.until(followers[0], "INSERT INTO hot VALUES ('hall') ON CONFLICT DO NOTHING; SELECT true").await;
    assert_eq!(alertmanager.called("Hot", "firing").await["labels"]["room"], "hall");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for a timeout"]
async fn a_server_without_a_majority_reports_that_it_has_no_leader() {
    let mut alertmanager = Alertmanager::start().await;
    let (mut machines, [leader, followers @ ..]) = Machines::three(&["--alertmanager-url", &alertmanager.url]).await;
    followers.into_iter().for_each(|machine| machines.take(machine).kill());
    let fired = alertmanager.called("SeriatimNoLeader", "firing").await;
    assert_eq!(fired["labels"]["member"], (leader + 1).to_string());
    assert!(fired["annotations"]["description"].as_str().unwrap().contains("cannot reach members"), "{fired}");
    machines.start(followers[0]);
    assert_eq!(alertmanager.called("SeriatimNoLeader", "resolved").await["labels"], fired["labels"]);
}
