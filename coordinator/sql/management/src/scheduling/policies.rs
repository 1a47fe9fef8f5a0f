//! Adding and removing the policies for retention, compression, tiering and refreshes. They are jobs on one
//! hypertable, which may be that of an aggregate's partials.

use crate::arguments::{Arguments, void};
use crate::continuous;
use crate::host::{Host, wait};
use crate::value::{instant, span};
use catalog::{Action, Age, CatalogChange, Job, Span, Tag};
use ddl::errors::{duplicate_object, invalid_value, not_allowed, undefined_object};
use ddl::{check_interval, skip_or};
use definitions::{Hypertable, TableDef};
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState, TableId};
use service::{Notice, Severity};
use std::sync::Arc;
use types::TimeZone;
use types::calendar::US_PER_DAY;

const MINUTE_US: i64 = 60_000_000;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    Retention,
    Compression,
    Tiering,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Retention => "retention",
            Kind::Compression => "compression",
            Kind::Tiering => "tiering",
        }
    }

    fn after(self) -> &'static str {
        match self {
            Kind::Retention => "drop_after",
            Kind::Compression => "compress_after",
            Kind::Tiering => "move_after",
        }
    }

    fn created_before(self) -> Option<&'static str> {
        match self {
            Kind::Retention => Some("drop_created_before"),
            Kind::Compression => Some("compress_created_before"),
            Kind::Tiering => None,
        }
    }

    fn action(self, age: Age) -> Action {
        match self {
            Kind::Retention => Action::Retention(age),
            Kind::Compression => Action::Compression(age),
            Kind::Tiering => Action::Tiering(age),
        }
    }

    pub(crate) fn is_of(self, job: &Job) -> bool {
        match self {
            Kind::Retention => matches!(job.action, Action::Retention(_)),
            Kind::Compression => matches!(job.action, Action::Compression(_)),
            Kind::Tiering => matches!(job.action, Action::Tiering(_)),
        }
    }
}

pub fn add(host: &mut Host<'_>, args: &Arguments, kind: Kind) -> Result<Vec<Row>> {
    let parameter = if kind == Kind::Retention { "relation" } else { "hypertable" };
    let (table, hypertable) = policy_table(host, args.oid(parameter))?;
    host.check_owner(&table)?;
    if kind == Kind::Compression && hypertable.compression.is_none() {
        let what = if host.catalog().aggregate_in(table.id).is_some() { "continuous aggregate" } else { "hypertable" };
        return Err(not_allowed(format!("compression not enabled on {what} \"{}\"", host.name_of(&table)))
            .hint("Enable compression before adding a compression policy."));
    }
    if kind == Kind::Tiering {
        wait(host.session.cluster().tier())?;
    }
    let age = age(args, kind, &table, &hypertable)?;
    check_age(host, &table, age)?;
    if let Some(existing) = existing(host, &table, |job| kind.is_of(job)) {
        let or = if kind == Kind::Compression && !args.bool("if_not_exists", false) {
            " or continuous aggregate"
        } else {
            ""
        };
        let text = format!("{} policy already exists for hypertable{or} \"{}\"", kind.name(), host.name_of(&table));
        return already(host, args, text, existing.action.age() == Some(age));
    }
    let schedule_interval = match span(args.argument("schedule_interval"))? {
        Some(given) => given,
        None => default_interval(kind, &table, &hypertable),
    };
    schedule(host, args, &table, kind.action(age), schedule_interval)
}

/// The compression policy that comes with a new table: from tomorrow on, once a day, for rows older than one chunk interval.
pub(crate) fn add_default(host: &mut Host<'_>, table: &TableDef, hypertable: &Hypertable) -> Result<()> {
    let width = hypertable.slicing.width();
    let age = match is_integer(table, hypertable) {
        true => Age::Units(width),
        false => Age::OfRows(Span { months: 0, days: (width / US_PER_DAY) as i32, micros: width % US_PER_DAY }),
    };
    let next_start_us = Some(host.session.times()?.now_us.saturating_add(US_PER_DAY));
    let job = new_job(host, Some(table.id), Action::Compression(age), Span { days: 1, ..Span::default() });
    host.change(CatalogChange::AddJob(Job { next_start_us, ..job }))
}

