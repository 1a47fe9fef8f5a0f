//! The statistics of statements for the whole cluster. Each server keeps those of its own clients, and they are added up on request.
//!
//! A server of the previous release does not know these questions, and counts as silent.

use crate::SessionRegistry;
use crate::requests::{Collected, Question};
use gateway::Cluster;
use proto::{Result, boxed};
use service::statistics::{Consumer, Entry, Key, SlowQuery, StatementStatistics, Totals};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A reply passes through the leader, beside commits. When its texts have so many bytes, those of the cheaper statements are cut.
const TEXTS_BYTES_MAX: usize = 2 << 20;
const CUT_TEXT_BYTES: usize = 256;

impl SessionRegistry {
    /// One entry for each role, database and statement.
    #[boxed]
    pub async fn statements(&self, cluster: &Cluster) -> Result<Collected<Vec<(Key, Entry)>>> {
        let replies = self.ask::<Vec<(Key, Entry)>>(cluster, None, Question::Statements).await?;
        Ok(replies.map(|replies| merged(replies, Entry::merge)))
    }

    #[boxed]
    pub async fn consumers(&self, cluster: &Cluster) -> Result<Collected<Vec<(Consumer, Totals)>>> {
        let replies = self.ask::<Vec<(Consumer, Totals)>>(cluster, None, Question::Consumers).await?;
        Ok(replies.map(|replies| merged(replies, Totals::add)))
    }

    /// The newest first.
    #[boxed]
    pub async fn slow_queries(&self, cluster: &Cluster) -> Result<Collected<Vec<SlowQuery>>> {
        let replies = self.ask::<Vec<SlowQuery>>(cluster, None, Question::SlowQueries).await?;
        let mut all = replies.map(|replies| replies.concat());
        all.value.sort_by_key(|query| Reverse(query.totals.since_us));
        Ok(all)
    }

    /// How often a server's table of statements was full, and when one was last emptied by a reset or a restart.
    #[boxed]
    pub async fn evictions(&self, cluster: &Cluster) -> Result<Collected<(u64, i64)>> {
        let replies = self.ask::<(u64, i64)>(cluster, None, Question::Evictions).await?;
        Ok(replies.map(|all| all.iter().fold((0, 0), |sum: (u64, i64), own| (sum.0 + own.0, sum.1.max(own.1)))))
    }

    /// [`StatementStatistics::reset`] on every server.
    #[boxed]
    pub async fn reset_statistics(&self, cluster: &Cluster, which: Key) -> Result<Collected<()>> {
        Ok(self.ask::<()>(cluster, None, Question::ResetStatistics { which }).await?.map(drop))
    }
}

/// This server's reply to [`Question::Statements`].
pub(crate) fn own_statements(statistics: &StatementStatistics) -> Vec<(Key, Entry)> {
    let (mut all, mut bytes) = (statistics.statements(), 0);
    all.sort_by_key(|(_, entry)| Reverse(entry.totals.elapsed));
    for (_, entry) in &mut all {
        bytes += entry.text.len();
        if bytes > TEXTS_BYTES_MAX {
            entry.text = entry.text[..entry.text.floor_char_boundary(CUT_TEXT_BYTES)].into();
        }
    }
    all
}

fn merged<K: Ord, V>(replies: Vec<Vec<(K, V)>>, merge: fn(&mut V, &V)) -> Vec<(K, V)> {
    let mut all = BTreeMap::new();
    for (key, value) in replies.into_iter().flatten() {
        all.entry(key).and_modify(|known| merge(known, &value)).or_insert(value);
    }
    all.into_iter().collect()
}
