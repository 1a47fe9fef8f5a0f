//! `?` as Flight SQL's clients write parameters: each becomes `$1`, `$2`, and so on. PostgreSQL has an operator of that name,
//! which stands between two operands; a parameter never does.

use service::tokens::{Before, token};

/// The statement with its parameters numbered. One that has numbers already stays as it is.
pub(super) fn numbered(sql: &str) -> String {
    if !sql.contains('?') {
        return sql.to_owned();
    }
    let (mut out, mut rest, mut before, mut count) = (String::with_capacity(sql.len() + 8), sql, Before::Other, 0);
    let mut previous = "";
    while let Some(first) = rest.chars().next() {
        let (length, now) = token(rest, first);
        if first == '?' {
            let is_long = rest[1..].starts_with(['?', '|', '&']);
            let is_operator = before == Before::Operand && (is_long || begins_operand(&rest[1..]));
            if !is_operator {
                count += 1;
                out.push_str(&format!("${count}"));
                (rest, before) = (&rest[1..], Before::Operand);
                continue;
            }
            let length = 1 + usize::from(is_long);
            out.push_str(&rest[..length]);
            (rest, before) = (&rest[length..], Before::Other);
            continue;
        }
        // `@?` is an operator too; `<@?` is `<@` and a parameter.
        if rest.starts_with("@?") && before == Before::Operand && begins_operand(&rest[2..]) {
            out.push_str(&rest[..2]);
            (rest, before) = (&rest[2..], Before::Other);
            continue;
        }
        if first == '$' && rest[1..].starts_with(|c: char| c.is_ascii_digit()) {
            return sql.to_owned();
        }
        let text = &rest[..length];
        out.push_str(text);
        rest = &rest[length..];
        if let Some(now) = now {
            before = if is_before_operand(previous, text) { Before::Other } else { now };
            previous = text;
        }
    }
    out
}

/// Whether two words are a phrase that an operand follows. By itself the second could be a column.
fn is_before_operand(first: &str, second: &str) -> bool {
    let phrases = [("fetch", "first"), ("fetch", "next"), ("time", "zone")];
    phrases.iter().any(|phrase| first.eq_ignore_ascii_case(phrase.0) && second.eq_ignore_ascii_case(phrase.1))
}

/// Whether an operand follows, so that what stands before it is an operator.
fn begins_operand(mut rest: &str) -> bool {
    while let Some(first) = rest.chars().next() {
        match token(rest, first) {
            (length, None) => rest = &rest[length..],
            // `ROWS ? PRECEDING`
            (length, _) if rest[..length].eq_ignore_ascii_case("preceding") => return false,
            (_, Some(before)) => {
                return before == Before::Operand && !matches!(first, ')' | ']') || matches!(first, '(' | '?');
            }
        }
    }
    false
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
