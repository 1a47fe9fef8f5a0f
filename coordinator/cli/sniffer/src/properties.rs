//! What the lines above a table state about its values: their zone, and what stands for a missing one.

use crate::names::{is_among, plain_name};
use crate::record::Record;
use crate::time::{stated_zone, zone_in_sentence};

const NULL_KEYS: &str =
    "unsetfield missingvalue missingvaluecode missingdatavalue nodata nodatavalue novalue fillvalue nullvalue badflag";

/// `names` are those of the table's columns.
pub fn zone(lines: &[&Record], names: &[String]) -> Option<String> {
    find(lines, stated_zone).or_else(|| zone_of_weather_year(lines, names)).or_else(|| {
        // A sentence about another zone outweighs one about UTC.
        lines.iter().filter_map(|line| zone_in_sentence(&line.joined())).min_by_key(|zone| zone == "UTC")
    })
}

/// A small number is rather a count of the missing values.
pub fn null(lines: &[&Record]) -> Option<String> {
    find(lines, |key, value| {
        let value = value.trim();
        let is_code = value.starts_with('-') || value.starts_with("999");
        (is_code && !value.contains(' ') && is_among(&plain_name(key).replace('_', ""), NULL_KEYS))
            .then(|| value.to_owned())
    })
}

/// A property has its value after a colon or an equals sign, in the next field, or in the line below.
fn find(lines: &[&Record], read: impl Fn(&str, &str) -> Option<String>) -> Option<String> {
    let in_text = |text: &str| text.split_once([':', '=']).and_then(|(key, value)| read(key, value));
    lines.iter().enumerate().find_map(|(number, line)| {
        let below = lines.get(number + 1).filter(|next| line.filled_len() > 2 && next.len() == line.len());
        let in_field = |(at, key): (usize, &str)| {
            let below = below.filter(|_| at > 0 && !key.ends_with(':'));
            let value = below.map_or(line.get(at + 1), |next| next.get(at));
            in_text(key).or_else(|| read(key, value).filter(|_| !is_among(value, ": =") && !key.ends_with([':', '='])))
        };
        line.fields().enumerate().find_map(in_field).or_else(|| in_text(&line.joined())).or_else(|| {
            line.fields().zip(line.fields().skip(1)).find_map(|(key, value)| read(key.strip_suffix([':', '='])?, value))
        })
    })
}

/// The weather formats TMY3 and EPW have their offset in the first line, without a label.
fn zone_of_weather_year(lines: &[&Record], names: &[String]) -> Option<String> {
    let first = lines.first()?;
    let is_tmy = names.len() > 2 && names[..2] == ["Date (MM/DD/YYYY)", "Time (HH:MM)"];
    let at = if is_tmy { 3 } else { (first.get(0) == "LOCATION" && first.filled_len() == 10).then_some(8)? };
    stated_zone("timezone", first.get(at))
}
