//! LOOP, WHILE, FOR and FOREACH, and the statements that leave them.

use super::sql::{constant, read_expression};
use super::{Parser, wrong};
use crate::parse::procedure::{Head, Name, Step};
use proto::Result;
use sqlparser::ast::Value;
use sqlparser::tokenizer::Token;

impl Parser<'_> {
    pub(super) fn repetition(&mut self) -> Result<Step> {
        let head = Box::new(match () {
            () if self.words.take("WHILE") => Head::While(Some(self.expression(&["LOOP"])?)),
            () if self.words.take("FOR") => self.for_head()?,
            () if self.words.take("FOREACH") => {
                let into = self.list(Self::variable)?;
                let slice = if self.words.take("SLICE") { self.words.integer() } else { Some(0) };
                let slice = slice.and_then(|slice| usize::try_from(slice).ok()).ok_or_else(|| self.unexpected())?;
                self.expect(&["IN", "ARRAY"])?;
                Head::Elements { into, slice, array: self.expression(&["LOOP"])? }
            }
            () => Head::While(None),
        });
        self.expect(&["LOOP"])?;
        self.descend()?;
        let label = self.label.take();
        self.around.push((label.clone(), true));
        let body = self.steps(&["END"])?;
        self.around.pop();
        self.depth -= 1;
        self.expect(&["END", "LOOP"])?;
        self.skip_label(label.as_deref());
        Ok(Step::Loop { label, head, body })
    }

    fn for_head(&mut self) -> Result<Head> {
        let into = self.list(Self::variable)?;
        self.expect(&["IN"])?;
        let (reverse, start) = (self.words.take("REVERSE"), self.words.next);
        self.skip(|parser| parser.is("LOOP") || parser.is_at_points());
        if self.is_at_points() {
            self.words.next += 1;
            let (first, last) = (self.written(start, self.words.next), self.until(&["BY", "LOOP"], &[])?);
            let (first, last) = first.strip_suffix('.').zip(last.strip_prefix('.')).ok_or_else(|| self.unexpected())?;
            let by = if self.words.take("BY") {
                self.expression(&["LOOP"])?
            } else {
                constant(Value::Number("1".to_owned(), false))
            };
            let bounds = Box::new([read_expression(first), read_expression(last), by]);
            return Ok(Head::Range { variable: only(&into, "integer")?, reverse, bounds });
        }
        self.words.next = start;
        if !["SELECT", "VALUES", "EXECUTE", "EXPLAIN"].iter().any(|word| self.is(word))
            && let Ok(call) = self.cursor_call()
            && self.is("LOOP")
            && !reverse
        {
            return Ok(Head::Cursor { record: only(&into, "cursor")?, call });
        }
        if reverse {
            return Err(wrong("cannot specify REVERSE in query FOR loop"));
        }
        self.words.next = start;
        Ok(Head::Rows { into, query: self.query(&["LOOP"])? })
    }

    /// Whether this token and the next have the `..` of a range. In `1..10` the tokenizer gives each point to a number.
    fn is_at_points(&self) -> bool {
        let text = |at: usize| match self.words.tokens.get(at).map(|token| &token.token) {
            Some(Token::Period) => ".",
            Some(Token::Number(digits, _)) => digits.as_str(),
            _ => "",
        };
        text(self.words.next).ends_with('.') && text(self.words.next + 1).starts_with('.')
    }

    pub(super) fn leave(&mut self, exits: bool) -> Result<Step> {
        let label = if self.is("WHEN") { None } else { self.words.name() };
        let meant = self.around.iter().rfind(|(own, is_loop)| if label.is_some() { *own == label } else { *is_loop });
        match (meant.map(|(_, is_loop)| *is_loop), &label) {
            (None, None) if exits => Err(wrong("EXIT cannot be used outside a loop, unless it has a label")),
            (None, None) => Err(wrong("CONTINUE cannot be used outside a loop")),
            (None, Some(label)) => Err(wrong(format!(
                "there is no label \"{label}\" attached to any block or loop enclosing this statement"
            ))),
            (Some(false), Some(label)) if !exits => {
                Err(wrong(format!("block label \"{label}\" cannot be used in CONTINUE")))
            }
            _ => {
                let when = if self.words.take("WHEN") { Some(self.expression(&[])?) } else { None };
                Ok(Step::Leave { exits, label, when })
            }
        }
    }
}

/// The variable that a loop of this kind declares.
fn only(targets: &[Name], kind: &str) -> Result<String> {
    match <[String; 1]>::try_from(targets.concat()) {
        Ok([name]) => Ok(name),
        Err(_) => Err(wrong(format!("{kind} FOR loop must have only one target variable"))),
    }
}
