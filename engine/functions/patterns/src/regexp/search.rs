//! Finds matches as PostgreSQL does: the first place where one begins, there the longest (or shortest, when the pattern's
//! first quantifier is `*?` or its kin), and within it each part in turn the longest that leaves a match to the others.
//!
//! The `regex` crate says where a match begins, in linear time; from there the tree is followed over sets of positions, so
//! that each position is looked at once per node and not once per way to it. Look-around and references need that for every
//! place; all work is counted, and a pattern that takes too much of it ends with an error.

use super::greedy::walk;
use super::pattern::{Assertion, Node, Options, Pattern, Preference, TOO_COMPLEX, invalid, parse};
use super::set::is_word;
use super::translate::translate;
use crate::automaton::{Automaton, Refusal};
use proto::budget::{Charge, PATTERNS};
use proto::{Error, SqlState};
use std::collections::HashSet;
use std::ops::Range;

/// Of a compiled automaton.
const AUTOMATON_BYTES_MAX: usize = 4 << 20;
/// About a second's work.
const STEPS_MIN: u64 = 20_000_000;
/// More of them for each byte that is searched.
const STEPS_PER_BYTE: u64 = 200;
/// Copies of up to so many groups take memory in proportion to the steps, and are not charged.
const FEW_GROUPS_MAX: usize = 16;

pub struct Regex {
    pattern: Pattern,
    /// Finds where a match begins; `None` for what no automaton of a bounded size can follow.
    automaton: Option<Automaton>,
    /// Whether a greedy walk is tried before each search.
    walks: bool,
}

/// The work that is left to a call.
pub struct Steps(u64);

impl Steps {
    pub fn new(bytes_count: usize) -> Steps {
        Steps(STEPS_MIN + STEPS_PER_BYTE * bytes_count as u64)
    }

    fn take(&mut self, count: usize) -> Result<(), Error> {
        match self.0.checked_sub(count as u64) {
            Some(left) => {
                self.0 = left;
                Ok(())
            }
            None => Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "regular expression is too complex for this text")
                .hint("Repetitions within repetitions and references to groups take most.")),
        }
    }
}

/// The bytes of the match, and of its groups from one; a group that took no part has none.
pub type Groups = Vec<Option<Range<usize>>>;

impl Regex {
    /// # Errors
    /// 2201B for what is no regular expression or is too large, 53200 while other patterns hold the memory.
    pub fn new(pattern: &str, options: Options) -> Result<Regex, Error> {
        let worded =
            |error: Error| if error.code == SqlState::PROGRAM_LIMIT_EXCEEDED { invalid(TOO_COMPLEX) } else { error };
        let pattern = parse(pattern, options).map_err(worded)?;
        if pattern.is_irregular {
            return Ok(Regex { pattern, automaton: None, walks: false });
        }
        let mut source = String::new();
        translate(&pattern.root, &mut source);
        match Automaton::compile(&source, pattern.ignores_case, AUTOMATON_BYTES_MAX) {
            Ok(automaton) => Ok(Regex { pattern, automaton: Some(automaton), walks: true }),
            // An automaton has a copy of a class for each repetition. The tree has one, and the steps bound its search.
            Err(Refusal::Invalid(_)) => Ok(Regex { pattern, automaton: None, walks: false }),
            Err(Refusal::Memory(error)) => Err(worded(error)),
        }
    }

    /// The same, but it only searches. This is the plain twin of the greedy walk.
    #[must_use]
    pub fn without_walks(self) -> Regex {
        Regex { walks: false, ..self }
    }

    pub fn groups_count(&self) -> usize {
        self.pattern.groups_count
    }

    /// # Errors
    /// 54001 when the steps end before the answer is known.
    pub fn is_match(&self, text: &str, steps: &mut Steps) -> Result<bool, Error> {
        match &self.automaton {
            Some(automaton) => Ok(automaton.is_match(text)),
            None => Ok(self.find(text, 0, steps)?.is_some()),
        }
    }

    /// The first match that begins at byte `from` or later.
    ///
    /// # Errors
    /// As `is_match`.
    pub fn find(&self, text: &str, from: usize, steps: &mut Steps) -> Result<Option<Groups>, Error> {
        let (groups, ignores_case) = (vec![None; self.groups_count() + 1], self.pattern.ignores_case);
        let refers = self.automaton.is_none() && has_references(&self.pattern.root);
        let mut matcher = Matcher { text, limit: text.len(), groups, ignores_case, refers, steps };
        // Many patterns match from the first character on.
        if from == 0 && self.walks && matcher.walks_from(&self.pattern.root, 0)? {
            return Ok(Some(matcher.groups));
        }
        let mut from = from;
        loop {
            if let Some(automaton) = &self.automaton {
                match automaton.find_at(text, from) {
                    Some(found) => from = found.start(),
                    None => return Ok(None),
                }
                if from > 0 && self.walks && matcher.walks_from(&self.pattern.root, from)? {
                    return Ok(Some(matcher.groups));
                }
            }
            if matcher.matches_from(&self.pattern.root, from)? {
                return Ok(Some(matcher.groups));
            }
            match text[from..].chars().next() {
                Some(c) => from += c.len_utf8(),
                None => return Ok(None),
            }
        }
    }
}

