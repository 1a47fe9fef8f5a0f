//! BEGIN, COMMIT, ROLLBACK, and what a transaction is like: its isolation level, whether it may write.

use super::Session;
use super::block::Block;
use super::block::{Ending, Isolation, State};
use super::dispatch::done;
use proto::{Result, SqlState};
use service::{Notice, Outcome};
use settings::Variables;
use syntax::ast::{Set, Statement, TransactionAccessMode, TransactionIsolationLevel, TransactionMode};

pub(super) fn begin(session: &mut Session, modes: &[TransactionMode], tag: &'static str) -> Result<Outcome> {
    let now_us = session.server.clock.now_us();
    if !session.block.begin(&session.variables, now_us) {
        let code = SqlState::ACTIVE_SQL_TRANSACTION;
        session.notice(Notice::warning(code, "there is already a transaction in progress"));
    }
    set_modes(&mut session.block, modes)?;
    done(tag)
}

/// SET TRANSACTION.
pub(super) fn set_transaction(session: &mut Session, modes: &[TransactionMode]) -> Result<()> {
    if matches!(session.block.state, State::Idle | State::Implicit) {
        let message = "SET TRANSACTION can only be used in transaction blocks";
        session.notice(Notice::warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    set_modes(&mut session.block, modes)
}

fn set_modes(block: &mut Block, modes: &[TransactionMode]) -> Result<()> {
    modes.iter().try_for_each(|mode| match mode {
        TransactionMode::AccessMode(mode) => block.set_read_only(*mode == TransactionAccessMode::ReadOnly),
        TransactionMode::IsolationLevel(level) => block.set_isolation(isolation(*level)?),
    })
}

fn isolation(level: TransactionIsolationLevel) -> Result<Isolation> {
    match level {
        TransactionIsolationLevel::ReadUncommitted | TransactionIsolationLevel::ReadCommitted => {
            Ok(Isolation::ReadCommitted)
        }
        TransactionIsolationLevel::RepeatableRead | TransactionIsolationLevel::Snapshot => {
            Ok(Isolation::RepeatableRead)
        }
        TransactionIsolationLevel::Serializable => Ok(Isolation::Serializable),
    }
}

/// It is shown and changes nothing: no transaction that only reads fails for the sake of others.
pub(super) fn set_deferrable(session: &mut Session, statement: &Statement, on: bool) -> Result<()> {
    if matches!(statement, Statement::Set(Set::SetTransaction { session: true, .. })) {
        return session.variables.set("default_transaction_deferrable", if on { "on" } else { "off" });
    }
    session.block.characteristics.deferrable = on;
    Ok(())
}

/// SET SESSION CHARACTERISTICS.
pub(super) fn set_defaults(variables: &mut Variables, modes: &[TransactionMode]) -> Result<()> {
    for mode in modes {
        match mode {
            TransactionMode::AccessMode(access) => {
                let on = if *access == TransactionAccessMode::ReadOnly { "on" } else { "off" };
                variables.set("default_transaction_read_only", on)?;
            }
            TransactionMode::IsolationLevel(level) => {
                variables.set("default_transaction_isolation", &level.to_string())?;
            }
        }
    }
    Ok(())
}

/// # Errors
/// `25P01` for AND CHAIN outside of a block; the commit's own.
pub(super) async fn commit(session: &mut Session, chain: bool) -> Result<Outcome> {
    let ending = session.block.ending_of_commit();
    end(session, ending, chain, "COMMIT AND CHAIN").await?;
    done(if ending == Ending::Commit { "COMMIT" } else { "ROLLBACK" })
}

/// # Errors
/// `25P01` for AND CHAIN outside of a block.
pub(super) async fn rollback(session: &mut Session, chain: bool) -> Result<Outcome> {
    end(session, Ending::Rollback, chain, "ROLLBACK AND CHAIN").await?;
    done("ROLLBACK")
}

async fn end(session: &mut Session, ending: Ending, chain: bool, what: &str) -> Result<()> {
    if chain {
        session.block.check_open(what)?;
    } else if matches!(session.block.state, State::Idle | State::Implicit) {
        let code = SqlState::NO_ACTIVE_SQL_TRANSACTION;
        session.notice(Notice::warning(code, "there is no transaction in progress"));
    }
    let (characteristics, generation) =
        (session.block.characteristics_to_chain(), session.block.savepoint_generation());
    session.end(ending).await?;
    if chain {
        let now_us = session.server.clock.now_us();
        session.block.chain(characteristics, generation, &session.variables, now_us);
    }
    Ok(())
}
