//! Long lists of VALUES, as programs write them: rows of plain constants are read straight from the text, and the parser
//! sees the first of them alone. Whatever is not plain makes it a statement like any other.

use super::{Command, Parsed, parse_whole};
use crate::SQL_BYTES_MAX;
use sqlparser::ast::{Expr, Insert, SetExpr, Statement, UnaryOperator, Value};

/// Shorter statements gain little.
const TEXT_BYTES_MIN: usize = 2 << 10;

/// No table has more columns.
const ROW_CELLS_MAX: usize = 1600;

/// `None`: it is to be parsed as a whole. Statements may follow each other.
pub(super) fn parse(sql: &str) -> Option<Vec<Parsed>> {
    let (mut all, mut at, mut before) = (Vec::new(), 0, 0);
    while let Some((mut parsed, length)) = first_of(&sql[at..]) {
        parsed.offset += before;
        all.push(parsed);
        before += sql[at..at + length].chars().count() as u32;
        at += length;
    }
    if all.is_empty() {
        return None;
    }
    for mut parsed in parse_whole(&sql[at..]).ok()? {
        parsed.offset += before;
        all.push(parsed);
    }
    Some(all)
}

/// If the text is INSERTs whose rows are all read here: how many values they have, and the short text that follows the last
/// row. It allocates nothing.
pub fn plain_values(sql: &str) -> Option<(usize, &str)> {
    /// What may follow the rows of the last INSERT.
    const REST_BYTES_MAX: usize = 4 << 10;
    let (mut count, mut rest) = (0, sql);
    while rest.len() > REST_BYTES_MAX {
        let mut scanner = Scanner::at_rows(rest)?;
        let width = scanner.row(drop)?;
        count += width;
        while scanner.next_is(b',') {
            count += scanner.row(drop).filter(|own| *own == width)?;
        }
        let is_ended = scanner.next_is(b';');
        rest = &rest[scanner.at..];
        if !is_ended && (rest.len() > REST_BYTES_MAX || rest.trim_end().trim_end_matches(';').contains(';')) {
            return None;
        }
    }
    Some((count, rest))
}

/// The first statement, and how long it is with what ends it.
fn first_of(sql: &str) -> Option<(Parsed, usize)> {
    let mut scanner = Scanner::at_rows(sql)?;
    let width = scanner.row(drop)?;
    let first_end = scanner.at;
    let mut rows = Vec::new();
    while scanner.next_is(b',') {
        let mut row = Vec::with_capacity(width);
        scanner.row(|cell| row.push(cell.into_expr())).filter(|own| *own == width)?;
        rows.push(row);
    }
    let rows_end = scanner.at;
    // What stands behind the rows may hold a semicolon in a text: then it is its own only if it is the last.
    let (end, length) = match scanner.next_is(b';') {
        true => (rows_end, scanner.at),
        false if sql[rows_end..].trim_end().trim_end_matches(';').contains(';') => return None,
        false => (sql.len(), sql.len()),
    };
    let shorter = [&sql[..first_end], &sql[rows_end..end]].concat();
    let [mut parsed] = <[Parsed; 1]>::try_from(parse_whole(&shorter).ok()?).ok()?;
    let Command::Sql(Statement::Insert(Insert { source: Some(source), .. })) = &mut parsed.command else { return None };
    let SetExpr::Values(values) = &mut *source.body else { return None };
    let [only] = &values.rows[..] else { return None };
    let mut empty = only.clone();
    empty.content.clear();
    values.rows.extend(rows.into_iter().map(|row| {
        let mut whole = empty.clone();
        whole.content = row;
        whole
    }));
    parsed.text = sql[..end].trim().trim_end_matches(';').trim_end().to_owned();
    Some((parsed, length))
}

