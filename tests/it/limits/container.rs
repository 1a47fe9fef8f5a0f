//! Seriatim where a control group bounds its memory, as containers do: whoever takes more is killed by the system, so that
//! what is right by default must leave room for everything.

use crate::cluster::{Process, Session, binary, connect, scratch_dir};
use crate::limits::overload::{large, right_or_out_of_memory, table};
use std::path::{Path, PathBuf};
use std::process::Command;

const ROWS: u64 = 400_000;
const CLIENTS: usize = 200;

/// A control group of version 1 or 2 below that of the test.
struct Group {
    dir: PathBuf,
}

impl Group {
    fn with_memory(bytes: u64) -> Group {
        let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap();
        let own = |controllers: &str| {
            let line = groups.lines().find(|line| line.split(':').nth(1) == Some(controllers))?;
            Some(line.splitn(3, ':').nth(2)?.trim_start_matches('/').to_owned())
        };
        let (root, limit) = match own("memory") {
            Some(own) => (Path::new("/sys/fs/cgroup/memory").join(own), "memory.limit_in_bytes"),
            None => (Path::new("/sys/fs/cgroup").join(own("").unwrap()), "memory.max"),
        };
        let dir = root.join(format!("seriatim-test-{}", std::process::id()));
        let made = std::fs::create_dir(&dir).and_then(|()| std::fs::write(dir.join(limit), bytes.to_string()));
        let group = Group { dir };
        made.expect("a control group with a limit on memory");
        group
    }

    /// The command as a member of the group from its first moment.
    fn command(&self, command: &Command) -> Command {
        let mut within = Command::new("sh");
        within.args(["-c", "echo $$ > \"$0/cgroup.procs\" && exec \"$@\""]).arg(&self.dir);
        within.arg(command.get_program()).args(command.get_args());
        within.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        within
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.dir);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs root, because it makes a control group"]
async fn one_gibibyte_is_enough_for_large_queries_and_two_hundred_clients() {
    let group = Group::with_memory(1 << 30);
    let dir = scratch_dir();
    let mut command = binary();
    command.args(["embedded", "--trust", "--sql-addr", "127.0.0.1:0", "--data-dir"]).arg(dir.path().join("data"));
    let started = Process::try_start(group.command(&command), "sql listening on ", &dir.path().join("log"));
    let process = started.unwrap_or_else(|why| panic!("{why}"));
    let mut config = tokio_postgres::Config::new();
    config.host("127.0.0.1").port(process.address().port()).user("postgres").dbname("postgres");
    let session = connect(&config).await.unwrap();
    // A quarter of the budget, which comes from the group's memory and not from the machine's.
    let limit = session.error("SELECT repeat('x', 100000000) FROM generate_series(1, 20)").await;
    assert!(limit.detail().unwrap_or_default().contains("of 196608 kB"), "{limit:?}");
    table(&session, ROWS).await;
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        clients.push(connect(&config).await.unwrap());
    }
    let point = |session: Session| async move { session.value("SELECT count(*) FROM t WHERE device = 7").await };
    let points = clients.into_iter().map(|session| tokio::spawn(point(session))).collect::<Vec<_>>();
    let heavy = large(ROWS).map(|(sql, expected)| {
        let config = config.clone();
        tokio::spawn(async move {
            let session = connect(&config).await.unwrap();
            right_or_out_of_memory(&session, sql, &expected).await.is_ok()
        })
    });
    for point in points {
        assert_eq!(point.await.unwrap(), (ROWS / 50).to_string());
    }
    let mut right = 0;
    for heavy in heavy {
        right += u32::from(heavy.await.unwrap());
    }
    assert!(right > 0, "nothing found memory");
    assert_eq!(session.value("SELECT count(*) FROM t").await, ROWS.to_string());
    process.terminate();
}
