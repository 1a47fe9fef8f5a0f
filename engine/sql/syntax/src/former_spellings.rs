//! Rewrites the texts that release 0.5 and earlier have stored, so that they have only spellings that the parser still reads.
//!
//! ```text
//! SELECT a == 1, b & c XOR d FROM t JOIN u      becomes      SELECT a = 1, b & (c # d) FROM t JOIN u ON true
//! ```
//!
//! Most of the old words can also be names. So a word is replaced only where the parser stops, and only if the whole statement parses
//! in the end. SQL within strings, as for `EXECUTE`, stays as it is.
//!
//! Invariants
//! - The result means the same here and in release 0.5.
//! - A second rewrite changes nothing.

use crate::grammar::is_keyword;
use crate::lexer::{Boundary, Kind, Lexer, Token};
use crate::parser::{Parser, Precedence};
use crate::plpgsql::{sql_parts, statement_tokens};
use std::collections::BTreeSet;
use std::ops::Range;

/// An operator that stands for XOR until its operands are known.
const XOR: &str = "`#`";

/// The old phrases, with `|` between them, and what replaces them. `_` is a value, which may follow `=`.
const REPLACED: &[(&str, &str)] = &[
    ("XOR", XOR),
    ("VALUE", "VALUES"),
    ("SAMPLE", "TABLESAMPLE"),
    ("INSERT OR IGNORE|INSERT OR REPLACE|INSERT OR ABORT|INSERT OR FAIL|INSERT OR ROLLBACK|INSERT REPLACE", "INSERT"),
    ("CREATE OR REPLACE|CREATE GLOBAL|CREATE LOCAL", "CREATE"),
    ("TEMP MATERIALIZED|TEMPORARY MATERIALIZED", "TEMP"),
    ("TEMP INDEX|TEMPORARY INDEX|INDEX ASYNC", "INDEX"),
    ("VIEW IF NOT EXISTS", "VIEW"),
    ("ROLE IF NOT EXISTS|GROUP IF NOT EXISTS", "ROLE"),
    ("USER IF NOT EXISTS", "USER"),
    ("UNIQUE _", "UNIQUE"),
    ("KEY _", "KEY"),
    ("SET GLOBAL", "SET"),
    ("SHOW GLOBAL", "SHOW"),
    ("EXPLAIN ESTIMATE", "EXPLAIN"),
];
/// The parser can take a phrase for names, and then stops up to this many tokens after its start.
const OVERRUN_MAX: usize = 5;

/// The clauses of other databases that definitions skipped. `()` is an optional list, and `…` an expression.
const SKIPPED: &str = "OR ALTER|MULTISET|SET|TRANSIENT|VOLATILE|SECURE|SQL SECURITY DEFINER|ALGORITHM _|DEFINER _|ON CLUSTER _|\
    WITHOUT ROWID|STRICT|BACKUP _|START TRANSACTION|ORDER BY …|DISTKEY …|SORTKEY …|TBLPROPERTIES ()|ENGINE _ ()|COMMENT _|\
    DISTSTYLE _|STORED AS _|TABLESPACE _|STORAGE _|COMPRESSION _|CHARSET _|CHARACTER SET _|COLLATE _|DEFAULT CHARSET _|\
    DEFAULT CHARACTER SET _|DEFAULT COLLATE _|DATA DIRECTORY _|INDEX DIRECTORY _|KEY_BLOCK_SIZE _|ROW_FORMAT _|PACK_KEYS _|\
    STATS_AUTO_RECALC _|STATS_PERSISTENT _|STATS_SAMPLE_PAGES _|CHECKSUM _|DELAY_KEY_WRITE _|MAX_ROWS _|MIN_ROWS _|\
    AUTOEXTEND_SIZE _|AVG_ROW_LENGTH _|ENGINE_ATTRIBUTE _|SECONDARY_ENGINE_ATTRIBUTE _|INSERT_METHOD _|AUTO_INCREMENT = _|\
    ROW FORMAT SERDE _|FIELDS TERMINATED BY _|ESCAPED BY _|LINES TERMINATED BY _|COLLECTION ITEMS TERMINATED BY _|\
    MAP KEYS TERMINATED BY _|NULL DEFINED AS _|ROW FORMAT DELIMITED|ROW FORMAT|AND STATISTICS|AND NO STATISTICS|AUTO_INCREMENT|\
    AUTOINCREMENT|ASC|DESC|ON UPDATE|SRID|IDENTITY|GENERATED|NOT ENFORCED|LOCATION _|SET LOCATION _|USING _|LOCK _|COPY GRANTS|\
    CLUSTER BY …|OPTIONS ()|PURGE|ICEBERG";

