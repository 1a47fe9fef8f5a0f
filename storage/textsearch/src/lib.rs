//! PostgreSQL's text search, for single values. The engine computes with it, and segments index with it.
//!
//! `tokens` cuts a text into words, hosts, paths and numbers, and a [`Configuration`] turns these into lexemes. A [`Vector`] has the
//! lexemes of a document, and a [`Query`] is a condition on them. `matching`, `rank` and `headline` apply a query to a document.
//! [`Hits`] reads only the lexemes of a stored vector that a query names. `forms` has what the text and binary forms of both types share.
//!
//! Invariants
//! - The answers are those of PostgreSQL 15 in the locale `C.UTF-8`, down to the last digit of a rank.
//! - Index files hold lexemes. If a text gets other lexemes, raise [`LEXEMES_VERSION`].

mod configuration;
mod forms;
mod headline;
mod hits;
mod matching;
mod query;
mod rank;
mod tokens;
mod vector;

pub use configuration::Configuration;
pub use headline::{HeadlineOptions, headline};
pub use hits::Hits;
pub use query::{Operator, Query, Requirement};
pub use rank::{Weights, cover_density_rank, frequency_rank};
pub use tokens::{Kind, Token, tokens};
pub use vector::{Vector, Weight};

pub const LEXEMES_VERSION: u8 = 1;
