//! Chooses the passages of a headline with `MaxFragments`.

use super::{Passage, Text};
use proto::budget::allowance;
use std::cmp::Reverse;

/// A cover, or a part of a long one.
struct Fragment {
    passage: Passage,
    words_count: i32,
    hits_count: usize,
}

impl Text<'_> {
    /// Takes those with the most hits in the fewest words that do not overlap.
    pub(super) fn show_fragments(&self, is_shown: &mut [bool]) {
        let mut fragments = Vec::new();
        for mut rest in self.covers() {
            while !rest.is_empty() {
                let fragment = self.first_fragment(rest.clone());
                rest.start = fragment.passage.end;
                fragments.push(fragment);
            }
            allowance::require(2 * size_of_val(&fragments[..]));
        }
        fragments.sort_by_key(|fragment| (Reverse(fragment.hits_count), fragment.words_count));
        let mut wanted_count = self.options.fragments_max;
        for fragment in fragments {
            allowance::checkpoint();
            if wanted_count > 0 && !is_shown[fragment.passage.clone()].contains(&true) {
                let passage = self.with_context(fragment, is_shown);
                is_shown[passage].fill(true);
                wanted_count -= 1;
            }
        }
    }

    /// It reaches from a hit to a hit.
    fn first_fragment(&self, rest: Passage) -> Fragment {
        let is_hit = |at: &usize| self.pieces[*at].is_hit();
        let start = rest.clone().find(is_hit).unwrap_or(rest.end - 1);
        let counted = self.first_words(start..rest.end, self.options.words_max);
        let reach = rest.end.min(counted.end + 1);
        let end = if reach < rest.end { (start..reach).rfind(is_hit).unwrap_or(start) + 1 } else { reach };
        let words_count = self.words_count(counted.clone()) - self.words_count(end..reach);
        Fragment { passage: start..end, words_count, hits_count: self.hits_count(counted) }
    }

    /// Up to half of the spare words go before it, and the others after it.
    fn with_context(&self, Fragment { passage, words_count, .. }: Fragment, is_shown: &[bool]) -> Passage {
        let is_free = |at: &usize| !is_shown[*at] || self.pieces[*at].is_copy;
        let is_good = |at: &usize| self.is_good_edge(*at);
        let spare_count = self.options.words_max.saturating_sub(words_count);
        let before = self.pieces_for((0..passage.start).rev().take_while(is_free), spare_count / 2);
        let start = (passage.start - before..passage.start).find(is_good).unwrap_or(passage.start);
        let spare_count = spare_count - self.words_count(start..passage.start);
        let after = self.pieces_for((passage.end..self.pieces.len()).take_while(is_free), spare_count);
        start..(passage.end..passage.end + after).rfind(is_good).map_or(passage.end, |last| last + 1)
    }
}
