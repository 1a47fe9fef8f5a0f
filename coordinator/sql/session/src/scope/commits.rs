//! The commits whose changes a statement reads: what they did to the catalog, and their positions and times.

use super::past::instant;
use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::datatypes::{Int64Type, TimestampMicrosecondType};
use catalog::Period;
use cluster::Snapshot;
use gateway::Cluster;
use parking_lot::Mutex;
use proto::{CommitSeq, CommitTimes, Error, Lsn, Result, SqlState};
use semantics::host::{Answer, HostCall};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{PgType, TimeContext};

/// Which commits are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Since {
    /// All that the history has.
    Start,
    /// Those after this time.
    Time(i64),
    /// The one with this position, and the later ones.
    Position(Lsn),
}

/// All periods end at the statement's snapshot, so the longest has the commits of the others.
#[derive(Default)]
pub struct Commits(Mutex<BTreeMap<Since, (Arc<Period>, CommitTimes)>>);

impl Since {
    /// # Errors
    /// Those of reading a timestamp or an interval.
    pub fn parse(text: &str, times: &TimeContext) -> Result<Since> {
        Ok(match text.parse() {
            Ok(position) => Since::Position(position),
            Err(_) if text == "-infinity" => Since::Start,
            Err(_) => Since::Time(instant(text, times.now_us, times)?.unwrap_or(times.now_us)),
        })
    }

    /// The period up to `reader`, which keeps its rows.
    ///
    /// # Errors
    /// As `Cluster::past`.
    pub fn period(self, cluster: &Cluster, reader: &Snapshot) -> Result<Period> {
        let time_us = if let Since::Time(time_us) = self { time_us } else { i64::MIN };
        let period = cluster.period(cluster.past(time_us, reader)?.0.min(reader.seq()), reader.seq())?;
        let Since::Position(position) = self else { return Ok(period) };
        let after = period.positions.snapshot_at(position);
        if after < period.after {
            return Err(Error::new(
                SqlState::SNAPSHOT_TOO_OLD,
                format!("the history no longer has position {position}"),
            )
            .hint("Restore a backup with --before. The flag --history says how much is kept."));
        }
        cluster.period(after.min(reader.seq()), reader.seq())
    }
}

impl Commits {
    /// Each call with one `since` gives the same period, so the rows that are read are those for which the privileges were checked.
    ///
    /// # Errors
    /// As `Cluster::past`.
    pub fn since(&self, since: Since, cluster: &Cluster, reader: &Snapshot) -> Result<Arc<Period>> {
        if let Some((period, _)) = self.0.lock().get(&since) {
            return Ok(Arc::clone(period));
        }
        let mut period = since.period(cluster, reader)?;
        let times = CommitTimes(std::mem::take(&mut period.moments));
        Ok(Arc::clone(&self.0.lock().entry(since).or_insert((Arc::new(period), times)).0))
    }

    /// See `Callee::Commit`.
    pub fn answer(&self, call: &HostCall) -> Result<Answer> {
        let all = self.0.lock();
        let (period, times) = all
            .values()
            .min_by_key(|(period, _)| period.after)
            .ok_or_else(|| Error::internal("no changes are read"))?;
        let seqs = call.arguments[0].0.as_primitive::<Int64Type>();
        let values: ArrayRef = match &call.columns[0] {
            PgType::Lsn => {
                let texts = seqs.values().iter().map(|seq| period.positions.commit(CommitSeq(*seq as u64)).to_string());
                Arc::new(StringArray::from_iter_values(texts))
            }
            ty => {
                let times_us = seqs.unary::<_, TimestampMicrosecondType>(|seq| times.of(CommitSeq(seq as u64)));
                Arc::new(times_us.with_data_type(ty.arrow()))
            }
        };
        Ok(Answer { columns: vec![values], counts: vec![1; call.rows_count] })
    }
}
