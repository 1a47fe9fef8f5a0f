//! What the templates of one rule share at one tick: the answers to their queries, their patterns and their limits.
//!
//! Time is counted in steps, so that a template has the same result on every machine. A step is about one operand, one turn of a
//! loop, or 16 bytes of text.

use super::value::{Result, Value};
use crate::Sample;
use patterns::automaton::{Automaton, Refusal};
use promql::Labels;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const STEP_BYTES: usize = 16;
const EXPANSION_STEPS_MAX: usize = 100_000;
const TICK_STEPS_MAX: usize = 10_000_000;
const EXPANSION_QUERIES_MAX: usize = 10;
const TICK_QUERIES_MAX: usize = 1_000;
const PATTERNS_KEPT_MAX: usize = 32;
const PATTERN_BYTES_MAX: usize = 256 << 10;
const COMPILATION_STEPS: usize = 2_000;

/// The results of the PromQL queries that a rule's templates have asked for at one tick, by their text. A failed query has its
/// message.
pub type Answers = BTreeMap<String, std::result::Result<Vec<Sample>, String>>;

/// What templates know about the cluster.
#[derive(Debug, Clone, Default)]
pub struct External {
    /// `$externalLabels`. They are not added to the alerts here.
    pub labels: Labels,
    /// `$externalURL`, which may be empty.
    pub url: String,
}

pub(crate) struct Context<'a> {
    pub(super) time_ms: i64,
    pub(super) external: &'a External,
    answers: &'a Answers,
    unanswered: BTreeSet<String>,
    patterns: BTreeMap<String, Rc<Automaton>>,
    tick_steps: usize,
    expansion_steps: usize,
    expansion_queries: usize,
}

impl<'a> Context<'a> {
    pub(crate) fn new(time_ms: i64, external: &'a External, answers: &'a Answers) -> Context<'a> {
        Context {
            time_ms,
            external,
            answers,
            unanswered: BTreeSet::new(),
            patterns: BTreeMap::new(),
            tick_steps: 0,
            expansion_steps: 0,
            expansion_queries: 0,
        }
    }

    /// The queries at which expansions have stopped. Unless there is none, the expansions must be repeated with their answers.
    pub(crate) fn into_unanswered(self) -> Vec<String> {
        self.unanswered.into_iter().collect()
    }

    pub(super) fn start_expansion(&mut self) {
        (self.expansion_steps, self.expansion_queries) = (0, 0);
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<()> {
        self.expansion_steps = self.expansion_steps.saturating_add(steps);
        if self.expansion_steps > EXPANSION_STEPS_MAX {
            return Err(format!("the template takes more than {EXPANSION_STEPS_MAX} steps"));
        }
        self.tick_steps += steps;
        if self.tick_steps > TICK_STEPS_MAX {
            return Err(format!("the templates of the rule take more than {TICK_STEPS_MAX} steps"));
        }
        Ok(())
    }

    pub(super) fn spend_on(&mut self, bytes: usize) -> Result<()> {
        self.spend(1 + bytes / STEP_BYTES)
    }

    pub(super) fn query(&mut self, text: &str) -> Result<Value> {
        self.expansion_queries += 1;
        if self.expansion_queries > EXPANSION_QUERIES_MAX {
            return Err(format!("the template makes more than {EXPANSION_QUERIES_MAX} queries"));
        }
        let answers = self.answers;
        match answers.get(text) {
            Some(Ok(samples)) => {
                self.spend(samples.len() / 4)?;
                Ok(Value::Samples(samples.as_slice().into()))
            }
            Some(Err(message)) => Err(format!("a query failed: {message}")),
            None if answers.len() + self.unanswered.len() >= TICK_QUERIES_MAX => {
                Err(format!("the templates of the rule make more than {TICK_QUERIES_MAX} different queries"))
            }
            None => {
                self.unanswered.insert(text.to_owned());
                Err("a query has no answer yet".to_owned())
            }
        }
    }

    pub(super) fn pattern(&mut self, text: &str) -> Result<Rc<Automaton>> {
        if let Some(known) = self.patterns.get(text) {
            return Ok(Rc::clone(known));
        }
        self.spend(COMPILATION_STEPS + text.len())?;
        let pattern =
            Rc::new(promql::unanchored_pattern(text, PATTERN_BYTES_MAX).map_err(|refusal| match refusal {
                Refusal::Invalid(why) => format!("the pattern {text:?} is invalid: {why}"),
                Refusal::Memory(error) => error.message,
            })?);
        if self.patterns.len() < PATTERNS_KEPT_MAX {
            self.patterns.insert(text.to_owned(), Rc::clone(&pattern));
        }
        Ok(pattern)
    }
}
