//! What is done to a cluster. Each step can begin again after it was killed at any point.

use super::figures::{self, peak_figure};
use super::state::{Period, Step};
use super::trial::{CLUSTER, POLL, Trial, WAIT_TIMEOUT};
use super::workload::{Workload, Writer};
use crate::cluster::{joint_peak_mib, used_ms};
use crate::process::{remove_dir, tied_command};
use crate::servers::{Servers, VOTERS};
use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use std::cell::Cell;
use std::time::{Duration, Instant};

const BACKUP: &str = "backup";
const COMMIT_ROWS: u64 = 250;
const COMMITS_MAX: u64 = 750;
/// So many periods are the end of a load. They are all of the default small size of readings.
const LAST_PERIODS: usize = 4;
/// A new server has its share when it has got nothing for this long, plus a fifth of the time so far.
const CALM: Duration = Duration::from_secs(2);

/// Measures elapsed time, and the processor time of servers that keep running.
struct Stopwatch {
    ids: Vec<u32>,
    started: Instant,
    before_ms: f64,
}

impl<W: Workload> Trial<'_, W> {
    pub async fn take(&mut self, step: Step) -> Result<()> {
        let kept = self.state.kept();
        ensure!(step == Step::Load || !kept.is_empty(), "no rows have been loaded");
        for id in self.servers.ids() {
            // This resets the peak of resident memory. Where it fails, the peak includes the earlier steps.
            let _ = std::fs::write(format!("/proc/{id}/clear_refs"), "5");
        }
        if step != Step::Load && !self.state.is_restoring {
            self.state.set(&peak_figure(step), 0.0);
        }
        match step {
            Step::Load => self.load().await?,
            Step::Query => self.query().await?,
            Step::Commit => self.commit().await?,
            Step::Restart => self.restart().await?,
            Step::Restore => self.restore().await?,
            Step::Replace => self.replace_server().await?,
            Step::Aggregate => self.aggregate().await?,
            Step::Add => self.add_server().await?,
            Step::Drop => self.drop_half().await?,
        }
        self.state.done.push(step);
        self.save(step)?;
        remove_dir(&self.state.dir.join(BACKUP))
    }

    /// Saves the state, with the step's peak of memory so far.
    fn save(&mut self, step: Step) -> Result<()> {
        let peak_mib = self.servers.peak_mib().max(self.state.figure(&peak_figure(step)));
        self.state.set(&peak_figure(step), peak_mib);
        self.state.save()
    }

    async fn load(&mut self) -> Result<()> {
        let (workload, mut watch) = (self.workload, Stopwatch::start(&self.servers)?);
        let count = workload.periods_count();
        for period in self.state.kept().end..count {
            let (mut writers, next) = (self.writers(self.args.clients as usize).await?, Cell::new(0_u64));
            try_join_all(writers.iter_mut().map(|writer| write_batches(workload, writer, period, &next))).await?;
            if let Some(statement) = workload.seal(period) {
                self.execute(&statement).await?;
            }
            if period + 1 == count {
                self.servers.until_compacted().await?;
            }
            let (elapsed_s, used_ms) = watch.lap()?;
            self.state.periods.push(Period { totals: workload.totals(period), elapsed_s, used_ms });
            self.set_load_figures().await?;
            self.save(Step::Load)?;
            let row_us = used_ms * 1e3 / workload.period_rows() as f64;
            let peak_mib = self.servers.peak_mib();
            println!("  {} of {count}: {elapsed_s:.1} s, {row_us:.2} µs a row, {peak_mib} MiB", period + 1);
        }
        Ok(())
    }

    async fn set_load_figures(&mut self) -> Result<()> {
        let (periods, period_rows) = (self.state.periods.as_slice(), self.workload.period_rows() as f64);
        let row_us = |some: &[Period]| {
            some.iter().map(|period| period.used_ms).sum::<f64>() * 1e3 / (some.len() as f64 * period_rows)
        };
        let rows = self.state.kept().count() as f64 * period_rows;
        let all = [
            (figures::ROWS, rows),
            (figures::SERIES, self.workload.series_count() as f64),
            (figures::CHUNKS, self.number(&format!("SELECT count(*) FROM show_chunks('{}')", W::TABLE)).await?),
            (figures::ROW_BYTES, self.servers.table_bytes(W::TABLE).await? / rows),
            (figures::LOAD, periods.iter().map(|period| period.elapsed_s).sum::<f64>()),
            (figures::ROW, row_us(periods)),
            (figures::LAST_ROW, row_us(&periods[periods.len().saturating_sub(LAST_PERIODS)..])),
        ];
        for (name, figure) in all {
            self.state.set(name, figure);
        }
        Ok(())
    }

    async fn query(&mut self) -> Result<()> {
        let kept = self.state.kept();
        self.time_queries(figures::LOADED, &[W::FIXED_QUERIES, W::OTHER_QUERIES].concat(), kept).await?;
        let mut watch = Stopwatch::start(&self.servers)?;
        self.check_rows().await?;
        self.record_lap("summing up all rows", &mut watch)
    }

    async fn commit(&mut self) -> Result<()> {
        let (workload, period) = (self.workload, self.state.kept().end);
        let (mut writers, count) = (self.writers(VOTERS).await?, COMMITS_MAX.min(workload.period_rows() / COMMIT_ROWS));
        // The first commit may create a chunk, which is rare in an application. So it is not timed.
        workload.write(&mut writers[0], period, 0..COMMIT_ROWS).await?;
        let mut watch = Stopwatch::start(&self.servers)?;
        for number in 1..count {
            let first = number * COMMIT_ROWS;
            workload.write(&mut writers[number as usize % VOTERS], period, first..first + COMMIT_ROWS).await?;
        }
        let (elapsed_s, used_ms) = watch.lap()?;
        self.state.record(figures::COMMIT, used_ms / (count - 1) as f64);
        self.state.record(&format!("{} elapsed", figures::COMMIT), elapsed_s * 1e3 / (count - 1) as f64);
        self.check_count(count * COMMIT_ROWS).await?;
        self.execute(&workload.discard(period)).await
    }

    async fn restart(&mut self) -> Result<()> {
        let follower = (self.servers.leader().await? + 1) % VOTERS;
        self.servers.all[follower].process.kill();
        let started = Instant::now();
        self.servers.all[follower].start_again()?;
        self.until_ready().await?;
        self.state.record(figures::RESTART_ONE, started.elapsed().as_secs_f64());
        let started = Instant::now();
        self.servers.restart().await?;
        self.until_ready().await?;
        self.state.record(figures::RESTART_ALL, started.elapsed().as_secs_f64());
        self.state.record(figures::STARTED_MEMORY, joint_peak_mib(&self.servers.ids()) as f64);
        self.time_first_queries("restarted").await?;
        self.state.record(figures::QUERIED_MEMORY, joint_peak_mib(&self.servers.ids()) as f64);
        self.check_count(0).await
    }

    /// The new cluster takes the place of the old one, so the disk never holds both. The backup stays until the rows are checked.
    async fn restore(&mut self) -> Result<()> {
        if !self.state.is_restoring {
            remove_dir(&self.state.dir.join(BACKUP))?;
            self.time_tool("backup")?;
            self.state.is_restoring = true;
            self.state.has_fourth_server = false;
            self.save(Step::Restore)?;
            self.servers.all.clear();
            let dir = self.state.dir.join(CLUSTER);
            remove_dir(&dir)?;
            self.servers = Servers::open_with(&self.args.place.binary()?, &dir, W::MEMORY_GIB).await?;
            self.until_ready().await?;
        }
        self.time_tool("restore")?;
        self.time_first_queries(figures::RESTORED).await?;
        self.check_rows().await?;
        self.state.is_restoring = false;
        Ok(())
    }

    fn time_tool(&mut self, tool: &str) -> Result<()> {
        let (mut command, mut watch) = (tied_command(&self.args.place.binary()?), Stopwatch::start(&self.servers)?);
        command.arg(tool).arg(self.state.dir.join(BACKUP)).env("TMPDIR", &self.state.dir);
        let output = command.arg("--sql-addr").arg(self.servers.all[0].sql_addr.to_string()).output()?;
        ensure!(output.status.success(), "the {tool} failed: {}", String::from_utf8_lossy(&output.stderr));
        self.record_lap(tool, &mut watch)
    }

    async fn replace_server(&mut self) -> Result<()> {
        self.until_healthy().await?;
        let lost_bytes = self.replicas("sum(total_bytes)", "node_name = 'dn2'").await?;
        self.servers.lose_disk(1)?;
        self.servers.all[1].start_again()?;
        let mut watch = Stopwatch::start(&self.servers)?;
        self.until_healthy().await?;
        self.record_lap("replacing a server", &mut watch)?;
        self.state.record("replacing a server, MB that it had", lost_bytes / 1e6);
        self.time_first_queries("replaced").await?;
        self.check_rows().await
    }

    async fn aggregate(&mut self) -> Result<()> {
        let ((view, statement), kept) = (W::AGGREGATE, self.state.kept());
        self.state.aggregated = None;
        self.state.save()?;
        self.execute(&format!("DROP MATERIALIZED VIEW IF EXISTS {view}")).await?;
        let mut watch = Stopwatch::start(&self.servers)?;
        self.execute(statement).await?;
        self.servers.until_compacted().await?;
        self.record_lap("building the aggregate", &mut watch)?;
        let bytes = self.servers.table_bytes(view).await?;
        self.state.record("the aggregate, MB in one replica", bytes / 1e6);
        self.state.aggregated = Some(kept.clone());
        self.time_queries("aggregated", W::AGGREGATE_QUERIES, kept).await
    }

    /// A server can join only once, so this step has no time if it was interrupted before the server had its share.
    async fn add_server(&mut self) -> Result<()> {
        const FOURTH: &str = "node_name = 'dn4'";
        let (is_new, started) = (!self.state.has_fourth_server, Instant::now());
        if is_new {
            self.state.has_fourth_server = true;
            self.state.save()?;
            self.servers.join(&self.args.place.binary()?).await?;
        }
        let (mut count, mut taken) = (0.0_f64, Duration::ZERO);
        while count == 0.0 || started.elapsed() < taken + taken / 5 + CALM {
            ensure!(count > 0.0 || started.elapsed() < WAIT_TIMEOUT, "the fourth server gets no replicas");
            tokio::time::sleep(POLL).await;
            let new_count = self.replicas("count(*)", FOURTH).await?;
            if new_count != count {
                self.until_healthy().await?;
                (count, taken) = (new_count, started.elapsed());
            }
        }
        if is_new {
            self.state.record("adding a server, s elapsed", taken.as_secs_f64());
            self.state.save()?;
        }
        let share =
            self.replicas("sum(total_bytes)", FOURTH).await? / self.replicas("sum(total_bytes)", "true").await?;
        self.state.record("adding a server, % of the bytes that it got", share * 100.0);
        self.time_first_queries("four servers").await?;
        self.check_rows().await
    }

    async fn drop_half(&mut self) -> Result<()> {
        let loaded_count = self.state.kept().end;
        let middle = self.workload.middle(loaded_count);
        ensure!(middle < loaded_count, "no rows would be left");
        if self.state.dropped_count < middle {
            let (start, mut watch) = (self.workload.start(middle), Stopwatch::start(&self.servers)?);
            let statement = format!("SELECT drop_chunks('{}', older_than => {start})", W::TABLE);
            self.execute(&format!("RESET seriatim.refresh_before_drop; {statement}")).await?;
            self.record_lap("dropping half", &mut watch)?;
            self.state.dropped_count = middle;
            self.state.save()?;
        }
        self.time_queries("halved", W::FIXED_QUERIES, middle..loaded_count).await?;
        if let Some(periods) = self.state.aggregated.clone() {
            self.time_queries("halved", W::AGGREGATE_QUERIES, periods).await?;
        }
        self.check_rows().await
    }

    fn record_lap(&mut self, name: &str, watch: &mut Stopwatch) -> Result<()> {
        let (elapsed_s, used_ms) = watch.lap()?;
        self.state.record(&format!("{name}, s elapsed"), elapsed_s);
        self.state.record(&format!("{name}, s"), used_ms / 1e3);
        Ok(())
    }
}

/// `next` is the first row of the period that no writer has taken.
async fn write_batches<W: Workload>(workload: W, writer: &mut Writer, period: u64, next: &Cell<u64>) -> Result<()> {
    while next.get() < workload.period_rows() {
        let first = next.replace(next.get() + W::BATCH_ROWS);
        let rows = first..workload.period_rows().min(first + W::BATCH_ROWS);
        workload.write(writer, period, rows).await.with_context(|| format!("row {first} of period {period}"))?;
    }
    Ok(())
}

impl Stopwatch {
    fn start(servers: &Servers) -> Result<Stopwatch> {
        Ok(Stopwatch { ids: servers.ids(), started: Instant::now(), before_ms: used_ms(&servers.ids())? })
    }

    /// The elapsed seconds and the milliseconds of processor time since the last lap.
    fn lap(&mut self) -> Result<(f64, f64)> {
        let now_ms = used_ms(&self.ids)?;
        let lap = (self.started.elapsed().as_secs_f64(), now_ms - self.before_ms);
        (self.started, self.before_ms) = (Instant::now(), now_ms);
        Ok(lap)
    }
}
