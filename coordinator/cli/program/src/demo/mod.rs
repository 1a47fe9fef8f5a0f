//! `seriatim demo`: an empty embedded cluster, and statements typed into it through its own SQL port, so that what is shown is what
//! psql would get. They are the tour of a `wind_farm`, or the multi-node `tutorial`. Then the console opens on the wind farm.

mod table;
mod tutorial;
mod wind_farm;

use crate::args;
use crate::cluster::Cluster;
use crate::options::ClusterOptions;
use crate::serve::Stop;
use anyhow::{Context, bail};
use proto::{Clock, SystemClock};
use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use tokio_postgres::{AsyncMessage, Client, NoTls, SimpleQueryMessage};

enum Step {
    Say(&'static str),
    Sql(&'static str),
    /// It runs without being shown.
    Quietly(&'static str),
    Connect {
        database: &'static str,
        user: &'static str,
    },
}

pub async fn run(args: args::Demo) -> anyhow::Result<()> {
    let started = SystemClock::new();
    let home = Home::new(args.data_dir.clone())?;
    let http_addr = (!args.exit).then_some(args.console_addr);
    let options = ClusterOptions {
        attach: !args.tutorial,
        trust: true,
        http_addr,
        ..ClusterOptions::new(home.path.clone(), args.sql_addr)
    };
    let stop = Stop::on_signals()?;
    let cluster = Cluster::start(options, stop.clone()).await?;
    say(&format!(
        "A cluster of one coordinator and two data nodes (dn1, dn2) runs in this process.\nIts data is in {}\n",
        home.path.display()
    ));

    let (title, steps, database) =
        if args.tutorial { ("tutorial", tutorial::STEPS, "multinode") } else { ("tour", wind_farm::TOUR, "postgres") };
    tokio::select! {
        done = show(cluster.sql_addr().port(), steps) => done?,
        () = stop.requested() => {}
    }
    if !stop.is_requested() {
        let (host, port) = (cluster.sql_addr().ip(), cluster.sql_addr().port());
        say(&format!("\nThe {title} took {:.1} s. From another terminal:\n", started.elapsed().as_secs_f64()));
        say(&format!("    psql -h {host} -p {port} -U postgres {database}\n"));
    }
    if let Some(address) = cluster.http_addr() {
        let url = format!("http://{address}/#demo");
        tokio::select! {
            biased;
            () = stop.requested() => {}
            shown = show_console(cluster.sql_addr().port(), &url, &args) => shown?,
        }
        stop.requested().await;
    }
    stop.request();
    cluster.finish().await
}

async fn show_console(sql_port: u16, url: &str, args: &args::Demo) -> anyhow::Result<()> {
    let client = connect(sql_port, "postgres", "postgres").await?;
    if args.tutorial {
        wind_farm::create(&client).await.context("cannot create the console's example")?;
    }
    say(&format!("The console shows the made-up readings of a wind farm:\n\n    {url}\n"));
    say("The cluster stays open until Ctrl-C.");
    if !args.no_browser && std::io::stdout().is_terminal() {
        open_browser(url);
    }
    wind_farm::keep_writing(&client).await;
    Ok(())
}

/// Without a desktop it does nothing, and the user has the printed address.
fn open_browser(url: &str) {
    let has_display = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some());
    let program = match cfg!(target_os = "macos") {
        true => "open",
        false if has_display => "xdg-open",
        false => return,
    };
    // In a group of its own, the browser outlives the demo's Ctrl-C.
    let _ = Command::new(program)
        .arg(url)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
}

/// The data directory: kept when the user named it, else removed at the end.
struct Home {
    path: PathBuf,
    scratch: bool,
}

impl Home {
    fn new(wanted: Option<PathBuf>) -> anyhow::Result<Home> {
        let scratch = wanted.is_none();
        let path = wanted.unwrap_or_else(|| std::env::temp_dir().join(format!("seriatim-demo-{}", std::process::id())));
        if is_used(&path) {
            bail!("{} is not empty; name a new directory with --data-dir", path.display());
        }
        Ok(Home { path, scratch })
    }
}

fn is_used(path: &Path) -> bool {
    std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some())
}

impl Drop for Home {
    fn drop(&mut self) {
        if self.scratch {
            let _ = std::fs::remove_dir_all(&self.path);
        }
    }
}

async fn show(port: u16, steps: &[Step]) -> anyhow::Result<()> {
    let mut client = connect(port, "postgres", "postgres").await?;
    for step in steps {
        match step {
            Step::Say(title) => say(&format!("\n-- {title}\n")),
            Step::Connect { database, user } => {
                client = connect(port, database, user).await?;
                say(&format!(
                    "\\c {database} {user}\nYou are now connected to database \"{database}\" as user \"{user}\".\n"
                ));
            }
            Step::Quietly(sql) => client.batch_execute(sql).await?,
            Step::Sql(sql) => run_step(&client, sql).await?,
        }
    }
    Ok(())
}

async fn run_step(client: &Client, sql: &str) -> anyhow::Result<()> {
    say(&format!("{sql};"));
    let started = SystemClock::new();
    let messages = client.simple_query(sql).await.with_context(|| format!("the statement failed: {sql}"))?;
    let rows = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    let rows = rows.collect::<Vec<_>>();
    let columns = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::RowDescription(columns) => Some(columns),
        _ => None,
    });
    match columns {
        Some(columns) => {
            let names = columns.iter().map(|column| column.name().to_owned()).collect::<Vec<_>>();
            let cells =
                rows.iter().map(|row| (0..names.len()).map(|i| row.get(i).map(str::to_owned)).collect()).collect();
            say(&table::render(&names, cells));
        }
        None => say(&tag(sql, &messages)),
    }
    say(&format!("Time: {:.1} ms\n", started.elapsed().as_secs_f64() * 1e3));
    Ok(())
}

/// The command tag psql would show: the client library gives only its count.
fn tag(sql: &str, messages: &[SimpleQueryMessage]) -> String {
    let rows = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::CommandComplete(rows) => Some(*rows),
        _ => None,
    });
    let mut words = sql.split_whitespace();
    match (words.next(), words.next()) {
        (Some("INSERT"), _) => format!("INSERT 0 {}", rows.unwrap_or_default()),
        (Some("CREATE"), Some("MATERIALIZED")) => "CREATE MATERIALIZED VIEW".to_owned(),
        (Some("CREATE"), Some(what)) => format!("CREATE {what}"),
        (first, _) => first.unwrap_or_default().to_owned(),
    }
}

/// Notices are shown as psql shows them.
async fn connect(port: u16, database: &str, user: &str) -> anyhow::Result<Arc<Client>> {
    let config = format!("host=127.0.0.1 port={port} user={user} dbname={database} application_name=demo");
    let (client, mut connection) =
        tokio_postgres::connect(&config, NoTls).await.context("cannot connect to the demo's own port")?;
    tokio::spawn(async move {
        while let Some(Ok(message)) = std::future::poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = message {
                say(&format!("{}:  {}", notice.severity(), notice.message()));
            }
        }
    });
    Ok(Arc::new(client))
}

#[expect(clippy::print_stdout, reason = "the demo speaks to the person at the terminal")]
fn say(text: &str) {
    println!("{text}");
}
