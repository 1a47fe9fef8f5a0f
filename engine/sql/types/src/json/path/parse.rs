//! Reads a JSON path.

use super::tokens::{Token, syntax, tokens};
use super::{Accessor, Arithmetic, Comparison, Method, Node, Path, Pattern, Predicate};
use crate::JsonValue;
use proto::budget::PATTERNS;
use proto::{Error, Result, SqlState};

/// Parentheses, filters and operators within each other.
const DEPTH_MAX: usize = 100;
/// Operators in a row nest too, once they are a tree.
const OPERATORS_MAX: usize = 1000;
/// What the tokens and the tree take for each byte of the text.
const NODE_BYTES: usize = 128;

struct Parser {
    tokens: Vec<Token>,
    next: usize,
    depth: usize,
    /// `@` has a meaning in filters, `last` in subscripts.
    in_filter: usize,
    in_subscript: usize,
    patterns: Vec<Pattern>,
}

/// A value, or a predicate: `(a)` may become either.
enum Parsed {
    Value(Node),
    Truth(Predicate),
}

impl Parsed {
    fn value(self) -> Node {
        match self {
            Parsed::Value(node) => node,
            Parsed::Truth(predicate) => Node::Predicate(Box::new(predicate)),
        }
    }
}

/// # Errors
/// 42601 for what is no path; 53200 if it takes too much memory.
pub fn parse(text: &str) -> Result<Path> {
    let memory = PATTERNS.charge(text.len() * NODE_BYTES)?;
    let mut parser =
        Parser { tokens: tokens(text)?, next: 0, depth: 0, in_filter: 0, in_subscript: 0, patterns: Vec::new() };
    if parser.tokens.is_empty() {
        let text = "invalid input syntax for type jsonpath: \"\"";
        return Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, text));
    }
    let is_operator = |token: &&Token| matches!(token, Token::Sign("+" | "-" | "*" | "/" | "%" | "&&" | "||"));
    if parser.tokens.iter().filter(is_operator).count() > OPERATORS_MAX {
        return Err(Error::new(
            SqlState::STATEMENT_TOO_COMPLEX,
            format!("a jsonpath can have at most {OPERATORS_MAX} operators"),
        ));
    }
    let is_strict = parser.word("strict");
    if !is_strict {
        parser.word("lax");
    }
    let root = parser.any()?.value();
    match parser.tokens.get(parser.next) {
        None => Ok(Path { is_strict, root, patterns: parser.patterns, _memory: memory }),
        Some(_) => Err(parser.unexpected()),
    }
}

