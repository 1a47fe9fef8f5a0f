//! Snapshots that one transaction exports, so that others can read exactly what it reads. An export ends with its transaction.

use super::{Cluster, Snapshot, Transaction};
use catalog::CatalogState;
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// Of one transaction.
const EXPORTS_MAX: usize = 1024;

pub(super) type Exports = HashMap<String, Weak<ExportedSnapshot>>;

/// What decides who may import a snapshot.
pub struct Exporter {
    pub database: String,
    pub is_serializable: bool,
    pub is_read_only: bool,
}

pub struct ExportedSnapshot {
    pub exporter: Exporter,
    /// The time that the exporter has gone back to.
    pub as_of_us: Option<i64>,
    snapshot: Arc<Snapshot>,
    /// Without the exporter's own changes.
    catalog: Arc<CatalogState>,
}

impl Transaction {
    /// Returns the identifier. It has the `secret` in it, because an importer gets the privileges that it had at the snapshot.
    ///
    /// # Errors
    /// 54000 for too many.
    pub fn export_snapshot(&mut self, exporter: Exporter, secret: u64) -> Result<String> {
        if self.exports.len() == EXPORTS_MAX {
            let text = format!("a transaction can export at most {EXPORTS_MAX} snapshots");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        let (snapshot, catalog) = (Arc::clone(&self.snapshot), Arc::clone(&self.base));
        let export = Arc::new(ExportedSnapshot { exporter, as_of_us: self.as_of_us, snapshot, catalog });
        let identifier = format!("{:08X}-{:08X}-{}", secret >> 32, secret as u32, self.exports.len() + 1);
        let mut all = self.cluster.exports.lock();
        all.retain(|_, export| export.strong_count() > 0);
        all.insert(identifier.clone(), Arc::downgrade(&export));
        self.exports.push(export);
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
        self.exports.lock().get(identifier).and_then(Weak::upgrade).ok_or_else(|| {
            Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{identifier}\""))
        })
    }
}
