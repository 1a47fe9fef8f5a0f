//! Statements beside the answers of a real PostgreSQL 15 (`answers/*.txt`), and the check that ours are the same.
//!
//! A case is a statement; then `-- name:type, …` and the rows as `psql -At -P null=NULL` prints them, or
//! `! SQLSTATE message`; then an empty line. Floats are compared as numbers (the last digit depends on the order of
//! additions). The files were recorded with `\gdesc` and `VERBOSITY verbose`, with `TimeZone` as the file's first line says.

use crate::{Engine, Nodes, OutputColumn, QueryContext, Relation, Relations};
use arrow::array::{ArrayRef, AsArray, RecordBatch};
use definitions::Settings;
use exec::EngineOptions;
use functions::casts::text_form;
use futures::TryStreamExt;
use proto::{CommitSeq, Error, NodeName, NodeQueries, QueryId, SystemClock};
use std::fmt::Write;
use std::sync::Arc;
use types::{PgType, TimeZone, Zone};

pub(crate) struct Answer {
    pub names: Vec<String>,
    pub types: Vec<String>,
    pub rows: Vec<Vec<Option<String>>>,
}

pub(crate) fn run(sql: &str, settings: &Settings) -> Result<Answer, Error> {
    let (sql, settings) = (sql.to_owned(), settings.clone());
    // As the server does: planning on a large stack.
    std::thread::Builder::new()
        .stack_size(16 << 20)
        .spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(answer(&sql, &settings))
        })
        .unwrap()
        .join()
        .unwrap()
}

struct NoCluster;

impl Relations for NoCluster {
    fn relation(&self, _: &tree::RelationName) -> Option<Relation> {
        None
    }
}

impl Nodes for NoCluster {
    fn node(&self, name: &NodeName) -> Result<Arc<dyn NodeQueries>, Error> {
        Err(Error::internal(format!("there is no node {name}")))
    }
}

async fn answer(sql: &str, settings: &Settings) -> Result<Answer, Error> {
    let statement = syntax::parse(sql)?.remove(0).statement;
    let context = QueryContext {
        settings: settings.clone(),
        relations: Arc::new(NoCluster),
        nodes: Arc::new(NoCluster),
        snapshot: CommitSeq::MAX,
        txn: None,
        query: QueryId(0),
    };
    let engine = Engine::new(&EngineOptions::default(), Arc::new(SystemClock::new()));
    let result = engine.run(&engine.prepare(&statement, &[], &context)?, &[], &context).await?;
    let (columns, batches) = (result.columns, result.stream.try_collect::<Vec<_>>().await?);
    let zone = Zone::of(TimeZone::of_session(&settings.time_zone)?).with_styles(settings.styles);
    let types = columns.iter().map(|column| match column.ty.innermost().0 {
        PgType::Numeric(_) => column.ty.without_modifiers().to_string(),
        _ => column.ty.to_string(),
    });
    let rows = batches.iter().flat_map(|batch| texts(batch, &columns, zone)).collect();
    Ok(Answer { names: columns.iter().map(|column| column.name.clone()).collect(), types: types.collect(), rows })
}

fn texts(batch: &RecordBatch, columns: &[OutputColumn], zone: Zone) -> Vec<Vec<Option<String>>> {
    let text = |(array, column): (&ArrayRef, &OutputColumn)| text_form::to_text_as(array, &column.ty, zone).unwrap();
    let columns: Vec<ArrayRef> = batch.columns().iter().zip(columns).map(text).collect();
    let cell = |column: &ArrayRef, row: usize| {
        let column = column.as_string::<i32>();
        arrow::array::Array::is_valid(column, row).then(|| column.value(row).to_owned())
    };
    (0..batch.num_rows()).map(|row| columns.iter().map(|column| cell(column, row)).collect()).collect()
}

fn same(ours: &str, theirs: &str, ty: &str) -> bool {
    if ours == theirs {
        return true;
    }
    if ty == "double precision"
        && let (Ok(ours), Ok(theirs)) = (ours.parse::<f64>(), theirs.parse::<f64>())
    {
        return (ours - theirs).abs() <= 1e-14 * theirs.abs().max(1.0);
    }
    false
}

