//! The grammar of all of PostgreSQL 15, as data. It builds no tree, and is asked only about a statement that we cannot read.
//! It tells whether the statement is wrong, and where, or else which missing feature it uses.
//!
//! `statements.txt` and `queries.txt` have the rules, and `features.txt` has the name of each missing feature and a way round
//! it. `rules` reads these files, `lexemes` classifies the tokens, and `recognizer` matches them.
//!
//! When you add a feature, remove its mark from the rules. A mark that stays may be blamed for another part of a statement.

pub(crate) mod lexemes;
mod recognizer;
pub(crate) mod rules;

use crate::lexer::Token;
use lexemes::Lexeme;
use proto::Error;
use recognizer::{Mark, Match};

/// A longer statement is not looked at.
const TOKENS_MAX: usize = 20_000;

pub(crate) enum Verdict<'a> {
    /// A syntax error at this token, or at the end.
    Invalid(Option<Token<'a>>),
    /// It is valid, and uses the feature that the error names.
    Unsupported(Error),
    /// It is valid, and uses no feature that is known to be missing. Its kind is `CREATE TABLE`, for example.
    Valid { kind: String },
}

/// `tokens` are one statement. `None` if it is too long or too deep to tell.
pub(crate) fn judge<'a>(tokens: &[Token<'a>]) -> Option<Verdict<'a>> {
    let lexemes = (tokens.len() <= TOKENS_MAX).then(|| lexemes::lexemes(tokens))?;
    Some(match recognizer::recognize(&lexemes)? {
        Match::Prefix(length) => Verdict::Invalid(lexemes.get(length).map(|lexeme| lexeme.token)),
        Match::Whole(Some(Mark { feature, at })) => {
            let feature = &rules::GRAMMAR.features[feature];
            let name = feature.name.map_or_else(|| keywords(&lexemes[..at]).join(" "), str::to_owned);
            Verdict::Unsupported(Error::unsupported(name).hint(feature.hint))
        }
        Match::Whole(None) => {
            let words = keywords(&lexemes);
            let count = match words[..] {
                [_, "MATERIALIZED" | "DEFAULT", "VIEW" | "PRIVILEGES", ..] => 3,
                ["CREATE" | "ALTER" | "DROP", ..] => 2,
                _ => 1,
            };
            Verdict::Valid { kind: words.get(..count)?.join(" ") }
        }
    })
}

/// Whether SQL or PL/pgSQL has this keyword.
pub(crate) fn is_keyword(word: &str) -> bool {
    let word = word.to_ascii_uppercase();
    rules::GRAMMAR.words.contains(word.as_str()) || word == "LOOP"
}

/// Without those that do not change the kind of a statement.
fn keywords<'a>(lexemes: &'a [Lexeme<'_>]) -> Vec<&'a str> {
    const MODIFIERS: &[&str] = &["(", "OR", "REPLACE", "GLOBAL", "LOCAL", "TEMP", "TEMPORARY", "UNLOGGED", "UNIQUE"];
    lexemes.iter().map(|lexeme| lexeme.text.as_str()).filter(|word| !MODIFIERS.contains(word)).collect()
}
