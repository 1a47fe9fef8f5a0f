//! Relations whose rows a plan locks as it runs. They have the addresses of their rows, and need the right to update.

use super::relations::StatementRelations;
use catalog::{Privilege, Securable};
use definitions::TableDef;
use definitions::policy::PolicyCommand;
use pgcatalog::SystemCatalog;
use planner::{Relation, Relations, Restricted};
use proto::{Result, TableId};
use std::sync::Arc;
use tree::{Reader, RelationName};

/// The relations that a statement has named as [`RelationName::Locked`].
#[derive(Default)]
pub struct LockedRelations {
    pub tables: Vec<Arc<TableDef>>,
    /// Tables and views, each with the role that must be allowed to update it.
    updated: Vec<(TableId, String)>,
}

impl StatementRelations {
    /// What `Locked(name)` means. `None` for a relation whose rows cannot be locked.
    pub fn lockable(&self, name: &RelationName) -> Option<Relation> {
        let role = match name.reader() {
            Reader::System => None,
            Reader::OwnerOf(view) if let Some(owner) = self.catalog.relation_by_id(view)?.definer() => {
                Some(owner.to_owned())
            }
            Reader::OwnerOf(_) | Reader::Session => Some(self.host.system.current_user()),
        };
        let (id, relation) = match self.relation(name)? {
            Relation::Table { def, chunks } if def.query.is_none() => {
                self.locked.lock().tables.push(Arc::clone(&def));
                (def.id, Relation::Target { def, chunks, only: Arc::default() })
            }
            view @ Relation::View { id, .. } => (id, view),
            Relation::Restricted(part) if part.table.as_ref().is_none_or(|table| table.query.is_none()) => {
                let mut locked =
                    Restricted { source: RelationName::Locked(Box::new(part.source.clone())), ..(*part).clone() };
                if let (Some(table), Some(role), true) = (&part.table, &role, part.hides_rows) {
                    locked.conditions = self.visible(table, role, &[PolicyCommand::Update, PolicyCommand::Select]);
                }
                let id = part.table.as_ref().map(|table| table.id).or_else(|| Some(self.find(name)?.id()))?;
                (id, Relation::Restricted(Arc::new(locked)))
            }
            _ => return None,
        };
        self.locked.lock().updated.extend(role.map(|role| (id, role)));
        Some(relation)
    }

    /// # Errors
    /// `42501` for the first relation whose rows are locked by a role that may not update it.
    pub fn check_lockable(&self) -> Result<()> {
        let locked = self.locked.lock();
        match locked.updated.iter().find(|(id, role)| !self.catalog.may_with_columns(role, *id, Privilege::Update, &[]))
        {
            Some((id, _)) => Err(self.catalog.denied(Securable::Relation(*id))),
            None => Ok(()),
        }
    }
}
