//! Compares the answers of two engines as text. It ignores the order of rows, and how an engine prints numbers, times and booleans.

use anyhow::Result;
use tokio_postgres::{Client, SimpleQueryMessage};

pub type Row = Vec<Option<String>>;

/// Engines add floats in different orders, and divide decimals to different scales. Two integers must be equal.
const RELATIVE_ERROR_MAX: f64 = 1e-6;

pub async fn answer(client: &Client, statement: &str) -> Result<Vec<Row>> {
    let rows = client.simple_query(statement).await?.into_iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|index| row.get(index).map(String::from)).collect()),
        _ => None,
    });
    Ok(rows.collect())
}

/// Describes the first difference, if there is one.
pub fn difference(ours: &[Row], theirs: &[Row]) -> Option<String> {
    if ours.len() != theirs.len() {
        return Some(format!("{} rows against {}", ours.len(), theirs.len()));
    }
    // Nearly equal numbers can sort differently, so the given order is tried first.
    if ours.iter().zip(theirs).all(|(ours, theirs)| same_row(ours, theirs)) {
        return None;
    }
    let (ours, theirs) = sorted(ours).into_iter().zip(sorted(theirs)).find(|(ours, theirs)| !same_row(ours, theirs))?;
    let shown = |row: &Row| row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join(", ");
    Some(format!("({}) against ({})", shown(ours), shown(theirs)))
}

fn sorted(rows: &[Row]) -> Vec<&Row> {
    let rounded = |text: &str| text.parse::<f64>().map_or_else(|_| text.to_owned(), |number| format!("{number:.9e}"));
    let mut rows = rows.iter().collect::<Vec<_>>();
    rows.sort_by_cached_key(|row| (values(row).map(|value| value.map(rounded)).collect::<Vec<_>>(), *row));
    rows
}

fn same_row(ours: &Row, theirs: &Row) -> bool {
    ours.len() == theirs.len()
        && values(ours).zip(values(theirs)).all(|pair| match pair {
            (Some(ours), Some(theirs)) => ours == theirs || same_number(ours, theirs),
            (ours, theirs) => ours == theirs,
        })
}

fn same_number(ours: &str, theirs: &str) -> bool {
    let are_integers = ours.parse::<i128>().is_ok() && theirs.parse::<i128>().is_ok();
    let (Ok(ours), Ok(theirs)) = (ours.parse::<f64>(), theirs.parse::<f64>()) else { return false };
    let is_close = (ours - theirs).abs() < RELATIVE_ERROR_MAX * ours.abs().min(theirs.abs());
    !are_integers && (is_close || ours == theirs || (ours.is_nan() && theirs.is_nan()))
}

fn values(row: &Row) -> impl Iterator<Item = Option<&str>> {
    row.iter().map(|value| value.as_deref().map(canonical))
}

fn canonical(text: &str) -> &str {
    match text.as_bytes() {
        b"t" | b"true" => "1",
        b"f" | b"false" => "0",
        [_, _, _, _, b'-', _, _, b'-', _, _, b' ', _, _, b':', ..] => {
            let time = text.trim_end_matches("+00");
            let time = if time.contains('.') { time.trim_end_matches('0').trim_end_matches('.') } else { time };
            time.trim_end_matches(" 00:00:00")
        }
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<Row> {
        let value = |value: &str| (value != "NULL").then(|| value.to_owned());
        text.split(';').map(|row| row.split(',').map(value).collect()).collect()
    }

    #[test]
    fn notation_and_order_make_no_difference() {
        for (ours, theirs) in [
            ("0.33333333333333333333,2.50,0", "0.3333333333333333,2.5,-0.0"),
            ("NaN,Infinity,t,f", "nan,inf,true,0"),
            ("2024-01-10 00:00:00+00,2024-01-10 10:20:30.5+00", "2024-01-10,2024-01-10 10:20:30.500000"),
            ("0.3,b;NULL,c;0.3,a", "0.30000000000000004,a;0.3,b;NULL,c"),
        ] {
            assert_eq!(difference(&rows(ours), &rows(theirs)), None);
        }
    }

    #[test]
    fn other_values_and_other_counts_are_differences() {
        for (ours, theirs) in [
            ("9007199254740993", "9007199254740992"),
            ("1.0001", "1"),
            ("Infinity", "1.5"),
            ("Infinity", "-inf"),
            ("NULL", ""),
            ("a;a;b", "a;b;b"),
            ("a;a", "a"),
            ("a,b", "a"),
            ("2024-01-10 00:00:10", "2024-01-10 00:00:01"),
        ] {
            assert!(difference(&rows(ours), &rows(theirs)).is_some(), "{ours} and {theirs}");
        }
    }
}
