//! Functions and operators of `inet` and `cidr`.

use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{BOOL, BYTEA, INT4, TEXT};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array};
use arrow::datatypes::Int32Type;
use datafusion::common::Result;
use std::sync::Arc;
use types::pg_type::network::INET_KEY;
use types::{Network, PgType};

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed(INET_KEY, [TEXT], BYTEA, key),
        Function::fixed("inet_text", [TEXT], TEXT, |call| texts(call, |network| network.full())),
        Function::fixed("host", [TEXT], TEXT, |call| texts(call, |network| network.host())),
        Function::fixed("family", [TEXT], INT4, |call| numbers(call, |network| if network.is_v4() { 4 } else { 6 })),
        Function::fixed("masklen", [TEXT], INT4, |call| numbers(call, |network| i32::from(network.bits))),
        Function::fixed("network", [TEXT], TEXT, |call| texts(call, |network| network.masked().full()))
            .returns(PgType::Cidr),
        Function::fixed("broadcast", [TEXT], TEXT, |call| inets(call, |network| network.broadcast()))
            .returns(PgType::Inet),
        Function::fixed("netmask", [TEXT], TEXT, |call| inets(call, |network| network.netmask())).returns(PgType::Inet),
        Function::fixed("hostmask", [TEXT], TEXT, |call| inets(call, |network| network.hostmask()))
            .returns(PgType::Inet),
        Function::fixed("set_masklen", [TEXT, INT4], TEXT, set_masklen).returns(PgType::Inet),
        Function::fixed("inet_same_family", [TEXT, TEXT], BOOL, |call| compare(call, |a, b| a.is_v4() == b.is_v4())),
        Function::fixed("network_sub", [TEXT, TEXT], BOOL, |call| {
            compare(call, |a, b| a.bits > b.bits && b.contains(a))
        })
        .operator("<<"),
        Function::fixed("network_subeq", [TEXT, TEXT], BOOL, |call| compare(call, |a, b| b.contains(a)))
            .operator("<<="),
        Function::fixed("network_overlap", [TEXT, TEXT], BOOL, |call| {
            compare(call, |a, b| a.contains(b) || b.contains(a))
        })
        .operator("&&"),
    ]
}

fn networks(call: &Call, argument: usize) -> Result<Vec<Option<Network>>> {
    let texts = call.array(argument)?;
    let read = |text: Option<&str>| text.map(Network::inet).transpose().map_err(raise);
    texts.as_string::<i32>().iter().map(read).collect()
}

fn key(call: &Call) -> Result<ArrayRef> {
    Output::of(call, networks(call, 0)?.into_iter().map(|network| network.map(|network| network.key())))?.binaries()
}

fn texts(call: &Call, show: impl Fn(Network) -> String) -> Result<ArrayRef> {
    Output::of(call, networks(call, 0)?.into_iter().map(|network| network.map(&show)))?.texts()
}

fn inets(call: &Call, change: impl Fn(Network) -> Network) -> Result<ArrayRef> {
    texts(call, |network| change(network).text(&PgType::Inet))
}

fn numbers(call: &Call, count: impl Fn(Network) -> i32) -> Result<ArrayRef> {
    let networks = networks(call, 0)?.into_iter();
    Ok(Arc::new(networks.map(|network| network.map(&count)).collect::<Int32Array>()))
}

fn compare(call: &Call, holds: impl Fn(&Network, &Network) -> bool) -> Result<ArrayRef> {
    let pairs = networks(call, 0)?.into_iter().zip(networks(call, 1)?);
    let outcome = pairs.map(|(left, right)| Some(holds(&left?, &right?)));
    Ok(Arc::new(outcome.collect::<BooleanArray>()))
}

/// -1 is the whole address.
fn set_masklen(call: &Call) -> Result<ArrayRef> {
    let lengths = call.array(1)?;
    let lengths = lengths.as_primitive::<Int32Type>();
    let mut output = Output::new(call);
    for (row, network) in networks(call, 0)?.into_iter().enumerate() {
        let Some(network) = network.filter(|_| lengths.is_valid(row)) else {
            output.append_option(None::<String>)?;
            continue;
        };
        let bits = match lengths.value(row) {
            -1 => Some(network.width()),
            bits => u8::try_from(bits).ok().filter(|bits| *bits <= network.width()),
        };
        let bits = bits.ok_or_else(|| {
            let text = format!("invalid mask length: {}", lengths.value(row));
            raise(invalid(text))
        })?;
        output.append_option(Some(Network { bits, ..network }.text(&PgType::Inet)))?;
    }
    output.texts()
}
