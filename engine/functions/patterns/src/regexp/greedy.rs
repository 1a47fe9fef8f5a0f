//! Finds the groups of a common pattern in one pass, in which each part takes as much as it can and never gives any back.
//!
//! Invariant: no way to match the parts so far ends behind the walk. So if the walk reaches the end of the pattern, the match and each
//! of its parts are the longest, as in PostgreSQL. Where that cannot be shown, the walk gives up, and `search` decides.

use super::pattern::Node;
use super::search::{Groups, holds};

/// An optional word costs the square of its length.
const WORD_CHARS_MAX: usize = 16;

/// Moves `at` behind the node and notes its groups. If it gives up, `at` is as far as it has read.
pub(super) fn walk(node: &Node, text: &str, at: &mut usize, groups: &mut Groups) -> Option<()> {
    match node {
        Node::Set(_) => *at += word_bytes(std::slice::from_ref(node), &text[*at..])?,
        Node::Assertion(assertion) => holds(text, *assertion, *at).then_some(())?,
        Node::Sequence(parts) => parts.iter().try_for_each(|part| walk(part, text, at, groups))?,
        Node::Group(number, inner) => {
            let start = *at;
            walk(inner, text, at, groups)?;
            groups[*number] = Some(start..*at);
        }
        Node::Repeat { inner, min, max, lazy: false, .. } => match (&**inner, *min, *max) {
            (Node::Set(set), 0, None) if set.is_full() => *at = text.len(),
            (Node::Set(set), min, max) => {
                let chars = text[*at..].chars().take(max.map_or(usize::MAX, |max| max as usize));
                let run = chars.take_while(|c| set.contains(*c));
                let (count, bytes) = run.fold((0, 0), |(count, bytes), c| (count + 1, bytes + c.len_utf8()));
                *at += bytes;
                (count >= min).then_some(())?;
            }
            (Node::Sequence(word), 0, Some(1)) => *at += optional_bytes(word, text, *at)?,
            _ => return None,
        },
        _ => return None,
    }
    Some(())
}

/// As in `(?:www\.)?`. If the word is not at `at`, it must not reach beyond it from an earlier place either.
fn optional_bytes(word: &[Node], text: &str, at: usize) -> Option<usize> {
    let word = if let [Node::Sequence(within)] = word { within.as_slice() } else { word };
    (word.len() <= WORD_CHARS_MAX && word.iter().all(|part| matches!(part, Node::Set(_)))).then_some(())?;
    word_bytes(word, &text[at..]).or_else(|| {
        let mut earlier = text[..at].char_indices().rev().take(word.len() - 1);
        earlier.all(|(start, _)| word_bytes(word, &text[start..]).is_none()).then_some(0)
    })
}

/// If the text begins with a character of each of these sets.
fn word_bytes(sets: &[Node], text: &str) -> Option<usize> {
    let mut chars = text.chars();
    let is_there = sets.iter().all(|set| matches!((set, chars.next()), (Node::Set(set), Some(c)) if set.contains(c)));
    is_there.then(|| text.len() - chars.as_str().len())
}

#[cfg(test)]
mod tests {
    use crate::regexp::{Options, Regex, Steps};

    #[test]
    fn a_walk_takes_an_address_apart() {
        let pattern = crate::regexp::pattern::parse(r"^\w+://(?:www\.)?([^/]+).*$", Options::default()).unwrap();
        for (text, host) in [("ftp://a.b/c", 6..9), ("ftp://www.a.b", 10..13)] {
            let mut groups = vec![None; 2];
            super::walk(&pattern.root, text, &mut 0, &mut groups).unwrap();
            assert_eq!(groups[1], Some(host));
        }
    }

    #[test]
    fn a_walk_finds_the_groups_that_a_search_finds() {
        let parts = ["a", "a?", "(a*)", "(?:aé)?", "(a?(?:aé)?)", "([^a]+)", "(.*)", ".{1,2}", "(é*?)", "$"];
        let texts = ["", "a", "aé", "aaé", "éaéa", "aéaéé", "ééaa"];
        for number in (0..1000).step_by(3) {
            let pattern = [number / 100, number / 10 % 10, number % 10].map(|at| parts[at]).concat();
            let regex = || Regex::new(&pattern, Options::default()).unwrap();
            let both = [regex(), regex().without_walks()];
            for text in texts {
                let [walked, searched] = both.each_ref().map(|regex| regex.find(text, 0, &mut Steps::new(0)).unwrap());
                assert_eq!(walked, searched, "{pattern} in {text}");
            }
        }
    }
}
