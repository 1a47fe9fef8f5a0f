//! The scheduler over a cluster in one process, by a clock that the tests move.

use super::*;
use catalog::{Action, Age, Call, CatalogChange, Job, Span};
use cluster::testing::{NEW_YEAR_US, WEEK_US, readings};
use definitions::{Compression, TableDef};
use futures::future::BoxFuture;
use gateway::Cluster;
use leader::lease::testing::World;
use proto::{Clock, ManualClock, Result};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const DAY_US: i64 = 86_400_000_000;
const MINUTE_US: i64 = 60_000_000;

/// Notes the jobs that it starts. Each ends when it gets a permit.
struct Calls {
    cluster: Arc<Cluster>,
    started: tokio::sync::watch::Sender<Vec<u32>>,
    permits: tokio::sync::Semaphore,
}

impl Calls {
    fn new(cluster: &Arc<Cluster>, permits: usize) -> Arc<Calls> {
        Arc::new(Calls {
            cluster: Arc::clone(cluster),
            started: Default::default(),
            permits: tokio::sync::Semaphore::new(permits),
        })
    }
}

impl JobRunner for Calls {
    fn run<'a>(&'a self, job: &'a Job, success: Success<'a>) -> BoxFuture<'a, Result<()>> {
        self.started.send_modify(|started| started.push(job.id));
        Box::pin(async {
            self.permits.acquire().await.unwrap().forget();
            self.cluster.change(vec![success()]).await
        })
    }
}

fn own_job(id: u32, table: &TableDef) -> CatalogChange {
    let name = || "postgres".to_owned();
    let call = Call { database: name(), owner: name(), schema: name(), name: name(), config: None, check: None };
    CatalogChange::AddJob(Job { table: None, ..job(id, table, Action::Call(call)) })
}

/// A cluster whose table has rows in six weeks, a scheduler at the end of the sixth, and its clock.
async fn world(seed: u64) -> (World, Scheduler, Arc<ManualClock>, TableDef) {
    let (world, cluster, table) = World::with_table(seed).await;
    let weeks = (0..6).flat_map(|week| (0..31).map(move |device| (NEW_YEAR_US + week * WEEK_US, device)));
    let mut txn = cluster.begin();
    txn.write(&table, readings(&table, &weeks.collect::<Vec<_>>())).await.unwrap();
    txn.commit().await.unwrap();
    let clock = Arc::new(ManualClock::at(NEW_YEAR_US + 6 * WEEK_US));
    let scheduler = Scheduler::new(cluster.clone(), clock.clone(), Calls::new(&cluster, 0));
    (world, scheduler, clock, table)
}

fn job(id: u32, table: &TableDef, action: Action) -> Job {
    Job::new(id, Some(table.id), action, Span { days: 1, ..Span::default() }, Span::of_micros(5 * MINUTE_US))
}

fn weeks(count: i32) -> Age {
    Age::OfRows(Span { days: 7 * count, ..Span::default() })
}

impl Scheduler {
    async fn run_due(&self) {
        for job in self.due(&mut Default::default()) {
            self.attend(job).await;
        }
    }

    fn history(&self, job: u32) -> Option<History> {
        History::of(&self.cluster.catalog(), job)
    }

    fn chunks_count(&self, table: &TableDef) -> usize {
        self.cluster.catalog().chunks(table.id).len()
    }

    fn compressed_count(&self, table: &TableDef) -> usize {
        self.cluster.catalog().chunks(table.id).iter().filter(|chunk| chunk.compressed).count()
    }
}

#[tokio::test]
async fn retention_drops_what_became_old_when_it_is_due() {
    let (_world, scheduler, clock, table) = world(11).await;
    assert_eq!(scheduler.chunks_count(&table), 12);
    let retention = job(1000, &table, Action::Retention(weeks(3)));
    scheduler.cluster.change(vec![CatalogChange::AddJob(retention)]).await.unwrap();
    // Slices end on Thursdays, two days after the clock's Tuesday.
    scheduler.run_due().await;
    assert_eq!(scheduler.chunks_count(&table), 6);
    clock.advance_now_us(DAY_US - 1);
    scheduler.run_due().await;
    assert_eq!(scheduler.history(1000).unwrap().runs_count(), 1);
    clock.advance_now_us(1 + 7 * DAY_US);
    scheduler.run_due().await;
    assert_eq!(scheduler.chunks_count(&table), 4);
    let history = scheduler.history(1000).unwrap();
    assert_eq!((history.ended.successes_count, history.ended.failures_count), (2, 0));
    assert_eq!(history.ended.last_success_us, Some(clock.now_us()));
}

