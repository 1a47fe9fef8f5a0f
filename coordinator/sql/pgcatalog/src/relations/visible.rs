//! What the current role sees in `information_schema`: the objects that it owns, or on which it holds some privilege.

use super::model::{Class, What};
use crate::system::SystemCatalog;

pub(crate) struct Viewer<'a> {
    catalog: &'a dyn SystemCatalog,
    role: String,
}

impl<'a> Viewer<'a> {
    pub fn of(catalog: &'a dyn SystemCatalog) -> Viewer<'a> {
        Viewer { catalog, role: catalog.current_user() }
    }

    /// `kind` and `name` are as [`SystemCatalog::has_privilege`] takes them.
    pub fn has_any(&self, kind: &str, name: impl ToString, privileges: &[&str]) -> bool {
        let name = name.to_string();
        privileges.iter().any(|privilege| self.catalog.has_privilege(&self.role, kind, &name, privilege, false))
    }

    pub fn acts_as(&self, owner: &str) -> bool {
        self.has_any("role", owner, &["USAGE"])
    }

    /// Whether it holds a privilege other than SELECT on a relation, which shows its constraints and triggers.
    pub fn may_change(&self, relation: u32) -> bool {
        self.has_any("any column", relation, &["INSERT", "UPDATE", "REFERENCES", "DELETE", "TRUNCATE", "TRIGGER"])
    }

    pub fn sees_relation(&self, relation: u32) -> bool {
        self.has_any("any column", relation, &["SELECT"]) || self.may_change(relation)
    }

    pub fn sees_column(&self, relation: u32, position: usize) -> bool {
        self.has_any("column", format!("{relation}.{position}"), &["SELECT", "INSERT", "UPDATE", "REFERENCES"])
    }

    pub fn may_use_type(&self, oid: u32) -> bool {
        self.has_any("type", oid, &["USAGE"])
    }

    pub fn may_read_sequence(&self, sequence: u32) -> bool {
        self.has_any("sequence", sequence, &["SELECT", "USAGE"])
    }
}

/// The relation whose privileges apply: a chunk has those of its hypertable.
pub(super) fn granted_oid(class: &Class) -> u32 {
    if let What::Chunk(table, _) = &class.what { table.id.0 } else { class.oid }
}
