//! `crypt` and `gen_salt` of `pgcrypto`. Only bcrypt is offered, because the other algorithms are too weak for passwords.

use crate::error::invalid;
use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{INT4, TEXT};
use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::datatypes::Int32Type;
use base64::Engine;
use base64::engine::{GeneralPurpose, general_purpose::NO_PAD};
use datafusion::common::Result;
use proto::Error;
use std::ops::RangeInclusive;
use std::sync::Arc;

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
const COSTS: RangeInclusive<i32> = 4..=31;
/// A hash cannot be interrupted, and takes some seconds at this cost.
const COST_MAX: i32 = 16;
const SALT_BYTES: usize = 16;
const KEY_BYTES_MAX: usize = 72;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("crypt", [TEXT, TEXT], TEXT, hashes),
        Function::fixed("gen_salt", [TEXT, INT4], TEXT, salts).volatile(),
    ]
}

fn other_algorithm() -> Error {
    Error::unsupported("a password hash other than bcrypt").hint("Make the salt with gen_salt('bf').")
}

fn setting(cost: i32, salt: &[u8]) -> String {
    format!("$2a${cost:02}${}", BASE64.encode(salt))
}

fn salts(call: &Call) -> Result<ArrayRef> {
    let salt = |(name, cost): (&str, i32)| match cost {
        _ if !name.eq_ignore_ascii_case("bf") => Err(other_algorithm()),
        _ if COSTS.contains(&cost) => Ok(setting(cost, &super::crypto::random(SALT_BYTES))),
        _ => Err(invalid("gen_salt: Incorrect number of rounds")),
    };
    let (names, costs) = (call.array(0)?, call.array(1)?);
    let rows = names.as_string::<i32>().iter().zip(costs.as_primitive::<Int32Type>());
    let salts = rows.map(|(name, cost)| name.zip(cost).map(salt).transpose());
    Ok(Arc::new(salts.collect::<proto::Result<StringArray>>().map_err(raise)?))
}

fn hashes(call: &Call) -> Result<ArrayRef> {
    let (passwords, salts) = (call.array(0)?, call.array(1)?);
    let rows = passwords.as_string::<i32>().iter().zip(salts.as_string::<i32>());
    let hashes = rows.map(|(password, salt)| password.zip(salt).map(hash).transpose());
    Ok(Arc::new(hashes.collect::<proto::Result<StringArray>>().map_err(raise)?))
}

/// `salt` is a result of `gen_salt` or of this function.
fn hash((password, salt): (&str, &str)) -> proto::Result<String> {
    proto::budget::allowance::checkpoint();
    let (cost, salt) =
        parse(salt.strip_prefix("$2a$").ok_or_else(other_algorithm)?).ok_or_else(|| invalid("invalid salt"))?;
    if cost > COST_MAX {
        return Err(Error::new(
            proto::SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("the cost of a bcrypt hash can be at most {COST_MAX}"),
        ));
    }
    let key = password.bytes().chain([0]).take(KEY_BYTES_MAX).collect::<Vec<_>>();
    let [hash @ .., _] = bcrypt::bcrypt(cost.unsigned_abs(), salt, &key);
    Ok(setting(cost, &salt) + &BASE64.encode(hash))
}

fn parse(text: &str) -> Option<(i32, [u8; SALT_BYTES])> {
    let (cost, rest) = text.split_once('$').filter(|(cost, _)| cost.len() == 2)?;
    Some((
        cost.parse().ok().filter(|cost| COSTS.contains(cost))?,
        BASE64.decode(rest.get(..22)?).ok()?.try_into().ok()?,
    ))
}