/// Where the rows begin. Before them are words, names in quotes, and a list of columns.
fn behind_values(sql: &str) -> Option<usize> {
    let bytes = sql.as_bytes();
    let (mut at, mut depth) = (0, 0);
    loop {
        match *bytes.get(at)? {
            b'"' => at += 2 + sql[at + 1..].find('"')?,
            b'(' | b')' => {
                depth += if bytes[at] == b'(' { 1 } else { -1 };
                at += 1;
            }
            byte if is_of_word(byte) => {
                let end = at + bytes[at..].iter().take_while(|byte| is_of_word(**byte)).count();
                if depth == 0 && sql.get(at..end)?.eq_ignore_ascii_case("values") {
                    return Some(end);
                }
                at = end;
            }
            byte if byte.is_ascii_whitespace() || b".,".contains(&byte) => at += 1,
            _ => return None,
        }
    }
}

fn is_of_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}

/// A constant as it is written.
enum Cell<'a> {
    /// Without its outer quotes. Inner ones are still doubled.
    Text(&'a str),
    Number(&'a str),
    /// Without its sign.
    Negative(&'a str),
    Boolean(bool),
    Null,
}

impl Cell<'_> {
    fn into_expr(self) -> Expr {
        let value = match self {
            Cell::Text(text) if text.contains('\'') => Value::SingleQuotedString(text.replace("''", "'")),
            Cell::Text(text) => Value::SingleQuotedString(text.to_owned()),
            Cell::Number(digits) => Value::Number(digits.to_owned(), false),
            Cell::Negative(digits) => {
                return Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(Cell::Number(digits).into_expr()) };
            }
            Cell::Boolean(value) => Value::Boolean(value),
            Cell::Null => Value::Null,
        };
        Expr::Value(value.into())
    }
}

struct Scanner<'a> {
    sql: &'a str,
    at: usize,
}