/// Within `OPERATOR(…)`, these and the comparisons bound less tightly than other operators.
const PREDICATES: &[&str] = &[
    "~", "~*", "!~", "!~*", "~~", "~~*", "!~~", "!~~*", "^@", "@>", "<@", "&&", "&<", "&>", "-|-", "?", "?|", "?&",
    "@?", "@@",
];

/// A way to get the tokens of a statement from a text.
type Reading = fn(&str) -> Vec<Token<'_>>;

/// For statements in SQL, or one expression.
pub fn respelled(text: &str) -> String {
    let (text, mut boundary) = (with_new_tokens(text), Boundary::default());
    let all = tokens(&text);
    let statements = all.split(|token| boundary.is_at(token)).filter(|own| !own.is_empty()).map(bytes_of).collect();
    with_new_parts(&text, statements, [tokens, selected])
}

/// For a block of PL/pgSQL.
pub fn respelled_block(text: &str) -> String {
    let text = with_new_tokens(text);
    with_new_parts(&text, sql_parts(&text), [statement_tokens, selected])
}

/// Mends `a == b`, `u&"a"` and `7days`, which need no parser.
fn with_new_tokens(text: &str) -> String {
    let (all, mut new) = (tokens(text), text.to_owned());
    for (at, token) in all.iter().enumerate().rev() {
        let touches_number = all[..at].last().is_some_and(|it| it.kind == Kind::Number && it.end() == token.start);
        if token.is("==") {
            new.remove(token.start);
        } else if token.text.starts_with("u&\"") && token.text.ends_with('"') && !token.text.contains('\\') {
            new.replace_range(token.start..token.start + 2, "u & ");
        } else if touches_number && token.kind == Kind::Word && !is_keyword(token.text) {
            new.insert(token.start, ' ');
        }
    }
    new
}

/// Each of the `parts` is a statement or an expression. One that cannot be mended stays.
fn with_new_parts(text: &str, parts: Vec<Range<usize>>, readings: [Reading; 2]) -> String {
    let mut new = text.to_owned();
    for bytes in parts.into_iter().rev() {
        let part = &text[bytes.clone()];
        let fitting = readings.into_iter().filter(|reading| parse(part, *reading).is_ok());
        if let Some((mut part, reading)) = fitting.chain(readings).find_map(|it| Some((parsable(part, it)?, it))) {
            while let Some(grouped) = with_grouped_xor(&part).or_else(|| with_grouped_predicate(&part, reading)) {
                part = grouped;
            }
            new.replace_range(bytes, &part);
        }
    }
    new
}

/// Replaces one phrase after another, each time the one that takes the parser furthest. Then it gives each join a condition.
fn parsable(text: &str, reading: Reading) -> Option<String> {
    let mut text = text.to_owned();
    loop {
        match parse(&text, reading) {
            Ok(open_joins) => {
                open_joins.into_iter().rev().for_each(|end| text.insert_str(end, " ON true"));
                return Some(text);
            }
            Err(unread_bytes) => {
                let tried = replacements(&text, text.len() - unread_bytes).into_iter();
                let best = tried.map(|new| (parse(&new, reading).err(), new)).min_by_key(|(unread, _)| *unread);
                text = best.filter(|(unread, _)| *unread < Some(unread_bytes))?.1;
            }
        }
    }
}

