//! Snapshots other than the newest: those of the past, and those that a transaction exports so that others, on any
//! server, can read exactly what it reads. An export ends with its transaction.

use super::state::Transaction;
use crate::Cluster;
use catalog::{CatalogState, Period};
use cluster::Snapshot;
use cluster::admin::AdminRequest;
use cluster::errors::wrong_answer;
use cluster::leader::{Answer, Exporter, Notice, Request, SharedSnapshot, wait};
use proto::{CommitSeq, Error, Result, SqlState};
use std::sync::Arc;

/// Of one transaction.
const EXPORTS_MAX: usize = 1024;

pub struct ExportedSnapshot {
    pub exporter: Exporter,
    /// The time that the exporter has gone back to.
    pub as_of_us: Option<i64>,
    snapshot: Arc<Snapshot>,
    /// Without the exporter's own changes.
    catalog: Arc<CatalogState>,
}

impl Transaction {
    /// From now on it reads rows and definitions as they were at this time, and must neither write nor `refresh`.
    ///
    /// # Errors
    /// As [`Cluster::past`].
    pub fn go_back(&mut self, time_us: Option<i64>) -> Result<()> {
        (self.as_of_us, self.snapshot, self.base) = self.cluster.moment(time_us)?;
        self.view = Arc::clone(&self.base);
        Ok(())
    }

    /// Whether it reads an earlier time, by `go_back` or through an import.
    pub fn is_in_past(&self) -> bool {
        self.as_of_us.is_some()
    }

    /// Returns the identifier. It has the `secret` in it, because an importer sees rows that have been deleted since.
    ///
    /// # Errors
    /// 54000 for too many.
    pub fn export_snapshot(&mut self, exporter: Exporter, secret: u64) -> Result<String> {
        if self.exports_count == EXPORTS_MAX {
            let text = format!("a transaction can export at most {EXPORTS_MAX} snapshots");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        self.exports_count += 1;
        let identifier = format!("{:08X}-{:08X}-{}", secret >> 32, secret as u32, self.exports_count);
        let snapshot = SharedSnapshot {
            seq: self.snapshot.seq(),
            database: self.snapshot.database,
            as_of_us: self.as_of_us,
            catalog: Some(Arc::clone(&self.base)),
            exporter: Some(exporter),
        };
        self.announce();
        wait(self.cluster.leader.call(Request::Export {
            txn: self.id.number,
            identifier: identifier.clone(),
            snapshot,
        }))?;
        Ok(identifier)
    }

    /// It must have no changes, and must not `refresh` afterwards.
    pub fn import_snapshot(&mut self, export: &ExportedSnapshot) {
        (self.as_of_us, self.snapshot) = (export.as_of_us, Arc::clone(&export.snapshot));
        (self.view, self.base) = (Arc::clone(&export.catalog), Arc::clone(&export.catalog));
    }
}

impl Cluster {
    /// # Errors
    /// 22023 unless an open transaction has exported it.
    pub fn exported_snapshot(&self, identifier: &str) -> Result<Arc<ExportedSnapshot>> {
        let (shared, snapshot) = self.fetch_snapshot(Request::Import(identifier.to_owned()))?;
        let (exporter, catalog) = shared.exporter.zip(shared.catalog).ok_or_else(wrong_answer)?;
        Ok(Arc::new(ExportedSnapshot { exporter, as_of_us: shared.as_of_us, snapshot, catalog }))
    }

    /// The snapshot and the catalog of an earlier time. Their rows stay for as long as `reader` is held.
    /// `i64::MIN` stands for the start of the history.
    ///
    /// # Errors
    /// 22023 for the future, 72000 for a time before the history.
    pub fn past(&self, time_us: i64, reader: &Snapshot) -> Result<(CommitSeq, Arc<CatalogState>)> {
        let (_, snapshot, catalog) = self.moment(Some(time_us))?;
        let seq = snapshot.seq();
        reader.keep(snapshot);
        Ok((seq, catalog))
    }

    /// What has happened between two snapshots, apart from rows. The caller has the first one from `past`.
    ///
    /// # Errors
    /// 72000 if the history no longer has the first snapshot.
    pub fn period(&self, after: CommitSeq, until: CommitSeq) -> Result<Period> {
        wait(self.admin(AdminRequest::Period { after, until }))
    }

    /// `None`: now. The future begins by this server's clock, which is the one that `now()` reads.
    fn moment(&self, time_us: Option<i64>) -> Result<(Option<i64>, Arc<Snapshot>, Arc<CatalogState>)> {
        if time_us.is_some_and(|time_us| time_us > self.clock.now_us()) {
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "cannot read as of a time in the future"));
        }
        let known = self.catalog();
        let (shared, snapshot) = self.fetch_snapshot(Request::Moment { time_us, known: known.seq() })?;
        Ok((shared.as_of_us, snapshot, shared.catalog.unwrap_or(known)))
    }

    /// The snapshot may be older than all that the lease holds, so the leader pins it until it is reported.
    fn fetch_snapshot(&self, request: Request) -> Result<(SharedSnapshot, Arc<Snapshot>)> {
        let Answer::Snapshot { snapshot, pin } = wait(self.leader.call(request))? else { return Err(wrong_answer()) };
        let held = self.sequence.inherit(snapshot.seq, snapshot.database);
        self.report();
        self.leader.notify(Notice::Unpin(pin));
        Ok((snapshot, held))
    }
}
