//! The configurations, which turn tokens into lexemes.

use crate::forms::LEXEME_BYTES_MAX;
use crate::tokens::{Token, tokens};
use proto::{Error, Result, SqlState};
use rust_stemmers::{Algorithm, Stemmer};
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The words that PostgreSQL's `english` leaves out. Its list is based on that of the Snowball project.
const STOP_WORDS: &str = "\
    a about above after again against all am an and any are as at be because been before being below between both \
    but by can did do does doing don down during each few for from further had has have having he her here hers \
    herself him himself his how i if in into is it its itself just me more most my myself no nor not now of off on \
    once only or other our ours ourselves out over own s same she should so some such t than that the their theirs \
    them themselves then there these they this those through to too under until up very was we were what when where \
    which while who whom why will with you your yours yourself yourselves";

/// A longer token is hardly a word, and keeps its ending.
const STEMMED_BYTES_MAX: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Configuration {
    Simple,
    English,
}

impl Configuration {
    pub const ALL: [Configuration; 2] = [Configuration::Simple, Configuration::English];

    /// Reads a name as SQL writes it.
    ///
    /// # Errors
    /// `42704`.
    pub fn parse(written: &str) -> Result<Configuration> {
        let unquoted = |part: &str| {
            let inner = part.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
            inner.map_or_else(|| part.to_ascii_lowercase(), str::to_owned)
        };
        let name = written.splitn(2, '.').map(str::trim).map(unquoted).collect::<Vec<_>>().join(".");
        let bare = name.strip_prefix("pg_catalog.").unwrap_or(&name);
        Configuration::ALL.into_iter().find(|own| own.name() == bare).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("text search configuration \"{name}\" does not exist"))
                .hint("Use \"english\", or \"simple\" for any other language.")
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Configuration::Simple => "simple",
            Configuration::English => "english",
        }
    }

    /// PostgreSQL has a fixed one only for `simple`.
    pub fn oid(self) -> u32 {
        match self {
            Configuration::Simple => 3748,
            Configuration::English => 12_300,
        }
    }

    /// Each with its position, from 1. Stop words leave gaps.
    pub fn lexemes(self, text: &str) -> impl Iterator<Item = (Cow<'_, str>, usize)> {
        self.words(text).zip(1..).filter_map(|(lexeme, position)| Some((lexeme?, position)))
    }

    /// `None` stands for a stop word.
    pub(crate) fn words(self, text: &str) -> impl Iterator<Item = Option<Cow<'_, str>>> {
        let searched = tokens(text).filter(|token| token.kind.is_searched() && token.text.len() <= LEXEME_BYTES_MAX);
        searched.map(move |token| self.lexeme(token))
    }

    pub(crate) fn lexeme(self, Token { kind, text }: Token<'_>) -> Option<Cow<'_, str>> {
        static STOPPED: LazyLock<HashSet<&str>> = LazyLock::new(|| STOP_WORDS.split(' ').collect());
        let is_lower = text.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
        let word = if is_lower { Cow::Borrowed(text) } else { Cow::Owned(proto::letter_case::lower(text)) };
        if self == Configuration::Simple || !kind.is_of_language() || text.len() > STEMMED_BYTES_MAX {
            return Some(word);
        }
        let stemmer = Stemmer::create(Algorithm::English);
        match word {
            _ if STOPPED.contains(&*word) => None,
            Cow::Borrowed(word) => Some(stemmer.stem(word)),
            Cow::Owned(word) => Some(Cow::Owned(stemmer.stem(&word).into_owned())),
        }
    }
}
