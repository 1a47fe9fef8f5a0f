//! The statements that begin, end and describe transactions, and LOCK.

use crate::ast::{IsolationLevel, LockMode, LockStmt, TransactionMode, TransactionStmt};
use crate::parser::Parser;
use proto::Result;

/// These may follow the verb. TRAN is an extension.
const NOISE_WORDS: &[&str] = &["TRANSACTION", "WORK", "TRAN"];

impl Parser<'_> {
    /// `None` if no such statement begins here.
    pub(super) fn transaction(&mut self) -> Result<Option<TransactionStmt>> {
        Ok(Some(match () {
            () if self.eat("BEGIN") => {
                self.eat_any(NOISE_WORDS);
                TransactionStmt::Begin(self.transaction_modes()?)
            }
            () if self.eat("START TRANSACTION") => TransactionStmt::Start(self.transaction_modes()?),
            () if self.eat_any(&["COMMIT", "END"]) => TransactionStmt::Commit { chain: self.and_chain() },
            () if self.eat("ABORT") => TransactionStmt::Rollback { chain: self.and_chain() },
            () if self.eat("ROLLBACK") => {
                let chain = self.and_chain();
                match self.eat_before_name("TO", "SAVEPOINT") {
                    true => TransactionStmt::RollbackTo(self.ident()?),
                    false => TransactionStmt::Rollback { chain },
                }
            }
            () if self.eat("SAVEPOINT") => TransactionStmt::Savepoint(self.ident()?),
            () if self.eat_before_name("RELEASE", "SAVEPOINT") => TransactionStmt::Release(self.ident()?),
            () => return Ok(None),
        }))
    }

    fn and_chain(&mut self) -> bool {
        self.eat_any(NOISE_WORDS);
        !self.eat("AND NO CHAIN") && self.eat("AND CHAIN")
    }

    /// The commas between them are optional.
    pub(super) fn transaction_modes(&mut self) -> Result<Vec<TransactionMode>> {
        use TransactionMode::{Deferrable, Isolation, ReadOnly};
        let mut modes = Vec::new();
        while !self.is_at_end() {
            self.next += usize::from(!modes.is_empty() && self.sees(","));
            modes.push(match () {
                // This name is an extension.
                () if self.eat("ISOLATION LEVEL SNAPSHOT") => Isolation(IsolationLevel::RepeatableRead),
                () if self.eat("ISOLATION LEVEL") => Isolation(self.one_of(IsolationLevel::PHRASES)?),
                () if self.eat("READ") => ReadOnly(self.one_of([("ONLY", true), ("WRITE", false)])?),
                () => Deferrable(self.one_of([("DEFERRABLE", true), ("NOT DEFERRABLE", false)])?),
            });
        }
        Ok(modes)
    }

    pub(super) fn lock_tables(&mut self) -> Result<LockStmt> {
        self.eat("TABLE");
        let relations = self.list(|parser| Ok(parser.table_with_descendants()?.name))?;
        let mode = if self.eat("IN") { self.one_of(LockMode::PHRASES)? } else { LockMode::AccessExclusive };
        Ok(LockStmt { relations, mode, nowait: self.eat("NOWAIT") })
    }
}
