//! The commits whose changes a statement reads: what they did to the catalog, and their positions and times.

use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::datatypes::{Int64Type, TimestampMicrosecondType};
use catalog::Period;
use cluster::Snapshot;
use gateway::Cluster;
use parking_lot::Mutex;
use proto::{CommitSeq, CommitTimes, Error, Result};
use semantics::host::{Answer, HostCall};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::PgType;

/// By the time since which they were made. All end at the statement's snapshot, so the first entry has those of the others.
#[derive(Default)]
pub struct Commits(Mutex<BTreeMap<i64, (Arc<Period>, CommitTimes)>>);

impl Commits {
    /// Each call for one time gives the same period, so the rows that are read are those for which the privileges were checked. They
    /// stay for as long as `reader` is held.
    ///
    /// # Errors
    /// As `Cluster::past`.
    pub fn since(&self, time_us: i64, cluster: &Cluster, reader: &Snapshot) -> Result<Arc<Period>> {
        if let Some((period, _)) = self.0.lock().get(&time_us) {
            return Ok(Arc::clone(period));
        }
        let after = cluster.past(time_us, reader)?.0.min(reader.seq());
        let mut period = cluster.period(after, reader.seq())?;
        let times = CommitTimes(std::mem::take(&mut period.moments));
        Ok(Arc::clone(&self.0.lock().entry(time_us).or_insert((Arc::new(period), times)).0))
    }

    /// See `Callee::Commit`.
    pub fn answer(&self, call: &HostCall) -> Result<Answer> {
        let all = self.0.lock();
        let (period, times) = all.values().next().ok_or_else(|| Error::internal("no changes are read"))?;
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
