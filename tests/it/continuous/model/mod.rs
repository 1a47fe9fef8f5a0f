//! Random histories of a hypertable and its continuous aggregates, compared with a naive model after each step.
//!
//! `steps` draws a history from a seed, `sql` writes its statements, `rule` is the model, and `run` compares. A failure is shrunk, and
//! printed as a script for `psql`. `generators::budget` names the variables that choose the seeds. A search for several failures
//! does not shrink them.

mod buckets;
mod rule;
mod run;
mod servers;
mod sql;
mod steps;
mod timescale;

use generators::budget::Budget;
use generators::shrink::shortened;
use run::{Failure, Tally, run};
use servers::{Servers, Target};
use steps::{Event, History, Step};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn aggregates_follow_the_model() {
    let tally = search(Servers::one().await, &[], 4).await;
    assert!(tally.saw_automatic_use || tally.histories < 4, "no aggregate has answered a query of the hypertable");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn restarts_and_restores_change_no_aggregate() {
    search(Servers::one().await, &[Event::Crash, Event::Restore], 1).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: psql and pg_dump"]
async fn dumps_change_no_aggregate() {
    search(Servers::one().await, &[Event::Dump], 1).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn failovers_change_no_aggregate() {
    search(Servers::three().await, &[Event::Crash], 5).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn timescaledb_follows_the_model_where_it_should() {
    search(Servers::timescale().await, &[], 200).await;
}

async fn search(servers: Servers, events: &[Event], seeds_count: u64) -> Tally {
    let (mut target, budget) = (Target::on(servers).await, Budget::from_environment(seeds_count));
    let (mut tally, mut failed) = (Tally::default(), Vec::new());
    for seed in budget.seeds() {
        let history = History::draw(seed, events);
        println!("SERIATIM_SEED={seed}");
        tally.histories += 1;
        let Err(mut failure) = run(&mut target, &history, &mut tally).await else { continue };
        if budget.failures_max == 1 {
            failure = tokio::task::block_in_place(|| shrink(&mut target, history, failure));
        }
        println!("-- {:?} with the seed {seed}\n{}\n", failure.symptom, failure.script);
        failed.push(seed);
        if failed.len() >= budget.failures_max {
            break;
        }
    }
    println!("{tally:?}");
    assert!(failed.is_empty(), "the histories of these seeds disagree with the model: {failed:?}");
    assert!(tally.steps > tally.histories, "nearly all steps were passed over");
    tally
}

/// Leaves out steps, and then inserted rows, for as long as the symptom stays.
fn shrink(target: &mut Target, history: History, mut failure: Failure) -> Failure {
    let steps = history.steps[..failure.steps_count].to_vec();
    let mut fails = |steps: &[Step]| {
        let shorter = History { steps: steps.to_vec(), ..history.clone() };
        match tokio::runtime::Handle::current().block_on(run(target, &shorter, &mut Tally::default())) {
            Err(other) if other.symptom == failure.symptom => {
                failure = other;
                true
            }
            _ => false,
        }
    };
    let mut steps = shortened(steps, &mut fails);
    for (at, step) in steps.clone().into_iter().enumerate() {
        let Step::Insert(rows) = step else { continue };
        let rows = shortened(rows, |rows| {
            steps[at] = Step::Insert(rows.to_vec());
            fails(&steps)
        });
        steps[at] = Step::Insert(rows);
    }
    failure
}
