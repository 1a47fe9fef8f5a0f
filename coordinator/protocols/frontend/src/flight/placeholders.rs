//! `?` as Flight SQL's clients write parameters: each becomes `$1`, `$2`, and so on. PostgreSQL has an operator of that name,
//! which stands between two operands; a parameter never does.

use syntax::lexer::{Kind, Lexer, Token};

/// The keywords after which an operand begins.
#[rustfmt::skip]
const BEFORE_OPERAND: &[&str] = &[
    "all", "and", "any", "as", "asc", "between", "by", "case", "date", "desc", "distinct", "else", "escape", "except",
    "fetch", "from", "having", "ilike", "in", "intersect", "interval", "is", "like", "limit", "not", "offset", "on",
    "or", "returning", "select", "set", "similar", "then", "timestamp", "timestamptz", "union", "values", "when",
    "where",
];

/// The statement with its parameters numbered. One that has numbers already stays as it is.
pub(super) fn numbered(sql: &str) -> String {
    if !sql.contains('?') || Lexer::new(sql).any(|token| token.kind == Kind::Parameter) {
        return sql.to_owned();
    }
    let (mut out, mut rest, mut count) = (String::with_capacity(sql.len() + 8), sql, 0);
    let (mut previous, mut is_after_operand) = ("", false);
    while let Some(token) = Lexer::new(rest).next() {
        // The lexer takes `=?` for one operator, so such a token is read in parts.
        let ends_operator = |length: usize| is_after_operand && begins_operand(&rest[token.start + length..]);
        let length = match token.text.as_bytes() {
            _ if token.kind != Kind::Operator => token.text.len(),
            [b'?', b'?' | b'|' | b'&', ..] if is_after_operand => 2,
            b"?-" if ends_operator(2) && rest[token.start..].starts_with("?- ") => 2,
            [b'@', b'?', ..] if ends_operator(2) => 2,
            [b'?', ..] if !ends_operator(1) => {
                count += 1;
                out.push_str(&format!("{}${count}", &rest[..token.start]));
                (rest, is_after_operand) = (&rest[token.start + 1..], true);
                continue;
            }
            _ => 1,
        };
        out.push_str(&rest[..token.start + length]);
        is_after_operand =
            (is_operand(&token) || token.is_any(&[")", "]"])) && !is_before_operand(previous, token.text);
        (rest, previous) = (&rest[token.start + length..], token.text);
    }
    out + rest
}

fn is_operand(token: &Token) -> bool {
    !matches!(token.kind, Kind::Operator | Kind::Punctuation) && !token.is_any(BEFORE_OPERAND)
}

/// Whether two words are a phrase that an operand follows. By itself the second could be a column.
fn is_before_operand(first: &str, second: &str) -> bool {
    let phrases = [("fetch", "first"), ("fetch", "next"), ("time", "zone")];
    phrases.iter().any(|phrase| first.eq_ignore_ascii_case(phrase.0) && second.eq_ignore_ascii_case(phrase.1))
}

/// Whether an operand follows, so that what stands before it is an operator.
fn begins_operand(rest: &str) -> bool {
    // In `ROWS ? PRECEDING`, none does.
    Lexer::new(rest)
        .next()
        .is_some_and(|next| is_operand(&next) && !next.is("preceding") || next.text.starts_with(['(', '?']))
}

#[cfg(test)]
mod tests {
    use super::numbered;

    #[test]
    fn parameters_are_numbered_outside_of_texts() {
        for (given, wanted) in [
            ("SELECT ?, ? FROM t WHERE a = ? AND b IN (?, ?)", "SELECT $1, $2 FROM t WHERE a = $3 AND b IN ($4, $5)"),
            (
                "SELECT '?', \"?\", $$?$$, $a$?$a$, E'\\'?', 'it''s ?' -- ?\n, ?",
                "SELECT '?', \"?\", $$?$$, $a$?$a$, E'\\'?', 'it''s ?' -- ?\n, $1",
            ),
            ("SELECT /* ? /* ? */ ? */ ?::int", "SELECT /* ? /* ? */ ? */ $1::int"),
            ("SELECT a FROM t LIMIT ? OFFSET ?", "SELECT a FROM t LIMIT $1 OFFSET $2"),
            ("TABLE t OFFSET ? ROWS FETCH FIRST ? ROWS ONLY", "TABLE t OFFSET $1 ROWS FETCH FIRST $2 ROWS ONLY"),
            (
                "SELECT next ? 'k' FROM t fetch /**/ next ? row only",
                "SELECT next ? 'k' FROM t fetch /**/ next $1 row only",
            ),
            ("SELECT sum(a) OVER (ROWS ? PRECEDING) FROM t", "SELECT sum(a) OVER (ROWS $1 PRECEDING) FROM t"),
            ("SELECT now() AT TIME ZONE ? ORDER BY 1", "SELECT now() AT TIME ZONE $1 ORDER BY 1"),
            ("VALUES (?, ?)", "VALUES ($1, $2)"),
        ] {
            assert_eq!(numbered(given), wanted);
        }
    }

    #[test]
    fn an_operator_between_operands_stays() {
        for same in
            ["SELECT data ? 'k'", "SELECT data ?| ARRAY['a']", "SELECT (a) ?& b", "SELECT a ? 'b', $1", "SELECT 1"]
        {
            assert_eq!(numbered(same), same);
        }
        for (given, wanted) in [
            ("SELECT data ? ? FROM t", "SELECT data ? $1 FROM t"),
            (
                "SELECT data @? '$.a ? (@ > 1)' AND a <@? AND @? > 1",
                "SELECT data @? '$.a ? (@ > 1)' AND a <@$1 AND @$2 > 1",
            ),
            ("SELECT data @? ?::jsonpath, data @?", "SELECT data @? $1::jsonpath, data @$2"),
        ] {
            assert_eq!(numbered(given), wanted);
        }
    }
}
