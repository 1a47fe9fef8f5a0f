//! `cases` has what Prometheus can confirm. The other modules have what is ours: messages, limits and the stored forms.

mod alerts;
mod cases;
mod files;
mod templates;

use crate::*;
use promql::Labels;
use proto::Result;

/// The rule with these keys, in YAML's flow style.
fn rule(keys: &str) -> Rule {
    parse_file(&format!("groups: [{{name: g, rules: [{{expr: up, {keys}}}]}}]")).unwrap().remove(0).rules.remove(0)
}

fn sample(host: &str, value: f64) -> Sample {
    Sample::float(Labels::new([("host", host)]), value)
}

/// Runs a tick as the evaluator does, with `query` for the queries of templates.
fn run_tick(
    alerts: &mut Alerts,
    rule: &Rule,
    result: &[Sample],
    (time_ms, limit, external): (i64, usize, &External),
    query: impl Fn(&str) -> Result<Vec<Sample>>,
) -> Result<Outcome> {
    let mut answers = Answers::new();
    for _ in 0..=10 {
        match alerts.advance(rule, result, Tick { time_ms, limit, external, answers: &answers })? {
            Progress::Done(outcome) => return Ok(outcome),
            Progress::Needs(queries) => {
                for text in queries {
                    let answer = query(&text).map_err(|error| error.message);
                    assert!(answers.insert(text, answer).is_none());
                }
            }
        }
    }
    panic!("the templates go on asking for queries");
}

/// A tick at which each query returns one sample.
fn tick(alerts: &mut Alerts, rule: &Rule, result: &[Sample], minute: i64, limit: usize) -> Result<Outcome> {
    run_tick(alerts, rule, result, (minute * 60_000, limit, &External::default()), |_| Ok(vec![sample("q", 7.0)]))
}
