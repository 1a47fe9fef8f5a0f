//! Sums a survey up for each table, and names what keeps a purge from removing the rest.

use super::survey::{Scope, Survey, is_hint};
use crate::sequencer::Sequencer;
use cluster::admin::Deletions;
use proto::purge::Columns;
use proto::{CommitSeq, TableId};
use std::collections::{BTreeMap, BTreeSet};

const FORMER_COPIES: &str = "former replicas or hints, which wait for older transactions";

#[derive(Default)]
struct Sum {
    rows_count: u64,
    columns: Columns,
    /// The first commit that has deleted a row which is still stored.
    oldest: Option<CommitSeq>,
    /// The horizon that its dropped columns wait for.
    columns_since: Option<CommitSeq>,
    holders: BTreeSet<String>,
}

impl Sum {
    fn note_commit(&mut self, seq: CommitSeq) {
        self.oldest = Some(self.oldest.map_or(seq, |oldest| oldest.min(seq)));
    }
}

impl Sequencer {
    /// See `Cluster::deletions`.
    pub(crate) async fn deletions(&self, tables: &[TableId]) -> Vec<Deletions> {
        self.deletions_until(tables, None).await
    }

    /// After `VACUUM FULL`, `until` is its snapshot. Later deletions are left out then, and the history holds nothing.
    pub(super) async fn deletions_until(&self, tables: &[TableId], until: Option<CommitSeq>) -> Vec<Deletions> {
        let survey = self.survey(Scope::Tables(tables)).await;
        let mut sums = self.sums(&survey, until.unwrap_or(CommitSeq::MAX));
        let wanted = tables.iter().copied().collect::<BTreeSet<_>>();
        for retired in survey.catalog.bucket().retired.values() {
            if !retired.is_swept && wanted.contains(&retired.set.table) {
                let sum = sums.entry(retired.set.table).or_default();
                sum.note_commit(retired.seq);
                sum.holders.insert("former objects in the bucket (--tier-keep)".to_owned());
            }
        }
        sums.retain(|_, sum| sum.oldest.is_some() || !sum.columns.is_empty() || !sum.holders.is_empty());
        let read_from = self.sequence.oldest_in(self.database_of(tables));
        sums.into_iter().map(|(table, sum)| self.described(table, sum, read_from, until)).collect()
    }

    fn sums(&self, survey: &Survey, until: CommitSeq) -> BTreeMap<TableId, Sum> {
        let mut sums = BTreeMap::<TableId, Sum>::new();
        for chunk in &survey.chunks {
            let (sum, remains) = (sums.entry(chunk.table).or_default(), survey.remains_of(chunk));
            sum.rows_count += remains.iter().map(|remains| remains.removed_count).max().unwrap_or(0);
            let firsts = remains.iter().flat_map(|it| [it.first_local, it.first_tiered, it.first_logged]);
            let (oldest, columns) = (firsts.flatten().filter(|seq| *seq <= until).min(), survey.columns_of(chunk));
            if let Some(seq) = oldest {
                sum.note_commit(seq);
            }
            if chunk.is_moving() && (oldest.is_some() || !columns.is_empty()) {
                sum.holders.insert("a move to or from the tier".to_owned());
            }
            if !columns.is_empty() {
                let since = self.purging.ignored_in(chunk.id).and_then(|ignored| ignored.since);
                sum.columns_since = sum.columns_since.max(since);
                sum.columns.extend(columns);
            }
            for replica in &chunk.replicas {
                let state = match survey.has_answered(&replica.node) {
                    false => "is not available",
                    true if !replica.is_in_sync() => "is behind",
                    true if !self.nodes.is_sound(replica) => "has a damaged replica",
                    true => continue,
                };
                sum.holders.insert(format!("data node {}, which {state}", replica.node));
            }
        }
        let mut has_hints = false;
        for (_, dropped_by, remains) in &survey.garbage {
            match survey.catalog.garbage_database(remains.replica) {
                Some(_) if *dropped_by <= until => sums.entry(remains.table).or_default().note_commit(*dropped_by),
                // These are copies of rows that the purge may have taken out of the listed replicas.
                None if is_hint(remains) => has_hints = true,
                None if remains.removed_count > 0 => {
                    sums.entry(remains.table).or_default().holders.insert(FORMER_COPIES.to_owned());
                }
                _ => {}
            }
        }
        for chunk in survey.chunks.iter().filter(|chunk| has_hints && chunk.replicas.len() > 1) {
            sums.entry(chunk.table).or_default().holders.insert(FORMER_COPIES.to_owned());
        }
        sums
    }

    fn described(&self, table: TableId, sum: Sum, read_from: CommitSeq, until: Option<CommitSeq>) -> Deletions {
        let Sum { rows_count, columns, oldest, columns_since, mut holders } = sum;
        let noted_us = oldest.and_then(|seq| self.purging.recorded.lock().time_of(seq));
        let mut history = self.history.lock();
        history.note_moment(self);
        let moment =
            oldest.and_then(|seq| history.moments_of(CommitSeq(seq.0.saturating_sub(1)), seq).first().copied());
        let times_us = [noted_us, moment.map(|(time_us, _)| time_us)].into_iter().flatten();
        let oldest_us = oldest.map(|_| times_us.fold(self.clock.now_us(), i64::min));
        for seq in oldest.into_iter().chain(columns_since).filter(|seq| until.is_none_or(|until| *seq <= until)) {
            let holds = history.holds.before(seq);
            if until.is_none() && holds.is_empty() && history.horizon() < seq {
                holders.insert("the history".to_owned());
            }
            holders.extend(holds);
            holders.extend((read_from < seq).then(|| "an open transaction".to_owned()));
        }
        Deletions { table, rows_count, columns_count: columns.len(), oldest_us, holders }
    }
}
