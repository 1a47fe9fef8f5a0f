//! The SQL within PL/pgSQL: where an expression, a type or a statement ends, and its tree.

use super::BlockParser;
use super::tree::{Expression, Name, Query, StmtKind};
use crate::Parsed;
use crate::ast::{Const, Expr, ExprKind, Location, TypeName};
use crate::depth::check_depth;
use crate::diagnosis::diagnose;
use crate::lexer::{Lexer, Token};
use crate::parser::Parser;
use crate::script::{parse_tokens, tokenize};
use proto::{Error, Result};
use std::ops::Range;
use std::sync::Arc;

/// A statement as the block has it. It is parsed when it is first reached, because a long one must reserve memory for that.
#[derive(Debug, Clone)]
pub struct Sql {
    pub text: String,
    /// It has PERFORM in the place of SELECT.
    performs: bool,
    /// The tokens of INTO and its variables.
    into: Range<usize>,
}

impl Sql {
    /// # Errors
    /// As [`crate::parse`].
    pub fn parse(&self) -> Result<Vec<Parsed>> {
        parse_tokens(&self.text, &self.plain_tokens(tokenize(&self.text)?))
    }

    fn plain_tokens<'a>(&self, mut tokens: Vec<Token<'a>>) -> Vec<Token<'a>> {
        tokens.drain(self.into.clone());
        if self.performs {
            tokens[0].text = "SELECT";
        }
        tokens
    }
}

/// The tokens that the parser of SQL gets for a statement of a block.
pub(crate) fn statement_tokens(text: &str) -> Vec<Token<'_>> {
    let tokens = Lexer::new(text).collect::<Vec<_>>();
    let statement = BlockParser::new(text, &tokens).statement();
    match statement {
        Ok(StmtKind::ExecSql { query: Query::Sql(sql), .. }) => sql.plain_tokens(tokens),
        _ => tokens,
    }
}

pub(super) fn constant(value: Const) -> Expression {
    Ok(Arc::new(Expr::new(ExprKind::Const(value), Location::default())))
}

/// As in PostgreSQL, an expression is whatever a query may select, and the rest of that query may follow: `max(n) FROM t`.
pub(super) fn read_expression(text: &str) -> Expression {
    let as_query = |error| selected("SELECT (SELECT", text).map_err(|_| error);
    selected("SELECT (", text).or_else(as_query).map(Arc::new)
}

pub(super) fn read_type(text: &str) -> Result<Arc<TypeName>> {
    // Only within a statement can the grammar tell a mistake from a missing feature.
    crate::type_name(text).map(Arc::new).map_err(|error| selected("SELECT CAST(NULL AS", text).err().unwrap_or(error))
}

/// The only expression of the query that consists of `opening`, the text and a closing parenthesis.
fn selected(opening: &str, text: &str) -> Result<Expr> {
    let read = tokenize(text).and_then(|own| {
        let added = |words, start| Lexer::new(words).map(move |token| Token { start, ..token });
        let tokens = added(opening, 0).chain(own).chain(added(")", text.len())).collect::<Vec<_>>();
        check_depth(&tokens)?;
        Parser::new(text, &tokens[1..]).all(Parser::expr).map_err(|error| diagnose(text, &tokens, error))
    });
    read.map_err(|error| Error { position: None, ..error })
}

impl<'a> BlockParser<'a> {
    /// Passes tokens up to a semicolon, a bracket that closes, or a place outside of brackets and of CASE where `ends` is true.
    pub(super) fn skip(&mut self, ends: impl Fn(&Self) -> bool) {
        let (mut depth, mut cases_count, mut is_name) = (0_usize, 0_usize, false);
        while !self.is_done() {
            match self.cursor.peek().text {
                ";" | ")" | "]" if depth == 0 => break,
                "(" | "[" => depth += 1,
                ")" | "]" => depth -= 1,
                _ if depth > 0 || is_name => {}
                _ if cases_count == 0 && ends(self) => break,
                _ if self.cursor.sees("CASE") => cases_count += 1,
                _ if self.cursor.sees("END") => cases_count = cases_count.saturating_sub(1),
                _ => {}
            }
            is_name = self.cursor.sees_any(&[".", "AS"]);
            self.cursor.next += 1;
        }
    }

