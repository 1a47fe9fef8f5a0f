//! What the tasks of one leadership share.

use crate::notifier::Notifier;
use frontend::http::{OwnSession, OwnSessions};
use futures::future::BoxFuture;
use gateway::Cluster;
use proto::Result;
use service::{SqlSession, Startup};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Rules must not hold up the queries of people.
const TICKS_MAX: usize = 4;
/// A tick that has taken so long leaves its place to another, or a few that wait for a lock would stop all alerts.
const SLOW_AFTER: Duration = Duration::from_secs(2);
const SLOW_TICKS_MAX: usize = 32;

/// Opens a session under the leader's own lease.
pub type Connect = Box<dyn Fn(&Arc<Cluster>, Startup) -> Result<Box<dyn SqlSession>> + Send + Sync>;

pub struct EvaluatorOptions {
    pub connect: Connect,
    pub sessions: Arc<OwnSessions>,
    pub notifier: Arc<Notifier>,
}

pub(crate) struct Context {
    pub options: Arc<EvaluatorOptions>,
    pub cluster: Arc<Cluster>,
    places: Semaphore,
    slow_places: Semaphore,
}

impl Context {
    pub fn new(options: Arc<EvaluatorOptions>, cluster: Arc<Cluster>) -> Context {
        Context { options, cluster, places: Semaphore::new(TICKS_MAX), slow_places: Semaphore::new(SLOW_TICKS_MAX) }
    }

    /// Runs a tick when there is a place for it.
    pub async fn admitted<T>(&self, mut tick: BoxFuture<'_, T>) -> T {
        let place = self.places.acquire().await;
        let slow_place = async {
            tokio::time::sleep(SLOW_AFTER).await;
            self.slow_places.acquire().await
        };
        let _slow_place = tokio::select! {
            done = &mut tick => return done,
            slow_place = slow_place => slow_place,
        };
        drop(place);
        tick.await
    }

    pub fn open(&self, role: &str, database: &str, settings: &[(&str, &str)]) -> Result<OwnSession> {
        let connect = |startup| (self.options.connect)(&self.cluster, startup);
        self.options.sessions.open((role, database), settings, connect)
    }

    pub fn now_ms(&self) -> i64 {
        self.options.sessions.clock.now_us().div_euclid(1000)
    }

    pub fn elapsed(&self) -> Duration {
        self.options.sessions.clock.elapsed()
    }

    /// Whether ticks may run: the clock is right, and no restore is under way.
    pub fn is_ready(&self) -> bool {
        self.cluster.is_clock_trusted() && !self.cluster.catalog().is_restoring()
    }
}
