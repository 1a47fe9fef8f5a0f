//! What the syntax of a statement says about its place in a transaction.

use syntax::ast::{ChannelStmt, Statement, TransactionStmt};

/// A cancel must not make the client doubt whether a transaction ended.
pub fn is_interruptible(statement: &Statement) -> bool {
    !leaves_failed_block(statement)
}

/// Whether a statement reads, if only the catalog: what a transaction is like cannot be changed behind it.
pub fn reads(statement: &Statement) -> bool {
    match statement {
        Statement::Ddl(_)
        | Statement::Select(_)
        | Statement::Copy(_)
        | Statement::Call(_)
        | Statement::Explain(_)
        | Statement::Execute(_)
        | Statement::DeclareCursor(_)
        | Statement::ClosePortal(_) => true,
        other => other.is_write(),
    }
}

/// Whether it fixes the snapshot of a transaction above READ COMMITTED, even where it does not count as reading.
pub fn fixes_snapshot(statement: &Statement) -> bool {
    match statement {
        Statement::Ddl(_) | Statement::Do { .. } | Statement::Prepare(_) | Statement::Deallocate(_) => true,
        Statement::Maintenance(maintenance) => maintenance.tag != "CHECKPOINT",
        _ => false,
    }
}

/// What a failed block still accepts: its end, and the way back to a savepoint.
pub fn leaves_failed_block(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Transaction(
            TransactionStmt::Commit { .. } | TransactionStmt::Rollback { .. } | TransactionStmt::RollbackTo(_)
        )
    )
}

/// Whether a statement changes nothing outside of its session, provided that its writes and its calls are refused as they occur.
pub fn stays_in_session(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Select(_)
            | Statement::Explain(_)
            | Statement::VariableShow(_)
            | Statement::VariableSet { .. }
            | Statement::VariableReset(_)
            | Statement::Transaction(TransactionStmt::Rollback { .. })
    )
}

/// The action of a statement that changes what the session keeps. Another role's code must not do that.
pub fn changes_session(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::Prepare(_) => "execute PREPARE",
        Statement::Deallocate(_) => "execute DEALLOCATE",
        Statement::Discard(_) => "execute DISCARD",
        Statement::ClosePortal(_) => "execute CLOSE",
        Statement::DeclareCursor(declare) if declare.hold => "create a cursor WITH HOLD",
        Statement::Channel(ChannelStmt::Listen(_)) => "execute LISTEN",
        Statement::Channel(ChannelStmt::Unlisten(_)) => "execute UNLISTEN",
        _ => return None,
    })
}
