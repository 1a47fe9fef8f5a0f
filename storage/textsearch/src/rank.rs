//! How well a document fits a query. Each step has the precision that it has in PostgreSQL, so that ties are the same.

use crate::hits::Hits;
use crate::query::{Node, Operator, Term};
use crate::vector::{Occurrence, POSITION_MAX, Vector, Weight};
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;
use std::f64::consts::LN_2;

/// The sum of 1/n² over all n.
const SERIES_LIMIT: f64 = 1.644_934_066_85;

/// What an occurrence counts, from `D` to `A`.
#[derive(Debug, Clone, Copy)]
pub struct Weights([f32; 4]);

impl Weights {
    pub const USUAL: Weights = Weights([0.1, 0.2, 0.4, 1.0]);

    /// A negative number stands for the usual one.
    ///
    /// # Errors
    /// `2202E` and `22023`.
    pub fn new(given: &[f32]) -> Result<Weights> {
        let short = || Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short");
        let given = given.first_chunk::<4>().ok_or_else(short)?;
        if given.iter().any(|weight| *weight > 1.0) {
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "weight out of range"));
        }
        Ok(Weights(std::array::from_fn(|at| if given[at] >= 0.0 { given[at] } else { Weights::USUAL.0[at] })))
    }

    fn of(&self, occurrence: &Occurrence) -> f32 {
        self.0[occurrence.weight as usize]
    }
}

/// `ts_rank`. The bits of `normalization` say by what the rank is divided.
pub fn frequency_rank(weights: &Weights, document: &Hits, normalization: i32) -> f32 {
    let Hits { query, vector, .. } = document;
    let mut terms = query.terms().collect::<Vec<_>>();
    terms.sort_by_key(|term| &term.lexeme);
    terms.dedup_by_key(|term| &term.lexeme);
    let rank = match query.root {
        _ if terms.is_empty() || document.words_count == 0 => return 0.0,
        Some(Node::Both(Operator::And | Operator::FollowedBy(_), _)) if terms.len() > 1 => {
            proximity(weights, vector, &terms)
        }
        _ => frequency(weights, vector, &terms),
    };
    let rank = divisors(document, normalization, LN_2, 1.0).fold(rank, |rank, by| (f64::from(rank) / by) as f32);
    if normalization & 32 == 0 { rank } else { rank / (rank + 1.0) }
}

/// A stripped lexeme counts as if it came last.
fn or_last(occurrences: &[Occurrence]) -> &[Occurrence] {
    if occurrences.is_empty() { &const { [Occurrence::new(POSITION_MAX, Weight::D)] } } else { occurrences }
}

/// The n-th occurrence of a lexeme counts 1/n² of its weight, but the heaviest counts fully.
fn frequency(weights: &Weights, vector: &Vector, terms: &[&Term]) -> f32 {
    let scores = terms.iter().flat_map(|term| term.entries_in(vector)).map(|(_, all)| {
        allowance::checkpoint();
        let shares = or_last(all).iter().zip(1..).map(|(it, n)| (weights.of(it), weights.of(it) / (n * n) as f32));
        let (heaviest, share) = shares.clone().fold((-1.0, 0.0), |best, it| if it.0 > best.0 { it } else { best });
        heaviest + shares.map(|(_, share)| share).sum::<f32>() - share
    });
    scores.fold(0.0, |sum: f32, score| (f64::from(sum) + f64::from(score) / SERIES_LIMIT) as f32) / terms.len() as f32
}

/// Each pair of occurrences of two terms has a score by its distance. The scores combine as independent probabilities do.
fn proximity(weights: &Weights, vector: &Vector, terms: &[&Term]) -> f32 {
    let (mut rank, mut earlier) = (None, Vec::<&[Occurrence]>::new());
    for term in terms {
        for (own, other) in term.entries_in(vector).flat_map(|(_, own)| earlier.iter().map(move |it| (own, *it))) {
            allowance::checkpoint();
            for (a, b) in or_last(own).iter().flat_map(|a| or_last(other).iter().map(move |b| (a, b))) {
                let nearness = match a.position.abs_diff(b.position) {
                    0 if !own.is_empty() && !other.is_empty() => continue,
                    distance @ 1..=100 => (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32,
                    _ => 1e-30,
                };
                let score = (weights.of(a) * weights.of(b) * nearness).sqrt();
                let either = |rank: f32| (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(score))) as f32;
                rank = Some(rank.map_or(score, either));
            }
        }
        earlier.extend(term.entries_in(vector).last().map(|(_, all)| all));
    }
    rank.unwrap_or(1e-20)
}

/// `ts_rank_cd`. A cover is a shortest passage that satisfies the query. It scores the harmonic mean of its weights, divided by
/// one more than the number of other words in it.
pub fn cover_density_rank(weights: &Weights, document: &Hits, normalization: i32) -> f32 {
    let Hits { query, vector, .. } = document;
    let mut hits = BTreeSet::new();
    for term in query.terms() {
        for (lexeme, all) in term.entries_in(vector) {
            allowance::checkpoint();
            hits.extend(all.iter().filter(|it| term.takes(it.weight)).map(|it| (*it, lexeme)));
        }
    }
    let hits = Vec::from_iter(hits);
    let (mut rest, mut rank, mut middles) = (&hits[..], 0.0, Vec::new());
    while let Some(end) = (0..rest.len()).find(|end| query.holds_for(&rest[..=*end])) {
        let start = (1..=end).rev().find(|start| query.holds_for(&rest[*start..=end])).unwrap_or(0);
        let inverses = rest[start..=end].iter().map(|(it, _)| 1.0 / f64::from(weights.of(it))).sum::<f64>();
        let (first, last, steps) = (rest[start].0.position, rest[end].0.position, end - start);
        let others_count = usize::from(last - first).checked_sub(steps).unwrap_or(steps / 2);
        rank += (steps + 1) as f64 / inverses / (others_count + 1) as f64;
        middles.push(f64::from(first + last) / 2.0);
        rest = &rest[start + 1..];
    }
    if middles.is_empty() {
        return 0.0;
    }
    let closeness = middles.windows(2).filter(|it| it[1] > it[0]).map(|it| 1.0 / (it[1] - it[0])).sum::<f64>();
    let spacing = if closeness > 0.0 { middles.len() as f64 / closeness } else { 1.0 };
    let rank = divisors(document, normalization, 1.0, spacing).fold(rank, |rank, by| rank / by);
    (if normalization & 32 == 0 { rank } else { rank / (rank + 1.0) }) as f32
}

/// Those that the five lowest bits ask for. The two ranks take the logarithm of the length to different bases.
fn divisors(document: &Hits, normalization: i32, ln_of_base: f64, spacing: f64) -> impl Iterator<Item = f64> {
    let (words, lexemes) = (document.words_count as f64, document.lexemes_count as f64);
    let all = [(words + 1.0).ln() / ln_of_base, words, spacing, lexemes, (lexemes + 1.0).ln() / LN_2];
    all.into_iter().zip(0..).filter(move |(_, bit)| normalization >> bit & 1 == 1).map(|(divisor, _)| divisor)
}