#[tokio::test]
async fn compression_marks_old_chunks_and_is_tried_again_after_a_node_was_away() {
    let (world, scheduler, clock, table) = world(12).await;
    let by_device = Compression { segment_by: vec![table.columns[1].id, table.columns[0].id], order_by: vec![] };
    let settings = CatalogChange::SetCompression { table: table.id, compression: Some(by_device) };
    let compression = job(1000, &table, Action::Compression(weeks(3)));
    scheduler.cluster.change(vec![settings, CatalogChange::AddJob(compression)]).await.unwrap();
    world.dn1.kill();
    world.sequencer().tick().await;
    scheduler.run_due().await;
    let history = scheduler.history(1000).unwrap();
    assert_eq!((history.ended.last_succeeded, history.ended.failures_count), (Some(false), 1));
    world.dn1.restart();
    world.sequencer().tick().await;
    scheduler.run_due().await;
    assert_eq!(scheduler.history(1000).unwrap().runs_count(), 1, "not before the retry period is over");
    clock.advance_now_us(5 * MINUTE_US);
    scheduler.run_due().await;
    assert_eq!(scheduler.history(1000).unwrap().ended.last_succeeded, Some(true));
    assert_eq!(scheduler.compressed_count(&table), 6);
}

#[tokio::test]
async fn what_users_have_written_is_called_when_it_is_due() {
    let (_world, scheduler, clock, table) = world(16).await;
    let calls = Calls::new(&scheduler.cluster, 4);
    let scheduler = Scheduler { runner: calls.clone(), ..scheduler };
    scheduler.cluster.change(vec![own_job(1000, &table), own_job(1001, &table)]).await.unwrap();
    scheduler.run_due().await;
    clock.advance_now_us(DAY_US);
    scheduler.run_due().await;
    assert_eq!(*calls.started.borrow(), [1000, 1001, 1000, 1001]);
    scheduler.cluster.change(vec![CatalogChange::DropTable(table.id)]).await.unwrap();
    assert_eq!(scheduler.cluster.catalog().jobs().count(), 2);
}

#[tokio::test]
async fn a_job_that_fails_too_often_is_paused_and_others_go_on() {
    let (_world, scheduler, clock, table) = world(13).await;
    // Compression was never switched on.
    let failing = Job { max_retries: 1, ..job(1000, &table, Action::Compression(weeks(1))) };
    let retention = job(1001, &table, Action::Retention(weeks(3)));
    let changes = vec![CatalogChange::AddJob(failing), CatalogChange::AddJob(retention)];
    scheduler.cluster.change(changes).await.unwrap();
    for _ in 0..5 {
        scheduler.run_due().await;
        clock.advance_now_us(DAY_US / 2);
    }
    assert_eq!(scheduler.history(1000).unwrap().ended.failures_count, 2);
    assert!(!scheduler.cluster.catalog().job(1000).unwrap().scheduled);
    assert_eq!(scheduler.history(1001).unwrap().ended.successes_count, 3);
}

#[tokio::test]
async fn a_job_goes_with_its_table_and_waits_for_its_first_start() {
    let (_world, scheduler, clock, table) = world(14).await;
    let later = Job { next_start_us: Some(clock.now_us() + 1), ..job(1000, &table, Action::Retention(weeks(3))) };
    scheduler.cluster.change(vec![CatalogChange::AddJob(later)]).await.unwrap();
    scheduler.run_due().await;
    assert_eq!(scheduler.history(1000), None);
    clock.advance_now_us(1);
    scheduler.run_due().await;
    assert!(scheduler.history(1000).is_some());
    scheduler.cluster.change(vec![CatalogChange::DropTable(table.id)]).await.unwrap();
    scheduler.run_due().await;
    assert_eq!(scheduler.history(1000), None);
    assert_eq!(scheduler.cluster.catalog().jobs().count(), 0);
    assert_eq!(scheduler.cluster.catalog().next_job(), 1001);
}

