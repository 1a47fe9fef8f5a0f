//! A client that finds whoever leads, and knows what an error says of its transaction.

use super::network::delay;
use super::world::World;
use crate::cluster::{Session, connect};
use dice::Dice;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What nodes that fail, and other clients, may cost a statement. Any other error is a bug.
const EXCUSED: [&str; 9] = ["08006", "23505", "40001", "40P01", "53100", "55P03", "57P03", "58030", "TS170"];

#[derive(Debug, PartialEq)]
pub enum Fate {
    /// Nothing of the transaction has happened.
    Refused(String),
    Unknown,
}

/// NULL is an empty text.
pub type Rows = Vec<Vec<String>>;

pub struct Client {
    pub world: Arc<World>,
    pub dice: Dice,
    /// With the generation of its coordinator.
    session: Option<(Session, u64)>,
}

impl Client {
    pub fn new(world: Arc<World>, dice: Dice) -> Client {
        Client { world, dice, session: None }
    }

    /// Calls `step` until the world rests.
    pub async fn work<T>(mut self, mut state: T, mut step: impl AsyncFnMut(&mut Client, &mut T)) -> T {
        let world = Arc::clone(&self.world);
        while !world.resting.load(Ordering::SeqCst) {
            let passing = world.traffic.read().await;
            step(&mut self, &mut state).await;
            drop(passing);
            world.steps.fetch_add(1, Ordering::SeqCst);
            delay(self.dice.below(5)).await;
        }
        state
    }

    /// After an error no transaction is open, and the caller must not go on with the one that was.
    pub async fn ask(&mut self, sql: &str) -> Result<Rows, Fate> {
        self.ask_excusing(sql, &[]).await
    }

    /// As `ask`, for a statement that may also be refused with these codes.
    pub async fn ask_excusing(&mut self, sql: &str, codes: &[&str]) -> Result<Rows, Fate> {
        if self.session.is_none() {
            let (leader, mut config) = (self.world.leader(), tokio_postgres::Config::new());
            let session = connect(config.host("127.0.0.1").port(leader.port).user("postgres")).await;
            self.session = Some((session.map_err(|error| Fate::Refused(error.to_string()))?, leader.generation));
        }
        let (session, generation) = self.session.as_ref().expect("it has just connected");
        let answer = session.try_rows(sql).await;
        // The dead do not answer.
        let is_alive = || *generation == self.world.network.generation.load(Ordering::SeqCst);
        let fate = match answer {
            _ if !is_alive() => Fate::Unknown,
            Ok(rows) => {
                return Ok(rows
                    .into_iter()
                    .map(|row| row.into_iter().map(Option::unwrap_or_default).collect())
                    .collect());
            }
            Err(error) => {
                let error = error.as_db_error().unwrap_or_else(|| panic!("{sql}: {error}"));
                self.world.count(error.code().code());
                match error.code().code() {
                    "08007" => Fate::Unknown,
                    code if EXCUSED.contains(&code) || codes.contains(&code) => Fate::Refused(error.to_string()),
                    code => panic!("{sql}: {code} {error}"),
                }
            }
        };
        if !is_alive() || session.try_rows("ROLLBACK").await.is_err() {
            self.session = None;
        }
        Err(fate)
    }

    /// When all is mended.
    pub async fn must(&mut self, sql: &str) -> Rows {
        self.ask(sql).await.unwrap_or_else(|fate| panic!("{sql}: {fate:?}"))
    }
}
