//! The HTTP port: is the process alive, can it do its part, does it lead, and what has it counted. Handlers read what is
//! known already and ask nobody, so that they answer when a disk or a node does not. A coordinator adds those of `frontend::http`.

pub mod console;
pub mod health;
pub mod safe_to_stop;
pub mod uploads;

use crate::machine;
use crate::serve::{Stop, bind, guard_address};
use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use network::tls::Tls;
use proto::metrics::{METRICS, Sampled};
use proto::{Clock, SystemClock};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinHandle;
use tracing::info;

/// What only the process behind the port knows.
pub trait Condition: Send + Sync + 'static {
    /// # Errors
    /// Why the process cannot do its part.
    fn check_ready(&self) -> Result<(), String>;

    fn leads(&self) -> bool;

    /// The gauges that only this kind of process has.
    fn gauges(&self) -> Vec<Sampled>;
}

pub struct Port {
    pub address: SocketAddr,
    pub task: JoinHandle<()>,
}

fn answer(yes: bool, word: &'static str) -> (StatusCode, String) {
    match yes {
        true => (StatusCode::OK, format!("{word}\n")),
        false => (StatusCode::SERVICE_UNAVAILABLE, format!("not {word}\n")),
    }
}

fn readiness(condition: &dyn Condition) -> (StatusCode, String) {
    match condition.check_ready() {
        Ok(()) => answer(true, "ready"),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
    }
}

/// These have the names that Prometheus' client libraries give them.
fn process_metrics(started_us: i64) -> [Sampled; 3] {
    let (time, bytes) = (machine::processor_time(), machine::resident_bytes());
    [
        Sampled::counter(
            "process_cpu_seconds_total",
            "Processor time of the process.",
            time.map(|it| it.as_secs_f64()),
        ),
        Sampled::single("process_resident_memory_bytes", "Resident memory of the process.", bytes.map(|it| it as f64)),
        Sampled::single(
            "process_start_time_seconds",
            "When the process opened this port, in seconds since 1970.",
            Some(started_us as f64 / 1e6),
        ),
    ]
}

/// Serves until stopped. `None` without an address.
///
/// # Errors
/// When the address is taken, or reaches beyond this machine without leave.
pub async fn serve(
    address: Option<SocketAddr>,
    insecure: bool,
    tls: Option<Arc<Tls>>,
    condition: Arc<dyn Condition>,
    more: Router,
    stop: Stop,
) -> anyhow::Result<Option<Port>> {
    let Some(address) = address else { return Ok(None) };
    guard_address(address, "--http-addr", insecure || tls.is_some())?;
    let listener = bind(address, "--http-addr").await?;
    let address = listener.local_addr()?;
    let [ready, leader, counted] = [0; 3].map(|_| Arc::clone(&condition));
    let started_us = SystemClock::new().now_us();
    let routes = more
        .route("/livez", get(|| async { answer(true, "alive") }))
        .route("/readyz", get(move || async move { readiness(ready.as_ref()) }))
        .route("/leader", get(move || async move { answer(leader.leads(), "leader") }))
        .route(
            "/metrics",
            get(move || async move {
                let sampled = counted.gauges().into_iter().chain(process_metrics(started_us)).collect::<Vec<_>>();
                let text = METRICS.text(&sampled);
                ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
            }),
        );
    #[cfg(debug_assertions)]
    let routes =
        routes.route("/allocations", get(|| async { crate::allocator::ALLOCATOR.stats().allocations.to_string() }));
    info!(%address, "serving HTTP");
    let task = tokio::spawn(frontend::http::serve(listener, routes, tls, stop.0.clone()));
    Ok(Some(Port { address, task }))
}