/// # Errors
/// `0A000` for partials, whose chunks are not made in the order of their rows.
pub(crate) fn check_age(host: &mut Host<'_>, table: &TableDef, age: Age) -> Result<()> {
    match age {
        Age::SinceMade(_) if host.catalog().aggregate_in(table.id).is_some() => {
            Err(Error::unsupported("a policy by the time of creation on a continuous aggregate")
                .hint("Give the age of the buckets with drop_after or compress_after."))
        }
        _ => Ok(()),
    }
}

/// A refresh always reads tiered rows and chooses its own steps, so a policy only shows these in its configuration.
const REFRESH_ARGUMENTS: &[&str] =
    &["include_tiered_data", "buckets_per_batch", "max_batches_per_execution", "refresh_newest_first"];

/// Whether the configuration of a refresh policy may have the key beside its window. Segments are always compressed.
pub(crate) fn is_refresh_option(key: &str) -> bool {
    REFRESH_ARGUMENTS.contains(&key) || matches!(key, "compress_after_refresh" | "verbose_log")
}

/// # Errors
/// `22023` if a changed policy refreshes a part of another one's window.
pub(crate) fn check_window(host: &mut Host<'_>, table: &TableDef, job: &Job) -> Result<()> {
    match existing(host, table, |other| other.id != job.id && other.action.conflicts_with(&job.action)) {
        Some(_) => Err(overlap(host, table)),
        None => Ok(()),
    }
}

fn overlap(host: &mut Host<'_>, table: &TableDef) -> Error {
    let name = host.name_of(table);
    invalid_value(format!("refresh interval overlaps with an existing continuous aggregate policy on \"{name}\""))
}

pub fn add_refresh(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (aggregate, catalog) = (continuous::owned(host, args)?, host.catalog());
    let table = catalog.partials_of(&aggregate);
    let (_, time) = table.time_column().expect("partials are a hypertable");
    let offset = |name: &str| match (args.value(name), time.ty.arrow().is_integer()) {
        (Value::Null, _) => Ok(None),
        (Value::Int(_) | Value::Text(_), true) => units(args, name, table).map(Some),
        (Value::Interval(_) | Value::Text(_), false) => Ok(span(args.argument(name))?.map(Age::OfRows)),
        _ => Err(invalid_value(format!("invalid parameter value for {name}"))),
    };
    let (start, end) = (offset("start_offset")?, offset("end_offset")?);
    if start
        .zip(end)
        .is_some_and(|(start, end)| start.length().saturating_sub(end.length()) / 2 < aggregate.bucket.length())
    {
        let detail = format!(
            "The start and end offsets must cover at least two buckets in the valid time range of type \"{}\".",
            time.ty
        );
        return Err(invalid_value("policy refresh window too small").detail(detail));
    }
    let option = |key: &&str| match args.value(key) {
        Value::Bool(flag) => Some((key.to_string(), flag.to_string())),
        Value::Int(count) => Some((key.to_string(), count.to_string())),
        _ => None,
    };
    let action = Action::Refresh { start, end, options: REFRESH_ARGUMENTS.iter().filter_map(option).collect() };
    if let Some(existing) = existing(host, table, |job| job.action.conflicts_with(&action)) {
        let is_same =
            matches!(existing.action, Action::Refresh { start: from, end: to, .. } if (from, to) == (start, end));
        let text = format!("continuous aggregate refresh policy already exists for \"{}\"", host.name_of(table));
        return match (args.bool("if_not_exists", false), is_same) {
            (true, _) => already(host, args, text, is_same),
            (false, true) => Err(invalid_value(text)),
            (false, false) => Err(overlap(host, table)),
        };
    }
    let interval =
        span(args.argument("schedule_interval"))?.ok_or_else(|| invalid_value("cannot use NULL schedule interval"))?;
    schedule(host, args, table, action, interval)
}

