//! `ts_headline`: the part of a text that fits a query best, with marks around the hits.
//!
//! A cover is a shortest passage from a hit on that satisfies the query. `excerpt` chooses one passage around a cover, and `fragments`
//! chooses several.

mod excerpt;
mod fragments;
mod options;

pub use options::HeadlineOptions;

use crate::Configuration;
use crate::forms::LEXEME_BYTES_MAX;
use crate::matching::Document;
use crate::query::{Query, Term};
use crate::tokens::{Kind, Token, tokens};
use crate::vector::POSITION_MAX;
use proto::budget::allowance;
use std::ops::Range;

pub fn headline(configuration: Configuration, text: &str, query: &Query, options: &HeadlineOptions) -> String {
    let text = Text { pieces: pieces(configuration, text, query), query, options };
    let mut is_shown = vec![options.shows_all && options.fragments_max == 0; text.pieces.len()];
    if options.fragments_max != 0 {
        text.show_fragments(&mut is_shown);
    } else if !options.shows_all {
        is_shown[text.excerpt().unwrap_or_default()].fill(true);
    }
    if !is_shown.contains(&true) {
        is_shown[text.first_words(0..text.pieces.len(), options.words_min)].fill(true);
    }
    text.written(&is_shown)
}

/// A token. PostgreSQL counts it once for each term that names it, so it may be followed by copies.
struct Piece<'a> {
    token: Token<'a>,
    position: u16,
    term: Option<&'a Term>,
    is_copy: bool,
}

fn pieces<'a>(configuration: Configuration, text: &'a str, query: &'a Query) -> Vec<Piece<'a>> {
    let (mut pieces, mut position, terms) = (Vec::new(), 0, Vec::from_iter(query.terms()));
    for token in tokens(text).filter(|token| token.text.len() <= LEXEME_BYTES_MAX) {
        position = (position + u16::from(token.kind.is_searched())).min(POSITION_MAX as u16);
        let lexeme = token.kind.is_searched().then(|| configuration.lexeme(token)).flatten();
        let mut naming = lexeme.iter().flat_map(|lexeme| terms.iter().copied().filter(|term| term.names(lexeme)));
        pieces.push(Piece { token, position, term: naming.next(), is_copy: false });
        pieces.extend(naming.map(|term| Piece { token, position, term: Some(term), is_copy: true }));
        allowance::require(2 * size_of_val(&pieces[..]));
        allowance::checkpoint();
    }
    pieces
}

impl Piece<'_> {
    fn is_hit(&self) -> bool {
        self.term.is_some() && !self.is_copy
    }

    fn is_word(&self) -> bool {
        !matches!(self.token.kind, Kind::Blank | Kind::Tag) && !self.token.kind.has_parts()
    }
}

impl Document for [Piece<'_>] {
    fn positions(&self, term: &Term) -> impl Iterator<Item = Option<u16>> {
        self.iter().filter(move |it| it.term.is_some_and(|own| std::ptr::eq(own, term))).map(|it| Some(it.position))
    }
}

/// Numbers of pieces.
type Passage = Range<usize>;

struct Text<'a> {
    pieces: Vec<Piece<'a>>,
    query: &'a Query,
    options: &'a HeadlineOptions,
}

impl Text<'_> {
    /// Those that are far longer than a headline are not looked for.
    fn covers(&self) -> impl Iterator<Item = Passage> {
        let reach = self.options.words_max.max(10).saturating_mul(10).saturating_mul(self.options.fragments_max.max(1));
        let is_named = |at: &usize| self.pieces[*at].term.is_some();
        (0..self.pieces.len()).filter(is_named).filter_map(move |start| {
            let lasts = (start..self.pieces.len()).take(reach as usize).filter(is_named);
            lasts.map(|last| start..last + 1).find(|cover| self.query.holds_for(&self.pieces[cover.clone()]))
        })
    }

    /// Its start, up to and with the word of this number.
    fn first_words(&self, passage: Passage, count: i32) -> Passage {
        passage.start..passage.start + self.pieces_for(passage, count)
    }

    /// How many of these pieces it takes to have so many words.
    fn pieces_for(&self, pieces: impl Iterator<Item = usize>, mut words_count: i32) -> usize {
        let needed = pieces.take_while(|at| {
            let is_needed = words_count > 0;
            words_count = words_count.saturating_sub(i32::from(self.pieces[*at].is_word()));
            is_needed
        });
        needed.count()
    }

    fn words_count(&self, passage: Passage) -> i32 {
        self.pieces[passage].iter().filter(|piece| piece.is_word()).count() as i32
    }

    fn hits_count(&self, passage: Passage) -> usize {
        self.pieces[passage].iter().filter(|piece| piece.is_hit()).count()
    }

    /// Whether a passage reads well if it starts or ends with this piece.
    fn is_good_edge(&self, at: usize) -> bool {
        let Token { kind, text } = self.pieces[at].token;
        let is_plain = kind.is_searched() && !kind.has_parts() && !kind.is_number();
        self.pieces[at].is_hit() || (is_plain && text.len() as i32 > self.options.short_bytes)
    }

    fn written(&self, is_shown: &[bool]) -> String {
        let HeadlineOptions { before_hit, after_hit, between_fragments, shows_all, .. } = self.options;
        let (mut out, mut previous) = (String::new(), None);
        let originals = self.pieces.iter().zip(is_shown).filter(|(piece, _)| !piece.is_copy);
        for (at, (piece, _)) in originals.enumerate().filter(|(_, (_, is_shown))| **is_shown) {
            if previous.replace(at).is_some_and(|previous| previous + 1 < at) {
                out.push_str(between_fragments);
            }
            match piece.token.kind {
                Kind::Tag if !shows_all => out.push(' '),
                kind if kind.has_parts() => {}
                _ if piece.is_hit() => out.extend([before_hit, piece.token.text, after_hit]),
                _ => out.push_str(piece.token.text),
            }
            allowance::require(out.len());
        }
        out
    }
}
