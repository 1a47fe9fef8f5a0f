//! From an `ExportMetricsServiceRequest` to samples. The fields are those of OpenTelemetry's `metrics.proto`.

use super::attributes::{self, Labels};
use super::message::{Field, Node};
use super::{exponential, names};
use crate::http::answer::invalid;
use crate::http::memory::Memory;
use crate::http::prometheus::histogram::HistogramSample;
use crate::http::prometheus::samples::{Sample, Samples};
use crate::http::prometheus::{NAME, STALE_BITS};
use proto::{Result, SqlState};
use std::collections::BTreeSet;
use std::ops::Range;

const CUMULATIVE: u64 = 2;
/// A flag of a data point that ends its series.
const NO_RECORDED_VALUE: u64 = 1;
const TARGET_INFO: &str = "target_info";
/// Half of the time for which PromQL looks back, so that each point finds a sample of `target_info`.
const TARGET_INFO_STEP_MS: i64 = 150_000;
const PARTS_MAX: usize = 10_000;
const REASONS_MAX: usize = 100;
/// The most that a resource, a scope, a name or a data point takes for each byte of its encoding, while it is translated.
const TRANSLATED_BYTES_PER_BYTE: usize = 40;
const BAD_ATTRIBUTE: &str = "an attribute has a NUL character, or a key without letters and digits";

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Gauge,
    Sum,
    Histogram,
    ExponentialHistogram,
    Summary,
}

const KINDS: [(Field, Kind); 5] = [
    ((5, "gauge"), Kind::Gauge),
    ((7, "sum"), Kind::Sum),
    ((9, "histogram"), Kind::Histogram),
    ((10, "exponentialHistogram"), Kind::ExponentialHistogram),
    ((11, "summary"), Kind::Summary),
];

pub struct Translation {
    pub samples: Samples,
    /// The rows of each data point.
    pub point_rows: Vec<Range<usize>>,
    /// Data points that were left out.
    pub rejected_count: usize,
    pub reasons: Vec<String>,
    /// `job` and `instance` of the current resource, and the times of its points.
    target: Labels,
    times_ms: BTreeSet<i64>,
    /// Why the points of the current resource are left out.
    resource_problem: Option<String>,
    /// The labels of the current instrumentation scope.
    scope: Labels,
    /// Why the points of the current scope are left out.
    scope_problem: Option<String>,
    buffer: String,
}

/// One sample of a data point: what it adds to the metric's name and to the labels, and its value.
struct Part {
    suffix: &'static str,
    label: Option<(&'static str, f64)>,
    value: f64,
}

impl Translation {
    /// # Errors
    /// `22P02` for a message that is malformed outside of its data points and attributes; of [`Memory::grow`].
    pub fn of(request: Node<'_>, memory: Memory) -> Result<Translation> {
        let mut all = Translation {
            samples: Samples::new(0, memory),
            point_rows: Vec::new(),
            rejected_count: 0,
            reasons: Vec::new(),
            target: Labels::new(),
            times_ms: BTreeSet::new(),
            resource_problem: None,
            scope: Labels::new(),
            scope_problem: None,
            buffer: String::new(),
        };
        request.each((1, "resourceMetrics"), |message| {
            let resource = message.get((1, "resource"))?;
            all.counted(resource.map_or(0, Node::bytes_count), |all| all.add_resource(message, resource))
        })?;
        Ok(all)
    }

    /// Holds the memory for translating so many bytes while `work` runs.
    fn counted<T>(&mut self, bytes_count: usize, work: impl FnOnce(&mut Translation) -> Result<T>) -> Result<T> {
        self.samples.memory.grow(bytes_count * TRANSLATED_BYTES_PER_BYTE)?;
        let done = work(self);
        self.samples.memory.shrink(bytes_count * TRANSLATED_BYTES_PER_BYTE);
        done
    }