fn is_refresh(job: &Job) -> bool {
    matches!(job.action, Action::Refresh { .. })
}

/// An age by a time column of integers.
fn units(args: &Arguments, name: &str, table: &TableDef) -> Result<Age> {
    if table.hypertable.iter().all(|hypertable| hypertable.integer_now.is_none()) {
        return Err(Error::new(SqlState::UNDEFINED_FUNCTION, "integer_now function not set")
            .detail(format!("\"{name}\" is counted from now, which an integer time column does not tell."))
            .hint("Call set_integer_now_func for the hypertable."));
    }
    let invalid = || invalid_value(format!("invalid value for parameter {name}"));
    args.int(name)?.map(Age::Units).ok_or_else(invalid)
}

fn schedule(
    host: &mut Host<'_>,
    args: &Arguments,
    table: &TableDef,
    action: Action,
    schedule_interval: Span,
) -> Result<Vec<Row>> {
    check_interval(schedule_interval)?;
    let context = host.session.times()?;
    let initial_start_us = instant(args.argument("initial_start"), &context)?;
    let job = Job {
        fixed_schedule: initial_start_us.is_some(),
        initial_start_us,
        time_zone: time_zone(args)?,
        next_start_us: initial_start_us,
        ..new_job(host, Some(table.id), action, schedule_interval)
    };
    add_job(host, job)
}

/// The result is its id.
pub fn add_job(host: &mut Host<'_>, job: Job) -> Result<Vec<Row>> {
    let id = job.id;
    host.change(CatalogChange::AddJob(job))?;
    Ok(vec![vec![Value::Int(id.into())]])
}

/// One that is due at once.
pub fn new_job(host: &Host<'_>, table: Option<TableId>, action: Action, schedule_interval: Span) -> Job {
    let (max_runtime, retry_period) = match action {
        Action::Retention(_) => (Span::of_micros(5 * MINUTE_US), Span::of_micros(5 * MINUTE_US)),
        Action::Compression(_) => (Span::default(), Span::of_micros(60 * MINUTE_US)),
        Action::Tiering(_) => (Span::default(), Span::of_micros(5 * MINUTE_US)),
        _ => (Span::default(), schedule_interval),
    };
    Job { max_runtime, ..Job::new(host.session.cluster().new_job_id(), table, action, schedule_interval, retry_period) }
}

fn policy_table(host: &mut Host<'_>, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable)> {
    let table = host.table(oid)?;
    match table.hypertable.clone() {
        Some(hypertable) => Ok((table, hypertable)),
        None => {
            let message = format!("\"{}\" is not a hypertable or a continuous aggregate", table.name);
            Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, message))
        }
    }
}

fn age(args: &Arguments, kind: Kind, table: &TableDef, hypertable: &Hypertable) -> Result<Age> {
    let (after, created_before) = (kind.after(), kind.created_before());
    let (of_rows, made) = (args.argument(after), created_before.and_then(|name| args.argument(name)));
    let made = span(made)?;
    match (of_rows, made) {
        (Some(_), Some(_)) | (None, None) => Err(invalid_value(match created_before {
            Some(other) => format!("need to specify one of \"{after}\" or \"{other}\""),
            None => format!("{after} cannot be NULL"),
        })),
        (None, Some(span)) => Ok(Age::SinceMade(span)),
        (Some(_), None) if is_integer(table, hypertable) => units(args, after, table),
        (Some(argument), None) => match span(Some(argument))? {
            Some(span) => Ok(Age::OfRows(span)),
            None if kind != Kind::Compression => Err(invalid_value(format!("invalid value for parameter {after}"))
                .hint("Interval duration is required for hypertables with timestamp-based time dimension.")),
            None => Err(not_allowed(format!("unsupported {after} argument type, expected type : interval"))
                .hint("Pass an interval, as in INTERVAL '7 days'.")),
        },
    }
}

