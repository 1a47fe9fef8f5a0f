//! Picks the column that a hypertable is partitioned by, or says which flags would make one.

use crate::column::Column;
use crate::names::{Timeliness, is_bookkeeping, timeliness};
use crate::plan::{Format, Plan};
use crate::profile::Profile;
use crate::time::moment::{SECOND_US, time_of_day};
use crate::time::{Start, is_zone_name};
use anyhow::{bail, ensure};

const HALF_HOUR_US: i64 = 1800 * SECOND_US;

impl Plan {
    /// The place of the first column of times that has no gap. One with clocks comes before one of dates, the time of an event
    /// before that of its record, and one called `time` before others.
    pub(crate) fn choose_time_column(
        &mut self,
        chosen: Option<usize>,
        profiles: &[Profile],
    ) -> anyhow::Result<Option<usize>> {
        for column in &self.columns {
            if let Some(twin) = self.twin_with_zone(column) {
                bail!(
                    "{} is hours apart from {}, and may be local time. Say --time-zone with its zone, or with UTC",
                    column.name,
                    twin.name
                );
            }
        }
        if self.columns.iter().filter_map(|column| column.timeline.as_ref()).all(|own| own.has_assumed_zone())
            && self.columns.iter().any(|own| own.timeline.is_some())
        {
            let zone = self.columns.iter().find(|column| is_zone_name(&column.name) && !column.is_empty);
            self.notes.extend(zone.map(|zone| {
                format!(
                    "warning: the column {} is not applied to the times; see --zone-column and --time-zone",
                    zone.name
                )
            }));
        }
        if self.options.wants_no_time_column() || !self.options.existing.is_empty() {
            return Ok(None);
        }
        let candidates = self.columns.iter().filter(|column| chosen.is_none_or(|chosen| chosen == column.place));
        let candidates = candidates.filter_map(|column| Some((column, column.timeline.as_ref()?)));
        let best = candidates.min_by_key(|(column, timeline)| {
            let is_constant = timeline.bounds_us.is_none_or(|(min, max)| min == max);
            (
                timeline.empty_line.is_some(),
                is_constant,
                is_bookkeeping(&column.name) && !column.name.contains("creat"),
                column.sql_type == "date",
                !["time", "timestamp"].contains(&column.name.as_str()),
                self.columns
                    .iter()
                    .any(|other| other.name != column.name && other.name == column.name.replace("end", "start")),
            )
        });
        let problem = match best.map(|(column, timeline)| (column, timeline.empty_line)) {
            Some((column, None)) => {
                let clock = self
                    .columns
                    .iter()
                    .find(|own| own.sql_type == "text" && time_of_day(&profiles[own.place].times.first).is_some());
                let clock = clock.filter(|_| column.sql_type == "date");
                self.notes.extend(clock.map(|clock| {
                    format!("if {1} is the time of day, say --time-column {0},{1}", column.name, clock.name)
                }));
                return Ok(Some(column.place));
            }
            Some((column, Some(line))) => {
                let way_out =
                    if matches!(self.format, Format::Text(_)) { "; --odd-lines skip leaves such rows out" } else { "" };
                format!(
                    "\"{}\" cannot be the time column, because {} {line} has no time{way_out}",
                    column.name,
                    self.line()
                )
            }
            None => format!("there is no time column; {}", self.way_to_time_column(profiles)),
        };
        ensure!(chosen.is_none(), problem);
        self.notes.push(format!("warning: {problem}"));
        Ok(None)
    }

    /// For a column whose zone is assumed, one whose zone is known and whose times differ from it by an offset.
    fn twin_with_zone(&self, column: &Column) -> Option<&Column> {
        let (min, max) = column.timeline.as_ref().filter(|own| own.has_assumed_zone())?.bounds_us?;
        let is_offset = |a_us: i64, b_us: i64| {
            let step_us = (a_us / SECOND_US - b_us / SECOND_US).abs() * SECOND_US;
            step_us % HALF_HOUR_US == 0 && (2..=28).contains(&(step_us / HALF_HOUR_US))
        };
        self.columns.iter().filter(|other| other.sql_type != "date").find(|other| {
            let bounds = other.timeline.as_ref().filter(|own| !own.has_assumed_zone()).and_then(|own| own.bounds_us);
            bounds.is_some_and(|(other_min, other_max)| is_offset(min, other_min) && is_offset(max, other_max))
        })
    }

    fn way_to_time_column(&self, profiles: &[Profile]) -> String {
        let first = |column: &Column| profiles[column.place].times.first.as_str();
        let find = |fits: &dyn Fn(&Column) -> bool| {
            self.columns.iter().find(|column| fits(column)).map(|column| column.name.as_str())
        };
        let is_timely = |column: &Column| timeliness(&column.name) >= Timeliness::Likely;
        if let Some(name) = find(&|column| (column.place == 0 || is_timely(column)) && Start::is_needed(first(column)))
        {
            format!("{name} lacks a date or a year, which --start-date gives it")
        } else if let Some(name) = find(&|column| {
            (column.name == "year" || is_timely(column))
                && first(column).parse::<u32>().is_ok_and(|year| (1500..2200).contains(&year))
        }) {
            format!("--time-column {name} --time-format %Y makes one")
        } else if matches!(self.format, Format::Objects(_)) && find(&|column| column.sql_type == "jsonb").is_some() {
            "--time-column makes one, and --rows-in reads the rows inside a member".to_owned()
        } else {
            format!("--time-column {} and --time-format make one", find(&is_timely).unwrap_or("COLUMN"))
        }
    }
}
