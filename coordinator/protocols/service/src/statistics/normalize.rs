//! Statements without their constants. Two statements count as the same if they differ only in constants, white space,
//! comments and the case of unquoted words.
//!
//! Every execution passes here, so this is one pass of the lexer that allocates nothing. The result is only shown to
//! people, and never parsed. Unlike PostgreSQL, it cannot tell which table a name means.

use std::fmt::Write;
use std::iter::Peekable;
use std::ops::Range;
use syntax::lexer::{self, Lexer, Token};

/// Statements that agree in so many tokens count as the same. This bounds the cost of a long VALUES list.
const TOKENS_MAX: usize = 4096;
const TEXT_BYTES_MAX: usize = 4096;
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// In statements that begin with these, NULL, TRUE and FALSE are values and not options.
const WITH_VALUES: &[&str] = &["select", "insert", "update", "delete", "merge", "with", "values", "call", "prepare"];
/// A minus after one of these is a sign.
const BEFORE_SIGN: &[&str] = &["select", "where", "and", "or", "between", "when", "then", "else", "limit", "to"];
const TYPES_WITH_MODIFIERS: &[&str] =
    &["numeric", "decimal", "varchar", "varying", "char", "character", "bit", "time", "timestamp", "timestamptz"];

/// No SQL statement begins so.
const PROMQL_PREFIX: &str = "PromQL: ";
const PROMQL_COMMENT: &str = " # ";

/// What monitoring shows of a PromQL request. Requests count as the same if they differ only in `times`, which has no `#`.
pub fn promql_text(expression: &str, times: &str) -> String {
    format!("{PROMQL_PREFIX}{expression}{PROMQL_COMMENT}{times}")
}

/// Identifies the normalized statement. It is never 0, and does not depend on the process.
pub fn query_id(sql: &str) -> i64 {
    let add = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
    let hash = tokens(sql).fold(FNV_OFFSET, |hash, (kind, range)| {
        let (hash, bytes) = (add(hash, kind as u8), &sql.as_bytes()[range]);
        match kind {
            Kind::Constant => hash,
            Kind::Word => bytes.iter().map(u8::to_ascii_lowercase).fold(hash, add),
            // Each character of a symbol counts by itself, so that the ids are those of earlier releases.
            Kind::Symbol => bytes.iter().flat_map(|byte| [kind as u8, *byte]).skip(1).fold(hash, add),
            Kind::Parameter | Kind::Name => bytes.iter().copied().fold(hash, add),
        }
    });
    hash.max(1).cast_signed()
}

/// The text with `$n` for each constant, numbered after the statement's own parameters.
pub(super) fn normalized(sql: &str) -> String {
    let parameters = tokens(sql).filter(|(kind, _)| *kind == Kind::Parameter);
    let highest = parameters.filter_map(|(_, range)| sql[range][1..].parse::<u16>().ok()).max();
    let (mut text, mut copied, mut number) = (String::new(), 0, u32::from(highest.unwrap_or(0)));
    for (kind, range) in tokens(sql) {
        if kind == Kind::Constant {
            number += 1;
            let _ = write!(text, "{}${number}", &sql[copied..range.start]);
        } else {
            text.push_str(&sql[copied..range.end]);
        }
        copied = range.end;
    }
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].trim().to_owned()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Constant,
    Parameter,
    Word,
    /// A quoted identifier, the position of a column, or a type modifier.
    Name,
    Symbol,
}

fn tokens(sql: &str) -> impl Iterator<Item = (Kind, Range<usize>)> {
    let last = (Kind::Symbol, "");
    let scanner = Scanner {
        lexer: Lexer::new(sql).peekable(),
        first: "",
        last,
        depth: 0,
        positions_depth: None,
        in_modifiers: false,
    };
    // PromQL has other strings and comments than SQL, so it is one token.
    let promql =
        sql.starts_with(PROMQL_PREFIX).then(|| (Kind::Name, 0..sql.rfind(PROMQL_COMMENT).unwrap_or(sql.len())));
    scanner.take(if promql.is_some() { 0 } else { TOKENS_MAX }).chain(promql)
}

struct Scanner<'a> {
    lexer: Peekable<Lexer<'a>>,
    /// The statement's first word.
    first: &'a str,
    last: (Kind, &'a str),
    /// Of parentheses and brackets.
    depth: i32,
    /// The depth of the open GROUP BY or ORDER BY list.
    positions_depth: Option<i32>,
    in_modifiers: bool,
}