    fn add_resource(&mut self, message: Node<'_>, resource: Option<Node<'_>>) -> Result<()> {
        let read = resource.map(|resource| attributes::read(resource, (1, "attributes"))).transpose();
        self.resource_problem = read.as_ref().err().map(|error| error.message.clone());
        let mut others = read.ok().flatten().unwrap_or_default();
        let [namespace, service, instance] =
            ["service.namespace", "service.name", "service.instance.id"].map(|key| others.remove(key));
        let job = match (namespace, service) {
            (Some(namespace), Some(service)) => format!("{namespace}/{service}"),
            (_, service) => service.unwrap_or_default().into_owned(),
        };
        self.target =
            [("job".to_owned(), job), ("instance".to_owned(), instance.unwrap_or_default().into_owned())].into();
        self.target.retain(|_, value| !value.is_empty());
        message.each((2, "scopeMetrics"), |scope| {
            let parts = [scope.get((1, "scope"))?, scope.get((3, "schemaUrl"))?];
            let bytes_count = parts.into_iter().flatten().map(Node::bytes_count).sum::<usize>();
            self.counted(bytes_count, |all| all.add_scope(scope))
        })?;

        let times_ms = std::mem::take(&mut self.times_ms);
        let (Some(&first), Some(&last), false) = (times_ms.first(), times_ms.last(), others.is_empty()) else {
            return Ok(());
        };
        match attributes::labels(&others) {
            Some(labels)
                if !self.target.is_empty() || labels.contains_key("job") || labels.contains_key("instance") =>
            {
                let steps = times_ms.iter().map(|time| time - (time - first) % TARGET_INFO_STEP_MS);
                let mut samples = steps.chain([last]).map(|time| (time, 1.0)).collect::<Vec<Sample>>();
                samples.dedup();
                self.add_series(&[(NAME, TARGET_INFO)], &labels, &samples, None)?;
                self.samples.descriptions.add(TARGET_INFO, "gauge", "Target metadata", "");
            }
            Some(_) => {}
            None => self.report(TARGET_INFO, BAD_ATTRIBUTE),
        }
        Ok(())
    }

    /// Two libraries may report the same metric with the same attributes, so the scope's labels keep their series apart.
    fn add_scope(&mut self, message: Node<'_>) -> Result<()> {
        let read = attributes::scope_labels(message).and_then(|labels| labels.ok_or_else(|| invalid(BAD_ATTRIBUTE)));
        self.scope_problem = read.as_ref().err().map(|error| error.message.clone());
        self.scope = read.unwrap_or_default();
        message.each((2, "metrics"), |metric| self.add_metric(metric))?;
        // `target_info` describes the resource, and belongs to no scope.
        self.scope.clear();
        Ok(())
    }

    fn add_metric(&mut self, metric: Node<'_>) -> Result<()> {
        let sent_name = metric.read((1, "name"), Node::text)?;
        for (field, kind) in KINDS {
            if let Some(data) = metric.get(field)? {
                let bytes_count = sent_name.len() + metric.get((3, "unit"))?.map_or(0, Node::bytes_count);
                return self.counted(bytes_count, |all| all.add_data(metric, &sent_name, kind, data));
            }
        }
        self.report(&sent_name, "its type is not supported");
        Ok(())
    }

    fn add_data(&mut self, metric: Node<'_>, sent_name: &str, kind: Kind, data: Node<'_>) -> Result<()> {
        let unit = metric.read((3, "unit"), Node::text)?;
        let (type_name, ending) = match kind {
            Kind::Sum if data.read((3, "isMonotonic"), Node::integer)? != 0 => ("counter", Some("total")),
            Kind::Gauge if unit == "1" => ("gauge", Some("ratio")),
            Kind::Gauge | Kind::Sum => ("gauge", None),
            Kind::Histogram | Kind::ExponentialHistogram => ("histogram", None),
            Kind::Summary => ("summary", None),
        };
        let units = names::unit_suffixes(&unit);
        let name = match kind {
            Kind::Sum | Kind::Histogram | Kind::ExponentialHistogram
                if data.read((2, "aggregationTemporality"), Node::integer)? != CUMULATIVE =>
            {
                Err("delta temporality is not supported")
            }
            _ => names::metric(sent_name, &units, ending).ok_or("its name has no letter and no digit"),
        };
        let mut problem = None;
        data.each((1, "dataPoints"), |point| {
            let why = match &name {
                _ if self.resource_problem.is_some() => self.resource_problem.clone(),
                _ if self.scope_problem.is_some() => self.scope_problem.clone(),
                Ok(name) => match self.counted(point.bytes_count(), |all| all.add_point(name, kind, point)) {
                    Err(error) if error.code == SqlState::INVALID_TEXT_REPRESENTATION => Some(error.message),
                    added => added?.map(str::to_owned),
                },
                Err(why) => Some((*why).to_owned()),
            };
            self.rejected_count += usize::from(why.is_some());
            problem = problem.take().or(why);
            Ok(())
        })?;
        if let Some(why) = problem {
            self.report(sent_name, &why);
        }
        if let Ok(name) = name {
            let help = metric.read((2, "description"), Node::text)?;
            self.samples.descriptions.add(&name, type_name, &help, &units.join("_"));
        }
        Ok(())
    }

