//! An expression means the same wherever it stands. Each random expression runs on Seriatim and on PostgreSQL 15 as a query,
//! view, default, check, function, trigger and catalog query, and the time zone, the search path and some names change
//! between its definition and its use. Random statements cover windows, intervals, `real`, parameters and mistakes.
//! Rows, types and SQLSTATEs must be PostgreSQL's, and no error may be internal.
//!
//! `SERIATIM_SEED` is the first seed, and `SERIATIM_ROUNDS` the number of seeds. `SERIATIM_QUERIES` adds so many expressions to
//! each case that run only as a query, which costs far less than all forms.

mod grammar;
mod outcome;
mod scripts;

use crate::cluster::{Cluster, RawClient, Shape, connect, postgres, scratch_database};
use dice::{Dice, number};
use generators::connection::{Error, Row};
use grammar::{Grammar, first_column, with_columns, with_parameters};
use outcome::{Outcome, ask, is_extension, is_other_bad_value, mismatch};
use scripts::{AFTER, BEFORE, BETWEEN, COLUMNS, DATABASE, DISTRIBUTE, FORMS, VIEW};
use std::collections::BTreeMap;
use tokio_postgres::config::Host;

const ROUNDS: u64 = 2;
/// Cases for each topic in one round.
const EXPRESSIONS: usize = 2;
const STATEMENTS: usize = 12;
const ITEM_ROWS: usize = 5;
const SERIES_ROWS: usize = 14;
const ZONES: [&str; 4] = ["UTC", "Europe/Warsaw", "America/New_York", "Asia/Tokyo"];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn every_form_gets_the_answers_of_postgres() {
    let config = postgres();
    let (first, rounds) = (number("SERIATIM_SEED").unwrap_or(1), number("SERIATIM_ROUNDS").unwrap_or(ROUNDS));
    let [Host::Tcp(host)] = config.get_hosts() else { panic!("SERIATIM_REFERENCE names one host, by TCP") };
    let addr = format!("{host}:{}", config.get_ports().first().unwrap_or(&5432)).parse().unwrap();
    let (grammar, queries_count) = (Grammar::read(), number("SERIATIM_QUERIES").unwrap_or(0));
    let mut tally = Tally::default();
    for seed in first..first + rounds {
        println!("forms: SERIATIM_SEED={seed}, after {} statements", tally.compared);
        let cluster = Cluster::start(Shape::Embedded).await;
        let scratch = scratch_database(&config).await;
        let database = scratch.get_dbname().unwrap();
        let postgres = RawClient::login(addr, config.get_user().unwrap_or("postgres"), database).0;
        let ours = RawClient::login(cluster.sql_addr(), "postgres", "postgres").0;
        Round { seed, queries_count, grammar: &grammar, postgres, ours, tally: &mut tally }.run();
        // A long run would fill the disk.
        connect(&config).await.unwrap().run(&format!("DROP DATABASE {database} WITH (FORCE)")).await;
    }
    tally.report();
}

#[derive(Default)]
struct Tally {
    compared: usize,
    other_bad_values: usize,
    /// The count and the first example of each kind of difference.
    differences: BTreeMap<String, (usize, String)>,
}

impl Tally {
    fn report(&self) {
        let differing = self.differences.values().map(|(count, _)| count).sum::<usize>();
        println!("forms: {differing} of {} statements differ", self.compared);
        println!("forms: {} more fail on another of their bad values", self.other_bad_values);
        let failure =
            |(kind, (count, example)): (&String, &(usize, String))| format!("{kind} ({count} times)\n{example}\n");
        let failures = self.differences.iter().map(failure).collect::<Vec<_>>();
        assert!(failures.is_empty(), "{}", failures.join("\n"));
        // Few statements have two bad values, so a wrong SQLSTATE of a common error cannot hide among them.
        assert!(self.other_bad_values * 200 <= self.compared, "too many statements fail with another error");
    }
}

