//! A bucket that fails, servers that die while a chunk moves, and a copy of the cluster's directories.

use super::bucket::Bucket;
use super::proxy::{Fault, KEY_ID, SECRET};
use super::*;
use crate::cluster::connect;
use std::process::Command;
use std::time::Duration;

const TOKEN: &str = "seriatim-test-token";
const RECENT: &str = "INSERT INTO t VALUES (10000); SELECT count(*) FROM t WHERE time >= 10000 AND pad IS NULL";
const VIEWS: [&str; 6] = [
    "pg_settings",
    "seriatim_status()",
    "seriatim_information.replicas",
    "seriatim_information.tiered_files",
    "timescaledb_osm.tiered_chunks",
    "timescaledb_osm.chunks_queued_for_tiering",
];

async fn until_readable(machines: &Machines, expected: &str) {
    let session = machines.until(0, &format!("{SUM}; SELECT true")).await;
    assert_eq!(session.value(SUM).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with moto"]
async fn a_refusing_bucket_fails_only_reads_of_tiered_rows_and_reveals_no_credentials() {
    only_tiered_rows_fail(Fault::Denied).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for retries and timeouts"]
async fn every_other_fault_of_the_bucket_fails_only_reads_of_tiered_rows() {
    for fault in [Fault::Absent, Fault::Throttled, Fault::Cut, Fault::Held] {
        only_tiered_rows_fail(fault).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with moto"]
async fn listed_files_exist_under_an_escaped_prefix_and_a_folder_marker_is_no_claim() {
    let mut bucket = Bucket::start();
    let root = format!("{}/", bucket.url);
    bucket.url += "/lab~1";
    let mut machines = bucket.machines(&[]);
    let session = start_embedded(&mut machines).await;
    fill(&session, 1).await;
    tier_all(&session).await;
    let path = session.value("SELECT path FROM seriatim_information.tiered_files").await;
    let key = path.strip_prefix(&root).unwrap();
    assert!(bucket.segments().await.contains(key), "{path}");

    // Our own client cannot write a key that ends with a slash.
    let marker = format!("lab%7E1/{}/claims/", key.split('/').nth(1).unwrap());
    let script = "import boto3, os, sys\n\
        s3 = boto3.client('s3', endpoint_url=os.environ['AWS_ENDPOINT'], region_name='us-east-1')\n\
        s3.put_object(Bucket='tiers', Key=sys.argv[1].removeprefix('s3://tiers/'))";
    let mut command = Command::new(crate::cluster::required("SERIATIM_PYTHON"));
    command.envs(bucket.proxy.variables()).args(["-c", script]).arg(format!("{root}{marker}"));
    assert!(command.status().unwrap().success());
    assert_eq!(session.value("SELECT seriatim.claim_tier()").await, "0");
}

#[test]
fn a_refused_backup_reveals_no_credentials() {
    let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = proxy::Proxy::start(unused.local_addr().unwrap(), Duration::ZERO).unwrap();
    proxy.set_rule(|_| Some(Fault::Denied));
    let mut command = binary();
    command.envs(proxy.variables()).env("AWS_SESSION_TOKEN", TOKEN).args(["restore", "--list", "s3://tiers/backups"]);
    let text = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(text.contains("SignatureDoesNotMatch") && !text.contains(KEY_ID) && !text.contains(TOKEN), "{text}");
}

async fn only_tiered_rows_fail(fault: Fault) {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = start_embedded(&mut machines).await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    fill(&session, 2).await;
    tier_all(&session).await;
    machines.take(0).kill();

    bucket.proxy.set_rule(move |_| Some(fault));
    // The server would not accept a token, but this fault lets no request reach it.
    machines.variables.extend((fault == Fault::Denied).then(|| ("AWS_SESSION_TOKEN", TOKEN.to_owned())));
    let (session, other) = (start_embedded(&mut machines).await, connect(&machines.config(0)).await.unwrap());
    let (error, recent) = tokio::join!(other.error(SUM), session.value(RECENT));
    assert_eq!((error.code().code(), recent.as_str()), ("58030", "1"), "{fault:?}: {error:?}");
    session.run("INSERT INTO t VALUES (7, 0, md5('7'))").await;
    session.run("SELECT tier_chunk(c) FROM show_chunks('t', newer_than => 10000) c").await;
    until_status(&machines, "chunks cannot move").await;
    assert_eq!(session.value(RECENT).await, "2");
    let states = "SELECT DISTINCT state, node_up FROM seriatim_information.replicas";
    assert_eq!(session.value(states).await, "in sync|t");

    let failed = client(&machines, &["backup", machines.dir.path().join("backups").to_str().unwrap()]).unwrap_err();
    let mut shown =
        vec![format!("{error:?}"), failed, status(&machines), machines.http_get(0, "/metrics"), machines.log(0)];
    for view in VIEWS {
        shown.extend(session.lines(&format!("SELECT * FROM {view}")).await);
    }
    shown.retain(|text| [KEY_ID, SECRET, TOKEN].iter().any(|secret| text.contains(secret)));
    assert_eq!(shown, [""; 0]);

    if fault != Fault::Denied {
        bucket.proxy.set_rule(|_| None);
        until_readable(&machines, &sum_of((0..4000).chain([7]))).await;
        until_tiered(&session, 3).await;
        until_true("a status without the fault", async || !status(&machines).contains("cannot")).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for retries"]
async fn nobody_notices_that_each_request_fails_once() {
    let (bucket, mut failed) = (Bucket::start(), std::collections::BTreeSet::new());
    let mut faults = [Fault::Cut, Fault::Throttled, Fault::Absent].into_iter().cycle();
    bucket.proxy.set_rule(move |request| failed.insert(request.to_owned()).then(|| faults.next().unwrap()));
    let mut machines = bucket.machines(&[]);
    let session = start_embedded(&mut machines).await;
    fill(&session, 4).await;
    tier_all(&session).await;
    assert_eq!(session.value(SUM).await, sum_of(0..8000));
    assert_eq!(bucket.segments().await.len(), 4);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs several elections"]
async fn a_move_outlives_its_leader_and_its_uploader_and_leaves_no_objects_behind() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&["--tier-keep", "3s"]);
    start_three(&mut machines).await;
    for (method, part) in [("PUT", ".parquet"), ("PUT", "/frames"), ("GET", "/frames")] {
        for kills_all in [false, true] {
            let session = machines.until(0, "SELECT bool_and(node_up) FROM timescaledb_information.data_node").await;
            fill(&session, 2).await;
            bucket.proxy.take_requests();
            bucket.proxy.set_rule(move |it| (it.starts_with(method) && it.ends_with(part)).then_some(Fault::Held));
            queue_all(&session).await;
            bucket.until_requests(1, method, part).await;
            session.run("DELETE FROM t WHERE time % 7 = 0; INSERT INTO t VALUES (14, 0, md5('14'))").await;
            let victims = (0..3).filter(|machine| kills_all || machines.leads(*machine)).collect::<Vec<_>>();
            victims.iter().for_each(|machine| machines.take(*machine).kill());
            victims.iter().for_each(|machine| machines.start(*machine));
            let session = machines.until(0, "SELECT bool_and(node_up) FROM timescaledb_information.data_node").await;
            // The request that was held arrives under the next leader.
            bucket.proxy.set_rule(|_| None);
            until_tiered(&session, 2).await;
            until_true("one set for each chunk", async || bucket.segments().await.len() == 2).await;
            assert_eq!(session.value(SUM).await, sum_of((0..4000).filter(|time| time % 7 != 0).chain([14])));
            crate::replicas::verify_all(&session).await;
            session.run("DROP TABLE t").await;
            until_true("only claims", async || bucket.keys().await.iter().all(|key| key.contains("/claims/"))).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for --tier-keep several times"]
async fn a_copy_of_the_directories_and_its_original_delete_nothing_of_each_other() {
    let bucket = Bucket::start();
    let [mut original, mut copy] = [(); 2].map(|()| bucket.machines(&["--tier-keep", "3s"]));
    let session = start_embedded(&mut original).await;
    fill(&session, 2).await;
    tier_all(&session).await;
    let segments = bucket.segments().await;
    original.process(0).pause();
    assert!(Command::new("cp").arg("-a").arg(original.data_dir(0)).arg(copy.data_dir(0)).status().unwrap().success());
    original.process(0).resume();

    let of_copy = start_embedded(&mut copy).await;
    for machines in [&original, &copy] {
        until_status(machines, "seriatim.claim_tier()").await;
    }
    session.run("SELECT drop_chunks('t', older_than => 2000)").await;
    of_copy.run("SELECT drop_chunks('t', newer_than => 2000)").await;
    // Alone, either would delete its chunk in half of this time.
    session.run("SELECT pg_sleep(8)").await;
    assert_eq!(bucket.segments().await, segments);
    assert_eq!([of_copy.value(SUM).await, session.value(SUM).await], [sum_of(0..2000), sum_of(2000..4000)]);

    copy.take(0).kill();
    // Its last claim may still be on its way.
    until_true("the deletion", async || {
        if status(&original).contains("claim_tier") {
            session.run("SELECT seriatim.claim_tier()").await;
        }
        bucket.segments().await.len() == 1
    })
    .await;
    crate::replicas::verify_all(&session).await;
}