fn is_integer(table: &TableDef, hypertable: &Hypertable) -> bool {
    let time = table.column_by_id(hypertable.time_column).expect("a hypertable keeps its time column");
    time.ty.is_integer()
}

/// Chunks become old one interval after the other; half of it, but at most 12 hours, is soon enough to compress them.
fn default_interval(kind: Kind, table: &TableDef, hypertable: &Hypertable) -> Span {
    match kind {
        Kind::Retention => Span { days: 1, ..Span::default() },
        Kind::Compression if is_integer(table, hypertable) => Span { days: 1, ..Span::default() },
        Kind::Compression => Span::of_micros(hypertable.slicing.width().min(US_PER_DAY) / 2),
        Kind::Tiering => Span::of_micros(60 * MINUTE_US),
    }
}

/// # Errors
/// `22023` for a zone nobody knows.
pub(crate) fn time_zone(args: &Arguments) -> Result<Option<String>> {
    let name = args.text("timezone");
    match name.filter(|name| TimeZone::find(name).is_none()) {
        None => Ok(name.map(str::to_owned)),
        Some(name) => Err(invalid_value(format!("time zone \"{name}\" not recognized"))),
    }
}

pub(crate) fn existing(host: &mut Host<'_>, table: &TableDef, is_it: impl Fn(&Job) -> bool) -> Option<Arc<Job>> {
    let catalog = host.catalog();
    catalog.jobs_with(Tag::Uses(table.id.0)).find(|job| is_it(job)).cloned()
}

fn already(host: &mut Host<'_>, args: &Arguments, text: String, same: bool) -> Result<Vec<Row>> {
    if !args.bool("if_not_exists", false) {
        return Err(duplicate_object(text).hint("Set option \"if_not_exists\" to true to avoid error."));
    }
    host.notice(match same {
        true => Notice::notice(format!("{text}, skipping")),
        false => Notice { severity: Severity::Warning, ..Notice::notice(text) }
            .detail("A policy already exists with different arguments.")
            .hint("Remove the existing policy before adding a new one."),
    });
    Ok(vec![vec![Value::Int(-1)]])
}

pub fn remove_retention(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    remove(host, args, "relation", Kind::Retention)?;
    Ok(vec![void()])
}

pub fn remove_compression(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    Ok(vec![vec![Value::Bool(remove(host, args, "hypertable", Kind::Compression)?)]])
}

/// Whether there was one.
pub(crate) fn remove(host: &mut Host<'_>, args: &Arguments, parameter: &str, kind: Kind) -> Result<bool> {
    let (table, _) = policy_table(host, args.oid(parameter))?;
    host.check_owner(&table)?;
    let message = format!("{} policy not found for hypertable \"{}\"", kind.name(), host.name_of(&table));
    let job = existing(host, &table, |job| kind.is_of(job));
    removed(host, job, args.bool("if_exists", false), message)
}

pub fn remove_refresh(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (aggregate, catalog) = (continuous::owned(host, args)?, host.catalog());
    let table = catalog.partials_of(&aggregate);
    let (job, message) = (
        existing(host, table, is_refresh),
        format!("continuous aggregate policy not found for \"{}\"", host.name_of(table)),
    );
    removed(host, job, args.bool("if_exists", args.bool("if_not_exists", false)), message)?;
    while let Some(further) = existing(host, table, is_refresh) {
        host.change(CatalogChange::DropJob(further.id))?;
    }
    Ok(vec![void()])
}

fn removed(host: &mut Host<'_>, job: Option<Arc<Job>>, if_exists: bool, message: String) -> Result<bool> {
    if let Some(job) = job {
        host.change(CatalogChange::DropJob(job.id))?;
        return Ok(true);
    }
    skip_or(host.session, if_exists, undefined_object(message))?;
    Ok(false)
}
