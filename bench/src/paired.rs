//! Compares two sides that do the same work, such as two binaries.
//!
//! The sides take short turns, so a change in the machine's speed affects both. Each round of two turns gives a ratio, and the result
//! is the median of these ratios. The median ignores rare work such as a seal, which shows only in the mean times.

use crate::answers::{Row, difference};
use crate::cluster::used_ms;
use anyhow::{Result, bail};
use std::fmt;
use std::time::{Duration, Instant};

/// A statement has passed through all caches after so many runs.
const CHECKED_RUNS_MAX: u32 = 6;
const TURN: Duration = Duration::from_millis(25);
const ROUNDS_MIN: usize = 3;

#[derive(Clone, Copy)]
pub struct Run {
    /// Ratios are the time of side 1 over that of side 0.
    pub side: usize,
    /// Each side counts its runs from zero.
    pub number: u32,
    /// The first runs are not timed, and their answers are compared.
    pub is_checked: bool,
}

/// The times of one run on each side.
pub struct Round {
    processor_ms: [f64; 2],
    elapsed_ms: [f64; 2],
}

pub struct Comparison {
    pub processor: Ratio,
    pub elapsed: Ratio,
}

pub struct Ratio {
    means_ms: [f64; 2],
    pub median: f64,
    /// The 95 % confidence interval of the median. With fewer than nine rounds it is their whole range.
    pub interval: [f64; 2],
}

/// `ids` are the processes of each side. The rounds end after `seconds`, or when a side has had `runs_max` runs.
///
/// # Errors
/// When `work` fails, or the answers differ.
pub async fn compare(
    ids: &[Vec<u32>; 2],
    seconds: f64,
    runs_max: u32,
    mut work: impl AsyncFnMut(Run) -> Result<Vec<Row>>,
) -> Result<Comparison> {
    let (started, mut number) = (Instant::now(), 0);
    while number == 0 || number < CHECKED_RUNS_MAX && started.elapsed().as_secs_f64() < seconds / 4.0 {
        let [first, second] = [0, 1].map(|side| Run { side, number, is_checked: true });
        if let Some(difference) = difference(&work(first).await?, &work(second).await?) {
            bail!("the answers differ: {difference}");
        }
        number += 1;
    }
    let (started, mut numbers, mut rounds) = (Instant::now(), [number; 2], Vec::new());
    while rounds.len() < ROUNDS_MIN
        || started.elapsed().as_secs_f64() < seconds && numbers[0].max(numbers[1]) < runs_max
    {
        rounds.push(round(ids, &mut numbers, &mut work).await?);
    }
    Ok(Comparison::of(&rounds))
}

/// Gives each side one turn. `numbers` count their runs.
///
/// # Errors
/// When `work` fails.
pub async fn round(
    ids: &[Vec<u32>; 2],
    numbers: &mut [u32; 2],
    work: &mut impl AsyncFnMut(Run) -> Result<Vec<Row>>,
) -> Result<Round> {
    let mut round = Round { processor_ms: [0.0; 2], elapsed_ms: [0.0; 2] };
    // Every turn follows one of the other side, and so finds the processor's caches equally cold.
    for side in [0, 1] {
        let (before, turn, mut count) = (used_ms(&ids[side])?, Instant::now(), 0);
        while count == 0 || turn.elapsed() < TURN {
            work(Run { side, number: numbers[side] + count, is_checked: false }).await?;
            count += 1;
        }
        round.elapsed_ms[side] = turn.elapsed().as_secs_f64() * 1e3 / f64::from(count);
        round.processor_ms[side] = (used_ms(&ids[side])? - before) / f64::from(count);
        numbers[side] += count;
    }
    Ok(round)
}

pub fn print_header([first, second]: [&str; 2]) {
    let columns = |time| format!("{time} ms, {first} | {second} | {second} / {first} (95 % interval)");
    println!("| | {} | {} |\n|---|{}", columns("processor"), columns("elapsed"), "---:|".repeat(6));
}

pub fn print_mean(all: &[Comparison]) {
    let mean = |of: fn(&Comparison) -> f64| (all.iter().map(|one| of(one).ln()).sum::<f64>() / all.len() as f64).exp();
    let (processor, elapsed) = (mean(|one| one.processor.median), mean(|one| one.elapsed.median));
    println!("| geometric mean of {} | | | {processor:.3} | | | {elapsed:.3} |", all.len());
}

impl Comparison {
    pub fn of(rounds: &[Round]) -> Comparison {
        let ratio = |times: fn(&Round) -> [f64; 2]| Ratio::of(&rounds.iter().map(times).collect::<Vec<_>>());
        Comparison { processor: ratio(|round| round.processor_ms), elapsed: ratio(|round| round.elapsed_ms) }
    }

    /// The mean times, as one round of a larger comparison.
    pub fn means(&self) -> Round {
        Round { processor_ms: self.processor.means_ms, elapsed_ms: self.elapsed.means_ms }
    }
}

impl Ratio {
    fn of(rounds: &[[f64; 2]]) -> Ratio {
        let mut ratios = rounds.iter().map(|[first, second]| second / first).collect::<Vec<_>>();
        ratios.sort_by(f64::total_cmp);
        let (count, last) = (ratios.len() as f64, ratios.len() - 1);
        // The number of rounds below the true median is binomial, which is close to normal.
        let outside = ((count - 1.0 - 1.96 * count.sqrt()) / 2.0) as usize;
        Ratio {
            means_ms: [0, 1].map(|side| rounds.iter().map(|round| round[side]).sum::<f64>() / count),
            median: ratios[last / 2].midpoint(ratios[last.div_ceil(2)]),
            interval: [ratios[outside], ratios[last - outside]],
        }
    }
}

/// Six cells of a table.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells = |Ratio { means_ms: [first, second], median, interval: [low, high] }: &Ratio| {
            format!("{first:.3} | {second:.3} | {median:.2} ({low:.2} to {high:.2})")
        };
        write!(f, "{} | {}", cells(&self.processor), cells(&self.elapsed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_has_the_ranks_of_the_sign_test() {
        for (count, median, interval) in [(3, 2.0, [1.0, 3.0]), (20, 10.5, [6.0, 15.0]), (100, 50.5, [40.0, 61.0])] {
            let ratio = Ratio::of(&(1..=count).rev().map(|rank| [2.0, f64::from(2 * rank)]).collect::<Vec<_>>());
            assert_eq!((ratio.median, ratio.interval), (median, interval));
        }
    }

    #[tokio::test]
    async fn different_answers_are_an_error() {
        let work = async |run: Run| Ok(vec![vec![Some(run.side.to_string())]]);
        assert!(compare(&Default::default(), 0.0, 1, work).await.is_err());
    }
}
