//! What concurrent clients were told while members died, held against what snapshots show: see `bank` for what must be
//! true of every one of them.

use crate::bank::{Bank, Clients, Fate};
use crate::cluster::{Cluster, Shape};
use dice::Dice;
use std::sync::Arc;
use std::time::Duration;

const WRITERS: usize = 4;
const READERS: usize = 3;
/// Between a start and the next death.
const LIFE_MAX_MS: u64 = 900;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: the gate runs it on a cluster of another shape"]
async fn every_read_is_a_point_of_one_history_on_three_processes() {
    history(Shape::Processes, 8).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn every_read_is_a_point_of_one_history_in_a_group() {
    history(Shape::Group, 5).await;
}

async fn history(shape: Shape, deaths: usize) {
    let dice = Dice::from_environment();
    let mut cluster = Cluster::start(shape).await;
    let bank = Arc::new(Bank::open(&cluster.connect().await).await);
    let clients = Clients::start(&bank, &cluster.configs(), WRITERS, READERS, &dice);
    for death in 0..deaths {
        let life = Duration::from_millis(dice.below(LIFE_MAX_MS));
        tokio::time::timeout(life, clients.failed()).await.ok();
        let members = cluster.members();
        let victim = dice.pick(&members);
        println!("death {death}: {victim:?}");
        cluster.kill(victim);
        if cluster.is_group() {
            drop(cluster.led().await);
        }
        cluster.restart(victim);
        drop(bank.readable(&cluster).await);
    }
    let done = clients.stop().await;
    bank.verify_at_rest(&bank.readable(&cluster).await, "at the end").await;
    let snapshots = bank.check_order();
    let committed = bank.count(Fate::Committed);
    println!("{done} answers, {committed} transactions, {snapshots} snapshots of one order");
    assert!(committed > 20 && snapshots > 5, "{committed} transactions, {snapshots} snapshots: this tested nothing");
}
