//! Temporary tables, views and sequences. They lie in a schema of the session's own, `pg_temp_<process number>`, which comes first in its
//! search path and goes with the session. Each server drops what its lost sessions have left when it gets a lease.

use super::TransactionState;
use catalog::temporary::PREFIX;
use catalog::{CatalogChange, CatalogState, FunctionDef, Object, Relation, Right, Schema, Tag};
use definitions::SharedMap;
use gateway::{Cluster, Transaction};
use proto::failpoint::Bug;
use proto::{Error, Result, SqlState, TableId};
use std::sync::Arc;
use syntax::ast::OnCommitAction;

/// Owns the schemas; what lies in them belongs to who made it.
const OWNER: &str = "postgres";

/// What a session knows of its own.
#[derive(Default)]
pub struct Temporary {
    /// The schema, once it has had one.
    schema: Option<String>,
    /// The tables that lose their rows at the end of each transaction.
    pub emptied: Vec<TableId>,
}

impl Temporary {
    pub fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }
}

/// The session's schema, made if there is none yet.
pub async fn schema(txn: &mut TransactionState) -> Result<String> {
    let name = format!("{PREFIX}{}", txn.pid);
    let catalog = txn.catalog().await;
    let database = txn.database.clone();
    let mut exists = catalog.database(&database)?.schemas.contains_key(&name);
    if exists && txn.temporary.schema.is_none() {
        // Of another session that had this number.
        drop_schema(&mut *txn.handle().lock().await, &database, &name)?;
        exists = false;
    }
    if !catalog.may_in_database(txn.current_user(), &database, Right::Temporary) {
        let text = format!("permission denied to create temporary tables in database \"{database}\"");
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
    }
    if !exists {
        let schema = Schema {
            oid: txn.cluster.new_oid(),
            owner: OWNER.to_owned(),
            relations: SharedMap::new(),
            comment: None,
            rights: None,
        };
        txn.change(CatalogChange::CreateSchema { database, name: name.clone(), schema }).await?;
    }
    txn.temporary.schema = Some(name.clone());
    Ok(name)
}

/// Before a commit: what `ON COMMIT` asked for.
pub async fn run_on_commit(txn: &mut TransactionState) -> Result<()> {
    if txn.temporary.emptied.is_empty() && txn.block.effects.on_commit.is_empty() {
        return Ok(());
    }
    let (own, committed) = (txn.catalog().await, txn.cluster.catalog());
    let (schema, database) = (txn.temporary.schema.clone(), txn.database.clone());
    let is_in = |catalog: &CatalogState, table: TableId| {
        catalog.table_by_id(table).is_some_and(|it| {
            (Some(&it.schema) == schema.as_ref() && it.database == database) || Bug::OnCommitOutlivesRollback.is_on()
        })
    };
    for (table, action) in std::mem::take(&mut txn.block.effects.on_commit) {
        match action {
            OnCommitAction::Drop => drop_one(&mut *txn.handle().lock().await, &database, table)?,
            _ => txn.temporary.emptied.push(table),
        }
    }
    // A table that this transaction drops is back if the commit fails.
    txn.temporary.emptied.retain(|table| is_in(&own, *table) || is_in(&committed, *table));
    for table in txn.temporary.emptied.clone() {
        if is_in(&*txn.catalog().await, table) {
            txn.change(CatalogChange::Truncate(table)).await?;
        }
    }
    Ok(())
}

/// All that the session has, in the open transaction.
pub async fn discard(txn: &mut TransactionState) -> Result<()> {
    let Some(schema) = txn.temporary.schema.clone() else { return Ok(()) };
    let database = txn.database.clone();
    drop_schema(&mut *txn.handle().lock().await, &database, &schema)
}

/// When the session ends. What cannot go now goes with the server's next lease.
pub async fn end(txn: &mut TransactionState) {
    let Some(schema) = txn.temporary.schema.take() else { return };
    let (registry, database) = (&txn.server.registry, &txn.database);
    let dropped = async {
        let mut transaction = registry.synced().await?.begin();
        drop_schema(&mut transaction, database, &schema)?;
        transaction.commit().await
    };
    if let Err(error) = dropped.await {
        tracing::warn!(schema, %error, "temporary tables stay until this server's next lease");
    }
}

