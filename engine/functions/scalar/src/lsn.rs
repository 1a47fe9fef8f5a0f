//! Functions and operators of `pg_lsn`.

use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{BYTEA, NUMERIC, TEXT};
use arrow::array::{ArrayRef, AsArray};
use datafusion::common::Result;
use types::numeric::{Numbers, Numeric, NumericBuilder};
use types::pg_type::lsn;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed(lsn::LSN_KEY, [TEXT], BYTEA, key),
        Function::fixed("pg_wal_lsn_diff", [TEXT, TEXT], NUMERIC, difference),
        Function::fixed("pg_lsn_plus", [TEXT, NUMERIC], TEXT, |call| moved(call, Numeric::plus)).operator("+"),
        Function::fixed("pg_lsn_minus", [TEXT, NUMERIC], TEXT, |call| moved(call, Numeric::minus)).operator("-"),
    ]
}

fn positions(call: &Call, argument: usize) -> Result<Vec<Option<u64>>> {
    call.array(argument)?
        .as_string::<i32>()
        .iter()
        .map(|text| text.map(lsn::parse).transpose().map_err(raise))
        .collect()
}

fn key(call: &Call) -> Result<ArrayRef> {
    Output::of(call, positions(call, 0)?.into_iter().map(|position| position.map(u64::to_be_bytes)))?.binaries()
}

fn difference(call: &Call) -> Result<ArrayRef> {
    let mut differences = NumericBuilder::with_capacity(call.rows);
    for (left, right) in positions(call, 0)?.into_iter().zip(positions(call, 1)?) {
        let difference = left.zip(right).map(|(left, right)| i128::from(left) - i128::from(right));
        differences.append_option(difference.map(Numeric::from_integer).as_ref());
    }
    Ok(differences.finish())
}

fn moved(call: &Call, step: fn(&Numeric, &Numeric) -> proto::Result<Numeric>) -> Result<ArrayRef> {
    let distances = call.array(1)?;
    let distances = Numbers::new(&distances).map_err(raise)?;
    let moved = |position: u64, distance: proto::Result<Numeric>| {
        let result = step(&Numeric::from_integer(position), &distance?)?.to_i128();
        result
            .and_then(|result| u64::try_from(result).ok())
            .map(lsn::text)
            .ok_or_else(|| invalid("pg_lsn out of range"))
    };
    let rows = positions(call, 0)?.into_iter().enumerate();
    Output::try_of(call, rows.map(|(row, position)| Some(moved(position?, distances.get(row).transpose()?))))?.texts()
}
