//! The times and answers of each engine, and the tables that compare them.

use crate::answers::{Row, difference};
use crate::report::{geometric_mean, percentile, table_header, table_row};
use serde::Deserialize;

#[derive(Deserialize)]
pub struct Engine {
    pub version: String,
    /// For each query, its measurement or the engine's error.
    pub queries: Vec<Result<Measured, String>>,
}

#[derive(Deserialize)]
pub struct Measured {
    /// The first run, and then at least one repeat.
    pub elapsed_ms: Vec<f64>,
    pub processor_ms: Vec<f64>,
    pub answer: Vec<Row>,
}

type Figure = fn(&Measured) -> f64;

const FIGURES: [(&str, Figure); 4] = [
    ("first", |measured| measured.elapsed_ms[0]),
    ("repeated", |measured| percentile(&measured.elapsed_ms[1..], 0.5)),
    ("first, CPU", |measured| measured.processor_ms[0]),
    ("repeated, CPU", |measured| percentile(&measured.processor_ms[1..], 0.5)),
];

pub struct Results {
    pub names: Vec<String>,
    pub ours: Engine,
    pub peers: Vec<Engine>,
}

impl Results {
    pub fn markdown(&self) -> String {
        [self.times(), self.ratios(), self.problems()].map(|lines| lines.join("\n")).join("\n\n")
    }

    /// The queries that we failed, or whose answer differs from that of every peer that gave one.
    pub fn wrong(&self) -> Vec<&str> {
        let is_wrong = |index: usize| {
            let Ok(ours) = &self.ours.queries[index] else { return true };
            let mut answers = self.peers.iter().flat_map(|peer| &peer.queries[index]).peekable();
            answers.peek().is_some() && answers.all(|theirs| difference(&ours.answer, &theirs.answer).is_some())
        };
        (0..self.names.len()).filter(|index| is_wrong(*index)).map(|index| self.names[index].as_str()).collect()
    }

    fn times(&self) -> Vec<String> {
        let titles = self.engines().flat_map(|engine| FIGURES.map(|(title, _)| format!("{}: {title}", engine.version)));
        let mut lines = vec![table_header("ms", titles.collect::<Vec<_>>().iter())];
        for (index, name) in self.names.iter().enumerate() {
            let cells = self.engines().flat_map(|engine| match &engine.queries[index] {
                Ok(measured) => FIGURES.map(|(_, figure)| format!("{:.1}", figure(measured))),
                Err(_) => FIGURES.map(|_| "failed".to_owned()),
            });
            lines.push(table_row(name, cells));
        }
        lines
    }

    fn ratios(&self) -> Vec<String> {
        let mut lines = vec![table_header("our time over that of", ["queries", "geometric mean", "worst"].iter())];
        for peer in &self.peers {
            for (title, figure) in FIGURES {
                let ratios = self.answered_by(peer).map(|(name, ours, theirs)| (figure(ours) / figure(theirs), name));
                let mut ratios = ratios.collect::<Vec<_>>();
                ratios.sort_by(|a, b| b.0.total_cmp(&a.0));
                let Some(mean) = geometric_mean(ratios.iter().map(|(ratio, _)| *ratio)) else { continue };
                let worst = ratios.iter().take(3).map(|(ratio, name)| format!("{name} {ratio:.1}"));
                let worst = worst.collect::<Vec<_>>().join(", ");
                lines.push(format!("| {}: {title} | {} | {mean:.2} | {worst} |", peer.version, ratios.len()));
            }
        }
        lines
    }

    fn problems(&self) -> Vec<String> {
        let errors = self.engines().flat_map(|engine| {
            self.names.iter().zip(&engine.queries).filter_map(move |(name, query)| {
                Some(format!("- {name} failed on {}: {}", engine.version, query.as_ref().err()?))
            })
        });
        let differences = self.peers.iter().flat_map(|peer| {
            self.answered_by(peer).filter_map(move |(name, ours, theirs)| {
                Some(format!("- {name} differs from {}: {}", peer.version, difference(&ours.answer, &theirs.answer)?))
            })
        });
        errors.chain(differences).collect()
    }

    fn engines(&self) -> impl Iterator<Item = &Engine> {
        std::iter::once(&self.ours).chain(&self.peers)
    }

    /// The queries that both we and the peer answered.
    fn answered_by<'a>(&'a self, peer: &'a Engine) -> impl Iterator<Item = (&'a String, &'a Measured, &'a Measured)> {
        let all = self.names.iter().zip(&self.ours.queries).zip(&peer.queries);
        all.filter_map(|((name, ours), theirs)| Some((name, ours.as_ref().ok()?, theirs.as_ref().ok()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(times: &[f64], answer: &str) -> Result<Measured, String> {
        let answer = vec![vec![Some(answer.to_owned())]];
        Ok(Measured { elapsed_ms: times.to_vec(), processor_ms: times.to_vec(), answer })
    }

    #[test]
    fn first_runs_repeats_failures_and_differences_are_reported_apart() {
        let engine = |version: &str, queries| Engine { version: version.to_owned(), queries };
        let (quick, failed) = (|answer| measured(&[1.0, 1.0], answer), || Err("no".to_owned()));
        let ours = vec![measured(&[8.0, 4.0, 9.0, 3.0], "1"), measured(&[2.0, 1.0], "2"), failed(), quick("4")];
        let results = Results {
            names: ["a", "b", "c", "d"].map(String::from).to_vec(),
            ours: engine("ours", ours),
            peers: vec![
                engine("x", vec![quick("1"), quick("0"), quick("3"), failed()]),
                engine("y", vec![quick("0"), failed(), quick("3"), failed()]),
            ],
        };
        let text = results.markdown();
        for line in [
            "| x: first | 2 | 4.00 | a 8.0, b 2.0 |",
            "| x: repeated | 2 | 2.00 | a 4.0, b 1.0 |",
            "- c failed on ours: no",
            "- a differs from y: (1) against (0)",
        ] {
            assert!(text.contains(line), "{line} is not in {text}");
        }
        assert_eq!(results.wrong(), ["b", "c"]);
    }
}
