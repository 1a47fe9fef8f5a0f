//! Times whose zone stands in another column of their row.

use super::moment::{self, Offset};
use super::zone::{ABBREVIATIONS, is_zone_name, stated_zone};
use crate::column::is_missing;
use crate::names::{has_word, is_among, is_bookkeeping, says_utc};
use crate::options::ReadOptions;
use crate::record::Record;
use anyhow::bail;

/// A column of such a name says nothing but the zone, and is merged into the time.
const PLAIN_NAMES: &str = "tz tz_cd timezone time_zone zeitzone aikavyöhyke utc_offset";

#[derive(Debug, Clone)]
pub struct ZoneColumn {
    pub time: usize,
    pub zone: usize,
    pub is_merged: bool,
    name: String,
}

impl ZoneColumn {
    /// One for each column of local times that has a zone beside it. `rows` are the first of the file.
    ///
    /// # Errors
    /// If a column may give the zone, but it is not clear how.
    pub fn find(names: &[String], rows: &[Record], options: &ReadOptions) -> anyhow::Result<Vec<ZoneColumn>> {
        let values = |at: usize| rows.iter().map(move |row| row.get(at).trim()).filter(|field| !is_missing(field));
        let all = |at: usize, fits: &dyn Fn(&str) -> bool| {
            values(at).next().is_some() && values(at).filter(|field| !fits(field)).nth(values(at).count() / 4).is_none()
        };
        let is_free = |at: &usize| {
            !names[*at].is_empty() && !options.is_skipped(&names[*at]) && options.given_type(&names[*at]).is_none()
        };
        let is_local = |field: &str| {
            moment::in_any_order(field).is_some_and(|time| time.has_time && time.offset == Offset::Missing)
        };
        let is_offset = |field: &str| {
            (field.starts_with(['U', 'G']) || field.contains(':'))
                && moment::offset_seconds(field).is_some_and(|seconds| seconds != 0 && seconds % 1800 == 0)
        };
        let is_zone = |at: &usize| match &options.time_zone {
            Some(_) => is_among(&names[*at], PLAIN_NAMES) && all(*at, &|field| moment::offset(field, 0).is_some()),
            // `tz` is also a torque.
            None if is_zone_name(&names[*at]) => all(*at, &|field| {
                !is_local(field)
                    && (!has_word(&names[*at], "tz")
                        || field.parse::<f64>().is_err()
                        || field.starts_with(['+', '-']) && !field.contains('.'))
            }),
            None => all(*at, &|field| {
                is_offset(field)
                    || field.contains('/') && moment::offset(field, 0).is_some()
                    || names[*at] == "zone" && field.len() > 2 && is_among(field, ABBREVIATIONS)
            }),
        };
        let given = options.zone_column.as_ref().map(|given| options.place_of(given, names)).transpose()?;
        let zones = given.map_or_else(|| (0..names.len()).filter(is_free).filter(is_zone).collect(), |at| vec![at]);
        if zones.is_empty() || options.wants_no_time_column() || options.time_format.is_some() {
            return Ok(Vec::new());
        }
        let is_time = |name: &str| {
            let ty = options.given_type(name).or(options.type_in_table(name));
            !name.is_empty()
                && !options.is_skipped(name)
                && ty.is_none_or(|ty| ty.starts_with("timestamp") || ty == "date")
        };
        let times = (0..names.len())
            .filter(|at| is_time(&names[*at]) && !says_utc(&names[*at]) && all(*at, &is_local))
            .collect::<Vec<_>>();
        // In a list that begins with `created_at` or `last_login`, the zone is a user's setting.
        let is_setting = given.is_none()
            && times.first().is_some_and(|at| is_bookkeeping(&names[*at]))
            && !times
                .iter()
                .any(|at| !is_bookkeeping(&names[*at]) && has_word(&names[*at], "time timestamp datetime start"));
        let mut found = Vec::new();
        for time in times.into_iter().filter(|at| !is_setting && (given.is_some() || !is_bookkeeping(&names[*at]))) {
            let shared = |zone: &usize| {
                names[*zone].split('_').filter(|word| *word != "time" && has_word(&names[time], word)).count()
            };
            let of = |zone: usize| ZoneColumn {
                time,
                zone,
                name: names[zone].clone(),
                is_merged: is_among(&names[zone], PLAIN_NAMES) && options.existing(&names[zone]).is_none(),
            };
            let is_readable = |zone: usize| all(zone, &|field| moment::offset(&of(zone).zone_text(field), 0).is_some());
            let best = zones
                .iter()
                .rev()
                .max_by_key(|zone| (shared(zone), is_readable(**zone), is_among(&names[**zone], PLAIN_NAMES)));
            let own = of(*best.expect("there are zones"));
            let (name, sample) = (&own.name, values(own.zone).next().unwrap_or_default());
            if !is_readable(own.zone) {
                bail!(
                    "column \"{name}\" gives the zone as {sample:?}. Say --time-zone with a name such as Europe/Berlin, or an offset such as +01:00"
                );
            }
            let is_clear = is_among(name, PLAIN_NAMES)
                || is_zone_name(name)
                    && (zones.len() == 1 || shared(&own.zone) > 0)
                    && !has_word(name, "user home account");
            if given.is_none() && !is_clear {
                bail!(
                    "is \"{}\" in the zone of column \"{name}\", such as {sample:?}? Say --zone-column {name}, or else --time-zone UTC or another zone",
                    names[time]
                );
            }
            found.push(own);
        }
        Ok(found)
    }

    fn zone_text(&self, field: &str) -> String {
        stated_zone(&self.name, field).unwrap_or_else(|| field.to_owned())
    }

    pub fn apply(&self, row: &mut Record) {
        let (time, zone) = (row.get(self.time).trim(), row.get(self.zone).trim());
        if !is_missing(time) && !is_missing(zone) {
            // A spreadsheet leaves out the clock at midnight.
            let clock = if time.len() <= 10 { " 00:00" } else { "" };
            row.replace(self.time, &format!("{time}{clock} {}", self.zone_text(zone)));
        }
    }
}
