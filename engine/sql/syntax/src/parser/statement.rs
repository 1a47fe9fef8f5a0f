//! The choice among statements, and the small parts that definitions and utility statements share.

use super::Parser;
use crate::ast::{CreateStmt, DdlStmt, Ident, Location, QualifiedName, RangeVar, SelectClause, SelectInto, Statement};
use crate::diagnosis::syntax_error;
use crate::lexer::{Kind, Token};
use proto::{Error, Result};
use std::str::FromStr;

impl Parser<'_> {
    pub fn statement(&mut self) -> Result<Statement> {
        if !self.sees_preparable() {
            return match self.utility()? {
                Some(statement) => Ok(statement),
                None => self.ddl().map(Statement::from),
            };
        }
        let mut statement = self.preparable()?;
        if let Statement::Select(query) = &mut statement
            && let Some(SelectInto { name, temporary }) = take_into(&mut query.body)
        {
            let create = CreateStmt { query: Some(statement), ..CreateStmt::new(name, temporary) };
            return Ok(DdlStmt::CreateTable(create).into());
        }
        Ok(statement)
    }

    /// The value of the first of the phrases that comes next. One must.
    pub(super) fn one_of<T, const N: usize>(&mut self, choices: [(&str, T); N]) -> Result<T> {
        self.choose(choices).map_or_else(|| self.stop(), Ok)
    }

    /// A word or a quoted name, as [`Ident::folded`] gives it.
    pub fn name(&mut self) -> Result<String> {
        Ok(self.located_name()?.value)
    }

    pub(super) fn located_name(&mut self) -> Result<Ident> {
        if self.peek().is_name() { self.ident().map(|it| Ident { value: it.folded(), ..it }) } else { self.stop() }
    }

    /// A role, `PUBLIC`, `CURRENT_USER` or the like.
    pub(super) fn role_spec(&mut self) -> Result<Ident> {
        if self.peek().is_name() { self.ident() } else { self.stop() }
    }

    /// The name of an object that is defined or maintained. A database in it is noted.
    pub(super) fn object_name(&mut self) -> Result<QualifiedName> {
        self.qualified_name().inspect(|name| self.note_database(&name.0))
    }

    pub(super) fn note_database(&mut self, parts: &[Ident]) {
        if let [database, _, _] = parts {
            self.databases.push(database.folded());
        }
    }

    /// As an extension, the database may stand before the name of a schema. It is noted.
    pub(super) fn schema_name(&mut self) -> Result<Ident> {
        let first = self.ident()?;
        let Some(schema) = self.after(".", Self::ident)? else { return Ok(first) };
        self.databases.push(first.folded());
        Ok(schema)
    }

    /// A name that has no schema of its own. As an extension, one may be written.
    pub(super) fn unqualified_name(&mut self) -> Result<Ident> {
        let name = self.object_name()?;
        if name.0.len() > 1 {
            self.ignored(&format!("the schema before \"{}\"", name.last().value));
        }
        Ok(name.last().clone())
    }

    /// `[ONLY] name [*]`
    pub(super) fn table_with_descendants(&mut self) -> Result<RangeVar> {
        let (only, name) = (self.eat("ONLY"), self.object_name()?);
        self.eat("*");
        Ok(RangeVar { only, ..RangeVar::named(name) })
    }

    /// A string. As an extension it may be a name, which keeps its case.
    pub(super) fn text(&mut self) -> Result<String> {
        if self.peek().kind == Kind::Word { Ok(self.advance().text.to_owned()) } else { Ok(self.ident()?.value) }
    }

    /// The value of an option: a name, a string or a number.
    pub(super) fn option_value(&mut self) -> Result<String> {
        if self.sees_number() { self.signed_number() } else { Ok(self.ident()?.folded()) }
    }

    pub fn sees_number(&self) -> bool {
        self.peek().kind == Kind::Number || self.sees_any(&["-", "+"])
    }

    pub fn integer<T: FromStr>(&mut self) -> Result<T> {
        self.signed_number()?.parse().or_else(|_| {
            self.next -= 1;
            self.stop()
        })
    }

    /// A list in parentheses, which may be empty.
    pub(super) fn enclosed_or_empty<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.eat("( )") { Ok(Vec::new()) } else { self.enclosed(item) }
    }

    /// Skips a parenthesis and all that it encloses, if one comes next.
    pub fn skip_parentheses(&mut self) -> Result<()> {
        let mut depth = usize::from(self.eat("("));
        while depth > 0 && !self.is_at_end() {
            let token = self.advance();
            depth = depth + usize::from(token.is("(")) - usize::from(token.is(")"));
        }
        if depth == 0 { Ok(()) } else { self.stop() }
    }

    /// Whether it says CASCADE rather than RESTRICT or nothing.
    pub(super) fn cascade(&mut self) -> bool {
        !self.eat("RESTRICT") && self.eat("CASCADE")
    }
}

