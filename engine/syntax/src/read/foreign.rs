//! Clauses of other databases that change no result here, and are skipped. Those that would change one stay syntax errors.

use super::cursor::{Cursor, Read};
use sqlparser::ast::SqlOption;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;

/// These options of MySQL promise protection, or rows from elsewhere.
const MEANINGFUL_OPTIONS: &[&str] = &["ENCRYPTION", "PASSWORD", "CONNECTION", "UNION"];

/// SQL Server's hints that ask for no stronger locks.
const TABLE_HINTS: &[&str] = &[
    "NOLOCK",
    "READUNCOMMITTED",
    "READCOMMITTED",
    "ROWLOCK",
    "PAGLOCK",
    "INDEX",
    "FORCESEEK",
    "FORCESCAN",
    "NOEXPAND",
];

/// How a new table is stored.
pub(super) fn skip_table_options(parser: &mut Parser<'_>) -> Read<()> {
    loop {
        let start = parser.index();
        for phrase in ["WITHOUT ROWID", "STRICT", "BACKUP YES", "BACKUP NO", "ORDER BY ( )"] {
            parser.eat(phrase);
        }
        for phrase in ["DISTSTYLE", "STORED AS"] {
            parser.eat(phrase).then(|| parser.parse_identifier()).transpose()?;
        }
        for phrase in ["ORDER BY", "DISTKEY", "SORTKEY"] {
            parser.expr_after(phrase)?;
        }
        if parser.eat("ROW") {
            parser.parse_row_format()?;
        }
        parser.parse_options(Keyword::TBLPROPERTIES)?;
        if parser.parse_plain_options()?.iter().any(is_meaningful) {
            return parser.stop();
        }
        if parser.index() == start {
            return Ok(());
        }
    }
}

fn is_meaningful(option: &SqlOption) -> bool {
    match option {
        SqlOption::KeyValue { key, .. } => MEANINGFUL_OPTIONS.contains(&key.value.as_str()),
        SqlOption::NamedParenthesizedList(list) => MEANINGFUL_OPTIONS.contains(&list.key.value.as_str()),
        _ => false,
    }
}

/// `WITH (NOLOCK)` after a table.
pub(super) fn skip_table_hints(parser: &mut Parser<'_>) -> Read<()> {
    if parser.sees("WITH (") && parser.eat("WITH") {
        parser.enclosed(|parser| if parser.sees_any(TABLE_HINTS) { parser.parse_expr() } else { parser.stop() })?;
    }
    Ok(())
}

/// SQLite's `INSERT OR …`. A conflict is still an error.
pub(super) fn skip_conflict_resolution(parser: &mut Parser<'_>) {
    let _ = ["OR IGNORE", "OR REPLACE", "OR ABORT", "OR FAIL", "OR ROLLBACK", "REPLACE"]
        .iter()
        .any(|phrase| parser.eat(phrase));
}
