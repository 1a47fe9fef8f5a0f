//! How long and how deep a statement may be. The binder, the planner and the optimizer recurse over expressions, and some of their
//! work grows faster than the depth. [`check_depth`] applies the limits of the manual to a client's tokens. The parser itself
//! enforces two wider bounds, which hold for every tree.

use crate::lexer::{Kind, Token};
use proto::{Error, SqlState};

/// Levels of an expression tree: brackets, and operators chained without brackets.
pub const DEPTH_MAX: usize = 400;
/// Levels of the parser's recursion: operands within operands, and queries within queries.
pub const NESTING_MAX: usize = 256;
/// Levels of any tree, including those that the parser builds in a loop.
pub const HEIGHT_MAX: usize = DEPTH_MAX + LINKS_MAX + NESTING_MAX;
/// The text of one query message.
pub const SQL_BYTES_MAX: usize = 16 << 20;

pub fn too_deep() -> Error {
    Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .hint(format!("An expression may be {DEPTH_MAX} levels deep; split it, or use IN (…) for many alternatives."))
}

pub fn check_length(sql: &str) -> Result<(), Error> {
    if sql.len() > SQL_BYTES_MAX {
        let message = format!("a statement may have {SQL_BYTES_MAX} bytes, this one has {}", sql.len());
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

/// Refuses a statement whose expressions could be deeper than [`DEPTH_MAX`].
pub fn check_depth(tokens: &[Token]) -> Result<(), Error> {
    if tokens.len() <= 2 * SETS_MAX {
        return Ok(());
    }
    let mut depth = Depth::default();
    for token in tokens {
        depth.token(token);
        if depth.below + depth.chain > DEPTH_MAX || depth.links > LINKS_MAX {
            return Err(too_deep());
        }
        if depth.sets > SETS_MAX {
            return Err(too_deep().hint(format!("A statement may have {SETS_MAX} UNIONs, INTERSECTs and EXCEPTs.")));
        }
    }
    Ok(())
}

/// SELECTs that one statement may join by UNION, EXCEPT and INTERSECT.
const SETS_MAX: usize = 100;
/// The words of operators that `Depth::chain` misses. They mostly stand side by side, so their limit is higher.
const LINKS: &[&str] = &["IN", "DISTINCT", "SIMILAR", "OPERATOR"];
/// It allows a comparison for each column of the widest table.
const LINKS_MAX: usize = 2000;

/// Upper bound of the depth at the current token.
#[derive(Default)]
struct Depth {
    /// Chain length of each open bracket's surroundings.
    open: Vec<usize>,
    /// Operators in a row on this level.
    chain: usize,
    /// Sum of `open`.
    below: usize,
    /// UNION and its kin so far: they nest to the left, SELECT by SELECT.
    sets: usize,
    /// `LINKS` since the last comma, with those before each open bracket.
    links: usize,
    outer_links: Vec<usize>,
    /// For each open CASE, the length of `open` within it. Its branches stand side by side, like the items of a list.
    cases: Vec<usize>,
}

impl Depth {
    fn token(&mut self, token: &Token) {
        match token.text.as_bytes() {
            b"(" | b"[" | b"{" => self.enter(),
            b")" | b"]" | b"}" => self.leave(),
            b"," => self.next_item(),
            _ if token.is("CASE") => {
                self.chain += 1;
                self.enter();
                self.cases.push(self.open.len());
            }
            _ if self.is_in_case() && token.is("END") => self.leave(),
            _ if self.is_in_case() && token.is_any(&["WHEN", "THEN", "ELSE"]) => self.next_item(),
            _ if token.kind == Kind::Word => self.word(token),
            text => self.chain += usize::from(token.kind == Kind::Operator || text == b"::"),
        }
    }

    fn enter(&mut self) {
        self.outer_links.push(self.links);
        self.open.push(self.chain + 1);
        self.below += self.chain + 1;
        self.chain = 0;
    }

    fn leave(&mut self) {
        self.cases.pop_if(|length| *length == self.open.len());
        self.links = self.outer_links.pop().unwrap_or(0);
        let surroundings = self.open.pop().unwrap_or(0);
        self.below -= surroundings;
        self.chain = surroundings.saturating_sub(1);
    }

    fn next_item(&mut self) {
        (self.chain, self.links) = (0, self.outer_links.last().copied().unwrap_or(0));
    }

    fn is_in_case(&self) -> bool {
        self.cases.last() == Some(&self.open.len())
    }

    fn word(&mut self, word: &Token) {
        const CLAUSES: &[&str] =
            &["SELECT", "FROM", "WHERE", "GROUP", "ORDER", "HAVING", "LIMIT", "VALUES", "ON", "SET"];
        const OPERATORS: &[&str] = &[
            "AND",
            "OR",
            "NOT",
            "WHEN",
            "UNION",
            "EXCEPT",
            "INTERSECT",
            "JOIN",
            "BETWEEN",
            "ISNULL",
            "NOTNULL",
            "LIKE",
            "ILIKE",
            "IS",
            "COLLATE",
            "AT",
        ];
        const SETS: &[&str] = &["UNION", "EXCEPT", "INTERSECT"];
        self.sets += usize::from(word.is_any(SETS));
        self.links += usize::from(word.is_any(LINKS));
        if word.is_any(CLAUSES) {
            self.chain = 0;
        } else if word.is_any(OPERATORS) {
            self.chain += 1;
        }
    }
}