/// INTO stands in the first SELECT of a set operation.
fn take_into(body: &mut SelectClause) -> Option<SelectInto> {
    match body {
        SelectClause::Select(select) => select.into.take(),
        SelectClause::SetOperation(both) => take_into(&mut both.left),
        SelectClause::Values(_) | SelectClause::Parenthesized(_) => None,
    }
}

pub(super) fn set_once<T>(option: &mut Option<T>, value: T, location: Location) -> Result<()> {
    if option.replace(value).is_none() { Ok(()) } else { Err(redundant_option(location)) }
}

pub(super) fn redundant_option(location: Location) -> Error {
    location.mark(syntax_error("conflicting or redundant options"))
}

/// Where the content of a string begins. A string with escapes has no such place, because they shift what follows them.
pub(super) fn content_location(string: &Token, content: &str) -> Location {
    let quote_bytes = string.text.len().saturating_sub(content.len()) / 2;
    let is_verbatim = string.text.as_bytes()[quote_bytes..].starts_with(content.as_bytes());
    if is_verbatim { Location::at(string.start + quote_bytes) } else { Location::default() }
}

#[cfg(test)]
mod tests {
    fn one(sql: &str) -> crate::Parsed {
        crate::parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).remove(0)
    }

    #[test]
    fn spellings_of_one_statement_give_one_tree() {
        for (written, meant) in [
            ("BEGIN /* deferrable */ WORK READ ONLY", "BEGIN READ ONLY"),
            ("CREATE USER login", "CREATE ROLE login WITH LOGIN"),
            ("CREATE USER a NOLOGIN", "CREATE GROUP a NOLOGIN"),
            ("ALTER ROLE a SET search_path = 'a, b'", "ALTER USER a SET search_path TO A, b"),
            ("SET SCHEMA 'a b'", "SET SESSION search_path = \"a b\""),
            ("SET search_path = $user, a.B", "SET search_path = '$user', 'a.B'"),
            ("ALTER ROLE a SET my.x = Foo", "ALTER ROLE a SET my.x = 'Foo'"),
            ("REASSIGN OWNED BY a TO b CASCADE", "REASSIGN OWNED BY a TO b"),
            ("SHOW SESSION my x", "SHOW my.x"),
            ("RESET TIME ZONE", "RESET timezone"),
            ("FETCH next", "FETCH NEXT FROM \"next\""),
            ("FETCH -1 c", "FETCH PRIOR IN c"),
            ("MOVE BACKWARD -2 c", "MOVE FORWARD +2 c"),
            ("VACUUM (FULL, ANALYZE) a, s.b (x, y)", "VACUUM FULL FREEZE a, s.b"),
            ("ALTER TABLE t SET (tsdb.compress, x=-1)", "ALTER TABLE t SET (timescaledb.compress, x = '-1')"),
            ("CREATE SEQUENCE s START 5 INCREMENT -1", "CREATE SEQUENCE s START WITH 5 INCREMENT BY -1"),
            ("SELECT 1 INTO TEMP t UNION SELECT 2", "CREATE TEMP TABLE t AS SELECT 1 UNION SELECT 2"),
            ("COPY t TO STDOUT CSV FORCE QUOTE *", "COPY t TO STDOUT (FORMAT csv, FORCE_QUOTE *)"),
        ] {
            assert_eq!((one(written).statement, one(written).warnings), (one(meant).statement, vec![]), "{written}");
        }
    }
}
