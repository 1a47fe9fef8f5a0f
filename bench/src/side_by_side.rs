//! Sends the same requests to several systems, and prints their figures in one table. The first side is this build.
//!
//! Unlike in `paired`, every request is new and all sides answer it. So each answer is compared, and requests may differ widely in cost.

use crate::cluster::used_ms;
use crate::report::{geometric_mean, table_header, table_row};
use anyhow::{Context, Result, bail};
use std::time::{Duration, Instant};

const TIMED_ROUNDS_MIN: usize = 3;
/// A process's clock lacks the current time slices of its running threads, so they get this long to fall asleep.
pub const PAUSE: Duration = Duration::from_millis(2);

/// The mean processor time of a request on each side, whose processes are `ids`. The first round is not timed.
///
/// `ask` gets the side, the round and the request. `difference` gets a side, the first side's answer and that side's.
///
/// # Errors
/// When a request fails, or its answers differ.
pub async fn mean_ms<Answer>(
    ids: &[Vec<u32>],
    seconds: f64,
    mut next_request: impl FnMut() -> String,
    ask: impl AsyncFn(usize, usize, &str) -> Result<Answer>,
    difference: impl Fn(usize, &Answer, &Answer) -> Option<String>,
) -> Result<Vec<f64>> {
    let (started, mut totals_ms, mut round) = (Instant::now(), vec![0.0; ids.len()], 0);
    while round <= TIMED_ROUNDS_MIN || started.elapsed().as_secs_f64() < seconds {
        let (request, mut answers) = (next_request(), Vec::new());
        for (side, ids) in ids.iter().enumerate() {
            let before = used_ms(ids)?;
            answers.push(ask(side, round, &request).await.with_context(|| request.clone())?);
            tokio::time::sleep(PAUSE).await;
            if round > 0 {
                totals_ms[side] += used_ms(ids)? - before;
            }
        }
        if let Some(difference) = (1..ids.len()).find_map(|side| difference(side, &answers[0], &answers[side])) {
            bail!("the answers differ: {difference}\n{request}");
        }
        round += 1;
    }
    Ok(totals_ms.into_iter().map(|total_ms| total_ms / (round - 1) as f64).collect())
}

pub fn print_header(title: &str, names: &[&str]) {
    let ratios = names[1..].iter().map(|name| format!("over {name}"));
    let titles = names.iter().map(|name| name.to_string()).chain(ratios).collect::<Vec<_>>();
    println!("\n{title}\n\n{}", table_header("", titles.iter()));
}

/// Prints a figure of each side, and then the first side's over each other's. NaN stands for a figure that a side lacks.
pub fn print_row(name: &str, figures: &[f64]) {
    print_cells(name, figures.iter().copied().chain(figures[1..].iter().map(|other| figures[0] / other)));
}

/// `sides` has the figures of each side, in the order of the names. A row that no side has a figure for is left out.
pub fn print_rows<const COUNT: usize>(names: [&str; COUNT], sides: &[[f64; COUNT]]) {
    for (at, name) in names.into_iter().enumerate() {
        let row = sides.iter().map(|figures| figures[at]).collect::<Vec<_>>();
        if !row.iter().all(|figure| figure.is_nan()) {
            print_row(name, &row);
        }
    }
}

/// Prints the geometric mean of some rows, and their highest ratios.
pub fn print_summary(name: &str, rows: &[Vec<f64>]) {
    let sides = 0..rows[0].len();
    let means = sides.clone().filter_map(|side| geometric_mean(rows.iter().map(|row| row[side])));
    print_row(&format!("**{name}: geometric mean**"), &means.collect::<Vec<_>>());
    let worst = sides.clone().skip(1).map(|side| rows.iter().map(|row| row[0] / row[side]).fold(f64::NAN, f64::max));
    print_cells(&format!("**{name}: the worst**"), sides.map(|_| f64::NAN).chain(worst));
}

pub fn print_cells(name: &str, figures: impl Iterator<Item = f64>) {
    let cell = |figure: f64| if figure.is_finite() { format!("{figure:.2}") } else { "-".to_owned() };
    println!("{}", table_row(name, figures.map(cell)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_answers_of_every_round_and_side_are_compared() {
        for (wrong, is_found) in [((2, TIMED_ROUNDS_MIN), true), ((1, 0), true), ((3, 0), false)] {
            let ask = async |side: usize, round: usize, _: &str| anyhow::Ok((side, round) == wrong);
            let difference = |_: usize, ours: &bool, theirs: &bool| (ours != theirs).then(String::new);
            assert_eq!(mean_ms(&[vec![], vec![], vec![]], 0.0, String::new, ask, difference).await.is_err(), is_found);
        }
    }
}
