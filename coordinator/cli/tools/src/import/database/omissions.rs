//! What is not here as it is at the source. Each thing is named once, and together they decide the exit code.

use super::printable;
use super::steps::Step;
use super::target::Attempt;
use crate::import::say;
use anyhow::ensure;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, PartialEq)]
pub enum Verdict {
    /// It was tried, and the next run tries it again.
    Refused,
    /// It has no counterpart here.
    Impossible,
    /// A comparison of the two sides has found it.
    Different,
    /// It changes no table's rows, no rule and no right, or it is the user's own choice. The import succeeds.
    Harmless,
}

#[derive(Clone, Default)]
pub struct Omissions {
    pub attempt: Attempt,
    verdicts: BTreeMap<String, Verdict>,
    remarks: BTreeSet<String>,
    /// Those that are missing or incomplete. Nothing more is done about them: no trigger, no privilege, no job.
    pub relations: BTreeSet<String>,
}

impl Omissions {
    pub fn add(&mut self, verdict: Verdict, what: &str, why: &str) {
        if self.verdicts.get(what).is_some_and(|earlier| *earlier != Verdict::Harmless || *earlier == verdict) {
            return;
        }
        self.verdicts.insert(what.to_owned(), verdict);
        let label = match (verdict, self.attempt) {
            (Verdict::Harmless, Attempt::Trial) => return,
            (_, Attempt::Trial) => "will be left out",
            (Verdict::Refused | Verdict::Impossible, _) => "left out",
            (Verdict::Different, _) => "differs",
            (Verdict::Harmless, _) => "note",
        };
        say(&format!("{label}: {}: {}\n", printable(what), printable(why)));
    }

    /// Says something about an object that is not left out.
    pub fn remark(&mut self, what: &str, remark: &str) {
        let line = format!("{}: {}\n", printable(what), printable(remark));
        if self.attempt == Attempt::Final && self.remarks.insert(line.clone()) {
            say(&line);
        }
    }

    pub fn add_step(&mut self, verdict: Verdict, step: &Step, why: &str) {
        self.add(if step.optional { Verdict::Harmless } else { verdict }, &step.what, why);
        self.relations.extend(step.relation.clone().filter(|_| step.vital));
    }

    /// Names the steps that have an obstacle, and returns the others.
    pub fn possible(&mut self, mut steps: Vec<Step>) -> Vec<Step> {
        for step in steps.extract_if(.., |step| step.obstacle.is_some()) {
            self.add_step(Verdict::Impossible, &step, step.obstacle.as_deref().unwrap_or_default());
        }
        steps
    }

    /// Takes the name of a step, an object or a relation.
    pub fn has(&self, name: &str) -> bool {
        self.verdicts.contains_key(name) || self.relations.contains(name)
    }

    pub fn has_difference(&self) -> bool {
        self.verdicts.values().any(|verdict| *verdict == Verdict::Different)
    }

    pub fn outcome(&self) -> anyhow::Result<()> {
        let summaries = [
            (
                Verdict::Refused,
                "left out, with all that belongs to a table or view among them, which can follow with the same command \
                 after you have fixed the cause",
            ),
            (Verdict::Impossible, "left out, which cannot be copied"),
            (Verdict::Different, "different from the source"),
        ];
        let mut parts = Vec::<String>::new();
        for (verdict, summary) in summaries {
            let count = self.verdicts.values().filter(|other| **other == verdict).count();
            parts.extend((count > 0).then(|| format!("{count} {summary}")));
        }
        ensure!(parts.is_empty(), "{}; everything else is complete", parts.join("; "));
        Ok(())
    }
}
