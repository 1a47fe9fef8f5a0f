//! The error for a statement that we cannot read or run: `42601` if PostgreSQL's grammar refuses it too, and otherwise `0A000`
//! with the name of the feature and a way round.

use super::position::{byte_offset, end_of_input, near, position, syntax};
use super::{Parsed, significant};
use crate::grammar::{Verdict, judge};
use proto::{Error, SqlState};
use sqlparser::tokenizer::{TokenWithSpan, TokenizerError};

const HINT: &str = "PostgreSQL accepts this statement. Leave out its optional clauses, or see the manual's page on SQL \
                    compatibility for the forms that work.";

/// `error` is that of our parser, for the statement of `sql` that has these tokens.
pub(super) fn diagnose(sql: &str, tokens: &[TokenWithSpan], error: Error) -> Error {
    if error.code != SqlState::SYNTAX_ERROR {
        return error;
    }
    let tokens = significant(tokens);
    match judge(&tokens) {
        Some(Verdict::Invalid(Some(token))) => near(sql, token),
        Some(Verdict::Invalid(None)) => after_last(sql, &tokens),
        Some(Verdict::Unsupported(refusal)) => refusal,
        // An error without a position is about a rule beyond the grammar, such as an option that is given twice.
        Some(Verdict::Valid { kind }) if error.position.is_some() => {
            let what = match error.message.strip_prefix("syntax error at or near ") {
                Some(token) => format!("{token} in this place of {kind}"),
                None => format!("this form of {kind}"),
            };
            Error { position: error.position, ..Error::unsupported(what).hint(HINT) }
        }
        Some(Verdict::Valid { .. }) | None => error,
    }
}

/// The tokenizer knows no other escape character than the backslash, and refuses a few names of operators.
pub(super) fn of_tokenizer(sql: &str, error: TokenizerError) -> Error {
    if error.message.contains("valid binary operator") {
        Error::unsupported("this operator").hint("Call a function that does the same.")
    } else if error.message.contains("unicode") && sql.to_ascii_uppercase().contains("UESCAPE") {
        Error::unsupported("UESCAPE").hint("Write the characters themselves.")
    } else {
        syntax(error.message, position(sql, error.location))
    }
}

fn after_last(sql: &str, tokens: &[&TokenWithSpan]) -> Error {
    let rest = tokens.last().map_or("", |last| sql[byte_offset(sql, last.span.end)..].trim_start());
    match rest.starts_with(';') {
        true => syntax("syntax error at or near \";\"", sql[..sql.len() - rest.len()].chars().count() as u32 + 1),
        false => end_of_input(sql),
    }
}

impl Parsed {
    /// The error for a statement that was read, but that nothing runs. `what` names its feature if the grammar does not.
    pub fn refusal(&self, what: Option<&str>) -> Error {
        let tokens = crate::tokens(&self.text).unwrap_or_default();
        let kind = match judge(&significant(&tokens)) {
            Some(Verdict::Invalid(token)) => {
                let error = token.map_or_else(|| end_of_input(&self.text), |token| near(&self.text, token));
                return Error { position: error.position.map(|position| self.offset + position), ..error };
            }
            Some(Verdict::Unsupported(refusal)) => return refusal,
            Some(Verdict::Valid { kind }) => format!("this form of {kind}"),
            None => "this statement".to_owned(),
        };
        Error::unsupported(what.unwrap_or(&kind)).hint(HINT)
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::parse;

    #[test]
    fn valid_statements_are_refused_by_their_feature() {
        for (sql, feature) in [
            ("create or replace rule r as on insert to t do (notify a; notify b); select 1", "CREATE RULE"),
            ("COMMENT ON EVENT TRIGGER e IS NULL", "COMMENT ON EVENT TRIGGER"),
            ("CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; END", "BEGIN ATOMIC"),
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
    fn a_mistake_in_an_unsupported_statement_is_a_syntax_error() {
        for (sql, position) in [("CREATE RULE r AS ON INSRT TO t DO NOTHING", 21), ("DROP AGGREGATE a ; SELECT 1", 18)]
        {
            let error = parse(sql).unwrap_err();
            assert_eq!((error.code.as_str(), error.position), ("42601", Some(position)), "{sql}");
        }
    }
}
