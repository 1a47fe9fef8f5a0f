//! The grammar of PL/pgSQL. This file reads blocks and conditions. `declarations`, `loops` and `cursors` read what their names say,
//! `errors` reads RAISE and ASSERT, and `sql` the expressions and SQL statements within all of them.

mod cursors;
mod declarations;
mod errors;
mod loops;
mod sql;

pub use sql::Sql;

use super::position::{position, slice, syntax};
use super::procedure::{Block, Declaration, Expression, Name, Preferred, Query, Step, TypeName};
use super::words::Words;
use errors::failure;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Ident};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::sync::Arc;

/// Blocks, loops and conditions within each other.
const DEPTH_MAX: usize = 50;

/// # Errors
/// `42601` for what is no block, `0A000` for what is not served.
pub fn parse_block(text: &str) -> Result<Block> {
    // SQL's tokenizer refuses the range `1.._n`. Expressions and constants are read from `text`, so a letter can stand in here.
    let tokens = crate::tokens(text).or_else(|_| crate::tokens(&text.replace(".._", "..x")));
    let tokens = tokens.map_err(|error| syntax(error.message, position(text, error.location)))?;
    let tokens = tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF));
    let tokens = tokens.collect::<Vec<_>>();
    let mut parser =
        Parser { text, words: Words { tokens: &tokens, next: 0 }, depth: 0, label: None, around: Vec::new() };
    let preferred = parser.options()?;
    parser.read_label()?;
    let block = Block { preferred, ..parser.block()? };
    parser.words.take_token(&Token::SemiColon);
    if parser.words.is_done() { Ok(block) } else { Err(parser.unexpected()) }
}

struct Parser<'a> {
    text: &'a str,
    words: Words<'a>,
    depth: usize,
    /// Of the statement that begins.
    label: Option<String>,
    /// The labels of the blocks and loops around this place, the innermost last, each with whether it is a loop.
    around: Vec<(Option<String>, bool)>,
}

fn wrong(message: impl Into<String>) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

