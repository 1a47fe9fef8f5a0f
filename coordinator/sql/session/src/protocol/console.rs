//! The console's calls that are not statements.

use crate::session::Session;
use catalog::CatalogChange;
use futures::future::BoxFuture;
use proto::Result;
use service::console::{ConsoleSession, Sample};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl ConsoleSession for Session {
    fn forbid_effects(&mut self) {
        self.txn.forbids_effects = true;
    }

    fn saved_queries(&mut self) -> BoxFuture<'_, Result<BTreeMap<String, String>>> {
        Box::pin(async move {
            self.begin_call().await?;
            let catalog = self.txn.catalog().await;
            Ok(catalog.role(&self.txn.login_user)?.saved_queries.get(&self.txn.database).cloned().unwrap_or_default())
        })
    }

    fn save_query(&mut self, name: String, definition: Option<String>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.begin_call().await?;
            self.txn.cluster.catalog().check_not_restoring()?;
            self.txn.wrote.store(true, Ordering::Relaxed);
            let (role, database) = (self.txn.login_user.clone(), self.txn.database.clone());
            self.txn.change(CatalogChange::SaveQuery { role, database, name, definition }).await
        })
    }

    fn samples(&mut self, count: usize) -> BoxFuture<'_, Result<Vec<Sample>>> {
        Box::pin(self.server.registry.samples(&self.txn.cluster, count))
    }

    fn history_seconds(&mut self) -> BoxFuture<'_, Result<Option<f64>>> {
        Box::pin(async move {
            let cluster = Arc::clone(&self.txn.cluster);
            Ok(cluster.status(None).await?.history_seconds)
        })
    }
}
