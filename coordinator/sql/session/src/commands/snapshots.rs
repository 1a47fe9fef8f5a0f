//! `pg_export_snapshot()` and `SET TRANSACTION SNAPSHOT`, with PostgreSQL's rules for who may share a snapshot.

use crate::state::{Isolation, ServerState, TransactionState};
use cluster::leader::Exporter;
use proto::{Error, Result, SqlState};

pub async fn export(server: &ServerState, txn: &mut TransactionState) -> Result<String> {
    if txn.block.has_savepoints() {
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, "cannot export a snapshot from a subtransaction"));
    }
    txn.block.has_read_rows = true;
    let mut secret = [0; 8];
    server.rng.fill(&mut secret);
    let (exporter, transaction) = (described(txn), txn.handle());
    transaction.lock().await.export_snapshot(exporter, u64::from_le_bytes(secret))
}

pub async fn import(txn: &mut TransactionState, identifier: &str) -> Result<()> {
    let refused = |text: &str, hint: &str| Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).hint(hint));
    let transaction = txn.handle();
    let mut transaction = transaction.lock().await;
    if txn.block.queried || txn.block.has_savepoints() || transaction.has_changes() {
        let text = "SET TRANSACTION SNAPSHOT must be called before any query";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text));
    }
    let repeatable = "Begin the transaction with ISOLATION LEVEL REPEATABLE READ.";
    if !matches!(txn.block.characteristics.isolation, Isolation::RepeatableRead | Isolation::Serializable) {
        let text = "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ";
        return refused(text, repeatable);
    }
    let (export, own) = (txn.cluster.exported_snapshot(identifier)?, described(txn));
    if own.is_serializable && !export.exporter.is_serializable {
        let text = "a serializable transaction cannot import a snapshot from a non-serializable transaction";
        return refused(text, repeatable);
    }
    if own.is_serializable && export.exporter.is_read_only && !own.is_read_only {
        let text = "a non-read-only serializable transaction cannot import a snapshot from a read-only transaction";
        return refused(text, "Begin the transaction with READ ONLY.");
    }
    if own.database != export.exporter.database {
        return refused("cannot import a snapshot from a different database", "Connect to the exporter's database.");
    }
    if export.as_of_us.is_some() {
        if !txn.cluster.catalog().is_superuser(txn.current_user()) {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "must be superuser to import a snapshot of the past",
            ));
        }
        txn.block.set_read_only(true)?;
    }
    transaction.import_snapshot(&export);
    txn.block.queried = true;
    Ok(())
}

fn described(txn: &TransactionState) -> Exporter {
    Exporter {
        database: txn.database.clone(),
        is_serializable: txn.block.characteristics.isolation == Isolation::Serializable,
        is_read_only: txn.block.characteristics.read_only,
    }
}
