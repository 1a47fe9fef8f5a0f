//! Names, plain constants and types.

use super::Parser;
use crate::ast::{INTERVAL_FIELDS, Ident, QualifiedName, TypeName};
use crate::depth::{DEPTH_MAX, too_deep};
use crate::lexer::{Kind, NAME_BYTES_MAX};
use proto::Result;

/// The types whose names have two words, with their short names.
pub(super) const LONG_TYPE_NAMES: [(&str, &str); 4] = [
    ("DOUBLE PRECISION", "float8"),
    ("CHARACTER VARYING", "varchar"),
    ("CHAR VARYING", "varchar"),
    ("BIT VARYING", "varbit"),
];

impl Parser<'_> {
    /// Any word or quoted name. As an extension, the quotes may be single.
    pub fn ident(&mut self) -> Result<Ident> {
        let (location, token) = (self.location(), *self.peek());
        if !token.is_name() && token.kind != Kind::String {
            return self.stop();
        }
        let mut value = self.advance().value()?;
        if token.is_name() && !self.is_former_view {
            value.truncate(value.floor_char_boundary(NAME_BYTES_MAX));
        }
        Ok(Ident { value, is_quoted: token.kind != Kind::Word, location })
    }

    pub fn qualified_name(&mut self) -> Result<QualifiedName> {
        let mut parts = vec![self.ident()?];
        while !self.sees(". *") && self.eat(".") {
            parts.push(self.ident()?);
        }
        Ok(QualifiedName(parts))
    }

    /// The number of tokens in the dotted name that comes next.
    pub(super) fn name_length(&self) -> usize {
        1 + 2 * (1..).step_by(2).take_while(|at| self.sees_at(*at, ".") && self.peek_at(at + 1).is_name()).count()
    }

    pub fn string(&mut self) -> Result<String> {
        if self.peek().kind == Kind::String { self.advance().value() } else { self.stop() }
    }

    /// The digits of a number that may have a sign.
    pub fn signed_number(&mut self) -> Result<String> {
        let sign = self.choose([("-", "-"), ("+", "")]).unwrap_or_default();
        if self.peek().kind == Kind::Number { Ok([sign, &self.advance().value()?].concat()) } else { self.stop() }
    }

    /// `+`, or `OPERATOR(pg_catalog.+)`. The schema is dropped.
    pub fn operator(&mut self) -> Result<String> {
        let is_wrapped = self.eat("OPERATOR (");
        while is_wrapped && self.sees_at(1, ".") {
            self.next += 2;
        }
        let symbol = match (self.peek().kind, self.peek().text) {
            (_, "!=") => "<>",
            (Kind::Operator, symbol) => symbol,
            _ => return self.stop(),
        };
        self.advance();
        if !is_wrapped || self.eat(")") { Ok(symbol.to_owned()) } else { self.stop() }
    }

    /// As [`Parser::operator`], with the schema.
    pub(super) fn qualified_operator(&mut self) -> Result<(Option<Box<Ident>>, String)> {
        let (start, mut schema) = (self.next, None);
        let is_wrapped = self.eat("OPERATOR (");
        while is_wrapped && self.sees_at(1, ".") {
            schema = Some(Box::new(self.ident()?));
            self.advance();
        }
        self.next = start;
        Ok((schema, self.operator()?))
    }

    /// Skips `COLLATE "C"` and its synonyms, in a place that has no collation and so sorts by bytes.
    pub fn skip_bytewise_collation(&mut self) {
        while self.eat("COLLATE") {
            let length = self.name_length();
            let name = self.peek_at(length - 1);
            if !matches!(name.text, "\"C\"" | "\"POSIX\"" | "\"default\"") && !name.is("DEFAULT") {
                self.next -= 1;
                return;
            }
            self.next += length;
        }
    }

    pub fn type_name(&mut self) -> Result<TypeName> {
        let type_name = self.bare_type_name()?;
        self.skip_bytewise_collation();
        Ok(type_name)
    }

    /// Leaves a COLLATE that follows it.
    pub(super) fn bare_type_name(&mut self) -> Result<TypeName> {
        // `ARRAY<integer>` is an extension.
        let mut open_count = std::iter::from_fn(|| self.eat("ARRAY <").then_some(())).count();
        let mut type_name = TypeName { dimensions: open_count, ..self.simple_type_name()? };
        loop {
            while self.array_bound()? {
                type_name.dimensions += 1;
            }
            if self.eat("ARRAY") {
                self.array_bound()?;
                type_name.dimensions += 1;
            }
            match (open_count, self.peek().text) {
                (0, _) => break,
                (1.., ">") | (2.., ">>") => open_count -= self.advance().text.len(),
                _ => return self.stop(),
            }
        }
        if type_name.dimensions > DEPTH_MAX { Err(too_deep()) } else { Ok(type_name) }
    }

    /// Reads `[]` or `[3]` if that comes next. As in PostgreSQL, the number means nothing.
    fn array_bound(&mut self) -> Result<bool> {
        if !self.eat("[") {
            return Ok(false);
        }
        self.next += usize::from(self.peek().kind == Kind::Number);
        self.require("]").map(|()| true)
    }

    fn simple_type_name(&mut self) -> Result<TypeName> {
        let location = self.location();
        let mut type_name = TypeName::named(match self.choose(LONG_TYPE_NAMES) {
            Some(short) => QualifiedName(vec![Ident { location, ..Ident::new(short) }]),
            None if self.peek().is_name() => self.qualified_name()?,
            None => return self.stop(),
        });
        if type_name.keyword() == Some("interval") {
            type_name.interval_fields = self.choose(INTERVAL_FIELDS);
        }
        type_name.modifiers = self.type_modifiers()?;
        let has_zone = matches!(type_name.keyword(), Some("time" | "timestamp"));
        if has_zone && !self.eat("WITHOUT TIME ZONE") && self.eat("WITH TIME ZONE") {
            type_name.name.0[0].value.push_str("tz");
        }
        Ok(type_name)
    }

    pub(super) fn type_modifiers(&mut self) -> Result<Vec<String>> {
        if self.eat("( )") {
            return Ok(Vec::new());
        }
        self.enclosed_if_any(|parser| match parser.peek().kind {
            Kind::Word | Kind::QuotedName | Kind::String => parser.advance().value(),
            _ => parser.signed_number(),
        })
    }
}