struct Matcher<'a> {
    text: &'a str,
    /// No match goes beyond it; assertions see what follows.
    limit: usize,
    groups: Groups,
    ignores_case: bool,
    /// The pattern has references.
    refers: bool,
    steps: &'a mut Steps,
}

/// Positions in the text, in order and each once.
type Positions = Vec<usize>;

fn in_order(mut positions: Positions, preference: Option<Preference>) -> Positions {
    if preference != Some(Preference::Shortest) {
        positions.reverse();
    }
    positions
}

impl Matcher<'_> {
    fn next_char(&self, at: usize) -> Option<char> {
        self.text[at..self.limit].chars().next()
    }

    /// A copy of the groups to go back to. A search can hold one for each character of the text.
    fn saved_groups(&self) -> Result<(Groups, Charge), Error> {
        let bytes = if self.groups.len() > FEW_GROUPS_MAX { size_of_val(self.groups.as_slice()) } else { 0 };
        PATTERNS.charge(bytes).map(|memory| (self.groups.clone(), memory))
    }

    /// As `matches_from`, but false also means that a greedy walk cannot tell.
    fn walks_from(&mut self, root: &Node, start: usize) -> Result<bool, Error> {
        let mut end = start;
        self.groups[0] = walk(root, self.text, &mut end, &mut self.groups).map(|()| start..end);
        self.steps.take(end - start).map(|()| self.groups[0].is_some())
    }

    /// Whether a match begins there; notes it and its groups.
    fn matches_from(&mut self, root: &Node, start: usize) -> Result<bool, Error> {
        self.limit = self.text.len();
        for end in in_order(self.advance(root, vec![start])?, root.preference()) {
            self.groups.fill(None);
            self.limit = end;
            if self.dissect(root, start, end)? {
                self.groups[0] = Some(start..end);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Where matches that begin at any of `starts` end. A reference counts as anything its group matches.
    fn advance(&mut self, node: &Node, starts: Positions) -> Result<Positions, Error> {
        self.steps.take(starts.len() + 1)?;
        Ok(match node {
            Node::Set(set) => {
                let after = |at: usize| self.next_char(at).filter(|c| set.contains(*c)).map(|c| at + c.len_utf8());
                starts.into_iter().filter_map(after).collect()
            }
            Node::Assertion(assertion) => starts.into_iter().filter(|at| holds(self.text, *assertion, *at)).collect(),
            Node::Look { ahead, negated, inner } => {
                let mut kept = Vec::new();
                for at in starts {
                    let found = if *ahead { self.is_before(inner, at)? } else { self.is_behind(inner, at)? };
                    if found != *negated {
                        kept.push(at);
                    }
                }
                kept
            }
            Node::Group(_, inner) | Node::Reference(_, inner) => self.advance(inner, starts)?,
            Node::Sequence(parts) => self.through(parts, starts)?,
            Node::Choice(branches) => {
                let mut ends = Vec::new();
                for branch in branches {
                    ends.extend(self.advance(branch, starts.clone())?);
                    // Many branches may end at the same positions.
                    if ends.len() > 2 * (self.limit + 1) {
                        ends.sort_unstable();
                        ends.dedup();
                    }
                }
                ends.sort_unstable();
                ends.dedup();
                ends
            }
            Node::Repeat { inner, min, max, .. } => self.repeated(inner, *min, *max, starts)?,
        })
    }

    fn through(&mut self, parts: &[Node], mut positions: Positions) -> Result<Positions, Error> {
        for part in parts {
            if positions.is_empty() {
                break;
            }
            positions = self.advance(part, positions)?;
        }
        Ok(positions)
    }

    fn repeated(&mut self, inner: &Node, min: u32, max: Option<u32>, starts: Positions) -> Result<Positions, Error> {
        let mut frontier = starts;
        for _ in 0..min {
            if frontier.is_empty() {
                break;
            }
            frontier = self.advance(inner, frontier)?;
        }
        if let (Node::Set(set), None) = (inner, max) {
            // A run of characters goes as far from wherever it is entered.
            let mut ends: Positions = Vec::new();
            for start in frontier {
                if ends.last().is_some_and(|last| start <= *last) {
                    continue;
                }
                ends.push(start);
                let run = self.text[start..self.limit].char_indices().take_while(|(_, c)| set.contains(*c));
                ends.extend(run.map(|(offset, c)| start + offset + c.len_utf8()));
            }
            self.steps.take(ends.len())?;
            return Ok(ends);
        }
        let mut seen: HashSet<usize> = frontier.iter().copied().collect();
        for _ in min..max.unwrap_or(u32::MAX) {
            frontier = self.advance(inner, frontier)?;
            frontier.retain(|at| seen.insert(*at));
            if frontier.is_empty() {
                break;
            }
        }
        let mut ends: Positions = seen.into_iter().collect();
        ends.sort_unstable();
        Ok(ends)
    }

    fn is_before(&mut self, inner: &Node, at: usize) -> Result<bool, Error> {
        let limit = std::mem::replace(&mut self.limit, self.text.len());
        let found = self.advance(inner, vec![at]);
        self.limit = limit;
        Ok(!found?.is_empty())
    }

    fn is_behind(&mut self, inner: &Node, at: usize) -> Result<bool, Error> {
        let limit = std::mem::replace(&mut self.limit, at);
        let starts = self.text[..at].char_indices().map(|(start, _)| start).chain([at]).collect();
        let found = self.advance(inner, starts);
        self.limit = limit;
        Ok(found?.last() == Some(&at))
    }

    /// Notes the groups of a node that is known to match `start..end`, but for references. False when one does not.
    fn dissect(&mut self, node: &Node, start: usize, end: usize) -> Result<bool, Error> {
        if !node.has_groups() {
            return Ok(true);
        }
        self.steps.take(1)?;
        match node {
            Node::Group(number, inner) => {
                let fits = self.dissect(inner, start, end)?;
                if fits {
                    self.groups[*number] = Some(start..end);
                }
                Ok(fits)
            }
            Node::Reference(number, _) => {
                let group = self.groups[*number].clone();
                self.steps.take(end - start)?;
                Ok(group.is_some_and(|group| self.is_same(&self.text[group], &self.text[start..end])))
            }
            Node::Sequence(parts) => self.dissect_sequence(parts, start, end),
            Node::Choice(branches) => {
                // A reference must not see what a branch matched that led nowhere.
                let before = self.refers.then(|| self.groups.clone());
                for branch in branches {
                    if self.is_exact(std::slice::from_ref(branch), start, end)? && self.dissect(branch, start, end)? {
                        return Ok(true);
                    }
                    if let Some(before) = &before {
                        self.groups.clone_from(before);
                    }
                }
                Ok(false)
            }
            Node::Repeat { inner, min, max, lazy, .. } => self.dissect_repeated(inner, (*min, *max, *lazy), start, end),
            Node::Set(_) | Node::Assertion(_) | Node::Look { .. } => Ok(true),
        }
    }

    fn is_same(&self, left: &str, right: &str) -> bool {
        let folded = |text: &str| text.chars().flat_map(char::to_lowercase).collect::<String>();
        left == right || (self.ignores_case && folded(left) == folded(right))
    }

    fn is_exact(&mut self, parts: &[Node], start: usize, end: usize) -> Result<bool, Error> {
        let limit = std::mem::replace(&mut self.limit, end);
        let ends = self.through(parts, vec![start]);
        self.limit = limit;
        Ok(ends?.last() == Some(&end))
    }

    /// The first part as it prefers, as long as the others match what is left.
    fn dissect_sequence(&mut self, mut parts: &[Node], mut start: usize, end: usize) -> Result<bool, Error> {
        while let Some((first, rest)) = parts.split_first() {
            if rest.is_empty() {
                return self.dissect(first, start, end);
            }
            let limit = std::mem::replace(&mut self.limit, end);
            let middles = self.advance(first, vec![start]);
            self.limit = limit;
            let middles = in_order(middles?, first.preference());
            if let [middle] = middles.as_slice() {
                if !self.dissect(first, start, *middle)? {
                    return Ok(false);
                }
                (parts, start) = (rest, *middle);
                continue;
            }
            for middle in middles {
                let (before, _memory) = self.saved_groups()?;
                if self.is_exact(rest, middle, end)?
                    && self.dissect(first, start, middle)?
                    && self.dissect_sequence(rest, middle, end)?
                {
                    return Ok(true);
                }
                self.groups = before;
            }
            return Ok(false);
        }
        Ok(start == end)
    }

    /// Groups keep what they matched the last time. Goes back where a repetition leads nowhere. A place that was reached with
    /// a count is not tried again, unless references make the way there matter.
    fn dissect_repeated(
        &mut self,
        inner: &Node,
        bounds: (u32, Option<u32>, bool),
        start: usize,
        end: usize,
    ) -> Result<bool, Error> {
        /// Where a repetition begins, and how many there were before.
        struct Place {
            at: usize,
            count: u32,
            /// Where it may end, the best last.
            ends: Positions,
            /// Kept for references only.
            groups: Option<(Groups, Charge)>,
        }
        let (min, max, _) = bounds;
        if start == end && min == 0 {
            // One empty repetition is preferred to none, because it sets its groups.
            let may_repeat = max != Some(0) && inner.preference() != Some(Preference::Shortest);
            if may_repeat
                && self.is_exact(std::slice::from_ref(inner), start, end)?
                && !self.dissect(inner, start, end)?
            {
                self.forget(inner);
            }
            return Ok(true);
        }
        let refers = has_references(inner);
        let counts_as = |count: u32| count.min(max.unwrap_or(min));
        let mut seen = HashSet::new();
        let ends = self.repetition_ends(inner, bounds, (start, end), 0)?;
        let mut places =
            vec![Place { at: start, count: 0, ends, groups: refers.then(|| self.saved_groups()).transpose()? }];
        while let Some(place) = places.last_mut() {
            let (at, count) = (place.at, place.count + 1);
            let next = place.ends.pop();
            if let Some((groups, _)) = &place.groups {
                self.groups.clone_from(groups);
            }
            if next.is_none() || (place.ends.is_empty() && !refers) {
                places.pop();
            }
            let Some(next) = next else { continue };
            let is_last = next == end && count >= min;
            if refers || is_last {
                self.forget(inner);
                if !self.dissect(inner, at, next)? {
                    continue;
                }
            }
            if is_last {
                return Ok(true);
            }
            if refers || seen.insert((next, counts_as(count))) {
                let ends = self.repetition_ends(inner, bounds, (next, end), count)?;
                places.push(Place { at: next, count, ends, groups: refers.then(|| self.saved_groups()).transpose()? });
            }
        }
        Ok(false)
    }

    /// Where one more repetition may end, the best last; only to reach the least count may it be empty.
    fn repetition_ends(
        &mut self,
        inner: &Node,
        (min, max, lazy): (u32, Option<u32>, bool),
        (at, end): (usize, usize),
        count: u32,
    ) -> Result<Positions, Error> {
        if max.is_some_and(|max| count >= max) {
            return Ok(Vec::new());
        }
        let limit = std::mem::replace(&mut self.limit, end);
        let ends = self.advance(inner, vec![at]);
        self.limit = limit;
        let mut ends = ends?;
        ends.retain(|next| *next > at || count < min);
        let mut ends = in_order(ends, if lazy { Some(Preference::Shortest) } else { inner.preference() });
        ends.reverse();
        Ok(ends)
    }

    /// What groups within `node` matched in an earlier repetition.
    fn forget(&mut self, node: &Node) {
        match node {
            Node::Group(number, inner) => {
                self.groups[*number] = None;
                self.forget(inner);
            }
            Node::Repeat { inner, .. } => self.forget(inner),
            Node::Sequence(parts) | Node::Choice(parts) => parts.iter().for_each(|part| self.forget(part)),
            Node::Set(_) | Node::Assertion(_) | Node::Look { .. } | Node::Reference(..) => {}
        }
    }
}

pub(super) fn holds(text: &str, assertion: Assertion, at: usize) -> bool {
    let (before, after) = (text[..at].chars().next_back(), text[at..].chars().next());
    let (word_before, word_after) = (|| before.is_some_and(is_word), || after.is_some_and(is_word));
    match assertion {
        Assertion::TextStart => before.is_none(),
        Assertion::TextEnd => after.is_none(),
        Assertion::LineStart => before.is_none_or(|c| c == '\n'),
        Assertion::LineEnd => after.is_none_or(|c| c == '\n'),
        Assertion::WordStart => !word_before() && word_after(),
        Assertion::WordEnd => word_before() && !word_after(),
        Assertion::WordEdge => word_before() != word_after(),
        Assertion::NoWordEdge => word_before() == word_after(),
    }
}

fn has_references(node: &Node) -> bool {
    match node {
        Node::Reference(..) => true,
        Node::Group(_, inner) => has_references(inner),
        Node::Repeat { inner, .. } => has_references(inner),
        Node::Sequence(parts) | Node::Choice(parts) => parts.iter().any(has_references),
        Node::Set(_) | Node::Assertion(_) | Node::Look { .. } => false,
    }
}
