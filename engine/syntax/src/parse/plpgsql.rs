//! The grammar of PL/pgSQL: blocks, conditions, loops and SQL. `plpgsql_errors` has RAISE and ASSERT.

use super::plpgsql_errors::failure;
use super::procedure::{Block, Declaration, Name, Query, Step};
use super::words::Words;
use super::{position, slice, syntax};
use proto::{Error, Result, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Blocks, loops and conditions within each other.
const DEPTH_MAX: usize = 50;

/// # Errors
/// `42601` for what is no block, `0A000` for what is not served.
pub fn parse_block(text: &str) -> Result<Block> {
    let tokens = crate::tokens(text).map_err(|error| syntax(error.message, position(text, error.location)))?;
    let tokens = tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF));
    let tokens = tokens.collect::<Vec<_>>();
    let mut parser =
        Parser { text, words: Words { tokens: &tokens, next: 0 }, depth: 0, label: None, loops: Vec::new() };
    parser.read_label()?;
    let block = parser.block()?;
    parser.words.take_token(&Token::SemiColon);
    if parser.words.is_done() { Ok(block) } else { Err(parser.unexpected()) }
}

pub(super) struct Parser<'a> {
    text: &'a str,
    pub words: Words<'a>,
    depth: usize,
    /// Of the statement that begins.
    label: Option<String>,
    /// The labels of the loops around this place, the innermost last.
    loops: Vec<Option<String>>,
}

impl<'a> Parser<'a> {
    pub fn unexpected(&self) -> Error {
        let found = self.words.peek().map_or_else(|| "end of input".to_owned(), |token| format!("\"{token}\""));
        Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near {found} in a PL/pgSQL block"))
    }

