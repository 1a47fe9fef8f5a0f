//! The SQL within PL/pgSQL: where an expression, a type or a statement ends, and its tree.

use super::{Parser, wrong};
use crate::parse::procedure::{Expression, Name, Query, Step};
use crate::parse::{Command, Parsed, parse, parse_edited};
use proto::{Error, Result};
use sqlparser::ast::{DataType, Expr, SelectItem, SetExpr, Statement, Value};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::ops::Range;
use std::sync::Arc;

/// A statement as the block has it. It is parsed when it is first reached, because a long one must reserve memory for that.
#[derive(Debug, Clone)]
pub struct Sql {
    pub text: String,
    /// It has PERFORM in the place of SELECT.
    performs: bool,
    /// The tokens of INTO and its variables. Blanks are not counted.
    into: Range<usize>,
}

impl Sql {
    /// # Errors
    /// As [`parse()`].
    pub fn parse(&self) -> Result<Vec<Parsed>> {
        if !self.performs && self.into.is_empty() {
            return parse(&self.text);
        }
        parse_edited(&self.text, |tokens| {
            let mut at = 0;
            tokens.retain(|token| {
                let is_blank = matches!(token.token, Token::Whitespace(_));
                at += usize::from(!is_blank);
                is_blank || !self.into.contains(&(at - 1))
            });
            if self.performs {
                tokens[0].token = Token::make_keyword("SELECT");
            }
        })
    }
}

pub(super) fn constant(value: Value) -> Expression {
    Ok(Arc::new(Expr::Value(value.into())))
}

/// As in PostgreSQL, an expression is whatever a query may select, and the rest of that query may follow: `max(n) FROM t`.
pub(super) fn read_expression(text: &str) -> Expression {
    let as_query = |error| selected(vec![Token::LParen, Token::make_keyword("SELECT")], text).map_err(|_| error);
    selected(vec![Token::LParen], text).or_else(as_query).map(Arc::new)
}

pub(super) fn read_type(text: &str) -> Result<Arc<DataType>> {
    let [cast, null, to] = ["CAST", "NULL", "AS"].map(Token::make_keyword);
    match selected(vec![cast, Token::LParen, null, to], text)? {
        Expr::Cast { data_type, .. } => Ok(Arc::new(data_type)),
        _ => Err(wrong(format!("invalid type name \"{text}\""))),
    }
}

/// Reads the text as the grammar of a select list would after the tokens `opening`, which open one parenthesis.
fn selected(opening: Vec<Token>, text: &str) -> Result<Expr> {
    let statements = parse_edited(text, |tokens| {
        tokens.splice(0..0, [Token::make_keyword("SELECT")].into_iter().chain(opening).map(TokenWithSpan::wrap));
        tokens.push(TokenWithSpan::wrap(Token::RParen));
    });
    let statements = statements.map_err(|error| Error { position: None, ..error })?;
    if let Some(Command::Sql(Statement::Query(query))) = statements.into_iter().next().map(|parsed| parsed.command)
        && let SetExpr::Select(select) = *query.body
        && let Ok([SelectItem::UnnamedExpr(expr)]) = <[SelectItem; 1]>::try_from(select.projection)
    {
        return Ok(expr);
    }
    Err(wrong(format!("syntax error in the expression \"{text}\"")))
}

