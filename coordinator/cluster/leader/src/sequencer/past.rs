//! Keeps the past: ages the `history`, records it in the log, and takes and moves its holds.

use crate::sequencer::Sequencer;
use catalog::temporary::is_temporary;
use catalog::{CatalogState, Period, Tag};
use cluster::status::PolicyReport;
use proto::{CommitSeq, Error, Result, SqlState};
use std::sync::Arc;
use std::time::Duration;

impl Sequencer {
    /// Lets the past go that is too old or has no room, and returns the history's horizon.
    pub(crate) fn age_history(&self) -> CommitSeq {
        let catalog = self.catalog();
        let disks = catalog.nodes().filter_map(|node| {
            let (_, usage) = self.nodes.link(&node.name).ok().filter(|link| link.is_up())?.report()?;
            Some((node.name.clone(), usage))
        });
        let vacuumed = self.purging.recorded.lock().vacuumed.clone();
        let (disks, mut history) = (disks.collect::<Vec<_>>(), self.history.lock());
        // What `VACUUM FULL` has given up is no shortage.
        let forgotten = disks.iter().flat_map(|(_, usage)| usage.forgotten.clone());
        history.note_forgotten(forgotten.filter(|(table, until)| vacuumed.get(table).is_none_or(|seq| seq < until)));
        history.follow_disks(disks.into_iter());
        drop(history);
        let (horizon, held) = {
            let (_owners, history) = self.age_slots();
            (history.horizon(), history.holds.oldest())
        };
        assert!(held.is_none_or(|held| horizon <= held), "the nodes keep what a hold needs");
        assert!(horizon <= self.snapshot(), "the nodes keep what the next reader needs");
        self.changes.lock().held = held;
        horizon
    }

    /// Brings the log up to date with the history and its holds. Durable on return.
    ///
    /// # Errors
    /// The log's.
    pub(crate) async fn record_history(&self) -> Result<()> {
        let _in_order = self.recording.lock().await;
        let (records, recorded) = self.history.lock().unrecorded();
        let mut last = None;
        for record in &records {
            last = Some(self.tip.lock().apply_once(record, || self.log.append(record))?);
        }
        if let Some(position) = last {
            self.log.sync(position).await?;
            self.history.lock().recorded = recorded;
        }
        Ok(())
    }

    /// As `record_history`, for a request. It goes on when the future is dropped, so that the history learns what the log has.
    pub(crate) async fn record_holds(self: &Arc<Self>) -> Result<()> {
        let sequencer = Arc::clone(self);
        self.mirror.see_through(async move { sequencer.record_history().await }).await
    }

    /// See `Cluster::take_hold`.
    pub(crate) async fn take_hold(self: &Arc<Self>, name: String, age_max: Duration) -> Result<()> {
        if !self.catalog().hold_names().contains(&name) {
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("{name} cannot have a hold")));
        }
        self.history.lock().take_hold(self, name, age_max);
        self.secure_hold().await
    }

    /// On return, a hold that was just taken keeps the current snapshot under later leaders too.
    pub(crate) async fn secure_hold(self: &Arc<Self>) -> Result<()> {
        self.record_holds().await?;
        // If the log kept no past until now, it has no older catalog than this one.
        let first = self.tip.lock().catalog.seq();
        self.wait_visible(first).await;
        self.check()
    }

    /// See `Cluster::move_hold`.
    pub(crate) async fn move_hold(self: &Arc<Self>, name: &str, snapshot: CommitSeq, age_max: Duration) -> Result<()> {
        self.history.lock().holds.advance(name, snapshot, age_max);
        self.record_holds().await
    }

    /// See `Cluster::period`.
    pub(crate) fn period(&self, after: CommitSeq, until: CommitSeq) -> Result<Period> {
        let mut history = self.history.lock();
        history.note_moment(self);
        let period = history.catalogs.period(after, until, history.moments_of(after, until), self.positions.clone());
        period.ok_or_else(|| Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old"))
    }

    /// What each backup policy can restore.
    pub(crate) fn policy_reports(&self, catalog: &CatalogState) -> Vec<PolicyReport> {
        let history = self.history.lock();
        let reports = catalog.jobs_with(Tag::Backup).filter_map(|job| {
            let incomplete = catalog
                .hold_of(job)
                .map(|hold| history.incomplete_tables(catalog, &hold, |table| !is_temporary(&table.schema)));
            Some(PolicyReport {
                job: job.id,
                name: job.backup()?.name.clone(),
                restorable: catalog.restorable(job.id),
                hold_given_up: catalog.hold_of(job).and_then(|hold| history.holds.given_up(&hold)),
                incomplete_tables: incomplete.unwrap_or_default(),
            })
        });
        reports.collect()
    }
}