impl Iterator for Scanner<'_> {
    type Item = (Kind, Range<usize>);

    fn next(&mut self) -> Option<Self::Item> {
        let mut token = self.lexer.next().filter(|token| !token.is(";") || self.lexer.peek().is_some())?;
        let start = token.start;
        if token.is("-") && self.expects_operand() {
            token =
                self.lexer.next_if(|next| next.kind == lexer::Kind::Number && next.start == start + 1).unwrap_or(token);
        }
        let (kind, text) = (if token.start > start { Kind::Constant } else { self.kind_of(&token) }, token.text);
        match text {
            "(" | "[" => {
                self.depth += 1;
                self.in_modifiers = text == "(" && is_one_of(self.last.1, TYPES_WITH_MODIFIERS);
            }
            ")" | "]" => {
                self.positions_depth = self.positions_depth.filter(|depth| *depth < self.depth);
                self.depth -= 1;
                self.in_modifiers = false;
            }
            _ if kind != Kind::Word => {}
            _ if self.first.is_empty() => self.first = text,
            _ if is_one_of(text, &["by"]) && is_one_of(self.last.1, &["group", "order"]) => {
                self.positions_depth = Some(self.depth);
            }
            _ if is_one_of(text, &["select", "returning"]) => self.positions_depth = None,
            _ => {}
        }
        self.last = (kind, text);
        Some((kind, start..token.end()))
    }
}

impl Scanner<'_> {
    fn kind_of(&mut self, token: &Token) -> Kind {
        use lexer::Kind::*;
        match token.kind {
            Number if self.in_modifiers || self.is_position() => Kind::Name,
            Number | String | NationalString | BitString | Unterminated => Kind::Constant,
            Word => {
                let is_value = token.is_any(&["null", "true", "false"])
                    && is_one_of(self.first, WITH_VALUES)
                    && !is_one_of(self.last.1, &["is", "not", "as", "."]);
                if is_value { Kind::Constant } else { Kind::Word }
            }
            QuotedName => Kind::Name,
            Parameter => Kind::Parameter,
            Operator | Punctuation | End => Kind::Symbol,
        }
    }

    fn expects_operand(&self) -> bool {
        match self.last {
            (Kind::Symbol, symbol) => !matches!(symbol, ")" | "]"),
            (_, word) => is_one_of(word, BEFORE_SIGN),
        }
    }

    /// Whether the number that was just read is a whole item of GROUP BY or ORDER BY.
    fn is_position(&mut self) -> bool {
        self.positions_depth == Some(self.depth)
            && is_one_of(self.last.1, &["by", ","])
            && self.lexer.peek().is_none_or(|next| next.kind == lexer::Kind::Word || next.is_any(&[",", ")", ";"]))
    }
}

fn is_one_of(word: &str, words: &[&str]) -> bool {
    words.iter().any(|other| word.eq_ignore_ascii_case(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CASES: [(&str, &str); 7] = [
        ("SELECT a1 -1, -2.5e-3, (a) - .5, $2 FROM t;", "SELECT a1 -$3, $4, (a) - $5, $2 FROM t"),
        ("SELECT 'it''s', E'\\'é''\\'', '\\', $é$ ' $é$, x'1f', U&'a'", "SELECT $1, $2, $3, $4, $5, $6"),
        ("SELECT E'a'\n'\\'secret' /* ' */, \"'é\" -- '\n, 'x'", "SELECT $1 /* ' */, \"'é\" -- '\n, $2"),
        ("SELECT NULL, true WHERE a IS NOT NULL", "SELECT $1, $2 WHERE a IS NOT NULL"),
        (
            "SELECT a GROUP BY 1, f(a, 7), 2 ORDER BY 9 * a LIMIT 5",
            "SELECT a GROUP BY 1, f(a, $1), 2 ORDER BY $2 * a LIMIT $3",
        ),
        ("SELECT round(a::numeric(10, 2), 1)", "SELECT round(a::numeric(10, 2), $1)"),
        ("ALTER ROLE a PASSWORD 'x'", "ALTER ROLE a PASSWORD $1"),
    ];

    #[test]
    fn constants_become_parameters() {
        for (sql, expected) in CASES {
            assert_eq!(normalized(sql), expected);
        }
    }

    #[test]
    fn a_text_that_is_cut_anywhere_can_be_scanned() {
        for (sql, _) in CASES {
            for (at, _) in sql.char_indices() {
                assert!(!normalized(&sql[..at]).contains("secret"));
                assert_ne!(query_id(&sql[at..]), 0);
            }
        }
    }

    #[test]
    fn spelling_and_constants_do_not_change_the_id() {
        assert_eq!(query_id("SELECT a FROM t WHERE b=-1"), query_id("select A /* x */ from t\nwhere b = 22"));
        assert_ne!(query_id("SELECT \"a\""), query_id("SELECT \"A\""));
        assert_ne!(query_id("SELECT a b"), query_id("SELECT ab"));
        assert_ne!(query_id("SELECT a, b ORDER BY 1"), query_id("SELECT a, b ORDER BY 2"));
    }
}
