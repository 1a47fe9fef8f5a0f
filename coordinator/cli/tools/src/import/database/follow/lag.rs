//! Shows how far the target is behind. All times are the source's, so the clocks need not agree.

use super::super::source::SourceDatabase;
use crate::import::load::print_progress;
use crate::import::say;
use indicatif::HumanBytes;
use std::io::IsTerminal;
use tokio_postgres::types::PgLsn;

/// Without a terminal, one of so many reports is printed.
const REPORTS_PER_LINE: u64 = 10;

const NOW: &str = "SELECT pg_catalog.pg_current_wal_flush_lsn(), moment::text, \
        extract(epoch FROM moment - greatest($1::text::timestamptz, $2::text::timestamptz))::float8 \
    FROM pg_catalog.clock_timestamp() AS moment";

#[derive(Default)]
pub struct Lag {
    /// For each slot.
    progress: Vec<Progress>,
    reports_count: u64,
}

#[derive(Default)]
struct Progress {
    /// The end of the WAL at some time, until it has been applied. This dates the progress where there are no commits.
    probe: Option<(u64, String)>,
    /// The time of the last probe that has been applied.
    reached_time: Option<String>,
}

impl Lag {
    /// Shows the time of the slot that is furthest behind, and the WAL of all. It takes each one's server, its position, and the
    /// time of its last commit.
    pub async fn report(&mut self, slots: &[(&SourceDatabase, u64, Option<&str>)], remark: &str) -> anyhow::Result<()> {
        self.progress.resize_with(slots.len(), Progress::default);
        let (mut seconds, mut bytes) = (Some(0.0), 0);
        for (progress, &(server, position, commit_time)) in self.progress.iter_mut().zip(slots) {
            if let Some((_, time)) = progress.probe.take_if(|(end, _)| *end <= position) {
                progress.reached_time = Some(time);
            }
            let row = server.row(NOW, &[&commit_time, &progress.reached_time]).await?;
            let end = u64::from(row.get::<_, PgLsn>(0));
            progress.probe.get_or_insert_with(|| (end, row.get(1)));
            if end > position {
                seconds = seconds.zip(row.get::<_, Option<f64>>(2)).map(|(others, own)| own.max(others));
                bytes += end - position;
            }
        }
        let seconds = seconds.map(|seconds| format!("{seconds:.1} s, ")).unwrap_or_default();
        let line = format!("lag: {seconds}{} of WAL; {remark}", HumanBytes(bytes));
        if std::io::stderr().is_terminal() {
            print_progress(&format!("{line}\x1b[K\r"));
        } else if self.reports_count.is_multiple_of(REPORTS_PER_LINE) {
            say(&format!("{line}\n"));
        }
        self.reports_count += 1;
        Ok(())
    }
}
