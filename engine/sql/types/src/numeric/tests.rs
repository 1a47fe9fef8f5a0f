//! `answers.txt` holds what a PostgreSQL 15 said: operation, two arguments and the result or the SQLSTATE, tabs between.

use super::{Moments, Numeric, Spread};
use crate::float::write_float8;
use proto::Result;

/// The result as text, or the error's SQLSTATE.
pub fn answer(operation: &str, left: &str, right: &str) -> String {
    computed(operation, left, right).unwrap_or_else(|error| error.code.to_string())
}

/// An aggregate over values with blanks between: added up in two halves and merged, after one more came and went.
fn aggregated(operation: &str, values: &str) -> Result<Option<Numeric>> {
    let values = values.split(' ').map(Numeric::parse).collect::<Result<Vec<_>>>()?;
    let (left, right) = values.split_at(values.len() / 2);
    let (mut total, mut other) = (Moments::default(), Moments::default());
    let passing = Numeric::parse("123.4567890")?;
    total.add(&passing);
    left.iter().for_each(|value| total.add(value));
    total.remove(&passing);
    right.iter().for_each(|value| other.add(value));
    total.merge(other.count(), &other.sum(), &other.squares());
    match operation {
        "sum" => Ok(Some(total.sum())),
        "avg" => total.average(),
        operation => {
            total.spread(Spread { sample: operation.ends_with("samp"), root: operation.starts_with("stddev") })
        }
    }
}

fn computed(operation: &str, left: &str, right: &str) -> Result<String> {
    if ["sum", "avg", "var_pop", "var_samp", "stddev_pop", "stddev_samp"].contains(&operation) {
        return Ok(aggregated(operation, left)?.map_or("NULL".to_owned(), |value| value.to_string()));
    }
    let value = Numeric::parse(left)?;
    let other = || Numeric::parse(right);
    let digits = || right.parse::<i32>().expect("a count of digits");
    let shown = |value: Result<Numeric>| value.map(|value| value.to_string());
    match operation {
        "+" => shown(value.plus(&other()?)),
        "-" => shown(value.minus(&other()?)),
        "*" => shown(value.times(&other()?)),
        "/" => shown(value.divided_by(&other()?)),
        "%" => shown(value.modulo(&other()?)),
        "^" => shown(value.power(&other()?)),
        "div" => shown(value.whole_quotient(&other()?)),
        "log" => shown(other()?.log(&value)),
        "<" => Ok((value < other()?).to_string()),
        "=" => Ok((value == other()?).to_string()),
        "round" => shown(value.round(digits())),
        "trunc" => shown(value.trunc(digits())),
        "ceil" => shown(value.ceil()),
        "floor" => shown(value.floor()),
        "sqrt" => shown(value.sqrt()),
        "ln" => shown(value.ln()),
        "exp" => shown(value.exp()),
        "trim_scale" => Ok(value.trimmed().to_string()),
        "text" => Ok(value.to_string()),
        "float8" => {
            let mut text = Vec::new();
            write_float8(value.to_f64()?, &mut text);
            Ok(String::from_utf8(text).expect("digits"))
        }
        "of_float8" => Ok(Numeric::from_f64(left.parse().expect("a float")).to_string()),
        "of_float4" => Ok(Numeric::from_f32(left.parse().expect("a float")).to_string()),
        "numeric(7,3)" => shown(value.limited(7, 3)),
        "numeric_send" => {
            let mut bytes = Vec::new();
            value.write_binary(&mut bytes);
            assert_eq!(Numeric::from_binary(&bytes)?.to_string(), value.to_string());
            Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
        }
        other => panic!("no operation {other}"),
    }
}

#[test]
fn answers_are_postgres_ones() {
    let mut differing = Vec::new();
    for line in include_str!("answers.txt").lines() {
        let [operation, left, right, wanted] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let got = answer(operation, left, right);
        if got != wanted {
            differing.push(format!("{operation} {left} {right}: {got}, PostgreSQL {wanted}"));
        }
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
}

fn key(value: &Numeric) -> Vec<u8> {
    let mut key = Vec::new();
    value.write_key(&mut key);
    key
}

/// The naive twin of the bytes is the comparison of values.
#[test]
fn keys_sort_as_values_and_hold_them() {
    let texts = include_str!("answers.txt").lines().flat_map(|line| line.split('\t').skip(1).map(str::to_owned));
    let edges = [
        "1e131071",
        "-1e131071",
        "1e-16383",
        "-1e-16383",
        "1e79",
        "1e80",
        "1e81",
        "1e-80",
        "1e-82",
        "1e-83",
        "99",
        "100",
        "9.9",
    ];
    let mut values: Vec<Numeric> =
        texts.chain(edges.map(str::to_owned)).filter_map(|text| Numeric::parse(&text).ok()).collect();
    for value in &values {
        assert_eq!(Numeric::from_key(&key(value)).unwrap().to_string(), value.to_string());
    }
    values.sort();
    for pair in values.windows(2) {
        let (left, right) = (key(&pair[0].trimmed()), key(&pair[1].trimmed()));
        assert_eq!(pair[0].cmp(&pair[1]), left.cmp(&right), "{} and {}", pair[0], pair[1]);
        assert!(pair[0] == pair[1] || key(&pair[0]) < key(&pair[1]), "{} and {}", pair[0], pair[1]);
    }
}