const SECOND_US: i64 = 1_000_000;

/// A scheduler of the same clock, as it comes up with what the log has kept.
async fn come_back(world: &World, clock: &Arc<ManualClock>) -> Scheduler {
    let cluster = world.open().await;
    Scheduler::new(cluster.clone(), clock.clone(), Calls::new(&cluster, 99))
}

impl Scheduler {
    /// A job's runs, successes and failures; its last start, last success and next start, in seconds after `from_us`.
    fn stats(&self, id: u32, from_us: i64) -> ([u64; 3], [Option<i64>; 3]) {
        let history = self.history(id).unwrap();
        let next_us = history.next_start_us(self.cluster.catalog().job(id).unwrap());
        let ended = &history.ended;
        let times = [history.last_start_us(), ended.last_success_us, next_us];
        let seconds = times.map(|at| at.map(|us| (us - from_us) / SECOND_US));
        ([history.runs_count(), ended.successes_count, ended.failures_count], seconds)
    }
}

/// A job of every second, and one that fails and is tried again after five minutes.
#[tokio::test]
async fn what_became_of_runs_is_known_after_a_crash() {
    let (world, scheduler, clock, table) = world(15).await;
    let from_us = clock.now_us();
    let every_second = Span::of_micros(SECOND_US);
    let retention = Job { schedule_interval: every_second, ..job(1000, &table, Action::Retention(weeks(3))) };
    let failing = job(1001, &table, Action::Compression(weeks(1)));
    scheduler.cluster.change(vec![CatalogChange::AddJob(retention), CatalogChange::AddJob(failing)]).await.unwrap();
    for _ in 0..=90 {
        scheduler.run_due().await;
        clock.advance_now_us(SECOND_US);
    }
    assert_eq!(scheduler.stats(1000, from_us), ([91, 91, 0], [Some(90), Some(90), Some(91)]));

    drop(scheduler);
    world.vfs.restart();
    let scheduler = come_back(&world, &clock).await;
    assert_eq!(scheduler.stats(1000, from_us), ([91, 91, 0], [Some(90), Some(90), Some(91)]));
    assert_eq!(
        scheduler.history(1000).unwrap().log.iter().map(|run| run.number).collect::<Vec<_>>(),
        (72..=91).collect::<Vec<_>>()
    );
    assert_eq!(scheduler.stats(1001, from_us), ([1, 0, 1], [Some(0), None, Some(300)]));
    assert_eq!(scheduler.history(1001).unwrap().ended.last_succeeded, Some(false));
    clock.advance_now_us(209 * SECOND_US);
    scheduler.run_due().await;
    assert_eq!(scheduler.stats(1001, from_us), ([2, 0, 2], [Some(300), None, Some(900)]));
}

#[tokio::test]
async fn sixteen_jobs_of_a_role_run_at_once_and_the_next_leader_retries_those_that_were_cut_short() {
    let (world, scheduler, clock, table) = world(17).await;
    let (cluster, stop) = (Arc::clone(&scheduler.cluster), CancellationToken::new());
    cluster.change((1000..1018).map(|id| own_job(id, &table)).collect()).await.unwrap();
    let calls = Calls::new(&cluster, 1);
    let running = tokio::spawn(Scheduler { runner: calls.clone(), ..scheduler }.run(stop.clone()));
    // One has ended, and made room for the seventeenth.
    calls.started.subscribe().wait_for(|started| started.len() >= 17).await.unwrap();
    stop.cancel();
    running.await.unwrap();
    world.sequencer().close().await;
    drop((cluster, calls, scheduler.runner));
    world.vfs.kill_process();

    let scheduler = come_back(&world, &clock).await;
    assert_eq!(scheduler.history(1017), None);
    scheduler.run_due().await;
    clock.advance_now_us(5 * MINUTE_US);
    scheduler.run_due().await;
    let histories = (1000..1018).map(|id| scheduler.history(id).unwrap()).collect::<Vec<_>>();
    assert!(histories.iter().all(|history| history.ended.successes_count == 1));
    let errors = histories.iter().flat_map(|history| history.log.iter().filter_map(|run| Some(run.error.clone()?.1)));
    assert_eq!(errors.collect::<Vec<_>>(), ["job crash detected, see server logs"; 16]);
}