    /// The text up to one of these words or symbols.
    pub(super) fn until(&mut self, stops: &[&str]) -> Result<&'a str> {
        let start = self.cursor.next;
        self.skip(|parser| parser.cursor.sees_any(stops));
        if start == self.cursor.next { Err(self.unexpected()) } else { Ok(self.part_since(start)) }
    }

    /// The text from the token `start` on, which is noted as SQL. It replaces what an abandoned attempt has noted there.
    pub(super) fn part_since(&mut self, start: usize) -> &'a str {
        let text = self.cursor.text_since(start);
        if let Some(first) = self.cursor.tokens.get(start).filter(|_| !text.is_empty()) {
            self.parts.truncate(self.parts.partition_point(|part| part.end <= first.start));
            self.parts.push(first.start..first.start + text.len());
        }
        text
    }

    pub(super) fn expression(&mut self, stops: &[&str]) -> Result<Expression> {
        Ok(read_expression(self.until(stops)?))
    }

    /// An expression of a list.
    pub(super) fn item(&mut self, stops: &[&str]) -> Result<Expression> {
        self.expression(&[stops, &[","]].concat())
    }

    pub(super) fn sql(&mut self, stops: &[&str]) -> Result<Sql> {
        Ok(Sql { text: self.until(stops)?.to_owned(), performs: false, into: 0..0 })
    }

    /// A statement, or EXECUTE.
    pub(super) fn query(&mut self, stops: &[&str]) -> Result<Query> {
        match self.cursor.eat("EXECUTE") {
            true => Ok(Query::Text(self.expression(&[stops, &["USING"][..]].concat())?, self.using()?)),
            false => self.sql(stops).map(Query::Sql),
        }
    }

    pub(super) fn using(&mut self) -> Result<Vec<Expression>> {
        if self.cursor.eat("USING") { self.list(|parser| parser.item(&["LOOP", "INTO"])) } else { Ok(Vec::new()) }
    }

    /// The variables of an INTO, if one stands here, and whether it is STRICT.
    pub(super) fn targets(&mut self) -> Result<(Vec<Name>, bool)> {
        if !self.cursor.eat("INTO") {
            return Ok((Vec::new(), false));
        }
        let strict = self.cursor.eat("STRICT");
        Ok((self.list(Self::variable)?, strict))
    }

    pub(super) fn statement(&mut self) -> Result<StmtKind> {
        let (start, performs) = (self.cursor.next, self.cursor.sees("PERFORM"));
        self.skip(|parser| !performs && parser.cursor.sees("INTO") && !parser.follows(&["INSERT", "MERGE"]));
        let before_count = self.cursor.next - start;
        if before_count == 0 {
            return Err(self.unexpected());
        }
        let (into, strict) = self.targets()?;
        let clause = before_count..self.cursor.next - start;
        self.skip(|_| false);
        let sql = Sql { text: self.part_since(start).to_owned(), performs, into: clause };
        Ok(StmtKind::ExecSql { query: Query::Sql(sql), into, strict })
    }

    fn follows(&self, words: &[&str]) -> bool {
        self.cursor.tokens[self.cursor.next - 1].is_any(words)
    }

    pub(super) fn is_assignment(&mut self) -> bool {
        let start = self.cursor.next;
        let found = self.variable().is_ok() && (self.take_assignment() || self.cursor.eat("["));
        self.cursor.next = start;
        found
    }

    pub(super) fn assignment(&mut self) -> Result<StmtKind> {
        let (start, variable) = (self.cursor.next, self.variable()?);
        if self.take_assignment() {
            return Ok(StmtKind::Assign { variable, value: self.expression(&[])? });
        }
        self.until(&[":=", "="])?;
        let target = read_expression(self.part_since(start));
        if !self.take_assignment() {
            return Err(self.unexpected());
        }
        Ok(StmtKind::AssignPart { variable, target, value: self.expression(&[])? })
    }
}