impl Parser<'_> {
    fn unexpected(&self) -> Error {
        let found = self.words.peek().map_or_else(|| "end of input".to_owned(), |token| format!("\"{token}\""));
        Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near {found} in a PL/pgSQL block"))
    }

    fn expect(&mut self, words: &[&str]) -> Result<()> {
        if self.words.take_all(words) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_token(&mut self, token: &Token) -> Result<()> {
        if self.words.take_token(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn end(&mut self) -> Result<()> {
        self.expect_token(&Token::SemiColon)
    }

    fn take_assignment(&mut self) -> bool {
        self.words.take_token(&Token::Assignment) || self.words.take_token(&Token::Eq)
    }

    /// One or more, with commas between them.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.words.take_token(&Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn name(&mut self) -> Result<String> {
        self.words.name().ok_or_else(|| self.unexpected())
    }

    /// `a`, `r.b` or `$1`.
    fn variable(&mut self) -> Result<Name> {
        let mut parts = match self.words.peek().cloned() {
            Some(Token::Placeholder(number)) => {
                self.words.next += 1;
                vec![number]
            }
            _ => vec![self.name()?],
        };
        while self.words.take_token(&Token::Period) {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    fn is(&self, word: &str) -> bool {
        (Words { ..self.words }).take(word)
    }

    fn written(&self, from: usize, to: usize) -> String {
        let tokens: &[&TokenWithSpan] = self.words.tokens.get(from..to).unwrap_or_default();
        slice(self.text, tokens)
    }

    /// The options that begin with `#`.
    fn options(&mut self) -> Result<Option<Preferred>> {
        let mut preferred = None;
        while self.words.take_token(&Token::Sharp) {
            match (self.name()?.as_str(), self.name()?.as_str()) {
                ("variable_conflict", "use_variable") => preferred = Some(Preferred::Variable),
                ("variable_conflict", "use_column") => preferred = Some(Preferred::Column),
                ("variable_conflict", "error") => preferred = None,
                (option, value) => {
                    return Err(Error::unsupported(format!("the option #{option} {value} of PL/pgSQL"))
                        .hint("Leave the line out. Only #variable_conflict has an effect."));
                }
            }
        }
        Ok(preferred)
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        match self.depth > DEPTH_MAX {
            true => Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "a block with too many levels")),
            false => Ok(()),
        }
    }

    /// `<<name>>`.
    fn read_label(&mut self) -> Result<()> {
        self.label = None;
        if self.words.take_token(&Token::ShiftLeft) {
            self.label = Some(self.name()?);
            self.words.take_token(&Token::ShiftRight).then_some(()).ok_or_else(|| self.unexpected())?;
        }
        Ok(())
    }

    /// END may repeat it.
    fn skip_label(&mut self, label: Option<&str>) {
        if label.is_some() && (Words { ..self.words }).name().as_deref() == label {
            self.words.next += 1;
        }
    }

    fn block(&mut self) -> Result<Block> {
        self.descend()?;
        let label = self.label.take();
        let mut block = Block { label: label.clone(), ..Block::default() };
        if self.words.take("DECLARE") {
            while !self.is("BEGIN") {
                if !self.words.take("DECLARE") {
                    block.declared.push(self.declaration()?);
                }
            }
        }
        self.around.push((label.clone(), false));
        self.expect(&["BEGIN"])?;
        block.body = self.steps(&["EXCEPTION", "END"])?;
        if self.words.take("EXCEPTION") {
            while self.words.take("WHEN") {
                let mut names = Vec::new();
                while names.is_empty() || self.words.take("OR") {
                    let name = if self.words.take("SQLSTATE") { self.constant() } else { self.words.name() };
                    names.push(name.ok_or_else(|| self.unexpected())?);
                }
                self.expect(&["THEN"])?;
                block.handlers.push((names, self.steps(&["WHEN", "END"])?));
            }
        }
        self.expect(&["END"])?;
        self.around.pop();
        self.skip_label(label.as_deref());
        self.depth -= 1;
        Ok(block)
    }

    fn steps(&mut self, stops: &[&str]) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        while !stops.iter().any(|stop| self.is(stop)) {
            if self.words.is_done() {
                return Err(self.unexpected());
            }
            steps.extend(self.step()?);
        }
        Ok(steps)
    }

    /// `None` does nothing.
    fn step(&mut self) -> Result<Option<Step>> {
        self.read_label()?;
        if self.is("DECLARE") || self.is("BEGIN") {
            let block = self.block()?;
            self.end()?;
            return Ok(Some(Step::Block(block)));
        }
        let step = match () {
            // A variable may be called `open` or `close`.
            () if self.is_assignment() => Some(self.assignment()?),
            () if self.words.take("NULL") => None,
            () if self.words.take("IF") => return self.condition().map(Some),
            () if self.words.take("CASE") => return self.case().map(Some),
            () if self.words.take("ASSERT") => Some(self.assertion()?),
            () if ["LOOP", "WHILE", "FOR", "FOREACH"].iter().any(|word| self.is(word)) => Some(self.repetition()?),
            () if self.words.take("EXIT") => Some(self.leave(true)?),
            () if self.words.take("CONTINUE") => Some(self.leave(false)?),
            () if self.words.take_all(&["RETURN", "QUERY"]) => Some(Step::ReturnQuery(self.query(&[])?)),
            () if self.words.take("RETURN") => {
                let is_next = self.words.take("NEXT");
                let has_value = self.words.peek() != Some(&Token::SemiColon);
                let value = if has_value { Some(self.expression(&[])?) } else { None };
                Some(if is_next { Step::ReturnNext(value) } else { Step::Return(value) })
            }
            () if self.words.take("RAISE") => Some(self.raise()?),
            () if self.words.take("EXECUTE") => {
                let text = self.expression(&["INTO", "USING"])?;
                let (before, (into, strict)) = (self.using()?, self.targets()?);
                let using = if before.is_empty() { self.using()? } else { before };
                Some(Step::Run { query: Query::Text(text, using), into, strict })
            }
            () if self.words.take_all(&["GET", "STACKED", "DIAGNOSTICS"]) => {
                let mut items = Vec::new();
                loop {
                    let variable = self.variable()?;
                    self.take_assignment();
                    items.push((variable, self.name()?));
                    if !self.words.take_token(&Token::Comma) {
                        break Some(Step::Caught(items));
                    }
                }
            }
            () if self.words.take_all(&["GET", "DIAGNOSTICS"])
                || self.words.take_all(&["GET", "CURRENT", "DIAGNOSTICS"]) =>
            {
                let variable = self.variable()?;
                self.take_assignment();
                if self.is("PG_CONTEXT") {
                    return Err(Error::unsupported("PG_CONTEXT in GET DIAGNOSTICS")
                        .hint("Pass the caller's name as an argument."));
                }
                self.expect(&["ROW_COUNT"])?;
                Some(Step::RowCount(variable))
            }
            () if self.is("COMMIT") || self.is("ROLLBACK") => {
                let commits = self.words.take("COMMIT") || !self.words.take("ROLLBACK");
                let chain = !self.words.take_all(&["AND", "NO", "CHAIN"]) && self.words.take_all(&["AND", "CHAIN"]);
                Some(Step::EndTransaction { commits, chain })
            }
            () if self.words.take("OPEN") => Some(self.open()?),
            () if self.words.take("FETCH") => Some(self.fetch(false)?),
            () if self.words.take("MOVE") => Some(self.fetch(true)?),
            () if self.words.take("CLOSE") => Some(Step::Close(self.variable()?)),
            () => Some(self.statement()?),
        };
        self.end()?;
        Ok(step)
    }

    fn condition(&mut self) -> Result<Step> {
        self.descend()?;
        let mut branches = Vec::new();
        loop {
            let condition = Some(self.expression(&["THEN"])?);
            self.expect(&["THEN"])?;
            branches.push((condition, self.steps(&["ELSIF", "ELSEIF", "ELSE", "END"])?));
            if !(self.words.take("ELSIF") || self.words.take("ELSEIF")) {
                break;
            }
        }
        if self.words.take("ELSE") {
            branches.push((None, self.steps(&["END"])?));
        }
        self.expect(&["END", "IF"])?;
        self.end()?;
        self.depth -= 1;
        Ok(Step::If(branches))
    }

    /// As IF; a value that is compared goes into a variable first.
    fn case(&mut self) -> Result<Step> {
        self.descend()?;
        let name = format!("\u{2063}case{}", self.words.next);
        let value = if self.is("WHEN") { None } else { Some(self.expression(&["WHEN"])?) };
        let mut branches = Vec::new();
        while self.words.take("WHEN") {
            let condition = match value {
                Some(_) => is_among(&name, self.list(|parser| parser.item(&["THEN"]))?),
                None => self.expression(&["THEN"])?,
            };
            self.expect(&["THEN"])?;
            branches.push((Some(condition), self.steps(&["WHEN", "ELSE", "END"])?));
        }
        let none = || vec![failure("20000", None, "case not found")];
        branches.push((None, if self.words.take("ELSE") { self.steps(&["END"])? } else { none() }));
        self.expect(&["END", "CASE"])?;
        self.end()?;
        self.depth -= 1;
        let declared = value.map(|value| Declaration::Variable {
            name,
            ty: TypeName::Inferred,
            value: Some(value),
            not_null: false,
        });
        Ok(Step::Block(Block {
            declared: declared.into_iter().collect(),
            body: vec![Step::If(branches)],
            ..Block::default()
        }))
    }
}

fn is_among(variable: &str, values: Vec<Expression>) -> Expression {
    let list = values.into_iter().map(|value| value.map(Arc::unwrap_or_clone)).collect::<Result<_>>()?;
    Ok(Arc::new(Expr::InList {
        expr: Box::new(Expr::Identifier(Ident::with_quote('"', variable))),
        list,
        negated: false,
    }))
}
