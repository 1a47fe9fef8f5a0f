//! Matches a statement against the grammar. A pattern turns the places where it may start into those where it may end, so
//! all readings are followed at once. The ends of each rule are remembered for each start.

use super::lexemes::Lexeme;
use super::rules::{GRAMMAR, Pattern};
use std::collections::{BTreeMap, HashMap};

/// A token takes about 100 steps, so this is enough for some 20,000 of them.
const STEPS_MAX: usize = 2_000_000;
/// Patterns within patterns. A subquery takes about 25.
const DEPTH_MAX: usize = 800;

/// The use of a feature. The smaller of two is the one to report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    pub feature: usize,
    /// The number of lexemes before it.
    pub at: usize,
}

pub(super) enum Match {
    Whole(Option<Mark>),
    /// No statement begins with more than this many of the lexemes.
    Prefix(usize),
}

/// Numbers of lexemes read, each with the feature that was used on the way.
type Places = BTreeMap<usize, Option<Mark>>;

/// `None` for a statement that is too long or too deep to tell.
pub(super) fn recognize(lexemes: &[Lexeme<'_>]) -> Option<Match> {
    let mut recognizer = Recognizer { lexemes, known: HashMap::new(), furthest: 0, steps: 0 };
    let ends = recognizer.rule(0, 0, 0)?;
    Some(ends.get(&lexemes.len()).map_or(Match::Prefix(recognizer.furthest), |mark| Match::Whole(*mark)))
}

struct Recognizer<'a> {
    lexemes: &'a [Lexeme<'a>],
    known: HashMap<(usize, usize), Places>,
    furthest: usize,
    steps: usize,
}

impl Recognizer<'_> {
    fn rule(&mut self, rule: usize, start: usize, depth: usize) -> Option<Places> {
        let ends = match self.known.get(&(rule, start)) {
            Some(ends) => ends.clone(),
            None => {
                let ends = self.ends(&GRAMMAR.rules[rule], &Places::from([(start, None)]), depth)?;
                self.known.insert((rule, start), ends.clone());
                ends
            }
        };
        self.steps += ends.len();
        (self.steps <= STEPS_MAX).then_some(ends)
    }

    fn ends(&mut self, pattern: &Pattern, starts: &Places, depth: usize) -> Option<Places> {
        let mut ends = Places::new();
        self.steps += starts.len();
        match pattern {
            _ if starts.is_empty() => {}
            _ if depth > DEPTH_MAX => return None,
            Pattern::Text(text) => ends = self.advance(starts, |next| next.text == *text),
            Pattern::Class(class) => ends = self.advance(starts, |next| next.classes.contains(class)),
            &Pattern::Feature(feature) => {
                ends.extend(starts.iter().map(|(&at, &mark)| (at, reported(mark, Some(Mark { feature, at })))));
            }
            &Pattern::Rule(rule) => {
                for (&start, &before) in starts {
                    for (end, mark) in self.rule(rule, start, depth + 1)? {
                        add(&mut ends, end, reported(before, mark));
                    }
                }
            }
            Pattern::Sequence(parts) => {
                ends.clone_from(starts);
                for part in parts {
                    ends = self.ends(part, &ends, depth + 1)?;
                }
            }
            Pattern::Choice(choices) => {
                for choice in choices {
                    for (end, mark) in self.ends(choice, starts, depth + 1)? {
                        add(&mut ends, end, mark);
                    }
                }
            }
            Pattern::Repeat(part) => {
                let mut latest = starts.clone();
                while !latest.is_empty() {
                    latest.retain(|&end, mark| add(&mut ends, end, *mark));
                    latest = self.ends(part, &latest, depth + 1)?;
                }
            }
        }
        Some(ends)
    }

    fn advance(&mut self, starts: &Places, fits: impl Fn(&Lexeme<'_>) -> bool) -> Places {
        let fitting = starts.iter().filter(|(at, _)| self.lexemes.get(**at).is_some_and(&fits));
        let ends = fitting.map(|(at, mark)| (at + 1, *mark)).collect::<Places>();
        self.furthest = ends.keys().copied().fold(self.furthest, usize::max);
        ends
    }
}

fn reported(first: Option<Mark>, second: Option<Mark>) -> Option<Mark> {
    first.into_iter().chain(second).min()
}

/// Of two readings that end in one place, the more ordinary one stays. Returns whether that is the new one.
fn add(places: &mut Places, end: usize, mark: Option<Mark>) -> bool {
    let rank = |mark: Option<Mark>| mark.map_or(usize::MAX, |mark| mark.feature);
    let is_better = places.get(&end).is_none_or(|known| rank(mark) > rank(*known));
    if is_better {
        places.insert(end, mark);
    }
    is_better
}
