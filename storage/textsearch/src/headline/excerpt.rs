//! Chooses the one passage of a headline.

use super::{Passage, Text};
use std::cmp::Reverse;

impl Text<'_> {
    /// The first of those that show a whole cover, have the most hits, and end well.
    pub(super) fn excerpt(&self) -> Option<Passage> {
        let rated = self.covers().map(|cover| {
            let shown = self.first_words(cover.clone(), self.options.words_max);
            let (passage, hits_count) = if self.words_count(shown.clone()) < self.options.words_max {
                let passage = self.widened(shown);
                (passage.clone(), self.hits_count(passage))
            } else {
                (self.trimmed(shown.clone(), &cover), self.hits_count(shown))
            };
            ((passage.end >= cover.end, hits_count, self.is_good_edge(passage.end - 1)), passage)
        });
        rated.min_by_key(|(rating, _)| Reverse(*rating)).map(|(_, passage)| passage)
    }

    /// A cover grows at its end. It grows at its start only if the text ends too soon.
    fn widened(&self, Passage { mut start, mut end }: Passage) -> Passage {
        let (min, max) = (self.options.words_min, self.options.words_max);
        let is_complete = |count, edge| count >= max || (count >= min && self.is_good_edge(edge));
        let mut count = self.words_count(start..end);
        while end < self.pieces.len() && !is_complete(count, end - 1) {
            count += i32::from(self.pieces[end].is_word());
            end += 1;
        }
        let is_short = count < min;
        while is_short && start > 0 && !is_complete(count, start) {
            start -= 1;
            count += i32::from(self.pieces[start].is_word());
        }
        start..end
    }

    /// The start of a long cover loses bad edges at its end, as long as enough words remain.
    fn trimmed(&self, shown: Passage, cover: &Passage) -> Passage {
        let backward = (shown.start + 1..=shown.end.min(cover.end - 1)).rev();
        let spare_count = self.pieces_for(backward.clone(), self.options.words_max - self.options.words_min);
        shown.start..backward.take(spare_count).take_while(|at| !self.is_good_edge(*at)).last().unwrap_or(shown.end)
    }
}
