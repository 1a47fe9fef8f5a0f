//! Compares each line of `expressions.txt` with PostGIS and pgvector, on a whole table of generated cases at a time.

use super::{EXTENSIONS, load, start};
use crate::cluster::{Session, Shape, connect, error_of, postgres, scratch_database};
use generators::budget::Budget;
use generators::shapes::{COLUMNS, Case, cases};
use std::collections::{BTreeMap, BTreeSet};

const CASES_PER_SEED: usize = 2000;
const EXAMPLES_MAX: usize = 3;
/// A query that fails is halved until its cases are found. That ends after so many differences for one line and seed.
const ERRORS_MAX: usize = 5;

type Row = Vec<Option<String>>;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostGIS: set SERIATIM_REFERENCE to a server that also has pgvector"]
async fn random_shapes_and_vectors_answer_as_on_postgis() {
    let (_cluster, ours) = start(Shape::Embedded).await;
    let theirs = connect(&scratch_database(&postgres()).await).await.unwrap();
    theirs.run(&format!("{EXTENSIONS}; SET jit = off")).await;
    theirs.run(include_str!("consistency.sql")).await;
    let mut report = Report::default();
    for seed in Budget::from_environment(3).seeds() {
        println!("SERIATIM_SEED={seed}");
        let cases = cases(seed, CASES_PER_SEED);
        load(&theirs, &cases).await.unwrap();
        if let Err(error) = load(&ours, &cases).await {
            report.add("COPY", format!("seed {seed}: {error:?}"));
            continue;
        }
        for paragraph in include_str!("expressions.txt").split("\n\n") {
            let mut lines = paragraph.lines().filter(|line| !line.starts_with('#'));
            let Some(condition) = lines.next() else { continue };
            let ids = theirs.lines(&format!("SELECT id FROM cases WHERE {condition} ORDER BY id")).await;
            let choose = format!(
                "DROP TABLE IF EXISTS chosen; CREATE TABLE chosen AS SELECT * FROM cases WHERE id = ANY ('{{{}}}'::integer[])",
                ids.join(",")
            );
            tokio::join!(ours.run(&choose), theirs.run(&choose));
            for line in lines {
                for (id, answers) in differences(&ours, &theirs, line, &ids).await {
                    report.add(line, format!("seed {seed}, id {id}{}\n{answers}", inputs(line, &cases[id])));
                }
            }
        }
    }
    for (line, (count, examples)) in &report.0 {
        println!("\n== {count} differences: {line}\n{}", examples.join("\n"));
    }
    assert!(report.0.is_empty(), "{} expressions differ", report.0.len());
}

/// The number of differences and the shortest examples, by line.
#[derive(Default)]
struct Report(BTreeMap<&'static str, (usize, Vec<String>)>);

impl Report {
    fn add(&mut self, line: &'static str, example: String) {
        let (count, examples) = self.0.entry(line).or_default();
        *count += 1;
        examples.push(example);
        examples.sort_by_key(String::len);
        examples.truncate(EXAMPLES_MAX);
    }
}

/// Returns the id and both answers of each case that differs. A case on which both servers fail is no difference.
async fn differences(ours: &Session, theirs: &Session, line: &str, ids: &[String]) -> Vec<(usize, String)> {
    let (sql, tolerance) = line.split_once(" ~ ").unwrap_or((line, ""));
    let query = if sql.starts_with("SELECT") { sql.to_owned() } else { format!("SELECT id, {sql} FROM @") };
    let (mut found, mut pending, mut errors_count) = (Vec::new(), vec![ids], 0);
    while let Some(ids) = pending.pop().filter(|ids| !ids.is_empty() && errors_count < ERRORS_MAX) {
        let sql = query.replace('@', &format!("chosen WHERE id BETWEEN {} AND {}", ids[0], ids[ids.len() - 1]));
        match tokio::join!(answers(ours, &sql), answers(theirs, &sql)) {
            (Ok(ours), Ok(theirs)) => {
                for id in ours.keys().chain(theirs.keys()).collect::<BTreeSet<_>>() {
                    let [ours, theirs] = [&ours, &theirs].map(|rows| rows.get(id).map_or(&[][..], Vec::as_slice));
                    if ours.len() != theirs.len()
                        || !ours.iter().zip(theirs).all(|(a, b)| agree(a.as_deref(), b.as_deref(), tolerance))
                    {
                        found.push((*id, format!("  ours:   {ours:?}\n  theirs: {theirs:?}")));
                    }
                }
            }
            (_, Err(error)) if error.starts_with("42") => panic!("{sql}\n{error}"),
            _ if ids.len() > 1 => pending.extend(ids.chunks(ids.len().div_ceil(2)).rev()),
            (Err(_), Err(_)) => {}
            (Err(error), _) if error.starts_with("0A000") && tolerance == "or refused" => {}
            (ours, theirs) => {
                errors_count += 1;
                found.push((ids[0].parse().unwrap(), format!("  ours:   {ours:?}\n  theirs: {theirs:?}")));
            }
        }
    }
    found
}

async fn answers(session: &Session, sql: &str) -> Result<BTreeMap<usize, Row>, String> {
    match session.try_rows(sql).await {
        Ok(rows) => Ok(rows.into_iter().map(|mut row| (row.remove(0).unwrap().parse().unwrap(), row)).collect()),
        Err(error) => {
            assert!(!error.is_closed(), "the connection ended during {sql}");
            let error = error_of(&error);
            Err(format!("{}: {}", error.code().code(), error.message()))
        }
    }
}

fn agree(ours: Option<&str>, theirs: Option<&str>, tolerance: &str) -> bool {
    let are_close = || {
        let (absolute, relative) = tolerance.split_once(' ')?;
        let [ours, theirs, absolute, relative] = [ours?, theirs?, absolute, relative]
            .map(|text| text.parse::<f64>().ok().filter(|number| number.is_finite()));
        Some((ours? - theirs?).abs() <= absolute? + relative? * theirs?.abs())
    };
    ours == theirs || are_close() == Some(true)
}

/// Shows the values that a line names.
fn inputs(line: &str, case: &Case) -> String {
    let line = line.replace("wkt", "a");
    let named = COLUMNS
        .into_iter()
        .zip(case)
        .filter(|(name, _)| line.split(|c: char| !c.is_alphanumeric()).any(|word| word == *name));
    named.map(|(name, value)| format!("\n  {name} = {value}")).collect()
}
