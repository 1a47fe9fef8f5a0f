//! The digests and random bytes of `pgcrypto`, and the generators of `uuid-ossp` (RFC 9562).

use crate::error::invalid;
use crate::raise;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::{BYTEA, INT4, TEXT};
use arrow::array::{ArrayRef, AsArray, BinaryArray, StringArray};
use arrow::datatypes::DataType::{self, Binary, Utf8};
use arrow::datatypes::Int32Type;
use datafusion::common::Result;
use proto::{Error, Rng, SqlState, SystemRng};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use std::sync::Arc;
use types::{PgType, parse_uuid, uuid_text};

const RANDOM_BYTES_MAX: i32 = 1024;
/// From 1582-10-15 to 1970-01-01, in the ticks of 100 ns that version 1 counts.
const EPOCH_TICKS: u128 = 122_192_928_000_000_000;

/// A hash function, and the size of its blocks in bytes.
type Algorithm = (fn(&[u8]) -> Vec<u8>, usize);

pub fn functions() -> Vec<Function> {
    let uuids = [
        Function::fixed("uuid_generate_v1", [], TEXT, time_based).volatile(),
        Function::fixed("uuid_generate_v3", [TEXT, TEXT], TEXT, |call| name_based(call, 3, hashed::<md5::Md5>)),
        Function::fixed("uuid_generate_v5", [TEXT, TEXT], TEXT, |call| name_based(call, 5, sha1)),
        Function::fixed("uuid_nil", [], TEXT, |call| constant(call, "00000000-0000-0000-0000-000000000000")),
        Function::fixed("uuid_ns_dns", [], TEXT, |call| constant(call, "6ba7b810-9dad-11d1-80b4-00c04fd430c8")),
        Function::fixed("uuid_ns_url", [], TEXT, |call| constant(call, "6ba7b811-9dad-11d1-80b4-00c04fd430c8")),
        Function::fixed("uuid_ns_oid", [], TEXT, |call| constant(call, "6ba7b812-9dad-11d1-80b4-00c04fd430c8")),
        Function::fixed("uuid_ns_x500", [], TEXT, |call| constant(call, "6ba7b814-9dad-11d1-80b4-00c04fd430c8")),
    ];
    let bytes = [
        Function::new("crypto_digest", |types| of_data(types, 1), digests),
        Function::new("hmac", |types| of_data(types, 2), hmacs),
        Function::fixed("gen_random_bytes", [INT4], BYTEA, random_bytes).volatile(),
    ];
    let uuids = uuids.map(|function| function.returns(PgType::Uuid));
    uuids.into_iter().chain(bytes).collect()
}

/// So many texts or byte strings, and the name of an algorithm. A text is not cast, which would read its backslashes.
fn of_data(types: &[DataType], count: usize) -> Option<Overload> {
    let data = types.iter().take(count).map(|ty| match ty {
        Binary | DataType::BinaryView | DataType::LargeBinary => Binary,
        _ => Utf8,
    });
    (types.len() == count + 1).then(|| Overload::new(data.chain([Utf8]).collect::<Vec<_>>(), Binary))
}

fn bytes_of(call: &Call, argument: usize) -> Result<BinaryArray> {
    Ok(arrow::compute::cast(&call.array(argument)?, &Binary)?.as_binary::<i32>().clone())
}

fn algorithm(name: &str) -> Result<Algorithm> {
    let known: [(&str, Algorithm); 6] = [
        ("md5", (hashed::<md5::Md5>, 64)),
        ("sha1", (sha1, 64)),
        ("sha224", (hashed::<Sha224>, 64)),
        ("sha256", (hashed::<Sha256>, 64)),
        ("sha384", (hashed::<Sha384>, 128)),
        ("sha512", (hashed::<Sha512>, 128)),
    ];
    known.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, algorithm)| *algorithm).ok_or_else(|| {
        let error = invalid(format!("Cannot use \"{name}\": No such hash algorithm"));
        raise(error.hint("Use md5, sha1, sha224, sha256, sha384 or sha512."))
    })
}

fn hashed<D: Digest>(bytes: &[u8]) -> Vec<u8> {
    D::digest(bytes).to_vec()
}