/// The cases of one seed, in a fresh database on each server.
struct Round<'a> {
    seed: u64,
    queries_count: u64,
    grammar: &'a Grammar,
    postgres: RawClient,
    ours: RawClient,
    tally: &'a mut Tally,
}

impl Round<'_> {
    fn run(mut self) {
        self.postgres.send_at_once();
        self.ours.send_at_once();
        let placeholders = Placeholders::of_table(&self.rows(SERIES_ROWS, &Dice::for_purpose(self.seed, "series")));
        self.prepare(&placeholders.fill_all(DATABASE));
        for text in DISTRIBUTE {
            must_run(&mut self.ours, text);
        }
        self.prepare(&placeholders.fill_all(&["INSERT INTO series VALUES {rows}"]));
        for topic in self.grammar.topics() {
            let is_expression = topic.starts_with("expression ");
            let cases = if is_expression { EXPRESSIONS } else { STATEMENTS };
            for number in 0..cases {
                let dice = Dice::for_purpose(self.seed, &format!("{topic} {number}"));
                if is_expression { self.expression(topic, &dice) } else { self.statement(topic, &dice) }
            }
        }
    }

    fn statement(&mut self, topic: &str, dice: &Dice) {
        let zone = ZONES[dice.below(ZONES.len())];
        self.set_zone(zone);
        let (text, parameters) = with_parameters(&with_columns(&self.grammar.draw(topic, dice), str::to_owned));
        let expected = ask(&mut self.postgres, &text, &parameters);
        let found = ask(&mut self.ours, &text, &parameters);
        if !(topic.starts_with("mixture ") && is_extension(&expected, &found)) {
            self.compare(topic, &expected, &found, &format!("in {zone}: {text} {parameters:?}"));
        }
    }

    fn expression(&mut self, topic: &str, dice: &Dice) {
        let at = dice.below(ZONES.len());
        let (defined_in, used_in) = (ZONES[at], ZONES[(at + 1 + dice.below(ZONES.len() - 1)) % ZONES.len()]);
        let drawn = self.grammar.draw(topic, dice);
        let (ty, expression) = drawn.split_once(": ").expect("an expression starts with its type");
        let mut placeholders = Placeholders::of_expression(&self.rows(ITEM_ROWS, dice), ty, expression);

        self.set_zone(defined_in);
        self.prepare(&placeholders.fill_all(BEFORE));
        let mut definitions = Vec::new();
        for form in FORMS {
            let texts = placeholders.fill_all(form.definition);
            definitions.push((define(&mut self.postgres, &texts), define(&mut self.ours, &texts), texts.join("; ")));
        }
        self.set_zone(used_in);
        self.prepare(&placeholders.fill_all(BETWEEN));
        for (form, (theirs, ours, definition)) in FORMS.iter().zip(definitions) {
            for text in placeholders.fill_all(form.uses) {
                let expected = theirs.clone().and_then(|()| ask(&mut self.postgres, &text, &[]));
                let found = ours.clone().and_then(|()| ask(&mut self.ours, &text, &[]));
                let script = format!("in {defined_in}: {definition}\n  in {used_in}: {text}");
                self.compare(&format!("{}, {topic}", form.name), &expected, &found, &script);
                if form.name == VIEW {
                    placeholders.set_expected(ty, &expected.map(|answer| answer.rows).unwrap_or_default());
                }
            }
        }
        for _ in 0..self.queries_count {
            let drawn = self.grammar.draw(topic, dice);
            let (_, expression) = drawn.split_once(": ").expect("an expression starts with its type");
            let text = format!("SELECT id, {} FROM source", with_columns(expression, str::to_owned));
            let (expected, found) = (ask(&mut self.postgres, &text, &[]), ask(&mut self.ours, &text, &[]));
            self.compare(&format!("query, {topic}"), &expected, &found, &format!("in {used_in}: {text}"));
        }
        self.prepare(&placeholders.fill_all(AFTER));
    }

    fn compare(&mut self, case: &str, expected: &Outcome, found: &Outcome, script: &str) {
        self.tally.compared += 1;
        if let Some(mismatch) = mismatch(expected, found) {
            let example = format!("  SERIATIM_SEED={}: {}\n  {script}", self.seed, mismatch.details);
            println!("{case}: {}\n{example}", mismatch.symptom);
            if is_other_bad_value(expected, found) {
                self.tally.other_bad_values += 1;
                return;
            }
            self.tally.differences.entry(format!("{case}: {}", mismatch.symptom)).or_insert((0, example)).0 += 1;
        }
    }

    /// Literals for each of `COLUMNS`. A fifth of them is NULL, except in the first row.
    fn rows(&self, count: usize, dice: &Dice) -> Vec<Vec<String>> {
        let mut rows = vec![Vec::new(); count];
        for (index, row) in rows.iter_mut().enumerate() {
            for (name, _) in COLUMNS {
                let is_null = index > 0 && dice.below(5) == 0;
                row.push(if is_null { "NULL".to_owned() } else { self.grammar.draw(&format!("value_{name}"), dice) });
            }
        }
        rows
    }

    fn set_zone(&mut self, zone: &str) {
        self.prepare(&[format!("SET TIME ZONE '{zone}'")]);
    }

    fn prepare(&mut self, texts: &[String]) {
        for text in texts {
            must_run(&mut self.postgres, text);
            must_run(&mut self.ours, text);
        }
    }
}

