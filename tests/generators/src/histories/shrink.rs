//! Cuts a failing history down to a short script with the same symptom: fewer steps, rows and columns, and simpler statements.

use super::markup::{owners, simplifications, without};
use super::run::{Databases, Difference, Servers, Verdict};
use super::step::{Kind, Protocol, Step};
use crate::shrink::shortened;
use std::collections::BTreeSet;
use std::fmt;

pub struct Failure {
    pub before: Vec<Step>,
    pub step: Step,
    pub difference: Difference,
}

impl Failure {
    /// `databases` are those in which the step has just failed. A query is first simplified there, which needs no replay.
    pub fn shrunk(self, databases: &mut Databases, servers: &Servers, mut replays_left: usize) -> Failure {
        let Failure { before, mut step, mut difference } = self;
        if difference.is_fatal {
            return Failure { before, step, difference };
        }
        let sides = difference.sides.clone();
        let mut is_alike = |verdict| match verdict {
            Verdict::Different(found) if found.symptom == difference.symptom => {
                difference = found;
                true
            }
            _ => false,
        };
        if step.kind.is_query() {
            step = simplified(step, |step| is_alike(databases.compare(step)));
        }
        let (before, step) = reduced(before, step, |before, step| {
            if replays_left == 0 {
                return false;
            }
            replays_left -= 1;
            let mut databases = Databases::create(servers, &sides);
            before.iter().all(|step| !matches!(databases.compare(step), Verdict::Different(_)))
                && is_alike(databases.compare(step))
        });
        Failure { before, step, difference }
    }
}

fn reduced(mut before: Vec<Step>, mut last: Step, mut fails: impl FnMut(&[Step], &Step) -> bool) -> (Vec<Step>, Step) {
    // Replays get much cheaper without the reads, and without the tables that have no part in the failure.
    let mut keep = |before: &mut Vec<Step>, is_kept: &dyn Fn(&Step) -> bool| {
        let rest = before.iter().filter(|step| is_kept(step)).cloned().collect::<Vec<_>>();
        if rest.len() < before.len() && fails(&rest, &last) {
            *before = rest;
        }
    };
    keep(&mut before, &|step| matches!(step.kind, Kind::Command | Kind::Write));
    let tables = before.iter().filter_map(|step| step.sql.strip_prefix("CREATE TABLE ")?.split(' ').next());
    for table in tables.filter(|table| !last.sql.contains(table)).map(str::to_owned).collect::<Vec<_>>() {
        keep(&mut before, &|step| !step.sql.split([' ', '\'', '_']).any(|word| word == table));
    }
    before = shortened(before, |rest| fails(rest, &last));
    last = simplified(last, |step| fails(&before, step));
    for index in (0..before.len()).rev() {
        before[index] = simplified(before[index].clone(), |step| {
            fails(&[&before[..index], std::slice::from_ref(step), &before[index + 1..]].concat(), &last)
        });
    }
    for column in before.iter().flat_map(|step| owners(&step.sql)).map(str::to_owned).collect::<BTreeSet<_>>() {
        let narrowed = |step: &Step| Step { sql: without(&step.sql, &column), ..*step };
        let narrow = (before.iter().map(narrowed).collect::<Vec<_>>(), narrowed(&last));
        if fails(&narrow.0, &narrow.1) {
            (before, last) = narrow;
        }
    }
    (shortened(before, |rest| fails(rest, &last)), last)
}

fn simplified(mut step: Step, mut fails: impl FnMut(&Step) -> bool) -> Step {
    if step.protocol == Protocol::Pipelined {
        let lines = shortened(step.sql.lines().collect(), |lines| fails(&Step { sql: lines.join("\n"), ..step }));
        step.sql = lines.join("\n");
    }
    if step.protocol != Protocol::Simple && fails(&Step::simple(step.kind, &step.sql)) {
        step.protocol = Protocol::Simple;
    }
    // A part that could not go may become free once those that refer to it have gone.
    loop {
        let start = step.sql.clone();
        for (part, simpler) in simplifications(&start) {
            let candidate = Step { sql: step.sql.replace(part, &simpler), ..step };
            if candidate != step && fails(&candidate) {
                step = candidate;
            }
        }
        if step.sql == start {
            return step;
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.before.iter().try_for_each(|step| step.fmt(f))?;
        writeln!(f, "{}-- {}", self.step, self.difference.details)
    }
}

#[cfg(test)]
mod tests {
    use super::super::markup::{belonging, expression, optional};
    use super::*;

    #[test]
    fn steps_columns_clauses_and_operands_without_a_part_in_the_failure_go() {
        let columns = belonging("a", ", a int") + &belonging("b", ", b int");
        let before = ["CREATE TABLE u ()".to_owned(), format!("CREATE TABLE t (id int{columns})"), "BEGIN".to_owned()];
        let sum = expression("int4", &format!("{} + {}", expression("int4", "a"), expression("int4", "abs(b)")));
        let sql = format!("SELECT {sum} FROM t{}", optional(" LIMIT 1"));
        let last = Step { kind: Kind::Query, protocol: Protocol::Prepared, sql };
        let script =
            |before: &[Step], last: &Step| before.iter().chain([last]).map(Step::to_string).collect::<String>();
        let (before, last) = reduced(before.map(Step::command).to_vec(), last, |before, last| {
            ["b int", "abs(b)"].iter().all(|needed| script(before, last).contains(needed))
        });
        assert_eq!(script(&before, &last), "CREATE TABLE t (id int, b int);\nSELECT abs(b) FROM t;\n");
    }
}
