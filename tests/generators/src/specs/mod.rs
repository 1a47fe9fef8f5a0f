//! Runs PostgreSQL's isolation specs on our servers and on PostgreSQL, and compares what they do. The specs are not part of this
//! repository. `spec` reads one, `run` runs a permutation of its steps, and `compare` gives that a [`Verdict`].
//!
//! `differences.txt` has the verdicts of each spec that differs, below the words of the manual that name the difference.

mod compare;
mod run;
mod spec;

pub use compare::Verdict;

use crate::connection::{Error, Server};
use run::Runner;
use spec::Spec;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const DIFFERENCES: &str = include_str!("differences.txt");

/// Runs the specs of the folder whose names contain `filter`, and prints their verdicts. Describes each spec whose verdicts are not
/// the listed ones.
pub fn check(folder: &Path, filter: &str, servers: &[Server], postgres: &Server) -> Vec<String> {
    let entries = folder.read_dir().unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let names = entries.filter_map(|entry| Some(entry.ok()?.file_name().to_str()?.strip_suffix(".spec")?.to_owned()));
    let names = names.filter(|name| name.contains(filter)).collect::<BTreeSet<_>>();
    assert!(!names.is_empty(), "{} has no such spec", folder.display());
    let (mut failures, mut totals) = (Vec::new(), BTreeMap::<Verdict, usize>::new());
    for name in &names {
        let text = std::fs::read_to_string(folder.join(format!("{name}.spec")));
        let spec = text.ok().as_deref().and_then(Spec::parse).unwrap_or_else(|| panic!("{name} cannot be read"));
        match check_spec(&spec, servers, postgres) {
            Ok(report) => {
                let (summary, listed) = (report.summary(), listed(name));
                println!("{name}: {} permutations; {summary}", spec.permutations.len());
                report.counts.iter().for_each(|(verdict, count)| *totals.entry(*verdict).or_default() += count);
                if summary != listed {
                    failures.push(format!("{name}: \"{summary}\" instead of \"{listed}\"{}", report.details));
                }
            }
            Err(error) => failures.push(format!("{name}: {error}")),
        }
    }
    println!("{} specs: {totals:?}", names.len());
    failures
}

fn listed(name: &str) -> &'static str {
    DIFFERENCES.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
}

#[derive(Default)]
struct Report {
    counts: BTreeMap<Verdict, usize>,
    details: String,
}

impl Report {
    fn note(&mut self, verdict: Verdict, count: usize, detail: &str) {
        *self.counts.entry(verdict).or_default() += count;
        if verdict != Verdict::Same && !detail.is_empty() {
            self.details += &format!("\n  {verdict:?}: {detail}");
        }
    }

    fn summary(&self) -> String {
        let differing = self.counts.iter().filter(|(verdict, _)| **verdict != Verdict::Same);
        differing.map(|(verdict, count)| format!("{count} {verdict:?}")).collect::<Vec<_>>().join(", ")
    }
}

fn check_spec(spec: &Spec, servers: &[Server], postgres: &Server) -> Result<Report, Error> {
    let (mut product, mut postgres) = (Runner::new(spec, servers)?, Runner::new(spec, std::slice::from_ref(postgres))?);
    let (mut report, mut refused) = (Report::default(), BTreeSet::new());
    for permutation in &spec.permutations {
        let steps = [permutation.as_slice(), &spec.teardown].concat();
        if steps.iter().any(|step| refused.contains(&step.sql)) {
            report.note(Verdict::Refused, 1, "");
            continue;
        }
        let ours = match product.run(&steps) {
            Err(error) if report.counts.is_empty() && ["0A", "42"].contains(&&error.code[..2]) => {
                report.note(Verdict::Refused, spec.permutations.len(), &format!("setup: {error}"));
                break;
            }
            run => run?,
        };
        let theirs = postgres.run(&steps)?;
        let verdict = match compare::refused(&ours, &theirs) {
            Some(at) => {
                refused.insert(steps[at].sql.clone());
                Verdict::Refused
            }
            None => compare::judge(&steps, &ours, &theirs, &mut postgres)?,
        };
        report.note(verdict, 1, &compare::describe(&steps, &ours, &theirs));
    }
    product.clear().and(postgres.clear()).map(|()| report)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_names_every_difference() {
        let manual =
            include_str!("../../../../docs/reference/differences.md").split_whitespace().collect::<Vec<_>>().join(" ");
        let quotes = super::DIFFERENCES.lines().filter_map(|line| line.strip_prefix("> "));
        assert_eq!(quotes.filter(|quote| !manual.contains(quote)).collect::<Vec<_>>(), [""; 0]);
    }
}
