//! `pg_cron`'s interface over jobs.

use crate::cluster::{Cluster, Member, Shape, connect, until_true};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn commands_run_as_their_owners_and_survive_a_restart() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let admin = cluster.connect().await;
    assert_eq!(admin.code("SELECT cron.schedule('@daily', 'SELECT 1')").await, "3F000");
    admin.run("CREATE EXTENSION pg_cron; CREATE USER worker PASSWORD 'w'; CREATE TABLE ticks (who text); GRANT ALL ON ticks TO worker").await;
    let worker = connect(cluster.config("postgres").user("worker").password("w")).await.unwrap();
    let tick = "SELECT cron.schedule('tick', '1 second', 'INSERT INTO ticks VALUES (session_user)')";
    assert_eq!(worker.code(tick).await, "42501");
    admin.run("GRANT USAGE ON SCHEMA cron TO worker").await;
    assert_eq!(worker.value("SELECT cron.schedule('tick', '0 0 30 2 *', 'SELECT 1')").await, worker.value(tick).await);
    let half = admin
        .value("SELECT cron.schedule('half', '1 second', $$INSERT INTO ticks VALUES ('half'); SELECT 1 / 0$$)")
        .await;
    admin.run("SELECT cron.schedule('commit', '1 second', 'DO $$BEGIN COMMIT; END$$'), cron.schedule('vacuum', '1 second', 'VACUUM ticks')").await;
    assert_eq!(worker.lines("SELECT job.jobname, schedule, active FROM cron.job").await, ["tick|1 second|t"]);
    for (call, code) in [
        ("schedule('61 * * * *', '')", "22023"),
        (&format!("unschedule({half})"), "42704"),
        (&format!("alter_job({half}, command => '')"), "42704"),
        ("schedule_in_database('a', '@daily', '', 'postgres', 'postgres')", "42501"),
    ] {
        assert_eq!(worker.code(&format!("SELECT cron.{call}")).await, code, "{call}");
    }
    let ended = "SELECT DISTINCT jobname, status, coalesce(return_message, '') FROM cron.job JOIN cron.job_run_details USING (jobid)
        WHERE end_time IS NOT NULL ORDER BY 1";
    until_true("all have run", async || admin.lines(ended).await.len() >= 4).await;
    assert_eq!(
        admin.lines(ended).await,
        ["commit|succeeded|", "half|failed|ERROR:  division by zero", "tick|succeeded|", "vacuum|succeeded|"]
    );
    assert_eq!(admin.lines("SELECT DISTINCT who FROM ticks").await, ["worker"]);

    cluster.kill_and_restart(Member::Coordinator(0));
    let admin = cluster.connect_after_recovery().await;
    let before = admin.number("SELECT count(*) FROM ticks").await;
    until_true("it runs again", async || admin.number("SELECT count(*) FROM ticks").await > before).await;
    let count = "SELECT count(*) FROM timescaledb_information.jobs";
    assert_eq!((admin.value("SELECT cron.unschedule('half')").await.as_str(), admin.number(count).await), ("t", 3));
    admin.run("DROP EXTENSION pg_cron").await;
    assert_eq!(admin.number(count).await, 0);
}