    /// Returns the reason if it is left out.
    fn add_point(&mut self, name: &str, kind: Kind, point: Node<'_>) -> Result<Option<&'static str>> {
        let (attributes_field, flags_field) = match kind {
            Kind::Histogram => (9, 10),
            Kind::ExponentialHistogram => (1, 10),
            _ => (7, 8),
        };
        let Some(labels) = attributes::labels(&attributes::read(point, (attributes_field, "attributes"))?) else {
            return Ok(Some(BAD_ATTRIBUTE));
        };
        let is_stale = point.read((flags_field, "flags"), Node::integer)? & NO_RECORDED_VALUE != 0;
        let time_ms = point.read((3, "timeUnixNano"), Node::integer)?.cast_signed() / 1_000_000;
        let first_row = self.samples.rows_count();
        if kind == Kind::ExponentialHistogram {
            let histogram = if is_stale { None } else { Some(exponential::histogram(point)?) };
            if !self.add_series(&[(NAME, name)], &labels, &[], Some((time_ms, histogram)))? {
                return Ok(Some(BAD_ATTRIBUTE));
            }
        }
        for Part { suffix, label, value } in parts(kind, point)? {
            let (name, label) = (format!("{name}{suffix}"), label.map(|(name, bound)| (name, promql::decimal(bound))));
            let mut own = vec![(NAME, name.as_str())];
            own.extend(label.as_ref().map(|(name, bound)| (*name, bound.as_str())));
            let value = if is_stale { f64::from_bits(STALE_BITS) } else { value };
            if !self.add_series(&own, &labels, &[(time_ms, value)], None)? {
                return Ok(Some(BAD_ATTRIBUTE));
            }
        }
        self.point_rows.push(first_row..self.samples.rows_count());
        self.times_ms.insert(time_ms);
        Ok(None)
    }

    /// The series' `own` labels and those of the target and the scope replace `others` of the same names. Returns whether they are valid.
    fn add_series(
        &mut self,
        own: &[(&str, &str)],
        others: &Labels,
        samples: &[Sample],
        histogram: Option<HistogramSample>,
    ) -> Result<bool> {
        let is_free = |name: &str| {
            !self.target.contains_key(name) && !self.scope.contains_key(name) && own.iter().all(|own| own.0 != name)
        };
        let all = others.iter().filter(|(name, _)| is_free(name.as_str())).chain(&self.target).chain(&self.scope);
        let mut labels = own.to_vec();
        labels.extend(all.map(|(name, value)| (name.as_str(), value.as_str())));
        let Some(texts) = self.samples.add_labelled(&mut labels, samples, &mut self.buffer)? else { return Ok(false) };
        if let Some(histogram) = histogram {
            self.samples.add_histogram(texts, histogram)?;
        }
        Ok(true)
    }

    fn report(&mut self, metric: &str, why: &str) {
        let reason = format!("metric \"{metric:.255}\": {why}");
        if self.reasons.len() < REASONS_MAX && !self.reasons.contains(&reason) {
            self.reasons.push(reason);
        }
    }
}

/// The samples of a data point that are floats.
fn parts(kind: Kind, point: Node<'_>) -> Result<Vec<Part>> {
    if kind == Kind::ExponentialHistogram {
        return Ok(Vec::new());
    }
    let plain = |suffix: &'static str, value: f64| Part { suffix, label: None, value };
    if matches!(kind, Kind::Gauge | Kind::Sum) {
        let value = match point.get((6, "asInt"))? {
            Some(integer) => integer.integer()?.cast_signed() as f64,
            None => point.read((4, "asDouble"), Node::double)?,
        };
        return Ok(vec![plain("", value)]);
    }
    let count = point.read((4, "count"), Node::integer)? as f64;
    let sum = point.get((5, "sum"))?.map(Node::double).transpose()?;
    let mut parts = vec![plain("_count", count)];
    if kind == Kind::Summary {
        parts.push(plain("_sum", sum.unwrap_or_default()));
        point.each((6, "quantileValues"), |pair| {
            if parts.len() > PARTS_MAX {
                return Err(invalid(format!("a data point has more than {PARTS_MAX} quantiles")));
            }
            let label = Some(("quantile", pair.read((1, "quantile"), Node::double)?));
            parts.push(Part { suffix: "", label, value: pair.read((2, "value"), Node::double)? });
            Ok(())
        })?;
        return Ok(parts);
    }
    parts.extend(sum.map(|sum| plain("_sum", sum)));
    let bucket = |bound: f64, value: f64| Part { suffix: "_bucket", label: Some(("le", bound)), value };
    let (bounds, mut total) = (point.numbers((7, "explicitBounds"), Node::double)?, 0_u64);
    for (bound, count) in bounds.into_iter().zip(point.numbers((6, "bucketCounts"), Node::integer)?) {
        total = total.saturating_add(count);
        parts.push(bucket(bound, total as f64));
    }
    parts.push(bucket(f64::INFINITY, count));
    Ok(parts)
}
