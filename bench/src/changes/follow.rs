//! How fast `seriatim import --follow` applies a backlog of inserts, and how long `--finish` takes.

use super::{TABLE, insert};
use crate::cluster::Cluster;
use crate::load::connect;
use crate::process::Process;
use anyhow::{Result, ensure};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const ASK_INTERVAL: Duration = Duration::from_millis(200);

pub async fn run(binary: &Path, cluster: &Cluster, url: &str, rows: u64) -> Result<()> {
    let source = connect(url).await?;
    source.batch_execute(TABLE).await?;
    // When the second row has arrived, the initial copy is over.
    for count in 1..=2 {
        insert(&source, 0..1, 1).await?;
        follow_until(binary, cluster, url, count).await?;
    }
    insert(&source, 0..rows, 1000).await?;
    let seconds = follow_until(binary, cluster, url, rows + 2).await?.as_secs_f64();
    println!("| inserts/s that --follow applies | {:.0} |", rows as f64 / seconds);
    let finish = cluster.time_command(&["import", "--finish"], Path::new(url))?;
    println!("| seconds of --finish, with its checks | {:.1} |", finish.as_secs_f64());
    Ok(source.batch_execute("DROP TABLE a").await?)
}

/// Runs an importer until the cluster has so many rows.
async fn follow_until(binary: &Path, cluster: &Cluster, url: &str, rows: u64) -> Result<Duration> {
    let (target, started, mut command) = (connect(&cluster.url()).await?, Instant::now(), Command::new(binary));
    command.args(["import", url, "--follow", "--sql-addr", &cluster.sql_addr().to_string()]);
    let mut importer = Process::spawn(command.stdout(Stdio::null()))?;
    // The query fails until the table is there.
    while !target.query_one("SELECT count(*) FROM a", &[]).await.is_ok_and(|row| row.get::<_, i64>(0) == rows as i64) {
        ensure!(importer.0.try_wait()?.is_none(), "the importer has ended; drop its slot at the source");
        tokio::time::sleep(ASK_INTERVAL).await;
    }
    importer.kill();
    Ok(started.elapsed())
}
