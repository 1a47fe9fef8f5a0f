//! The values that a template computes with, and the bounded buffer in which all its texts are made.

use crate::Sample;
use promql::{Histogram, Labels};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The limit of a template, of its result, and of each text on the way.
pub(super) const TEXT_BYTES_MAX: usize = 64 << 10;

/// An error says why a template cannot be read or expanded.
pub(super) type Result<T> = std::result::Result<T, String>;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Histogram(Arc<Histogram>),
    Text(Rc<str>),
    Labels(Labels),
    Sample(Sample),
    Samples(Rc<[Sample]>),
    /// The result of `args`. It contains no other.
    Arguments(Rc<BTreeMap<String, Value>>),
    /// The first value of the dot, with the [`ALERT_FIELDS`].
    Alert(Rc<[Value; 4]>),
    /// Nanoseconds since 1970.
    Time(i64),
    /// Nanoseconds.
    Duration(i64),
}

/// Each field of an alert, and the variable that holds it too.
pub(super) const ALERT_FIELDS: [(&str, &str); 4] = [
    ("Labels", "$labels"),
    ("ExternalLabels", "$externalLabels"),
    ("ExternalURL", "$externalURL"),
    ("Value", "$value"),
];

impl Value {
    pub(super) fn text(text: impl AsRef<str>) -> Value {
        Value::Text(text.as_ref().into())
    }

    /// The float or the histogram of a sample.
    pub(super) fn measured(sample: &Sample) -> Value {
        sample.histogram.clone().map_or(Value::Float(sample.value), Value::Histogram)
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Value::Nil => false,
            Value::Bool(truth) => *truth,
            Value::Int(number) => *number != 0,
            Value::Float(number) => *number != 0.0,
            other => other.length() != Some(0),
        }
    }

    pub(super) fn length(&self) -> Option<usize> {
        match self {
            Value::Text(text) => Some(text.len()),
            Value::Labels(labels) => Some(labels.iter().count()),
            Value::Samples(samples) => Some(samples.len()),
            Value::Arguments(arguments) => Some(arguments.len()),
            _ => None,
        }
    }

    /// The field of a structure, or the entry of a map.
    pub(super) fn field(&self, name: &str) -> Option<Value> {
        match (self, name) {
            (Value::Labels(labels), _) => Some(Value::text(labels.get(name))),
            (Value::Arguments(arguments), _) => Some(arguments.get(name).cloned().unwrap_or(Value::Nil)),
            (Value::Sample(sample), "Labels") => Some(Value::Labels(sample.labels.clone())),
            (Value::Sample(sample), "Value") => Some(Value::measured(sample)),
            (Value::Histogram(histogram), "Count") => Some(Value::Float(histogram.count)),
            (Value::Histogram(histogram), "Sum") => Some(Value::Float(histogram.sum)),
            (Value::Histogram(histogram), "ZeroCount") => Some(Value::Float(histogram.zero_count)),
            (Value::Histogram(histogram), "ZeroThreshold") => Some(Value::Float(histogram.zero_threshold)),
            (Value::Histogram(histogram), "Schema") => Some(Value::Int(histogram.schema.into())),
            (Value::Alert(fields), _) => {
                ALERT_FIELDS.iter().position(|field| field.0 == name).map(|at| fields[at].clone())
            }
            _ => None,
        }
    }

    /// The keys and elements that `range` visits.
    pub(super) fn elements(&self) -> Option<Box<dyn Iterator<Item = (Value, Value)> + '_>> {
        match self {
            Value::Nil => Some(Box::new(std::iter::empty())),
            Value::Int(count) => Some(Box::new((0..*count).map(|at| (Value::Int(at), Value::Int(at))))),
            Value::Labels(labels) => {
                Some(Box::new(labels.iter().map(|(name, value)| (Value::text(name), Value::text(value)))))
            }
            Value::Samples(samples) => {
                Some(Box::new((0_i64..).map(Value::Int).zip(samples.iter().cloned().map(Value::Sample))))
            }
            Value::Arguments(arguments) => {
                Some(Box::new(arguments.iter().map(|(name, value)| (Value::text(name), value.clone()))))
            }
            _ => None,
        }
    }

    /// The bytes that a function may have to pass over.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Value::Text(text) => text.len(),
            Value::Histogram(histogram) => size_of_val(&*histogram.positive) + size_of_val(&*histogram.negative),
            Value::Labels(labels) | Value::Sample(Sample { labels, .. }) => labels.encoded().len(),
            _ => 0,
        }
    }

    /// Go's name for the type, as `printf` shows it.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Value::Nil => "<nil>",
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Float(_) => "float64",
            Value::Histogram(_) => "*histogram.FloatHistogram",
            Value::Text(_) => "string",
            Value::Labels(_) => "map[string]string",
            Value::Sample(_) => "*template.sample",
            Value::Samples(_) => "template.queryResult",
            Value::Arguments(_) => "map[string]interface {}",
            Value::Alert(_) => "struct",
            Value::Time(_) => "*time.Time",
            Value::Duration(_) => "*time.Duration",
        }
    }
}

pub(super) fn wrong_arguments(name: &str, arguments: &[Value]) -> String {
    let types = arguments.iter().map(Value::type_name).collect::<Vec<_>>();
    format!("{name} cannot be called with ({})", types.join(", "))
}

#[derive(Default)]
pub(super) struct Output(String);

impl Output {
    pub(super) fn push(&mut self, text: &str) -> Result<()> {
        if self.0.len() + text.len() > TEXT_BYTES_MAX {
            return Err(format!("a text is longer than {TEXT_BYTES_MAX} bytes"));
        }
        self.0.push_str(text);
        Ok(())
    }

    pub(super) fn finish(self) -> String {
        self.0
    }
}
