//! Joins the fields of a point. An export of InfluxDB has one field in each line, and lists all times of a series' field before its
//! next field. Sent like that, each row would be written once for each of its fields.
//!
//! The values of one series are gathered and sorted by time, which takes 32 bytes of temporary space for each.

use super::fields::Kind;
use super::sender::{Route, Sender};
use crate::import::sorter::Sorter;
use lineprotocol::{Line, Value};
use std::collections::HashMap;

/// A series with more values is sent in several parts.
const VALUES_MAX: u64 = 1 << 26;
/// The same for its strings, which stay in memory.
const TEXT_BYTES_MAX: usize = 64 << 20;
/// By the numbers that a record has for them.
const KINDS: [Kind; 5] = [Kind::Float, Kind::Integer, Kind::Unsigned, Kind::Text, Kind::Boolean];

/// A run of lines that have the same series.
pub struct Merger {
    route: Route,
    /// The measurement and the tags.
    series: Line<'static>,
    /// Each name has a number, counted from 0.
    fields: HashMap<String, usize>,
    texts: Vec<String>,
    text_bytes: usize,
    /// `[ time since the earliest possible one, place in the run | field, kind, bits or place in texts ]`
    values: Sorter<2>,
    values_count: u64,
}

impl Merger {
    pub fn new(route: &Route, line: &Line<'_>) -> Merger {
        let tags = line.tags.iter().map(|(name, value)| (name.to_string().into(), value.to_string().into()));
        Merger {
            route: route.clone(),
            series: Line { measurement: line.measurement.to_string().into(), tags: tags.collect(), ..Line::default() },
            fields: HashMap::new(),
            texts: Vec::new(),
            text_bytes: 0,
            values: Sorter::new(usize::MAX),
            values_count: 0,
        }
    }

    /// Whether the line has its series, and there is room for it.
    pub fn takes(&self, route: &Route, line: &Line<'_>) -> bool {
        self.route == *route
            && self.series.measurement == line.measurement
            && self.series.tags == line.tags
            && self.values_count < VALUES_MAX
            && self.text_bytes < TEXT_BYTES_MAX
    }

    pub fn add(&mut self, line: &Line<'_>) -> anyhow::Result<()> {
        for (name, value) in &line.fields {
            let known = self.fields.get(&**name).copied();
            let field = known.unwrap_or(self.fields.len());
            if known.is_none() {
                self.fields.insert(name.to_string(), field);
            }
            let bits = match value {
                Value::Float(number) => number.to_bits(),
                Value::Integer(number) => number.cast_unsigned(),
                Value::Unsigned(number) => *number,
                Value::Boolean(is_true) => u64::from(*is_true),
                Value::Text(text) => {
                    self.text_bytes += text.len() + size_of::<String>();
                    self.texts.push(text.to_string());
                    self.texts.len() as u64 - 1
                }
            };
            let order = (u128::from(line.time_ns.abs_diff(i64::MIN)) << 64) | u128::from(self.values_count);
            self.values
                .push([order, ((field as u128) << 72) | ((Kind::of(value) as u128) << 64) | u128::from(bits)])?;
            self.values_count += 1;
        }
        Ok(())
    }

    /// Pushes a line for each time. A field that comes again begins another line, so its last value wins.
    pub async fn send(mut self, sender: &mut Sender) -> anyhow::Result<()> {
        let mut names = vec![""; self.fields.len()];
        for (name, field) in &self.fields {
            names[*field] = name.as_str();
        }
        let mut line: Line<'_> = self.series;
        // The lines are counted from 1, and each field remembers the last one that had it.
        let (mut sorted, mut number, mut last_numbers) = (self.values.sorted()?, 1_u64, vec![0; names.len()]);
        while let Some([order, packed]) = sorted.next_if(|_| true)? {
            let time_ns = i64::MIN.wrapping_add_unsigned((order >> 64) as u64);
            let (field, bits) = ((packed >> 72) as usize, packed as u64);
            if !line.fields.is_empty() && (time_ns != line.time_ns || last_numbers[field] == number) {
                sender.push_line(&self.route, &line).await?;
                line.fields.clear();
                number += 1;
            }
            let value = match KINDS[usize::from((packed >> 64) as u8)] {
                Kind::Float => Value::Float(f64::from_bits(bits)),
                Kind::Integer => Value::Integer(bits.cast_signed()),
                Kind::Unsigned => Value::Unsigned(bits),
                Kind::Text => Value::Text(self.texts[bits as usize].as_str().into()),
                Kind::Boolean => Value::Boolean(bits == 1),
            };
            (line.time_ns, last_numbers[field]) = (time_ns, number);
            line.fields.push((names[field].into(), value));
        }
        sender.push_line(&self.route, &line).await
    }
}