impl Parser<'_> {
    /// Passes tokens up to a semicolon, a bracket that closes, or a place outside of brackets and of CASE where `ends` is true.
    pub(super) fn skip(&mut self, ends: impl Fn(&Self) -> bool) {
        let (mut depth, mut cases_count, mut is_name) = (0_usize, 0_usize, false);
        while let Some(token) = self.words.peek() {
            match token {
                Token::SemiColon | Token::RParen | Token::RBracket if depth == 0 => break,
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth -= 1,
                _ if depth > 0 || is_name => {}
                _ if cases_count == 0 && ends(self) => break,
                _ if self.is("CASE") => cases_count += 1,
                _ if self.is("END") => cases_count = cases_count.saturating_sub(1),
                _ => {}
            }
            is_name = *token == Token::Period || self.is("AS");
            self.words.next += 1;
        }
    }

    /// The text up to one of these words or tokens.
    pub(super) fn until(&mut self, words: &[&str], tokens: &[Token]) -> Result<String> {
        let start = self.words.next;
        self.skip(|it| {
            words.iter().any(|word| it.is(word)) || it.words.peek().is_some_and(|token| tokens.contains(token))
        });
        if start == self.words.next { Err(self.unexpected()) } else { Ok(self.written(start, self.words.next)) }
    }

    pub(super) fn expression(&mut self, stops: &[&str]) -> Result<Expression> {
        Ok(read_expression(&self.until(stops, &[])?))
    }

    /// An expression of a list.
    pub(super) fn item(&mut self, stops: &[&str]) -> Result<Expression> {
        Ok(read_expression(&self.until(stops, &[Token::Comma])?))
    }

    pub(super) fn sql(&mut self, stops: &[&str]) -> Result<Sql> {
        Ok(Sql { text: self.until(stops, &[])?, performs: false, into: 0..0 })
    }

    /// A statement, or EXECUTE.
    pub(super) fn query(&mut self, stops: &[&str]) -> Result<Query> {
        match self.words.take("EXECUTE") {
            true => Ok(Query::Text(self.expression(&[stops, &["USING"][..]].concat())?, self.using()?)),
            false => self.sql(stops).map(Query::Sql),
        }
    }

    pub(super) fn using(&mut self) -> Result<Vec<Expression>> {
        if self.words.take("USING") { self.list(|parser| parser.item(&["LOOP", "INTO"])) } else { Ok(Vec::new()) }
    }

    /// The variables of an INTO, if one stands here, and whether it is STRICT.
    pub(super) fn targets(&mut self) -> Result<(Vec<Name>, bool)> {
        if !self.words.take("INTO") {
            return Ok((Vec::new(), false));
        }
        let strict = self.words.take("STRICT");
        Ok((self.list(Self::variable)?, strict))
    }

    pub(super) fn statement(&mut self) -> Result<Step> {
        let (start, performs) = (self.words.next, self.is("PERFORM"));
        self.skip(|parser| !performs && parser.is("INTO") && !parser.follows(&["INSERT", "MERGE"]));
        let before_count = self.words.next - start;
        if before_count == 0 {
            return Err(self.unexpected());
        }
        let (into, strict) = self.targets()?;
        let clause = before_count..self.words.next - start;
        self.skip(|_| false);
        let sql = Sql { text: self.written(start, self.words.next), performs, into: clause };
        Ok(Step::Run { query: Query::Sql(sql), into, strict })
    }

    fn follows(&self, words: &[&str]) -> bool {
        let last = &self.words.tokens[self.words.next - 1].token;
        matches!(last, Token::Word(last) if last.quote_style.is_none() && words.iter().any(|word| last.value.eq_ignore_ascii_case(word)))
    }

    pub(super) fn is_assignment(&mut self) -> bool {
        let start = self.words.next;
        let found = self.variable().is_ok() && (self.take_assignment() || self.words.take_token(&Token::LBracket));
        self.words.next = start;
        found
    }

    pub(super) fn assignment(&mut self) -> Result<Step> {
        let (start, variable) = (self.words.next, self.variable()?);
        let (end, mut subscript) = (self.words.next, None);
        if self.words.take_token(&Token::LBracket) {
            self.skip(|parser| parser.words.peek() == Some(&Token::Colon));
            subscript = Some(read_expression(&self.written(end + 1, self.words.next)));
            self.words.take_token(&Token::RBracket);
        }
        if !self.take_assignment() {
            self.words.next = start;
            self.skip(|_| false);
            let value = Err(Error::unsupported("an assignment to a slice of an array or to a part of an element")
                .hint("Build the new array, and assign it as a whole."));
            return Ok(Step::Assign { variable, value });
        }
        let mut value = self.expression(&[])?;
        if let Some(subscript) = subscript {
            let args = [read_expression(&self.written(start, end)), subscript, value];
            let args = args.into_iter().map(|arg| arg.map(Arc::unwrap_or_clone)).collect::<Result<Vec<_>>>();
            value = args.map(|args| Arc::new(crate::call("array_put", args)));
        }
        Ok(Step::Assign { variable, value })
    }
}
