//! BEGIN, and what a transaction is like: its isolation level, and whether it may write.

use crate::outcomes::done;
use crate::state::{Block, Client, Isolation, ServerState, TransactionState};
use proto::{Result, SqlState};
use service::{Notice, Outcome};
use settings::Variables;
use syntax::ast::{IsolationLevel, TransactionMode};

pub fn begin(
    server: &ServerState,
    txn: &mut TransactionState,
    client: &mut Client,
    modes: &[TransactionMode],
    tag: &'static str,
) -> Result<Outcome> {
    if !txn.block.begin(&txn.variables, server.clock.now_us()) {
        let code = SqlState::ACTIVE_SQL_TRANSACTION;
        client.notice(txn, Notice::warning(code, "there is already a transaction in progress"));
    }
    set_modes(&mut txn.block, modes)?;
    done(tag)
}

/// SET TRANSACTION.
pub fn set_transaction(txn: &mut TransactionState, client: &mut Client, modes: &[TransactionMode]) -> Result<()> {
    if let Err(error) = txn.check_outlasts("SET TRANSACTION") {
        client.notice(txn, Notice::warning(error.code, error.message.clone()));
    }
    set_modes(&mut txn.block, modes)
}

fn set_modes(block: &mut Block, modes: &[TransactionMode]) -> Result<()> {
    modes.iter().try_for_each(|mode| match *mode {
        TransactionMode::ReadOnly(on) => block.set_read_only(on),
        TransactionMode::Isolation(level) => block.set_isolation(match level {
            IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::RepeatableRead => Isolation::RepeatableRead,
            IsolationLevel::Serializable => Isolation::Serializable,
        }),
        // It is only shown, because no transaction that only reads fails for the sake of others.
        TransactionMode::Deferrable(on) => {
            block.characteristics.deferrable = on;
            Ok(())
        }
    })
}

/// SET SESSION CHARACTERISTICS.
pub fn set_defaults(variables: &mut Variables, modes: &[TransactionMode]) -> Result<()> {
    let switch = |on| if on { "on" } else { "off" };
    modes.iter().try_for_each(|mode| match *mode {
        TransactionMode::ReadOnly(on) => variables.set("default_transaction_read_only", switch(on)),
        TransactionMode::Isolation(level) => variables.set("default_transaction_isolation", &level.to_string()),
        TransactionMode::Deferrable(on) => variables.set("default_transaction_deferrable", switch(on)),
    })
}
