//! The error for a statement that we cannot read: `42601` if PostgreSQL's grammar refuses it too, and otherwise `0A000`
//! with the name of the feature and a way round.

use crate::grammar::{Verdict, judge};
use crate::lexer::{Kind, Lexer, Token};
use crate::parsed::position;
use crate::parser::Parser;
use crate::secret::{MASK, mentions_password};
use proto::{Error, SqlState};

const HINT: &str = "PostgreSQL accepts this statement. Leave out its optional clauses, or see the manual's page on SQL \
                    support for the forms that work.";
const UNDECIDED_HINT: &str =
    "The statement is too large to tell a mistake from a missing feature. Try a smaller one of the same form.";
/// An item of a list that has more tokens is searched for lists of its own.
const ITEM_TOKENS_MAX: usize = 4000;
const NEAR: &str = "syntax error at or near ";
const AT_END: &str = "syntax error at end of input";

/// Each entry has the word before the one that is refused, if that matters, the refused word, and the hint.
const OTHER_SPELLINGS: &[(&str, &str, &str)] = &[
    ("", "VALUE", "Write VALUES."),
    ("", "SAMPLE", "Write TABLESAMPLE BERNOULLI."),
    ("", "ENGINE", "Leave the clause out."),
    ("TEMP", "MATERIALIZED", "Create a temporary view or a temporary table."),
    ("TEMPORARY", "MATERIALIZED", "Create a temporary view or a temporary table."),
    ("REPLACE", "TABLE", "Run DROP TABLE IF EXISTS first."),
    ("IF", "NOT", "This statement has no IF NOT EXISTS. For a view, write CREATE OR REPLACE VIEW."),
];

pub(crate) fn syntax_error(message: impl Into<String>) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

/// The syntax error at a token of `sql`.
pub(crate) fn near(sql: &str, token: &Token) -> Error {
    let message = match token.kind {
        Kind::End => AT_END.to_owned(),
        // After a mistyped word, any string may be the password.
        Kind::String | Kind::NationalString | Kind::Unterminated if mentions_password(sql) => {
            format!("{NEAR}\"{MASK}\"")
        }
        _ => format!("{NEAR}\"{}\"", token.text),
    };
    syntax_error(message).location(token.start)
}

/// Turns the location of an error in `sql` into the position that a client is told.
pub(crate) fn positioned(sql: &str, error: Error) -> Error {
    Error { position: error.location.map(|at| position(sql, at as usize)).or(error.position), location: None, ..error }
}

/// `error` is the parser's, for the statement of `sql` that has these tokens. It stands if it says more than where the parser stopped.
pub(crate) fn diagnose(sql: &str, tokens: &[Token], error: Error) -> Error {
    let place = match error.message.strip_prefix(NEAR) {
        Some(token) => format!("{token} in this place"),
        None if error.message == AT_END => "this form".to_owned(),
        None => return positioned(sql, error),
    };
    let error = match judge(tokens).or_else(|| judge(&with_short_lists(tokens, error.location))) {
        Some(Verdict::Invalid(token)) => {
            let hint = error.hint.or_else(|| right_spelling(tokens, token.as_ref()?).map(Into::into));
            Error { hint, ..invalid(sql, tokens, token) }
        }
        Some(Verdict::Unsupported(refusal)) => refusal,
        Some(Verdict::Valid { kind }) => {
            Error { location: error.location, ..Error::unsupported(format!("{place} of {kind}")).hint(HINT) }
        }
        None => Error { location: error.location, ..Error::unsupported(place).hint(UNDECIDED_HINT) },
    };
    positioned(sql, error)
}

/// Returns the hint for a spelling of another database, at whose token `stop` PostgreSQL's grammar has stopped.
fn right_spelling(tokens: &[Token], stop: &Token) -> Option<&'static str> {
    let before = tokens.iter().rfind(|token| token.start < stop.start)?;
    let (.., hint) =
        OTHER_SPELLINGS.iter().find(|(first, word, _)| stop.is(word) && (first.is_empty() || before.is(first)))?;
    Some(hint)
}

