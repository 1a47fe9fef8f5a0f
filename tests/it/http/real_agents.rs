//! Real Prometheus processes that write to our servers.

use super::histogram_writes::{of_floats, of_integers, series};
use super::prometheus::{field, send};
use super::{Port, started};
use crate::cluster::{Machines, Running, free_addrs, scratch_dir};
use serde_json::{Value, json};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;

/// It is killed when it is dropped.
struct Prometheus {
    _process: Running,
    _dir: TempDir,
}

impl Prometheus {
    fn start(addr: SocketAddr, configuration: &Value, flags: &[&str]) -> Prometheus {
        let dir = scratch_dir();
        std::fs::write(dir.path().join("prometheus.yml"), configuration.to_string()).unwrap();
        let mut command = Command::new("prometheus");
        command.current_dir(dir.path()).args(["--config.file=prometheus.yml", "--log.level=warn"]).args(flags);
        Prometheus {
            _process: Running(command.arg(format!("--web.listen-address={addr}")).spawn().unwrap()),
            _dir: dir,
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs Prometheus"]
async fn two_agents_store_each_scrape_once_and_one_may_die() {
    let (machines, [leader, followers @ ..]) = Machines::three(&[]).await;
    let agent = |machine: usize| {
        let url = format!("http://{}/api/v1/write?db=postgres&failover_after=30s", machines.http_addr(machine));
        let configuration = json!({
            "global": {"scrape_interval": "5s", "external_labels": {"cluster": "oslo", "__replica__": machine.to_string()}},
            "scrape_configs": [{"job_name": "db", "static_configs": [{"targets": [machines.http_addr(leader).to_string()]}]}],
            "remote_write": [{
                "url": url,
                "basic_auth": {"username": "postgres", "password": Machines::PASSWORD},
                "queue_config": {"max_shards": 4},
            }],
        });
        let flags = ["--enable-feature=agent", "--storage.agent.path=data"];
        (machine, Prometheus::start(free_addrs(1)[0], &configuration, &flags))
    };
    let mut agents = Vec::from(followers.map(agent));
    let until_scrapes = async |count: i64| {
        machines.until(leader, &format!("SELECT count(*) >= {count} FROM prometheus WHERE metric = 'up'")).await
    };
    until_scrapes(1).await;
    // Longer than the timeout, so that a choice which was not renewed would expire.
    let session = until_scrapes(9).await;
    let choice = "SELECT replica::bigint FROM _prometheus_senders";
    let chosen = session.number(choice).await as usize;
    agents.retain(|(machine, _)| *machine != chosen);
    let [(standby, _)] = &agents[..] else { panic!("machine {chosen} has no agent") };
    let has_discarded =
        |machine: usize| !machines.http_get(machine, "/metrics").contains("\nseriatim_deduplicated_samples_total 0\n");
    assert!(has_discarded(*standby) && !has_discarded(chosen));

    until_scrapes(10).await;
    until_scrapes(14).await;
    assert_eq!(session.value(choice).await, standby.to_string());
    let gaps = "SELECT count(DISTINCT _series), min(gap), max(gap) FROM (\
                SELECT _series, date_part('epoch', time - lag(time) OVER (ORDER BY time)) AS gap \
                FROM prometheus WHERE metric = 'up') scrapes";
    let found = session.value(gaps).await;
    println!("series, and the shortest and longest gap: {found}");
    let found = found.split('|').map(|number| number.parse().unwrap()).collect::<Vec<f64>>();
    // Had both been stored, a gap would be at most half of the scrape interval.
    assert!(found[0] == 1.0 && found[1] > 2.5 && found[2] <= 45.0, "{found:?}");
}

/// Prometheus stores what it receives, and sends it on in its own encoding.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs Prometheus"]
async fn native_histograms_arrive_unchanged_through_prometheus() {
    let ((_cluster, session, port), relay) = (started().await, Port(free_addrs(1)[0]));
    send(port, "/api/v1/write", "", &series("direct", &field(4, of_integers(1)))).is(204, "");
    let url = format!("http://{}/api/v1/write", port.0);
    let flags =
        ["--enable-feature=native-histograms", "--web.enable-remote-write-receiver", "--storage.tsdb.path=data"];
    let _prometheus =
        Prometheus::start(relay.0, &json!({"remote_write": [{"url": url, "send_native_histograms": true}]}), &flags);
    let found = "SELECT count(DISTINCT metric), count(DISTINCT histogram) FROM prometheus";
    let mut ticks = tokio::time::interval(Duration::from_millis(500));
    // It sends on only what comes after its start.
    while session.value(found).await != "3|1" {
        ticks.tick().await;
        let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        let body = [series("integers", &field(4, of_integers(now_ms))), series("floats", &field(4, of_floats(now_ms)))];
        if TcpStream::connect(relay.0).is_ok() {
            send(relay, "/api/v1/write", "", &body.concat());
        }
        assert!(session.value(found).await.ends_with("|1"));
    }
}