/// What differs between `answer` and the recorded lines; `None` when nothing does.
fn difference(answer: Result<Answer, Error>, recorded: &[&str]) -> Option<String> {
    let head = recorded.first().copied().unwrap_or_default();
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => {
            let ours = format!("! {} {}", error.code, error.message);
            return (ours != head).then_some(ours);
        }
    };
    let columns: Vec<String> =
        answer.names.iter().zip(&answer.types).map(|(name, ty)| format!("{name}:{ty}")).collect();
    let columns = format!("-- {}", columns.join(", "));
    let mut ours = columns.clone();
    let mut equal = columns == head && answer.rows.len() == recorded.len() - 1;
    for (row, theirs) in answer.rows.iter().zip(recorded.iter().skip(1).chain(std::iter::repeat(&""))) {
        let cells: Vec<&str> = theirs.split('|').collect();
        equal &= cells.len() == row.len();
        for ((cell, theirs), ty) in row.iter().zip(cells).zip(&answer.types) {
            equal &= same(cell.as_deref().unwrap_or("NULL"), theirs, ty);
        }
        let texts: Vec<&str> = row.iter().map(|cell| cell.as_deref().unwrap_or("NULL")).collect();
        let _ = write!(ours, "\n{}", texts.join("|"));
    }
    (!equal).then_some(ours)
}

/// The cases that differ, with both answers; and how many agree.
fn compare(file: &str) -> (Vec<String>, Vec<String>) {
    let (zone, body) = file.split_once('\n').unwrap();
    let zone = zone.strip_prefix("zone ").unwrap();
    // The recorded `now()` is of no use; ours is 2019-01-02 03:04:05.678901 UTC.
    let settings = Settings { time_zone: zone.to_owned(), now_us: 1_546_398_245_678_901, ..Settings::default() };
    let (mut right, mut wrong) = (Vec::new(), Vec::new());
    for case in body.split("\n\n").map(str::trim).filter(|case| !case.is_empty()) {
        let lines: Vec<&str> = case.lines().collect();
        match difference(run(lines[0], &settings), &lines[1..]) {
            None => right.push(lines[0].to_owned()),
            Some(ours) => {
                wrong.push(format!("{}\n  PostgreSQL:\n{}\n  ours:\n{ours}\n", lines[0], lines[1..].join("\n")))
            }
        }
    }
    (right, wrong)
}

fn check(file: &str) {
    let (right, wrong) = compare(file);
    assert!(wrong.is_empty(), "{} differ, {} agree\n\n{}", wrong.len(), right.len(), wrong.join("\n"));
}

#[test]
fn answers_in_utc_are_postgres_answers() {
    check(include_str!("answers/utc.txt"));
}

#[test]
fn answers_in_another_zone_are_postgres_answers() {
    check(include_str!("answers/berlin.txt"));
}

/// Precision, infinities, zones, templates.
#[test]
fn answers_about_times_are_postgres_answers() {
    check(include_str!("answers/times.txt"));
}

/// A date is midnight in the session's zone wherever it meets a `timestamptz`.
#[test]
fn dates_beside_times_are_midnight_there() {
    check(include_str!("answers/warsaw.txt"));
}

#[test]
fn more_answers_are_postgres_answers() {
    check(include_str!("answers/more.txt"));
}

#[test]
fn answers_of_functions_are_postgres_answers() {
    check(include_str!("answers/functions.txt"));
}

#[test]
fn values_of_all_types_are_postgres_values() {
    check(include_str!("answers/values.txt"));
}

#[test]
fn json_is_read_as_postgres_reads_it() {
    check(include_str!("answers/json.txt"));
}

#[test]
fn regular_expressions_match_as_postgres_ones() {
    check(include_str!("answers/regexp.txt"));
}

#[test]
fn errors_are_postgres_errors() {
    check(include_str!("answers/errors.txt"));
}

#[test]
fn answers_of_numerics_are_postgres_answers() {
    check(include_str!("answers/numeric.txt"));
}

/// TimescaleDB's answers, from its documentation and source.
#[test]
fn time_series_functions_answer_as_timescaledb_does() {
    check(include_str!("answers/timescale.txt"));
}