fn sha1(bytes: &[u8]) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref().to_vec()
}

fn digests(call: &Call) -> Result<ArrayRef> {
    let (data, names) = (bytes_of(call, 0)?, call.array(1)?);
    let digest = |(data, name): (&[u8], &str)| algorithm(name).map(|(hash, _)| hash(data));
    let digests = data.iter().zip(names.as_string::<i32>()).map(|(data, name)| data.zip(name).map(digest).transpose());
    Ok(Arc::new(digests.collect::<Result<BinaryArray>>()?))
}

/// RFC 2104.
fn hmac(data: &[u8], key: &[u8], (hash, block_bytes): Algorithm) -> Vec<u8> {
    let mut key = if key.len() > block_bytes { hash(key) } else { key.to_vec() };
    key.resize(block_bytes, 0);
    let keyed =
        |pad: u8, rest: &[u8]| hash(&key.iter().map(|byte| byte ^ pad).chain(rest.iter().copied()).collect::<Vec<_>>());
    keyed(0x5c, &keyed(0x36, data))
}

fn hmacs(call: &Call) -> Result<ArrayRef> {
    let (data, keys, names) = (bytes_of(call, 0)?, bytes_of(call, 1)?, call.array(2)?);
    let codes = data.iter().zip(&keys).zip(names.as_string::<i32>()).map(|row| match row {
        ((Some(data), Some(key)), Some(name)) => algorithm(name).map(|algorithm| Some(hmac(data, key, algorithm))),
        _ => Ok(None),
    });
    Ok(Arc::new(codes.collect::<Result<BinaryArray>>()?))
}

pub(super) fn random(count: usize) -> Vec<u8> {
    std::iter::repeat_with(|| SystemRng.next_u64()).flat_map(u64::to_le_bytes).take(count).collect()
}

fn random_bytes(call: &Call) -> Result<ArrayRef> {
    let bytes = |count: i32| match count {
        1..=RANDOM_BYTES_MAX => Ok(random(count as usize)),
        _ => Err(raise(Error::new(SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Length not in range"))),
    };
    let counts = call.array(0)?;
    let all = counts.as_primitive::<Int32Type>().iter().map(|count| count.map(bytes).transpose());
    Ok(Arc::new(all.collect::<Result<BinaryArray>>()?))
}

fn constant(call: &Call, uuid: &str) -> Result<ArrayRef> {
    Ok(Arc::new(StringArray::from(vec![uuid; call.rows])))
}

/// The time is that of the transaction. The clock sequence and the multicast node address are random for each UUID.
fn time_based(call: &Call) -> Result<ArrayRef> {
    let start = EPOCH_TICKS + session_now(call.config).max(0) as u128 * 10;
    let uuids = (0..call.rows).map(|row| {
        let ticks = start + row as u128;
        let time = (ticks << 96) | (((ticks >> 32) & 0xffff) << 80) | (((ticks >> 48) & 0xfff) << 64);
        with_version((time | u128::from(SystemRng.next_u64()) | (0b11 << 40)).to_be_bytes(), 1)
    });
    Ok(Arc::new(StringArray::from_iter_values(uuids)))
}

fn name_based(call: &Call, version: u8, hash: fn(&[u8]) -> Vec<u8>) -> Result<ArrayRef> {
    let uuid = |(namespace, name): (&str, &str)| -> Result<String> {
        let digest = hash(&[&parse_uuid(namespace).map_err(raise)?[..], name.as_bytes()].concat());
        Ok(with_version(std::array::from_fn(|at| digest[at]), version))
    };
    let (namespaces, names) = (call.array(0)?, call.array(1)?);
    let pairs = namespaces.as_string::<i32>().iter().zip(names.as_string::<i32>());
    let uuids = pairs.map(|(namespace, name)| namespace.zip(name).map(uuid).transpose());
    Ok(Arc::new(uuids.collect::<Result<StringArray>>()?))
}

fn with_version(mut bytes: [u8; 16], version: u8) -> String {
    bytes[6] = (bytes[6] & 0x0f) | (version << 4);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    uuid_text(&bytes)
}
