//! The time from a tick until its alert reaches a port that stands in for Alertmanager. Each tick raises a new alert.

use super::LOAD;
use crate::args::PlaceArgs;
use crate::load::connect;
use crate::servers::{Servers, VOTERS};
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

const RULES: &str = "groups:
- { name: a, interval: 1s, rules: [{ alert: PromQL, expr: 'vector(1)', labels: { tick: '{{ now }}' } }] }
- { name: b, interval: 1s, type: sql, rules: [{ alert: SQL, expr: 'SELECT 1 AS value', labels: { tick: '{{ now }}' } }] }";
/// Of both rules together, so it takes 20 seconds.
const PHASE_ALERTS: usize = 40;
const SILENCE_MAX: Duration = Duration::from_secs(120);

struct Arrivals {
    /// The time since 1970, and the body.
    requests: UnboundedReceiver<(Duration, String)>,
    /// The labels of the alerts that have arrived.
    known: HashSet<String>,
}

pub async fn run(place: &PlaceArgs, failovers: u32) -> Result<()> {
    let (listener, (sender, requests)) = (tokio::net::TcpListener::bind("127.0.0.1:0").await?, unbounded_channel());
    let flags = vec![format!("--alertmanager-url=http://{}", listener.local_addr()?)];
    let routes = axum::Router::new().fallback(move |body: String| async move {
        sender.send((UNIX_EPOCH.elapsed().unwrap_or_default(), body)).ok();
    });
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let mut servers = Servers::start_with(&place.binary()?, &place.scratch, VOTERS, flags).await?;
    connect(&servers.all[0].url).await?.query(LOAD, &[&"delay.yml", &RULES]).await?;
    let mut arrivals = Arrivals { requests, known: HashSet::new() };
    println!("\n| delay of an alert | rule | median, s | longest, s |\n|---|---|---:|---:|");
    arrivals.measure("after loading").await?;
    arrivals.measure("no failure").await?;
    for _ in 0..failovers {
        let leader = servers.leader().await?;
        servers.all[leader].process.kill();
        arrivals.measure("the leader is killed").await?;
        servers.all[leader].start_again()?;
        arrivals.measure("it returns").await?;
    }
    Ok(())
}

impl Arrivals {
    async fn measure(&mut self, phase: &str) -> Result<()> {
        let (mut delays, wanted) = (BTreeMap::<String, Vec<f64>>::new(), self.known.len() + PHASE_ALERTS);
        while self.known.len() < wanted {
            let request = tokio::time::timeout(SILENCE_MAX, self.requests.recv()).await;
            let (time, body) = request.ok().flatten().context("no alert arrives")?;
            for alert in serde_json::from_str::<Vec<Value>>(&body)? {
                let label = |name: &str| alert["labels"][name].as_str().unwrap_or_default().to_owned();
                if self.known.insert(alert["labels"].to_string()) {
                    let tick = label("tick").parse::<f64>().with_context(|| alert.to_string())?;
                    delays.entry(label("alertname")).or_default().push(time.as_secs_f64() - tick);
                }
            }
        }
        for (rule, mut seconds) in delays {
            seconds.sort_by(f64::total_cmp);
            println!("| {phase} | {rule} | {:.3} | {:.3} |", seconds[seconds.len() / 2], seconds[seconds.len() - 1]);
        }
        Ok(())
    }
}
