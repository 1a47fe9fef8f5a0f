//! How deep a statement may be. Parser, planner and optimizer recurse over expressions; the limit keeps the deepest
//! statement well inside the stack of a query thread.

use proto::{Error, SqlState};
use sqlparser::tokenizer::Token;

/// Levels of an expression tree: brackets, and operators chained without brackets.
pub const DEPTH_MAX: usize = 400;
/// One statement's text.
pub const SQL_BYTES_MAX: usize = 16 << 20;

pub fn too_deep() -> Error {
    Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .hint(format!("An expression may be {DEPTH_MAX} levels deep; split it, or use IN (…) for many alternatives."))
}

/// Refuses text whose expressions could be deeper than [`DEPTH_MAX`]; call it before parsing.
///
/// # Errors
/// 54001; 54000 for text beyond 16 MiB. Text that cannot be cut into tokens passes: the parser reports it.
pub fn check_depth(sql: &str) -> Result<(), Error> {
    if sql.len() > SQL_BYTES_MAX {
        let message = format!("a statement may have {SQL_BYTES_MAX} bytes, this one has {}", sql.len());
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    // Cheap exit: fewer operator and bracket characters than levels.
    if sql.len() <= DEPTH_MAX {
        return Ok(());
    }
    let Ok(tokens) = crate::bare_tokens(sql) else {
        return Ok(());
    };
    let mut depth = Depth { open: Vec::new(), chain: 0, below: 0, sets: 0, links: 0, outer_links: Vec::new() };
    for token in &tokens {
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
const LINKS: &[&str] = &["IN", "XOR", "DISTINCT", "SIMILAR", "OPERATOR"];
/// It allows a comparison for each column of the widest table.
const LINKS_MAX: usize = 2000;

/// Upper bound of the depth at the current token.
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
}

impl Depth {
    fn token(&mut self, token: &Token) {
        match token {
            Token::LParen | Token::LBracket | Token::LBrace => {
                self.outer_links.push(self.links);
                self.open.push(self.chain + 1);
                self.below += self.chain + 1;
                self.chain = 0;
            }
            Token::RParen | Token::RBracket | Token::RBrace => {
                self.links = self.outer_links.pop().unwrap_or(0);
                let surroundings = self.open.pop().unwrap_or(0);
                self.below -= surroundings;
                self.chain = surroundings.saturating_sub(1);
            }
            Token::Comma => (self.chain, self.links) = (0, self.outer_links.last().copied().unwrap_or(0)),
            Token::SemiColon => (self.chain, self.sets, self.links) = (0, 0, 0),
            Token::Word(word) if word.quote_style.is_none() => self.word(&word.value),
            Token::Word(_) | Token::Number(..) | Token::Whitespace(_) | Token::Period | Token::Placeholder(_) => {}
            Token::SingleQuotedString(_) => {}
            // Every other token is an operator.
            _ => self.chain += 1,
        }
    }

    fn word(&mut self, word: &str) {
        const CLAUSES: &[&str] =
            &["SELECT", "FROM", "WHERE", "GROUP", "ORDER", "HAVING", "LIMIT", "VALUES", "ON", "SET"];
        const OPERATORS: &[&str] = &[
            "AND",
            "OR",
            "NOT",
            "CASE",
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
        self.sets += usize::from(SETS.iter().any(|set| word.eq_ignore_ascii_case(set)));
        self.links += usize::from(LINKS.iter().any(|link| word.eq_ignore_ascii_case(link)));
        if CLAUSES.iter().any(|clause| word.eq_ignore_ascii_case(clause)) {
            self.chain = 0;
        } else if OPERATORS.iter().any(|operator| word.eq_ignore_ascii_case(operator)) {
            self.chain += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deep_statements_are_refused_and_wide_ones_are_not() {
        let chain = |n: usize| format!("SELECT {}1", "1+".repeat(n));
        let brackets = |n: usize| format!("SELECT {}1{}", "(".repeat(n), ")".repeat(n));
        let unions = |n: usize| format!("SELECT 1{}", " UNION ALL SELECT 1".repeat(n));
        let list = format!("SELECT 1 WHERE 1 IN ({}1)", "1,".repeat(50_000));
        let rows = format!("VALUES {}(1)", "(1+1),".repeat(50_000));
        for deep in
            [chain(5000), brackets(5000), chain(450), unions(5000), format!("SELECT {}true", "NOT ".repeat(5000))]
        {
            assert_eq!(check_depth(&deep).unwrap_err().code, SqlState::STATEMENT_TOO_COMPLEX);
        }
        for link in [" IN (true, false)", " XOR 1", " OR a IS DISTINCT FROM b"] {
            assert!(check_depth(&format!("SELECT a{}", link.repeat(1600))).is_ok());
            assert!(check_depth(&format!("SELECT a{}", link.repeat(5000))).is_err());
        }
        for fine in [chain(300), brackets(300), list, rows, unions(50), (unions(1) + ";").repeat(200)] {
            assert!(check_depth(&fine).is_ok());
        }
    }
}
