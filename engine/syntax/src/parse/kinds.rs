//! What kind a statement is, for those who need to know no more.

use super::{Command, parse};
use proto::Result;
use sqlparser::ast::Statement;

/// What a statement is and whether it reads or writes rows, for those who only need to know that.
pub struct StatementKind {
    pub words: String,
    pub touches_rows: bool,
    /// The statement itself, if it is a query.
    pub query: Option<Statement>,
}

/// # Errors
/// As [`parse`].
pub fn statement_kinds(sql: &str) -> Result<Vec<StatementKind>> {
    let kinds = parse(sql)?.into_iter().map(|parsed| StatementKind {
        touches_rows: matches!(
            parsed.command,
            Command::Sql(
                Statement::Query(_)
                    | Statement::Insert(_)
                    | Statement::Update(_)
                    | Statement::Delete(_)
                    | Statement::Truncate(_)
            ) | Command::Copy { .. }
        ),
        words: parsed.text.split_whitespace().next().unwrap_or_default().to_uppercase(),
        query: if let Command::Sql(query @ Statement::Query(_)) = parsed.command { Some(query) } else { None },
    });
    Ok(kinds.collect())
}