/// Returns where the joins without a condition end. The error is the number of bytes that the parser has not read.
fn parse(text: &str, reading: Reading) -> Result<BTreeSet<usize>, usize> {
    let all = reading(text);
    let mut parser = Parser::new(text, &all);
    parser.open_joins = Some(BTreeSet::new());
    match parser.all(Parser::statement) {
        Ok(_) => Ok(parser.open_joins.unwrap_or_default()),
        Err(_) => Err(text.len() - parser.peek().start),
    }
}

/// The text without each old phrase that may have stopped the parser at the byte `offset`. The nearest comes first.
fn replacements(text: &str, offset: usize) -> Vec<String> {
    let all = tokens(text);
    let stop = all.partition_point(|token| token.start < offset);
    let mut tried = Vec::new();
    if all.first().is_some_and(|first| first.is_any(&["CREATE", "ALTER", "DROP", "TRUNCATE"])) {
        tried.push((stop, SKIPPED, ""));
    }
    for start in (stop.saturating_sub(OVERRUN_MAX)..=stop).rev() {
        tried.extend(REPLACED.iter().map(|(phrases, new)| (start, *phrases, *new)));
    }
    let mut found = Vec::new();
    for (start, phrases, new) in tried {
        for phrase in phrases.split('|') {
            let mut parser = Parser::new(text, &all);
            // Commas could stand between the options of a table.
            parser.next = start + usize::from(new.is_empty() && parser.sees_at(start, ","));
            if phrase.split(' ').all(|word| eat(&mut parser, word)) {
                found.push(replaced(text, bytes_of(&all[start..parser.next]), new));
            }
        }
    }
    found
}

/// Turns the first XOR into `#`. It bound more tightly than the operators of that kind, so one of them before it needs parentheses.
fn with_grouped_xor(text: &str) -> Option<String> {
    let all = tokens(text);
    let at = all.iter().position(|token| token.is(XOR))?;
    let operand = |operator| right_operand(text, &all, operator, Precedence::Other);
    let left = (0..at).rev().filter_map(operand).find(|left| left.end == at);
    Some(match left.zip(operand(at)) {
        Some((left, right)) => {
            let both = format!("({} # {})", &text[bytes_of(&all[left.clone()])], &text[bytes_of(&all[right.clone()])]);
            replaced(text, bytes_of(&all[left.start..right.end]), &both)
        }
        None => replaced(text, bytes_of(&all[at..=at]), "#"),
    })
}

/// Turns the first `a OPERATOR(=) b || c` into `a OPERATOR(=) (b || c)`.
fn with_grouped_predicate(text: &str, reading: Reading) -> Option<String> {
    let all = tokens(text);
    (0..all.len()).filter(|at| all[*at].is("OPERATOR")).find_map(|at| {
        let former = right_operand(text, &all, at, Precedence::Like)?;
        let symbol = all[former.start - 2];
        let is_predicate = symbol.is_any(PREDICATES) || Precedence::of_infix(symbol.text) == Precedence::Comparison;
        let is_longer = former != right_operand(text, &all, at, Precedence::Other)?;
        // Unlike `~`, the symbol `=` parses only between two operands.
        let is_infix = || parse(&replaced(text, bytes_of(&all[at..former.start]), "="), reading).is_ok();
        let bytes = bytes_of(&all[former.clone()]);
        (is_predicate && is_longer && is_infix()).then(|| replaced(text, bytes.clone(), &format!("({})", &text[bytes])))
    })
}

/// The tokens after the operator at `at` that bind more tightly than `floor`. `None` unless the operator binds like `||`.
fn right_operand(text: &str, all: &[Token], at: usize, floor: Precedence) -> Option<Range<usize>> {
    let mut parser = Parser::new(text, all);
    parser.next = at;
    parser.next_precedence().filter(|own| *own == Precedence::Other)?;
    parser.operator().ok().filter(|_| !parser.sees_quantifier())?;
    let start = parser.next;
    parser.expr_while(|parser, next| next > floor && !parser.sees("OPERATOR")).ok()?;
    Some(start..parser.next)
}