fn must_run(session: &mut RawClient, text: &str) {
    if let Err(refusal) = ask(session, text, &[]) {
        panic!("{text}: {refusal:?}");
    }
}

fn define(session: &mut RawClient, texts: &[String]) -> Result<(), Error> {
    texts.iter().try_for_each(|text| ask(session, text, &[]).map(drop))
}

/// The values of the placeholders that `scripts` describes.
struct Placeholders(Vec<(&'static str, String)>);

impl Placeholders {
    fn of_table(rows: &[Vec<String>]) -> Placeholders {
        let rows = rows.iter().enumerate().map(|(index, row)| format!("({}, {})", index + 1, row.join(", ")));
        Placeholders(vec![
            ("{columns}", COLUMNS.map(|(name, ty)| format!("{name} {ty}")).join(", ")),
            ("{names}", COLUMNS.map(|(name, _)| name).join(", ")),
            ("{rows}", rows.collect::<Vec<_>>().join(", ")),
        ])
    }

    fn of_expression(rows: &[Vec<String>], ty: &str, expression: &str) -> Placeholders {
        let constant = |name: &str| {
            let index = COLUMNS.iter().position(|column| column.0 == name).expect("the grammar names a column");
            format!("CAST({} AS {})", rows[0][index], COLUMNS[index].1)
        };
        let mut placeholders = Placeholders::of_table(rows);
        placeholders.0.extend([
            ("{type}", ty.to_owned()),
            ("{column}", first_column(expression).unwrap_or("i").to_owned()),
            ("{expression}", with_columns(expression, str::to_owned)),
            ("{of_new}", with_columns(expression, |name| format!("NEW.{name}"))),
            ("{constant}", with_columns(expression, constant)),
        ]);
        placeholders
    }

    /// Each row has an id and a value.
    fn set_expected(&mut self, ty: &str, rows: &[Row]) {
        let mut cases = String::new();
        for row in rows {
            if let [Some(id), Some(value)] = row.as_slice() {
                cases += &format!(" WHEN {id} THEN '{}'::{ty}", value.replace('\'', "''"));
            }
        }
        self.0.push(("{expected}", format!("CASE id WHEN 0 THEN NULL::{ty}{cases} END")));
    }

    fn fill_all(&self, scripts: &[&str]) -> Vec<String> {
        let fill =
            |script: &str| self.0.iter().fold(script.to_owned(), |text, (name, value)| text.replace(*name, value));
        scripts.iter().copied().map(fill).collect()
    }
}
