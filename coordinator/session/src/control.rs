//! BEGIN, COMMIT, ROLLBACK, and what a transaction is like: its isolation level, whether it may write.

use super::block::Block;
use super::block::{Ending, Isolation, State};
use super::dispatch::done;
use super::{Session, savepoint, snapshots};
use proto::{Result, SqlState};
use service::{Notice, Outcome};
use settings::Variables;
use syntax::ast::{IsolationLevel, TransactionMode, TransactionStmt};

pub(super) async fn run(session: &mut Session, statement: &TransactionStmt) -> Result<Outcome> {
    match statement {
        TransactionStmt::Begin(modes) => begin(session, modes, "BEGIN"),
        TransactionStmt::Start(modes) => begin(session, modes, "START TRANSACTION"),
        TransactionStmt::Commit { chain } => commit(session, *chain).await,
        TransactionStmt::Rollback { chain } => rollback(session, *chain).await,
        TransactionStmt::Savepoint(name) => savepoint::open(session, name).await,
        TransactionStmt::Release(name) => savepoint::release(session, name).await,
        TransactionStmt::RollbackTo(name) => savepoint::rollback_to(session, name).await,
        TransactionStmt::SetModes(modes) => set_transaction(session, modes).and(done("SET")),
        TransactionStmt::SetDefaults(modes) => set_defaults(&mut session.variables, modes).and(done("SET")),
        TransactionStmt::SetSnapshot(identifier) => snapshots::import(session, identifier).await.and(done("SET")),
    }
}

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
fn set_transaction(session: &mut Session, modes: &[TransactionMode]) -> Result<()> {
    if matches!(session.block.state, State::Idle | State::Implicit) {
        let message = "SET TRANSACTION can only be used in transaction blocks";
        session.notice(Notice::warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    set_modes(&mut session.block, modes)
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
fn set_defaults(variables: &mut Variables, modes: &[TransactionMode]) -> Result<()> {
    let switch = |on| if on { "on" } else { "off" };
    modes.iter().try_for_each(|mode| match *mode {
        TransactionMode::ReadOnly(on) => variables.set("default_transaction_read_only", switch(on)),
        TransactionMode::Isolation(level) => variables.set("default_transaction_isolation", &level.to_string()),
        TransactionMode::Deferrable(on) => variables.set("default_transaction_deferrable", switch(on)),
    })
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
