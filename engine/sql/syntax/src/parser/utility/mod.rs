//! The statements that are neither queries, writes nor definitions. This file chooses among them, and reads those about prepared
//! statements, cursors and routines. Unless a function says otherwise, the words by which it was chosen have been read.

mod copy;
mod maintenance;
mod setting;
mod transaction;

use super::Parser;
use super::statement::{content_location, set_once};
use crate::ast::{
    ChannelStmt, DeclareCursorStmt, DefElem, DiscardMode, ExecuteStmt, ExplainStmt, FetchDirection, FuncCall, Ident,
    PrepareStmt, Statement,
};
use proto::Result;

/// DESCRIBE and DESC are extensions.
const EXPLAIN: &[&str] = &["EXPLAIN", "DESCRIBE", "DESC"];

impl Parser<'_> {
    /// `None` if no such statement begins here.
    pub(super) fn utility(&mut self) -> Result<Option<Statement>> {
        Ok(Some(match () {
            () if let Some(backup) = self.backup()? => Statement::Backup(backup),
            () if let Some(transaction) = self.transaction()? => Statement::Transaction(transaction),
            () if self.eat("SET") => self.set_statement()?,
            () if self.sees("RESET") => Statement::VariableReset(self.set_or_reset()?),
            () if self.eat("SHOW") => Statement::VariableShow(self.shown_setting()?),
            () if self.eat("DISCARD TEMPORARY") => Statement::Discard(DiscardMode::Temp),
            () if self.eat("DISCARD") => Statement::Discard(self.one_of(DiscardMode::PHRASES)?),
            () if self.eat("LOCK") => Statement::Lock(self.lock_tables()?),
            () if self.eat("COPY") => Statement::Copy(Box::new(self.copy()?)),
            () if self.eat("CALL") => self.call_procedure()?,
            () if self.eat("DO") => self.do_block()?,
            () if self.eat_any(EXPLAIN) => self.explain()?,
            () if self.eat("PREPARE") => self.prepare()?,
            () if self.eat_any(&["EXECUTE", "EXEC"]) => self.execute()?,
            () if self.eat_before_name("DEALLOCATE", "PREPARE") => Statement::Deallocate(self.name_or_all()?),
            () if self.eat("DECLARE") => self.declare_cursor()?,
            () if self.eat("FETCH") => self.fetch_rows(false)?,
            () if self.eat("MOVE") => self.fetch_rows(true)?,
            () if self.eat("CLOSE") => Statement::ClosePortal(self.name_or_all()?),
            () if self.eat("LISTEN") => Statement::Channel(ChannelStmt::Listen(self.located_name()?)),
            () if self.eat("UNLISTEN *") => Statement::Channel(ChannelStmt::Unlisten(None)),
            () if self.eat("UNLISTEN") => Statement::Channel(ChannelStmt::Unlisten(Some(self.located_name()?))),
            () if self.eat("NOTIFY") => Statement::Channel(ChannelStmt::Notify {
                channel: self.located_name()?,
                payload: self.after(",", Self::string)?.unwrap_or_default(),
            }),
            () => return Ok(self.maintenance()?.map(Statement::Maintenance)),
        }))
    }

    fn name_or_all(&mut self) -> Result<Option<Ident>> {
        if self.eat("ALL") { Ok(None) } else { self.ident().map(Some) }
    }

    /// As an extension, empty parentheses may be left out.
    fn call_procedure(&mut self) -> Result<Statement> {
        let has_arguments = self.sees_at(self.name_length(), "(");
        let call = if has_arguments { self.func_call()? } else { FuncCall::new(self.qualified_name()?, Vec::new()) };
        Ok(Statement::Call(Box::new(call)))
    }

    /// Reads a keyword and the optional word after it. At the end of the statement, that word is a name and stays.
    fn eat_before_name(&mut self, keyword: &str, optional: &str) -> bool {
        let is_next = self.eat(keyword);
        if is_next && self.eat(optional) && self.is_at_end() {
            self.next -= 1;
        }
        is_next
    }

    fn do_block(&mut self) -> Result<Statement> {
        let (mut is_plpgsql, mut block) = (true, None);
        while !self.is_at_end() {
            match self.after("LANGUAGE", Self::ident)? {
                Some(language) => is_plpgsql = language.value == "plpgsql",
                None => {
                    let (token, body) = (*self.peek(), self.string()?);
                    block = Some(Statement::Do { body_location: content_location(&token, &body), body });
                }
            }
        }
        block.filter(|_| is_plpgsql).map_or_else(|| self.stop(), Ok)
    }

    fn explain(&mut self) -> Result<Statement> {
        let mut options = Vec::new();
        if self.sees("(") && !self.peek_at(1).is_any(&["(", "SELECT", "VALUES", "TABLE", "WITH"]) {
            options = self.enclosed(Self::explain_option)?;
        } else if !self.eat("QUERY PLAN") {
            for spellings in [&["analyze", "analyse"][..], &["verbose"]] {
                let option = DefElem { name: spellings[0].to_owned(), value: None, location: self.location() };
                options.extend(self.eat_any(spellings).then_some(option));
            }
        }
        if self.sees_any(EXPLAIN) {
            return self.stop();
        }
        Ok(Statement::Explain(ExplainStmt { options, statement: self.inner_statement()? }))
    }

    fn explain_option(&mut self) -> Result<DefElem> {
        let location = self.location();
        let name = if self.eat("ANALYSE") { "analyze".to_owned() } else { self.ident()?.value.to_lowercase() };
        let value = if self.sees_any(&[",", ")"]) { None } else { Some(self.option_value()?) };
        Ok(DefElem { name, value, location })
    }

    fn prepare(&mut self) -> Result<Statement> {
        let (name, types) = (self.ident()?, self.enclosed_if_any(Self::type_name)?);
        Ok(Statement::Prepare(PrepareStmt { name, types, statement: self.expect("AS", Self::inner_statement)? }))
    }

    /// That of EXPLAIN or PREPARE. As an extension, most statements can be prepared.
    fn inner_statement(&mut self) -> Result<Box<Statement>> {
        match if self.sees_preparable() { self.preparable()? } else { self.nested(Self::statement)? } {
            Statement::Copy(_) | Statement::Do { .. } | Statement::Fetch { .. } | Statement::Backup(_) => self.stop(),
            statement => Ok(Box::new(statement)),
        }
    }

    /// As an extension, the arguments need no parentheses.
    pub(super) fn execute(&mut self) -> Result<Statement> {
        let name = self.unqualified_name()?;
        let arguments = match () {
            () if self.sees("(") => self.enclosed_or_empty(Self::expr)?,
            () if self.is_at_end() || self.sees("WITH") => Vec::new(),
            () => self.list(Self::expr)?,
        };
        Ok(Statement::Execute(ExecuteStmt { name, arguments }))
    }

    fn declare_cursor(&mut self) -> Result<Statement> {
        let (name, mut binary, mut sensitivity, mut scroll) = (self.ident()?, false, None, None);
        while !self.eat("CURSOR") {
            let location = self.location();
            match () {
                () if self.eat("BINARY") => binary = true,
                () if self.eat_any(&["INSENSITIVE", "ASENSITIVE"]) => set_once(&mut sensitivity, (), location)?,
                () => set_once(&mut scroll, self.one_of([("SCROLL", true), ("NO SCROLL", false)])?, location)?,
            }
        }
        let hold = !self.eat("WITHOUT HOLD") && self.eat("WITH HOLD");
        let query = self.expect("FOR", Self::select_stmt)?;
        Ok(Statement::DeclareCursor(DeclareCursorStmt { name, binary, scroll, hold, query }))
    }

    fn fetch_rows(&mut self, moves: bool) -> Result<Statement> {
        // The last word is the cursor, even if it could be a direction.
        let direction =
            if self.next + 1 == self.tokens.len() { FetchDirection::Forward(1) } else { self.fetch_direction()? };
        self.eat_any(&["FROM", "IN"]);
        Ok(Statement::Fetch { cursor: self.ident()?, direction, moves })
    }

    fn fetch_direction(&mut self) -> Result<FetchDirection> {
        use FetchDirection::{Absolute, Backward, Forward, Relative};
        Ok(match () {
            () if self.eat("NEXT") => Forward(1),
            () if self.eat("PRIOR") => Backward(1),
            () if self.eat("FIRST") => Absolute(1),
            () if self.eat("LAST") => Absolute(-1),
            () if self.eat("ABSOLUTE") => Absolute(self.integer()?),
            () if self.eat("RELATIVE") => Relative(self.integer()?),
            () if self.eat_any(&["ALL", "FORWARD ALL"]) => Forward(u64::MAX),
            () if self.eat("BACKWARD ALL") => Backward(u64::MAX),
            () => {
                let sign: i64 = self.choose([("FORWARD", 1), ("BACKWARD", -1)]).unwrap_or(1);
                let count = if self.sees_number() { sign.saturating_mul(self.integer()?) } else { sign };
                u64::try_from(count).map_or(Backward(count.unsigned_abs()), Forward)
            }
        })
    }
}