/// Leaves out each expression or row that stands between two commas, unless the parser has stopped in it. That changes no verdict.
fn with_short_lists<'a>(mut tokens: &[Token<'a>], stop: Option<u32>) -> Vec<Token<'a>> {
    let mut kept = Vec::new();
    while let Some(comma) = tokens.iter().position(|token| token.is(",")) {
        let (before, rest) = tokens.split_at(comma + 1);
        let mut parser = Parser::new("", &rest[..rest.len().min(ITEM_TOKENS_MAX)]);
        let is_item = parser.expr().is_ok() && parser.sees(",");
        let (item, after) = tokens[comma..].split_at(parser.next + 1);
        kept.extend(&before[..comma]);
        if !is_item || item.iter().any(|token| Some(token.start as u32) == stop) {
            kept.extend(item);
        }
        tokens = after;
    }
    kept.extend(tokens);
    kept
}

/// The error at `token`, or else at what follows the statement.
fn invalid(sql: &str, tokens: &[Token], token: Option<Token>) -> Error {
    let following = || Lexer::new(sql).find(|next| tokens.last().is_some_and(|last| next.start > last.start));
    token.or_else(following).map_or_else(|| syntax_error(AT_END).location(sql.len()), |token| near(sql, &token))
}

#[cfg(test)]
mod tests {
    use crate::parse;

    #[test]
    fn valid_statements_are_refused_by_their_feature() {
        for (sql, feature) in [
            ("create or replace rule r as on insert to t do (notify a; notify b); select 1", "CREATE RULE"),
            ("COMMENT ON EVENT TRIGGER e IS NULL", "COMMENT ON EVENT TRIGGER"),
            (
                "CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN xmlelement(NAME a) END; END",
                "XML",
            ),
            ("SELECT -1, (SELECT xmlelement(NAME a)) FROM t QUALIFY true", "XML"),
            ("ALTER TABLE t ADD a int, NOT OF", "a table OF a type"),
            ("SELECT ROW(1) *< ROW(2)", "this operator"),
        ] {
            let error = parse(sql).unwrap_err();
            assert_eq!((error.code.as_str(), error.message), ("0A000", format!("{feature} is not supported yet")));
            assert!(error.hint.is_some(), "{sql}");
        }
    }

    #[test]
    fn a_spelling_of_another_database_gets_a_hint() {
        for (sql, hint) in [
            ("INSERT INTO t (a) value (1)", "VALUES"),
            ("SELECT * FROM t s SAMPLE (10)", "TABLESAMPLE"),
            ("CREATE OR REPLACE TABLE t (a int)", "DROP TABLE"),
            ("CREATE VIEW IF NOT EXISTS v AS SELECT 1", "OR REPLACE"),
        ] {
            let error = parse(sql).unwrap_err();
            assert!(error.hint.as_ref().is_some_and(|own| own.contains(hint)), "{sql}: {error:?}");
        }
    }

    #[test]
    fn a_long_statement_is_judged_like_a_short_one() {
        let rows = "(1, NULL), (-2, f('a')), ".repeat(3000);
        for (sql, message) in [
            (format!("VALUES {rows}(1, xmlelement(NAME a)), {rows}(1, 2)"), "XML is not supported yet"),
            (format!("CREATE RULE r AS ON INSERT TO t DO VALUES {rows}(1, 2)"), "CREATE RULE is not supported yet"),
            (format!("VALUES {rows}(1 7), {rows}(1, 2)"), "syntax error at or near \"7\""),
            (
                format!("SELECT {}a IS DOCUMENT", "1 AS a, ".repeat(6000)),
                "\"DOCUMENT\" in this place is not supported yet",
            ),
        ] {
            assert_eq!(parse(&sql).unwrap_err().message, message);
        }
    }

    #[test]
    fn a_mistake_in_an_unsupported_statement_is_a_syntax_error() {
        for (sql, position) in [("CREATE RULE r AS ON INSRT TO t DO NOTHING", 21), ("DROP AGGREGATE a ; SELECT 1", 18)]
        {
            let error = parse(sql).unwrap_err();
            assert_eq!((error.code.as_str(), error.position), ("42601", Some(position)), "{sql}");
        }
    }
}