/// Reads one word of a phrase of [`REPLACED`] or [`SKIPPED`].
fn eat(parser: &mut Parser, word: &str) -> bool {
    match word {
        "_" => {
            parser.eat("=");
            if parser.sees_number() { parser.signed_number().is_ok() } else { parser.qualified_name().is_ok() }
        }
        "()" => parser.skip_parentheses().is_ok(),
        "…" => parser.eat("( )") || parser.expr().is_ok(),
        _ => parser.eat(word),
    }
}

fn tokens(text: &str) -> Vec<Token<'_>> {
    Lexer::new(text).collect()
}

fn selected(expression: &str) -> Vec<Token<'_>> {
    Lexer::new("SELECT").chain(Lexer::new(expression)).collect()
}

/// There must be at least one token.
fn bytes_of(tokens: &[Token]) -> Range<usize> {
    tokens[0].start..tokens[tokens.len() - 1].end()
}

/// Blanks keep `new` apart from its neighbors.
fn replaced(text: &str, bytes: Range<usize>, new: &str) -> String {
    let pieces = [text[..bytes.start].trim_end_matches(' '), new, text[bytes.end..].trim_start_matches(' ')];
    pieces.into_iter().filter(|piece| !piece.is_empty()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_spellings_become_new_ones_once() {
        for (old, new) in [
            ("SELECT a==-1, 7days, u&\"a\"; SELECT '=='", "SELECT a=-1, 7 days, u & \"a\"; SELECT '=='"),
            ("a XOR-1", "a # -1"),
            ("SELECT a & b XOR c + 1 | d, xor XOR value", "SELECT a & (b # c + 1) | d, xor # value"),
            ("SELECT a OPERATOR(pg_catalog.~) '^' || b", "SELECT a OPERATOR(pg_catalog.~) ('^' || b)"),
            ("INSERT OR IGNORE INTO s.t (a) VALUE (1)", "INSERT INTO s.t (a) VALUES (1)"),
            ("SELECT 1 FROM a JOIN b x SAMPLE 5 ON c", "SELECT 1 FROM a JOIN b x TABLESAMPLE 5 ON c"),
            ("SELECT 1 FROM a JOIN b JOIN c ON x JOIN d", "SELECT 1 FROM a JOIN b ON true JOIN c ON x JOIN d ON true"),
            ("CREATE TEMP MATERIALIZED VIEW IF NOT EXISTS v AS TABLE t", "CREATE TEMP VIEW v AS TABLE t"),
            (
                "CREATE OR REPLACE TEMP TABLE t (comment int AUTO_INCREMENT NOT NULL) ENGINE = x, COMMENT 'y'",
                "CREATE TEMP TABLE t (comment int NOT NULL)",
            ),
        ] {
            assert_eq!(respelled(old), new);
            assert_eq!(respelled(new), new);
        }
    }

    #[test]
    fn names_and_mistakes_stay() {
        for text in [
            "SELECT 1 xor, xor(a, b), value FROM t sample, U&\"a\", u&\"\\0061\"",
            "(value(1))",
            "SELECT OPERATOR(pg_catalog.~) a & b, a OPERATOR(pg_catalog.=) ANY (b) || c, a OPERATOR(pg_catalog.+) b || c",
            "SELECT a XOR b FROM",
            "CREATE TABLE t (a int) ENCRYPTION = 'Y'",
            "SELECT 'open",
            "",
        ] {
            assert_eq!(respelled(text), text);
            assert_eq!(respelled_block(text), text);
        }
    }

    #[test]
    fn a_block_is_mended_in_its_statements_and_expressions() {
        let old = "DECLARE xor int := 1 XOR 2; c CURSOR FOR SELECT 1 FROM a JOIN b; BEGIN
            FOR i IN 1 XOR 2..3 XOR 4 LOOP PERFORM i XOR 1; END LOOP;
            FOR r IN SELECT 1 XOR 2 LOOP SELECT 1 XOR 2 INTO STRICT xor FROM a JOIN b; END LOOP; END";
        assert_eq!(respelled_block(old), old.replace("XOR", "#").replace("JOIN b", "JOIN b ON true"));
    }
}
