//! Cuts a block of SQL into statements as psql does: at each semicolon outside quotes and comments.

#[derive(Debug, PartialEq)]
pub struct Statement {
    pub sql: String,
    /// The lines between `COPY … FROM STDIN;` and `\.`.
    pub input: Option<String>,
}

pub fn statements(script: &str) -> Vec<Statement> {
    let (mut statements, mut rest) = (Vec::new(), script);
    while !rest.trim().is_empty() {
        let (sql, after) = rest.split_at(statement_length(rest));
        rest = after;
        let mut input = None;
        if sql.to_uppercase().contains("FROM STDIN") {
            let (data, after) = rest.split_once("\n\\.").expect("the data of COPY ends with a line `\\.`");
            input = Some(format!("{}\n", data.trim_start_matches('\n')));
            rest = after;
        }
        let is_comment = sql.lines().all(|line| line.trim().is_empty() || line.trim().starts_with("--"));
        if !is_comment {
            statements.push(Statement { sql: sql.trim().to_owned(), input });
        }
    }
    statements
}

/// In bytes, with the semicolon.
fn statement_length(text: &str) -> usize {
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        if next == ';' {
            return at + 1;
        }
        at += match delimiters(&text[at..]) {
            Some((open, close)) => {
                let inside = &text[at + open.len()..];
                open.len() + inside.find(close).map_or(inside.len(), |end| end + close.len())
            }
            None => next.len_utf8(),
        };
    }
    text.len()
}

/// What opens and closes the quotation or comment that `text` begins with. A doubled quote reads as two quotations in a row.
fn delimiters(text: &str) -> Option<(&str, &str)> {
    if let Some(after) = text.strip_prefix('$') {
        let name_length = after.find(|c: char| !c.is_ascii_alphabetic() && c != '_')?;
        let tag = text.get(..name_length + 2).filter(|tag| tag.ends_with('$'))?;
        return Some((tag, tag));
    }
    [("'", "'"), ("\"", "\""), ("--", "\n"), ("/*", "*/")].into_iter().find(|(open, _)| text.starts_with(*open))
}

#[test]
fn semicolons_in_quotes_and_comments_do_not_end_a_statement() {
    let script = "SELECT 'a;''b', $1; -- it's;\nDO $x$ a; $$ $x$;\nCOPY t FROM STDIN;\n1;2\n\\.\n-- The end.";
    let found = statements(script);
    let found = found.iter().map(|statement| (statement.sql.as_str(), statement.input.as_deref())).collect::<Vec<_>>();
    let expected =
        [("SELECT 'a;''b', $1;", None), ("-- it's;\nDO $x$ a; $$ $x$;", None), ("COPY t FROM STDIN;", Some("1;2\n"))];
    assert_eq!(found, expected);
}