    fn expect(&mut self, words: &[&str]) -> Result<()> {
        if self.words.take_all(words) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn end(&mut self) -> Result<()> {
        if self.words.take_token(&Token::SemiColon) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub fn name(&mut self) -> Result<String> {
        self.words.name().ok_or_else(|| self.unexpected())
    }

    /// `a` or `r.b`.
    fn variable(&mut self) -> Result<Name> {
        let mut parts = vec![self.name()?];
        while self.words.take_token(&Token::Period) {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    fn variables(&mut self) -> Result<Vec<Name>> {
        let mut variables = vec![self.variable()?];
        while self.words.take_token(&Token::Comma) {
            variables.push(self.variable()?);
        }
        Ok(variables)
    }

    pub fn is(&self, word: &str) -> bool {
        (Words { ..self.words }).take(word)
    }

    fn written(&self, from: usize, to: usize) -> String {
        let tokens: &[&TokenWithSpan] = self.words.tokens.get(from..to).unwrap_or_default();
        slice(self.text, tokens)
    }

    /// The text up to a semicolon or one of these words, outside of parentheses and of CASE.
    fn until(&mut self, stops: &[&str]) -> Result<String> {
        let (start, mut depth) = (self.words.next, 0_i32);
        while let Some(token) = self.words.peek() {
            let is = |word: &str| self.is(word);
            if depth == 0 && (*token == Token::SemiColon || stops.iter().any(|stop| is(stop))) {
                break;
            }
            depth += i32::from(*token == Token::LParen || is("CASE"));
            depth -= i32::from(depth > 0 && (*token == Token::RParen || is("END")));
            self.words.next += 1;
        }
        match start == self.words.next {
            true => Err(self.unexpected()),
            false => Ok(self.written(start, self.words.next)),
        }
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
                let name = self.name()?;
                self.words.take("CONSTANT");
                let start = self.words.next;
                while self.words.peek().is_some_and(|token| {
                    !matches!(token, Token::SemiColon | Token::Assignment | Token::Eq)
                        && !self.is("DEFAULT")
                        && !self.is("NOT")
                }) {
                    self.words.next += 1;
                }
                let ty = self.written(start, self.words.next);
                if ty.is_empty() {
                    return Err(self.unexpected());
                }
                let not_null = self.words.take_all(&["NOT", "NULL"]);
                let has_value = self.words.take("DEFAULT")
                    || self.words.take_token(&Token::Assignment)
                    || self.words.take_token(&Token::Eq);
                let value = if has_value { Some(self.until(&[])?) } else { None };
                self.end()?;
                block.declared.push(Declaration { name, ty, value, not_null });
            }
        }
        self.expect(&["BEGIN"])?;
        block.body = self.steps(&["EXCEPTION", "END"])?;
        if self.words.take("EXCEPTION") {
            while self.words.take("WHEN") {
                let conditions = self.until(&["THEN"])?;
                let mut names = Vec::new();
                let mut words = conditions.split_whitespace().filter(|word| !word.eq_ignore_ascii_case("or"));
                while let Some(name) = words.next() {
                    match name.eq_ignore_ascii_case("sqlstate") {
                        true => names.extend(words.next().map(|code| code.trim_matches('\'').to_owned())),
                        false => names.push(name.to_lowercase()),
                    }
                }
                self.expect(&["THEN"])?;
                block.handlers.push((names, self.steps(&["WHEN", "END"])?));
            }
        }
        self.expect(&["END"])?;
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

    fn body(&mut self) -> Result<Vec<Step>> {
        self.expect(&["LOOP"])?;
        self.descend()?;
        self.loops.push(self.label.take());
        let body = self.steps(&["END"])?;
        let label = self.loops.pop().flatten();
        self.depth -= 1;
        self.expect(&["END", "LOOP"])?;
        self.skip_label(label.as_deref());
        self.end()?;
        Ok(body)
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
            () if self.words.take("NULL") => None,
            () if self.words.take("IF") => return self.condition().map(Some),
            () if self.words.take("CASE") => return self.case().map(Some),
            () if self.words.take("FOREACH") => {
                let into = self.variables()?;
                self.expect(&["IN", "ARRAY"])?;
                let query = Query::Sql(format!("SELECT unnest({})", self.until(&["LOOP"])?));
                return Ok(Some(Step::ForRows { into, query, body: self.body()? }));
            }
            () if self.words.take("ASSERT") => Some(self.assertion()?),
            () if self.is("LOOP") => return Ok(Some(Step::While { condition: "true".to_owned(), body: self.body()? })),
            () if self.words.take("WHILE") => {
                let condition = self.until(&["LOOP"])?;
                return Ok(Some(Step::While { condition, body: self.body()? }));
            }
            () if self.words.take("FOR") => return self.rows_or_range().map(Some),
            () if self.is("EXIT") || self.is("CONTINUE") => {
                let ends_loop = self.words.take("EXIT") || !self.words.take("CONTINUE");
                let label = if self.is("WHEN") { None } else { self.words.name() };
                let inner = self.loops.iter().rev().position(|other| label.is_none() || *other == label);
                let inner = inner.ok_or_else(|| Error::unsupported("EXIT or CONTINUE of anything but a loop"))?;
                let when = if self.words.take("WHEN") { self.until(&[])? } else { "true".to_owned() };
                Some(Step::Leave { ends_loop, inner, when })
            }
            () if self.words.take("RETURN") => {
                if self.words.take("QUERY") {
                    let query = match self.words.take("EXECUTE") {
                        true => {
                            let text = self.until(&["USING"])?;
                            Query::Text(text, if self.words.take("USING") { self.list()? } else { Vec::new() })
                        }
                        false => Query::Sql(self.until(&[])?),
                    };
                    self.end()?;
                    return Ok(Some(Step::ReturnQuery(query)));
                }
                let is_next = self.words.take("NEXT");
                let has_value = self.words.peek() != Some(&Token::SemiColon);
                let value = if has_value { Some(self.until(&[])?) } else { None };
                Some(if is_next { Step::ReturnNext(value) } else { Step::Return(value) })
            }
            () if self.words.take("RAISE") => Some(self.raise()?),
            () if self.words.take("PERFORM") => {
                let query = Query::Sql(format!("SELECT {}", self.until(&[])?));
                Some(Step::Run { query, into: Vec::new(), strict: false })
            }
            () if self.words.take("EXECUTE") => {
                let text = self.until(&["INTO", "USING"])?;
                let (mut into, mut strict, mut using) = (Vec::new(), false, Vec::new());
                if self.words.take("INTO") {
                    strict = self.words.take("STRICT");
                    into = self.variables()?;
                }
                if self.words.take("USING") {
                    using = self.list()?;
                }
                Some(Step::Run { query: Query::Text(text, using), into, strict })
            }
            () if self.words.take_all(&["GET", "STACKED", "DIAGNOSTICS"]) => {
                let mut items = Vec::new();
                loop {
                    let variable = self.variable()?;
                    let _ = self.words.take_token(&Token::Eq) || self.words.take_token(&Token::Assignment);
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
                let _ = self.words.take_token(&Token::Eq) || self.words.take_token(&Token::Assignment);
                self.expect(&["ROW_COUNT"])?;
                Some(Step::RowCount(variable))
            }
            () if self.is("COMMIT") || self.is("ROLLBACK") => {
                let commits = self.words.take("COMMIT") || !self.words.take("ROLLBACK");
                let chain = !self.words.take_all(&["AND", "NO", "CHAIN"]) && self.words.take_all(&["AND", "CHAIN"]);
                Some(Step::EndTransaction { commits, chain })
            }
            () if ["OPEN", "FETCH", "CLOSE", "MOVE"].iter().any(|word| self.is(word)) => {
                let word = self.words.peek().map(ToString::to_string).unwrap_or_default().to_uppercase();
                return Err(Error::unsupported(format!("{word} of a cursor in PL/pgSQL")));
            }
            () => Some(self.assignment_or_sql()?),
        };
        self.end()?;
        Ok(step)
    }

    fn condition(&mut self) -> Result<Step> {
        self.descend()?;
        let mut branches = Vec::new();
        loop {
            let condition = self.until(&["THEN"])?;
            self.expect(&["THEN"])?;
            branches.push((condition, self.steps(&["ELSIF", "ELSEIF", "ELSE", "END"])?));
            if !(self.words.take("ELSIF") || self.words.take("ELSEIF")) {
                break;
            }
        }
        if self.words.take("ELSE") {
            branches.push(("true".to_owned(), self.steps(&["END"])?));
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
        let value = if self.is("WHEN") { None } else { Some(self.until(&["WHEN"])?) };
        let mut branches = Vec::new();
        while self.words.take("WHEN") {
            let asked = self.until(&["THEN"])?;
            self.expect(&["THEN"])?;
            let condition = if value.is_some() { format!("\"{name}\" IN ({asked})") } else { asked };
            branches.push((condition, self.steps(&["WHEN", "ELSE", "END"])?));
        }
        let none = || vec![failure("20000", "'case not found'".to_owned())];
        branches.push(("true".to_owned(), if self.words.take("ELSE") { self.steps(&["END"])? } else { none() }));
        self.expect(&["END", "CASE"])?;
        self.end()?;
        self.depth -= 1;
        let declared = value.map(|value| Declaration { name, ty: String::new(), value: Some(value), not_null: false });
        Ok(Step::Block(Block {
            label: None,
            declared: declared.into_iter().collect(),
            body: vec![Step::If(branches)],
            handlers: Vec::new(),
        }))
    }

    fn rows_or_range(&mut self) -> Result<Step> {
        let into = self.variables()?;
        self.expect(&["IN"])?;
        if self.words.take("EXECUTE") {
            let text = self.until(&["USING", "LOOP"])?;
            let using = if self.words.take("USING") { self.list()? } else { Vec::new() };
            return Ok(Step::ForRows { into, query: Query::Text(text, using), body: self.body()? });
        }
        let reverse = self.words.take("REVERSE");
        let (start, text) = (self.words.next, self.until(&["LOOP"])?);
        let Some((low, high)) = split_range(&text) else {
            let is_query = ["SELECT", "WITH", "VALUES", "TABLE", "INSERT", "UPDATE", "DELETE"];
            let mut first = Words { next: start, ..self.words };
            while first.take_token(&Token::LParen) {}
            if !is_query.iter().any(|word| (Words { ..first }).take(word)) {
                return Err(Error::unsupported("this FOR in a DO block"));
            }
            return Ok(Step::ForRows { into, query: Query::Sql(text), body: self.body()? });
        };
        let (high, by) = match high.to_lowercase().rfind(" by ") {
            Some(at) => (high[..at].to_owned(), high[at + 4..].to_owned()),
            None => (high, "1".to_owned()),
        };
        let Ok([variable]) = <[String; 1]>::try_from(into.concat()) else {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "integer FOR loop must have only one target variable"));
        };
        Ok(Step::ForRange { variable, reverse, bounds: [low, high], by, body: self.body()? })
    }

    /// Expressions between commas, up to the end.
    fn list(&mut self) -> Result<Vec<String>> {
        let mut list = vec![self.part(&["LOOP"])?];
        while self.words.take_token(&Token::Comma) {
            list.push(self.part(&["LOOP"])?);
        }
        Ok(list)
    }

    pub fn part(&mut self, stops: &[&str]) -> Result<String> {
        let (start, mut depth) = (self.words.next, 0_i32);
        while let Some(token) = self.words.peek() {
            let ends = matches!(token, Token::SemiColon | Token::Comma) || stops.iter().any(|stop| self.is(stop));
            if depth == 0 && ends {
                break;
            }
            depth += i32::from(matches!(token, Token::LParen | Token::LBracket));
            depth -= i32::from(matches!(token, Token::RParen | Token::RBracket));
            self.words.next += 1;
        }
        if start == self.words.next { Err(self.unexpected()) } else { Ok(self.written(start, self.words.next)) }
    }

    fn assignment_or_sql(&mut self) -> Result<Step> {
        let start = self.words.next;
        if let Ok(variable) = self.variable() {
            let (target, mut subscript) = (self.written(start, self.words.next), None);
            if self.words.take_token(&Token::LBracket) {
                let first = self.words.next;
                let end = (first..self.words.tokens.len()).find(|at| self.words.tokens[*at].token == Token::RBracket);
                self.words.next = end.ok_or_else(|| self.unexpected())? + 1;
                subscript = Some(self.written(first, self.words.next - 1));
            }
            if self.words.take_token(&Token::Assignment) || self.words.take_token(&Token::Eq) {
                let value = self.until(&[])?;
                let value = subscript.map_or_else(|| value.clone(), |at| format!("array_put({target}, {at}, {value})"));
                return Ok(Step::Assign { variable, value });
            }
        }
        self.words.next = start;
        let first = self.words.peek().map(ToString::to_string).unwrap_or_default().to_lowercase();
        let takes_rows =
            matches!(first.as_str(), "select" | "with" | "insert" | "update" | "delete" | "values" | "show");
        self.until(if takes_rows { &["INTO"] } else { &[] })?;
        // `INSERT INTO` and `MERGE INTO` name a table; elsewhere INTO names variables.
        let mut last = Words { next: self.words.next - 1, ..self.words };
        if last.take_all(&["INSERT", "INTO"]) || last.take_all(&["MERGE", "INTO"]) {
            self.words.next += 1;
            self.until(&["INTO"])?;
        }
        let mut sql = self.written(start, self.words.next);
        let (mut into, mut strict) = (Vec::new(), false);
        if takes_rows && self.words.take("INTO") {
            strict = self.words.take("STRICT");
            into = self.variables()?;
            if self.words.peek() != Some(&Token::SemiColon) {
                sql = format!("{sql} {}", self.until(&[])?);
            }
        }
        Ok(Step::Run { query: Query::Sql(sql), into, strict })
    }
}

/// `1..10`, in whose numbers the tokenizer finds points.
fn split_range(text: &str) -> Option<(String, String)> {
    let (mut depth, mut quoted) = (0, false);
    let bytes = text.as_bytes();
    for at in 0..bytes.len() {
        match bytes[at] {
            b'\'' => quoted = !quoted,
            b'(' => depth += 1,
            b')' => depth -= 1,
            b'.' if !quoted && depth == 0 && bytes.get(at + 1) == Some(&b'.') => {
                return Some((text[..at].trim().to_owned(), text[at + 2..].trim().to_owned()));
            }
            _ => {}
        }
    }
    None
}
