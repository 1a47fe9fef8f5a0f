//! Keeps a runner going for each group that is not paused.

use crate::context::{Context, EvaluatorOptions};
use crate::runner::Runner;
use crate::upkeep;
use futures::future::BoxFuture;
use gateway::Cluster;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How soon a new group is noticed. Its ticks count from when it was loaded.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// It lives as long as the process.
pub struct Evaluator(Arc<EvaluatorOptions>);

impl Evaluator {
    pub fn new(options: EvaluatorOptions) -> Evaluator {
        Evaluator(Arc::new(options))
    }

    /// On the leader, until `stop`. Ticks under way are given up then, and the next leader runs those that have not committed.
    pub fn lead(&self, cluster: Arc<Cluster>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let context = Arc::new(Context::new(Arc::clone(&self.0), cluster));
        Box::pin(async move {
            let mut runners = JoinSet::new();
            let work = futures::future::join(upkeep::run(&context), start_runners(&context, &mut runners));
            stop.run_until_cancelled(work).await;
            runners.shutdown().await;
        })
    }
}

/// A runner ends by itself when its group is removed or paused. One that has panicked is started again.
async fn start_runners(context: &Arc<Context>, runners: &mut JoinSet<()>) {
    let (mut jobs, mut is_takeover) = (HashMap::new(), true);
    loop {
        while let Some(ended) = runners.try_join_next_with_id() {
            jobs.remove(&ended.map_or_else(|panic| panic.id(), |(task, ())| task));
        }
        let (catalog, running) = (context.cluster.catalog(), jobs.values().copied().collect::<HashSet<u32>>());
        for (job, group) in catalog.rule_groups() {
            if job.scheduled && !group.rules.is_empty() && !running.contains(&job.id) {
                let runner = Runner::new(Arc::clone(context), Arc::clone(job), is_takeover);
                jobs.insert(runners.spawn(proto::serving::polled(Box::pin(runner.run()))).id(), job.id);
            }
        }
        drop(catalog);
        is_takeover = false;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
