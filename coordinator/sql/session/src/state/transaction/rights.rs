//! Who the session is, and what it may do, today. Every check of a right reads the catalog that `catalog` returns, and the
//! name that `current_user` returns. This module keeps both current.
//!
//! Invariants
//! - Roles, owners, grants and policies are the newest ones, even if rows and definitions are those of a snapshot. Only a
//!   superuser who reads the past sees those of that time, so that a dump has them.
//! - The session holds a role by its oid. Once that role is dropped, the session goes by a name that no role can have.

use super::TransactionState;
use super::block::Isolation;
use catalog::CatalogState;
use gateway::Transaction;
use std::sync::{Arc, Weak};

/// The catalog of a transaction that keeps its snapshot, with the newest rights.
pub struct MergedCatalog {
    merged: Arc<CatalogState>,
    /// The two that it was made of.
    view: Weak<CatalogState>,
    newest: Weak<CatalogState>,
}

fn is_same(known: &Weak<CatalogState>, catalog: &Arc<CatalogState>) -> bool {
    std::ptr::eq(known.as_ptr(), Arc::as_ptr(catalog))
}

impl TransactionState {
    /// What exists as the transaction sees it, with today's rights.
    fn catalog_of(&mut self, transaction: &Transaction) -> Arc<CatalogState> {
        let view = transaction.catalog();
        let catalog = match self.block.characteristics.isolation {
            Isolation::ReadCommitted => Arc::clone(view),
            Isolation::RepeatableRead | Isolation::Serializable => self.with_newest_rights(transaction),
        };
        self.give_up_dropped_roles(&catalog);
        let is_superuser = |catalog: &CatalogState| catalog.is_superuser(self.current_user());
        if transaction.is_in_past() && is_superuser(&catalog) && is_superuser(view) {
            Arc::clone(view)
        } else {
            catalog
        }
    }

    /// Before a statement, which may check a right without its transaction's catalog. It begins no transaction.
    pub async fn check_held_roles(&mut self) {
        if self.open.is_some() {
            self.catalog().await;
        } else {
            let catalog = self.cluster.catalog();
            self.give_up_dropped_roles(&catalog);
        }
    }

    fn with_newest_rights(&mut self, transaction: &Transaction) -> Arc<CatalogState> {
        let (view, newest) = (transaction.catalog(), self.cluster.catalog());
        let known = self.merged_catalog.take().filter(|known| is_same(&known.view, view));
        let merged = match &known {
            _ if view.seq() == newest.seq() => return Arc::clone(view),
            Some(known) if is_same(&known.newest, &newest) => Arc::clone(&known.merged),
            _ => {
                // If its own changes no longer fit, the transaction is going to fail at its commit.
                let later = transaction.newest_catalog().unwrap_or_else(|_| Arc::clone(&newest));
                // What is dropped keeps the last rights that the transaction has seen.
                Arc::new(known.as_ref().map_or(view, |known| &known.merged).with_rights_of(&later))
            }
        };
        let (view, newest) = (Arc::downgrade(view), Arc::downgrade(&newest));
        self.merged_catalog = Some(MergedCatalog { merged: Arc::clone(&merged), view, newest });
        merged
    }

    fn give_up_dropped_roles(&mut self, catalog: &CatalogState) {
        let is_dropped = |(name, oid): &&(String, u32)| !catalog.has_role(name, *oid);
        while let Some((name, oid)) = self.variables.held_roles().iter().find(is_dropped).cloned() {
            // A restore replaces all roles, including that of the session which runs it.
            if catalog.check_restorer(self.cluster.restorer(self.pid)).is_ok() {
                return;
            }
            self.variables.replace_role(oid, &catalog.name_of_held(&name, oid));
            self.variables.login_user().clone_into(&mut self.login_user);
            self.note_superuser(catalog);
        }
    }

    /// What exists, as this transaction sees it, with today's rights.
    pub async fn catalog(&mut self) -> Arc<CatalogState> {
        let transaction = self.handle();
        let transaction = transaction.lock().await;
        self.catalog_of(&transaction)
    }

    pub async fn is_superuser(&mut self) -> bool {
        self.catalog().await.is_superuser(self.current_user())
    }

    /// The role may have changed.
    pub fn note_superuser(&mut self, catalog: &CatalogState) {
        let superuser = catalog.is_superuser(self.current_user());
        self.variables.set_base("is_superuser", if superuser { "on" } else { "off" });
    }
}
