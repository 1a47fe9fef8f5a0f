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
    /// The end of the WAL at some time, until it has been applied. This dates the progress where there are no commits.
    probe: Option<(u64, String)>,
    /// The time of the last probe that has been applied.
    reached_time: Option<String>,
    reports_count: u64,
}

impl Lag {
    pub async fn report(
        &mut self,
        source: &SourceDatabase,
        position: u64,
        commit_time: Option<&str>,
        remark: &str,
    ) -> anyhow::Result<()> {
        if let Some((_, time)) = self.probe.take_if(|(end, _)| *end <= position) {
            self.reached_time = Some(time);
        }
        let row = source.row(NOW, &[&commit_time, &self.reached_time]).await?;
        let end = u64::from(row.get::<_, PgLsn>(0));
        self.probe.get_or_insert_with(|| (end, row.get(1)));
        let seconds = if end <= position { Some(0.0) } else { row.get::<_, Option<f64>>(2) };
        let seconds = seconds.map(|seconds| format!("{seconds:.1} s, ")).unwrap_or_default();
        let line = format!("lag: {seconds}{} of WAL; {remark}", HumanBytes(end.saturating_sub(position)));
        if std::io::stderr().is_terminal() {
            print_progress(&format!("{line}\x1b[K\r"));
        } else if self.reports_count.is_multiple_of(REPORTS_PER_LINE) {
            say(&format!("{line}\n"));
        }
        self.reports_count += 1;
        Ok(())
    }
}
