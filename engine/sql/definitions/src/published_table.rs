//! Finds a table's entry in a publication, and the key of its replica identity.

use crate::publishing::{Membership, ReplicaIdentity};
use crate::{KeyDef, TableDef};

impl TableDef {
    pub fn membership(&self, publication: u32) -> Option<&Membership> {
        self.publishing.memberships.iter().find(|own| own.publication == publication)
    }

    /// The key that the replica identity names, if it still identifies every row.
    pub fn identity_key(&self) -> Option<&KeyDef> {
        match self.publishing.identity {
            ReplicaIdentity::Default => self.primary_key(),
            ReplicaIdentity::Index(oid) => self.keys.iter().find(|key| key.oid == oid && self.is_identified_by(key)),
            ReplicaIdentity::Full | ReplicaIdentity::Nothing => None,
        }
    }

    /// Whether the key is made of columns that are never NULL, and covers all rows.
    pub fn is_identified_by(&self, key: &KeyDef) -> bool {
        key.is_over_columns() && key.columns.iter().all(|id| self.column_by_id(*id).is_some_and(|own| !own.nullable))
    }
}
