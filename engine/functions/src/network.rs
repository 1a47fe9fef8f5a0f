//! Functions and operators of `inet` and `cidr`.

use super::output::Output;
use super::scalar::{Call, Function, Overload, raise};
use super::types::{Class, class, is_textual};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array};
use arrow::datatypes::{DataType, FieldRef, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use proto::{Error, SqlState};
use std::sync::Arc;
use types::{Network, PgType};

const TEXT: DataType = DataType::Utf8;

/// The function that gives bytes in the order of addresses.
pub const INET_KEY: &str = "inet_key";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new(INET_KEY, |types| one(types, DataType::Binary), key).udf(),
        Function::new("inet_text", one_text, |call| texts(call, |network| network.full())).udf(),
        Function::new("host", one_text, |call| texts(call, |network| network.host())).udf(),
        Function::new("family", one_number, |call| numbers(call, |network| if network.is_v4() { 4 } else { 6 })).udf(),
        Function::new("masklen", one_number, |call| numbers(call, |network| i32::from(network.bits))).udf(),
        Function::new("network", one_text, |call| texts(call, |network| network.masked().full())).field(cidr).udf(),
        Function::new("broadcast", one_text, |call| inets(call, |network| network.broadcast())).field(address).udf(),
        Function::new("netmask", one_text, |call| inets(call, |network| network.netmask())).field(address).udf(),
        Function::new("hostmask", one_text, |call| inets(call, |network| network.hostmask())).field(address).udf(),
        Function::new("set_masklen", text_and_number, set_masklen).field(address).udf(),
        Function::new("inet_same_family", two, |call| compare(call, |a, b| a.is_v4() == b.is_v4())).udf(),
        Function::new("network_sub", two, |call| compare(call, |a, b| a.bits > b.bits && b.contains(a)))
            .operator("<<")
            .udf(),
        Function::new("network_subeq", two, |call| compare(call, |a, b| b.contains(a))).operator("<<=").udf(),
        Function::new("network_overlap", two, |call| compare(call, |a, b| a.contains(b) || b.contains(a)))
            .operator("&&")
            .udf(),
    ]
}

fn one(types: &[DataType], result: DataType) -> Option<Overload> {
    matches!(types, [ty] if is_textual(ty)).then(|| Overload::new([TEXT], result))
}

fn one_text(types: &[DataType]) -> Option<Overload> {
    one(types, TEXT)
}

fn one_number(types: &[DataType]) -> Option<Overload> {
    one(types, DataType::Int32)
}

fn two(types: &[DataType]) -> Option<Overload> {
    let fits = types.len() == 2 && types.iter().all(is_textual);
    fits.then(|| Overload::new([TEXT, TEXT], DataType::Boolean))
}

fn text_and_number(types: &[DataType]) -> Option<Overload> {
    let [text, number] = types else { return None };
    let fits = is_textual(text) && class(number) == Class::Integer;
    fits.then(|| Overload::new([TEXT, DataType::Int32], TEXT))
}

fn address(_: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(Some(Arc::new(PgType::Inet.field("inet", true))))
}

fn cidr(_: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(Some(Arc::new(PgType::Cidr.field("cidr", true))))
}

fn networks(call: &Call, argument: usize) -> Result<Vec<Option<Network>>> {
    let texts = call.array(argument)?;
    let read = |text: Option<&str>| text.map(Network::inet).transpose().map_err(raise);
    texts.as_string::<i32>().iter().map(read).collect()
}

fn key(call: &Call) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for network in networks(call, 0)? {
        output.append_option(network.map(|network| network.key()))?;
    }
    output.binaries()
}

fn texts(call: &Call, show: impl Fn(Network) -> String) -> Result<ArrayRef> {
    let mut output = Output::new(call);
    for network in networks(call, 0)? {
        output.append_option(network.map(&show))?;
    }
    output.texts()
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
            raise(Error::new(SqlState::INVALID_PARAMETER_VALUE, text))
        })?;
        output.append_option(Some(Network { bits, ..network }.text(&PgType::Inet)))?;
    }
    output.texts()
}