impl<'a> Scanner<'a> {
    /// Before the first row, if the text begins with a long INSERT of VALUES.
    fn at_rows(sql: &'a str) -> Option<Scanner<'a>> {
        let is_long = (TEXT_BYTES_MIN..=SQL_BYTES_MAX).contains(&sql.len());
        if !is_long || !sql.trim_start().get(..6)?.eq_ignore_ascii_case("insert") {
            return None;
        }
        Some(Scanner { sql, at: behind_values(sql)? })
    }

    fn skip_blanks(&mut self) {
        self.at += self.sql.as_bytes()[self.at..].iter().take_while(|byte| byte.is_ascii_whitespace()).count();
    }

    /// Takes the character, and blanks before it, if it is what comes next.
    fn next_is(&mut self, wanted: u8) -> bool {
        let before = self.at;
        self.skip_blanks();
        match self.sql.as_bytes().get(self.at) == Some(&wanted) {
            true => self.at += 1,
            false => self.at = before,
        }
        self.at > before
    }

    /// Passes each cell of the next row to `take`, and returns their number.
    fn row(&mut self, mut take: impl FnMut(Cell<'a>)) -> Option<usize> {
        if !self.next_is(b'(') {
            return None;
        }
        for width in 1..=ROW_CELLS_MAX {
            self.skip_blanks();
            take(self.cell()?);
            if !self.next_is(b',') {
                return self.next_is(b')').then_some(width);
            }
        }
        None
    }

    /// What stands between commas, if it is a plain constant.
    fn cell(&mut self) -> Option<Cell<'a>> {
        let rest = &self.sql[self.at..];
        let (cell, length) = match rest.as_bytes().first()? {
            b'\'' => quoted_length(rest).map(|length| (Cell::Text(&rest[1..length - 1]), length))?,
            b'-' => number_length(&rest[1..]).map(|length| (Cell::Negative(&rest[1..=length]), 1 + length))?,
            b'0'..=b'9' => number_length(rest).map(|length| (Cell::Number(&rest[..length]), length))?,
            _ => {
                let length = rest.bytes().take_while(|byte| is_of_word(*byte)).count();
                let words = [("null", Cell::Null), ("true", Cell::Boolean(true)), ("false", Cell::Boolean(false))];
                (words.into_iter().find(|(word, _)| rest[..length].eq_ignore_ascii_case(word))?.1, length)
            }
        };
        self.at += length;
        Some(cell)
    }
}

/// The length of a text in single quotes, with them.
fn quoted_length(rest: &str) -> Option<usize> {
    let mut length = 0;
    while rest.as_bytes().get(length) == Some(&b'\'') {
        length += 2 + rest[length + 1..].find('\'')?;
    }
    Some(length)
}

/// Of digits, a fraction and an exponent, with nothing else behind them.
fn number_length(rest: &str) -> Option<usize> {
    let bytes = rest.as_bytes();
    let digits = |from: usize| bytes[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let mut length = digits(0);
    if length == 0 {
        return None;
    }
    if bytes.get(length) == Some(&b'.') {
        length += 1 + digits(length + 1);
    }
    if bytes.get(length).is_some_and(|byte| byte.eq_ignore_ascii_case(&b'e')) {
        let sign = usize::from(bytes.get(length + 1).is_some_and(|byte| b"+-".contains(byte)));
        let exponent = digits(length + 1 + sign);
        if exponent == 0 {
            return None;
        }
        length += 1 + sign + exponent;
    }
    matches!(bytes.get(length), Some(b',' | b')' | b' ' | b'\n' | b'\t' | b'\r')).then_some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long(row: &str, rows: usize, rest: &str) -> String {
        format!("INSERT INTO \"T t\" (a, b, c) VALUES {}{rest}", vec![row; rows].join(",\n "))
    }

    #[test]
    fn rows_of_constants_are_what_the_parser_makes_of_them() {
        for row in [
            "(1, -2.50, 'it''s')",
            "( 1e5 ,-1.e-3, '' )",
            "(NULL, True, FALSE)",
            "('ü – \\n', '2024-01-01 00:00+00', 007)",
        ] {
            for rest in ["", ";", " ; ", " ON CONFLICT DO NOTHING", "\nRETURNING a, b;"] {
                let sql = long(row, 300, rest);
                let quick = parse(&sql).expect(row).pop().unwrap();
                let whole = parse_whole(&sql).unwrap().pop().unwrap();
                let (Command::Sql(quick_sql), Command::Sql(whole_sql)) = (&quick.command, &whole.command) else {
                    panic!("{row}")
                };
                assert_eq!(quick_sql, whole_sql, "{row}{rest}");
                assert_eq!((&quick.text, quick.offset), (&whole.text, whole.offset), "{row}{rest}");
            }
        }
    }

    #[test]
    fn statements_follow_each_other() {
        let sql = [long("('ü')", 400, "; "), long("(1, 2)", 400, ";\n"), "SELECT 'ü'; SELECT 2".to_owned()].concat();
        let (quick, whole) = (parse(&sql).unwrap(), parse_whole(&sql).unwrap());
        let places = |all: &[Parsed]| all.iter().map(|one| (one.text.clone(), one.offset)).collect::<Vec<_>>();
        assert_eq!(places(&quick), places(&whole));
        assert_eq!(quick.len(), 4);
    }

    #[test]
    fn values_are_counted_across_statements() {
        let sql = [long("(1, 'a'',')", 900, ";"), long("(NULL)", 800, " RETURNING a")].concat();
        assert_eq!(plain_values(&sql), Some((2600, " RETURNING a")));
        assert_eq!(plain_values(&long("(1)", 2000, ", (1 + 1)")), None);
    }

    #[test]
    fn whatever_is_not_plain_is_parsed_as_a_whole() {
        for row in [
            "(1, now())",
            "(1 + 2)",
            "(1::int)",
            "($1)",
            "(DEFAULT)",
            "(E'a')",
            "('a' 'b')",
            "('a'\n'b')",
            "(1, /* , */ 2)",
            "(1, -- one\n 2)",
            "(.5)",
            "(- 5)",
            "(0x1F)",
            "(1_000)",
            "((1))",
            "()",
            "(1, )",
        ] {
            assert!(parse(&long(row, 300, "")).is_none(), "{row}");
        }
        assert!(parse(&long("(1)", 800, ", (1, 2)")).is_none());
        assert!(parse(&long("(1)", 800, " RETURNING a; SELECT 1")).is_none());
        assert!(parse(&long("(1)", 800, "; SELECT (1")).is_none());
        assert!(parse(&long("(1)", 2, "")).is_none());
        assert!(parse(&format!("INSERT INTO t SELECT * FROM (VALUES {}) v", vec!["(1)"; 900].join(","))).is_none());
    }
}