impl Parser {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next)
    }

    fn unexpected(&self) -> Error {
        match self.peek() {
            None => syntax(""),
            Some(Token::Text(text) | Token::Word(text) | Token::Variable(text)) => syntax(text),
            Some(Token::Number(number)) => syntax(&number.to_string()),
            Some(Token::Sign(sign)) => syntax(sign),
        }
    }

    fn sign(&mut self, sign: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Sign(found)) if *found == sign);
        self.next += usize::from(found);
        found
    }

    fn expect(&mut self, sign: &str) -> Result<()> {
        if self.sign(sign) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn word(&mut self, word: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Word(found)) if found.eq_ignore_ascii_case(word));
        self.next += usize::from(found);
        found
    }

    fn any(&mut self) -> Result<Parsed> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "a jsonpath with too many levels"));
        }
        let mut left = self.conjunction()?;
        while self.sign("||") {
            let right = self.conjunction()?;
            left = Parsed::Truth(Predicate::Or(Box::new(self.truth(left)?), Box::new(self.truth(right)?)));
        }
        self.depth -= 1;
        Ok(left)
    }

    fn truth(&self, parsed: Parsed) -> Result<Predicate> {
        match parsed {
            Parsed::Truth(predicate) => Ok(predicate),
            Parsed::Value(_) => Err(self.unexpected()),
        }
    }

    fn conjunction(&mut self) -> Result<Parsed> {
        let mut left = self.condition()?;
        while self.sign("&&") {
            let right = self.condition()?;
            left = Parsed::Truth(Predicate::And(Box::new(self.truth(left)?), Box::new(self.truth(right)?)));
        }
        Ok(left)
    }

    fn condition(&mut self) -> Result<Parsed> {
        if self.sign("!") {
            let inner = self.delimited()?;
            return Ok(Parsed::Truth(Predicate::Not(Box::new(inner))));
        }
        if self.word("exists") {
            self.expect("(")?;
            let inner = self.any()?.value();
            self.expect(")")?;
            return Ok(Parsed::Truth(Predicate::Exists(inner)));
        }
        let left = match self.sum()? {
            truth @ Parsed::Truth(_) => return Ok(truth),
            Parsed::Value(value) => value,
        };
        let comparison = match self.peek() {
            Some(Token::Sign("==")) => Comparison::Equal,
            Some(Token::Sign("!=" | "<>")) => Comparison::NotEqual,
            Some(Token::Sign("<")) => Comparison::Less,
            Some(Token::Sign("<=")) => Comparison::LessOrEqual,
            Some(Token::Sign(">")) => Comparison::Greater,
            Some(Token::Sign(">=")) => Comparison::GreaterOrEqual,
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("starts") => {
                self.next += 1;
                if !self.word("with") {
                    return Err(self.unexpected());
                }
                let prefix = match self.peek().cloned() {
                    Some(Token::Text(text)) => Node::Constant(JsonValue::Text(text.as_str().into())),
                    Some(Token::Variable(name)) => Node::Variable(name),
                    _ => return Err(self.unexpected()),
                };
                self.next += 1;
                return Ok(Parsed::Truth(Predicate::StartsWith(left, prefix)));
            }
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("like_regex") => {
                self.next += 1;
                return Ok(Parsed::Truth(Predicate::Like(left, self.pattern()?)));
            }
            _ => return Ok(Parsed::Value(left)),
        };
        self.next += 1;
        let Parsed::Value(right) = self.sum()? else { return Err(self.unexpected()) };
        Ok(Parsed::Truth(Predicate::Compare(comparison, left, right)))
    }

    /// A predicate in parentheses, or `exists (…)`.
    fn delimited(&mut self) -> Result<Predicate> {
        if matches!(self.peek(), Some(Token::Word(word)) if word.eq_ignore_ascii_case("exists")) {
            let parsed = self.condition()?;
            return self.truth(parsed);
        }
        self.expect("(")?;
        let parsed = self.any()?;
        let predicate = self.truth(parsed)?;
        self.expect(")")?;
        Ok(predicate)
    }

    fn pattern(&mut self) -> Result<Pattern> {
        let Some(Token::Text(pattern)) = self.peek().cloned() else { return Err(self.unexpected()) };
        self.next += 1;
        let mut flags = String::new();
        if self.word("flag") {
            let Some(Token::Text(given)) = self.peek().cloned() else { return Err(self.unexpected()) };
            self.next += 1;
            flags = given;
        }
        let has = |flag: char| flags.contains(flag);
        if let Some(unknown) = flags.chars().find(|flag| !"ismxq".contains(*flag)) {
            let text = "invalid input syntax for type jsonpath";
            let detail = format!("Unrecognized flag character \"{unknown}\" in LIKE_REGEX predicate.");
            return Err(Error::new(SqlState::SYNTAX_ERROR, text).detail(detail));
        }
        if has('x') && !has('q') {
            return Err(Error::unsupported("XQuery \"x\" flag (expanded regular expressions)")
                .hint("Remove the blanks from the pattern, and leave the flag out."));
        }
        let flags = "ismxq".chars().filter(|flag| has(*flag)).collect();
        let pattern = Pattern { number: self.patterns.len(), text: pattern, flags };
        self.patterns.push(pattern.clone());
        Ok(pattern)
    }

    fn sum(&mut self) -> Result<Parsed> {
        self.operators(&[("+", Arithmetic::Plus), ("-", Arithmetic::Minus)], Parser::product)
    }

    fn product(&mut self) -> Result<Parsed> {
        let signs = [("*", Arithmetic::Times), ("/", Arithmetic::DividedBy), ("%", Arithmetic::Modulo)];
        self.operators(&signs, Parser::signed)
    }

    fn operators(
        &mut self,
        signs: &[(&str, Arithmetic)],
        operand: fn(&mut Parser) -> Result<Parsed>,
    ) -> Result<Parsed> {
        let mut left = operand(self)?;
        while let Some((_, operator)) = signs.iter().find(|(sign, _)| self.sign(sign)) {
            let right = operand(self)?;
            let (Parsed::Value(one), Parsed::Value(other)) = (left, right) else { return Err(self.unexpected()) };
            left = Parsed::Value(Node::Arithmetic(*operator, Box::new(one), Box::new(other)));
        }
        Ok(left)
    }

    fn signed(&mut self) -> Result<Parsed> {
        let minus = self.sign("-");
        if !minus && !self.sign("+") {
            return self.accessed();
        }
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "a jsonpath with too many levels"));
        }
        let Parsed::Value(inner) = self.signed()? else { return Err(self.unexpected()) };
        self.depth -= 1;
        Ok(Parsed::Value(Node::Signed(minus, Box::new(inner))))
    }

    fn accessed(&mut self) -> Result<Parsed> {
        let parsed = self.primary()?;
        let mut accessors = Vec::new();
        while let Some(accessor) = self.accessor()? {
            accessors.push(accessor);
        }
        match (parsed, accessors.is_empty()) {
            (Parsed::Truth(predicate), true) if self.word("is") => match self.word("unknown") {
                true => Ok(Parsed::Truth(Predicate::IsUnknown(Box::new(predicate)))),
                false => Err(self.unexpected()),
            },
            (parsed, true) => Ok(parsed),
            (parsed, false) => Ok(Parsed::Value(Node::Chain(Box::new(parsed.value()), accessors))),
        }
    }

    fn primary(&mut self) -> Result<Parsed> {
        if self.sign("(") {
            let inner = self.any()?;
            self.expect(")")?;
            return Ok(inner);
        }
        let node = match self.peek().cloned() {
            Some(Token::Sign("$")) => Node::Root,
            Some(Token::Sign("@")) if self.in_filter > 0 => Node::Current,
            Some(Token::Sign("@")) => {
                return Err(Error::new(SqlState::SYNTAX_ERROR, "@ is not allowed in root expressions"));
            }
            Some(Token::Variable(name)) => Node::Variable(name),
            Some(Token::Text(text)) => Node::Constant(JsonValue::Text(text.as_str().into())),
            Some(Token::Number(number)) => Node::Constant(JsonValue::Number(number)),
            Some(Token::Word(word)) => match word.as_str() {
                "null" => Node::Constant(JsonValue::Null),
                "true" => Node::Constant(JsonValue::Bool(true)),
                "false" => Node::Constant(JsonValue::Bool(false)),
                word if word.eq_ignore_ascii_case("last") && self.in_subscript > 0 => Node::Last,
                word if word.eq_ignore_ascii_case("last") => {
                    let text = "LAST is allowed only in array subscripts";
                    return Err(Error::new(SqlState::SYNTAX_ERROR, text));
                }
                _ => return Err(self.unexpected()),
            },
            _ => return Err(self.unexpected()),
        };
        self.next += 1;
        Ok(Parsed::Value(node))
    }

    fn accessor(&mut self) -> Result<Option<Accessor>> {
        if self.sign("?") {
            self.expect("(")?;
            self.in_filter += 1;
            let parsed = self.any()?;
            let predicate = self.truth(parsed)?;
            self.in_filter -= 1;
            self.expect(")")?;
            return Ok(Some(Accessor::Filter(predicate)));
        }
        if self.sign("[") {
            if self.sign("*") {
                self.expect("]")?;
                return Ok(Some(Accessor::AllElements));
            }
            self.in_subscript += 1;
            let mut subscripts = Vec::new();
            loop {
                let first = self.sum()?.value();
                let last = if self.word("to") { Some(self.sum()?.value()) } else { None };
                subscripts.push((first, last));
                if !self.sign(",") {
                    break;
                }
            }
            self.in_subscript -= 1;
            self.expect("]")?;
            return Ok(Some(Accessor::Subscripts(subscripts)));
        }
        if !self.sign(".") {
            return Ok(None);
        }
        if self.sign("*") {
            return Ok(Some(Accessor::AllMembers));
        }
        if self.sign("**") {
            return self.levels().map(Some);
        }
        let name = match self.peek().cloned() {
            Some(Token::Text(name)) => {
                self.next += 1;
                return Ok(Some(Accessor::Member(name)));
            }
            Some(Token::Word(name)) => name,
            _ => return Err(self.unexpected()),
        };
        self.next += 1;
        if !self.sign("(") {
            return Ok(Some(Accessor::Member(name)));
        }
        let method = match name.to_ascii_lowercase().as_str() {
            "type" => Method::Type,
            "size" => Method::Size,
            "double" => Method::Double,
            "ceiling" => Method::Ceiling,
            "floor" => Method::Floor,
            "abs" => Method::Abs,
            "keyvalue" => Method::KeyValue,
            "datetime" => {
                return Err(Error::unsupported("datetime() in a jsonpath")
                    .hint("Extract the value as text, and cast it to a date or time type in SQL."));
            }
            _ => return Err(syntax("(")),
        };
        self.expect(")")?;
        Ok(Some(Accessor::Method(method)))
    }

    /// Behind `.**`: nothing, `{2}`, `{1 to 3}` or `{2 to last}`.
    fn levels(&mut self) -> Result<Accessor> {
        if !self.sign("{") {
            return Ok(Accessor::Descendants(Some(0), None));
        }
        let first = self.level()?;
        let last = if self.word("to") { self.level()? } else { first };
        self.expect("}")?;
        Ok(Accessor::Descendants(first, last))
    }

    fn level(&mut self) -> Result<Option<u32>> {
        if self.word("last") {
            return Ok(None);
        }
        let level = match self.peek() {
            Some(Token::Number(number)) => number.to_i128().and_then(|level| u32::try_from(level).ok()),
            _ => None,
        };
        let level = level.ok_or_else(|| self.unexpected())?;
        self.next += 1;
        Ok(Some(level))
    }
}