/// Drops the schemas of the sessions that `is_lost` names by their pids.
///
/// # Errors
/// Of the commit.
pub async fn sweep(cluster: &Arc<Cluster>, is_lost: impl Fn(i32) -> bool) -> Result<()> {
    let mut left = Vec::new();
    for database in cluster.catalog().databases() {
        let pid = |schema: &str| schema.strip_prefix(PREFIX)?.parse::<i32>().ok();
        let lost = database.schemas.keys().filter(|schema| pid(schema).is_some_and(&is_lost));
        left.extend(lost.map(|schema| (database.name.clone(), schema.clone())));
    }
    if left.is_empty() {
        return Ok(());
    }
    proto::mark!("recovery: the temporary tables of lost sessions are dropped");
    let mut transaction = cluster.begin();
    left.iter().try_for_each(|(database, schema)| drop_schema(&mut transaction, database, schema))?;
    transaction.commit().await.map(drop)
}

/// With all that is in it.
fn drop_schema(transaction: &mut Transaction, database: &str, schema: &str) -> Result<()> {
    let catalog = transaction.catalog().clone();
    let Some(found) = catalog.database(database)?.schemas.get(schema) else { return Ok(()) };
    found.relations.values().try_for_each(|relation| drop_one(transaction, database, *relation))?;
    drop_functions(transaction, database, Tag::Schema(database, schema), |_| true)?;
    transaction.change(CatalogChange::DropSchema { database: database.to_owned(), name: schema.to_owned() })
}

/// The chosen functions, and before each the views that call it.
fn drop_functions(
    transaction: &mut Transaction,
    database: &str,
    among: Tag<'_>,
    is_chosen: impl Fn(&FunctionDef) -> bool,
) -> Result<()> {
    loop {
        let catalog = transaction.catalog().clone();
        let Some(function) = catalog.functions_with(among).find(|function| is_chosen(function)) else { return Ok(()) };
        match catalog.dependent_views(Object::Routine(function.oid)).first() {
            Some(view) => drop_one(transaction, database, view.id())?,
            None => transaction.change(CatalogChange::DropFunction(function.oid))?,
        }
    }
}

/// A relation, with the views that read it and the functions that take or return its rows.
fn drop_one(transaction: &mut Transaction, database: &str, relation: TableId) -> Result<()> {
    let mut waiting = vec![relation];
    while let Some(id) = waiting.last().copied() {
        let catalog = transaction.catalog().clone();
        if let Some(reader) = reader(&catalog, id).filter(|reader| !waiting.contains(reader)) {
            waiting.push(reader);
            continue;
        }
        if let Some(partition) = catalog.table_by_id(id).and_then(|table| table.partition.children().pop()) {
            waiting.push(partition);
            continue;
        }
        waiting.pop();
        match catalog.relation_by_id(id) {
            Some(Relation::Table(table)) => {
                for other in table.referenced_by.iter().filter_map(|other| catalog.table_by_id(*other)) {
                    for key in other.foreign_keys.iter().filter(|key| key.references == id) {
                        transaction.change(CatalogChange::DropForeignKey { table: other.id, key: key.name.clone() })?;
                    }
                }
                transaction.change(CatalogChange::DropTable(id))?;
            }
            Some(Relation::View(_)) => transaction.change(CatalogChange::DropView(id))?,
            Some(Relation::Sequence(_)) => transaction.change(CatalogChange::DropSequence(id))?,
            None => {}
        }
        drop_functions(transaction, database, Tag::Uses(id.0), |function| function.row_types().any(|used| used == id))?;
    }
    Ok(())
}

fn reader(catalog: &CatalogState, relation: TableId) -> Option<TableId> {
    catalog.dependent_views(Object::Relation(relation)).first().map(Relation::id)
}
