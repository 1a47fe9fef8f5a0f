//! Random statements, with sub-queries of every kind in every clause, answered by this database and by a PostgreSQL 15: the
//! rows must be the same. What is refused is counted; another answer is a failure, and so is an internal error.
//!
//! Runs where `SERIATIM_REFERENCE` names the PostgreSQL, which `.ci/run` sees to. `SERIATIM_SEED` replays the run that a
//! failure printed, `SERIATIM_ROUNDS=n` does so many runs, each with rows of its own.

mod comparisons;
mod expression;
mod forms;
mod query;
mod tables;
mod write;

use crate::cluster::{Cluster, Shape, connect, postgres, scratch_database};
use crate::generated::laws::{difference, sorted};
use crate::generated::place::{Mode, Place, Protocol, Refusal, Row, Way};
use query::Queries;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeMap;
use tables::Step;
use tokio_postgres::config::Host;

/// Statements of one run.
const STATEMENTS: usize = 700;
/// A failing build says enough with these.
const FAILURES_MAX: usize = 12;
/// Of a hundred statements that PostgreSQL answers so many may be refused.
const REFUSED_PERCENT_MAX: usize = 1;
const ZONES: [&str; 4] = ["UTC", "Europe/Warsaw", "America/New_York", "Asia/Kolkata"];

#[derive(Debug, Default)]
struct Tally {
    asked: usize,
    /// How often, by what was said.
    refused: BTreeMap<String, usize>,
    /// Both gave an error.
    invalid: usize,
    /// PostgreSQL gave an error where this database has an answer: often of a row that need not be looked at.
    accepted: usize,
}

struct World {
    seed: u64,
    places: Vec<Place>,
    postgres: Place,
    tallies: BTreeMap<&'static str, Tally>,
    failures: Vec<String>,
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_statements_get_the_answers_of_postgres() {
    let config = postgres();
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let first = number("SERIATIM_SEED").unwrap_or(1);
    let clusters = [Cluster::start(Shape::Embedded).await, Cluster::start(Shape::Processes).await];
    let (mut tallies, mut failures) = (BTreeMap::new(), Vec::new());
    for seed in first..first + number("SERIATIM_ROUNDS").unwrap_or(1) {
        let postgres = scratch_database(&config).await;
        let [Host::Tcp(host)] = postgres.get_hosts() else { panic!("SERIATIM_REFERENCE names one host, by TCP") };
        let addr = format!("{host}:{}", postgres.get_ports()[0]).parse().unwrap();
        let user = postgres.get_user().unwrap_or("postgres");
        let postgres = Place::open("postgres", addr, user, postgres.get_dbname().unwrap(), true);
        let database = format!("differential_{seed}");
        let mut places = Vec::new();
        for (name, cluster) in ["one process", "three processes"].into_iter().zip(&clusters) {
            cluster.connect().await.run(&format!("CREATE DATABASE {database}")).await;
            connect(&cluster.config(&database)).await.unwrap().run("CREATE EXTENSION IF NOT EXISTS timescaledb").await;
            places.push(Place::open(name, cluster.sql_addr(), "postgres", &database, false));
        }
        let mut world = World { seed, places, postgres, tallies, failures };
        world.run();
        World { tallies, failures, .. } = world;
        if failures.len() >= FAILURES_MAX {
            break;
        }
    }
    println!("{tallies:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    let asked = tallies.values().map(|tally| tally.asked).sum::<usize>();
    let refused = tallies.values().flat_map(|tally| tally.refused.values()).sum::<usize>();
    assert!(refused * 100 <= asked * REFUSED_PERCENT_MAX, "{refused} of {asked} statements were refused");
}

impl World {
    fn run(&mut self) {
        let mut rng = StdRng::seed_from_u64(self.seed);
        let zone = ZONES[rng.random_range(0..ZONES.len())];
        let steps = tables::steps(&mut rng);
        for place in self.places.iter_mut().chain([&mut self.postgres]) {
            place.set_everywhere(&format!("SET TIME ZONE '{zone}'"));
            for step in &steps {
                match step {
                    Step::Common(text) => place.run(text),
                    Step::Timescale(text) if !place.is_postgres => place.run(text),
                    Step::Timescale(_) => (),
                }
            }
        }
        for number in 0..STATEMENTS {
            // Each statement has its own randomness: one that is left out does not change the others.
            let mut rng = StdRng::seed_from_u64(self.seed.wrapping_mul(1 << 20).wrapping_add(number as u64));
            let (construct, text) = draw(&mut rng);
            let way = [Way::Bare, Way::PushedDown, Way::Shuffled][rng.random_range(0..3)];
            let mode = Mode { place: rng.random_range(0..2), way, protocol: Protocol::Simple };
            self.compare(number, construct, &text, mode);
            if self.failures.len() >= FAILURES_MAX {
                return;
            }
        }
    }

    fn compare(&mut self, number: usize, construct: &'static str, text: &str, mode: Mode) {
        let expected = asked(&mut self.postgres, Mode { way: Way::PushedDown, ..mode }, text);
        let found = asked(&mut self.places[mode.place], mode, text);
        let tally = self.tallies.entry(construct).or_default();
        tally.asked += 1;
        let why = match (expected, found) {
            (Ok(expected), Ok(found)) => difference(&sorted(expected), &sorted(found)),
            // A sub-query that is the same for all rows is run before there is one.
            (Ok(expected), Err(refusal))
                if refusal.code == "0A000" || (expected.is_empty() && refusal.code == "21000") =>
            {
                *tally.refused.entry(refusal.text).or_default() += 1;
                None
            }
            (Ok(_), Err(refusal)) => Some(format!("{} {}", refusal.code, refusal.text)),
            (Err(_), Ok(_)) => {
                tally.accepted += 1;
                None
            }
            (Err(_), Err(refusal)) => {
                tally.invalid += 1;
                (refusal.code == "XX000").then_some(refusal.text)
            }
        };
        if let Some(why) = why {
            let (seed, place) = (self.seed, self.places[mode.place].name);
            let how = format!("{construct}, in {place}, {:?}", mode.way);
            self.failures.push(format!("SERIATIM_SEED={seed} statement {number}, {how}: {why}\n  {text}"));
        }
    }
}

fn draw(rng: &mut StdRng) -> (&'static str, String) {
    let construct = rng.random_range(0..14);
    let mut queries = Queries::new(rng);
    match construct {
        0..3 => ("conditions", queries.conditions()),
        3..5 => ("select list", queries.select_list()),
        5 => ("lateral", queries.lateral()),
        6 => ("joins", queries.joins()),
        7 => ("groups", queries.groups()),
        8 => ("windows", queries.windows()),
        9 => ("set operations", queries.sets()),
        10 => ("inner order", queries.inner_order()),
        11 => ("common tables", queries.common_tables()),
        _ => {
            let (text, table) = queries.write();
            ("writes", format!("BEGIN; {text}; SELECT * FROM {table}; ROLLBACK"))
        }
    }
}

/// Leaves no failed transaction behind.
fn asked(place: &mut Place, mode: Mode, text: &str) -> Result<Vec<Row>, Refusal> {
    let answer = place.ask(mode, text, &[]);
    if answer.is_err() && text.starts_with("BEGIN") {
        place.ask(mode, "ROLLBACK", &[])?;
    }
    answer
}
