//! Gives each local time of a column its offset.
//!
//! When clocks go back, an hour comes twice. Consecutive rows in that hour are a *run*. Where the times of a run step back once,
//! the second pass begins. A run that shows no such step, and a time that the clocks have skipped, need `--clock-change`.

use super::century;
use super::form::Form;
use super::moment::{DAY_US, Moment, Offset, SECOND_US};
use super::summer_time::Jumps;
use super::zone::Zone;
use crate::options::{ReadOptions, Side};
use anyhow::{Context, bail};
use std::ops::Range;
use types::TimeZone;

/// The times of one column, after all of them were read.
#[derive(Debug, Clone)]
pub struct Timeline {
    pub form: Form,
    /// `None` if no value needs one.
    zone: Option<Zone>,
    /// The rows, counted from 0 and ascending, that have the offset from before the clocks changed.
    before_change: Vec<Range<u64>>,
    /// The first and the last value as written, with their rows.
    ends: [Option<(u64, String)>; 2],
    pub bounds_us: Option<(i64, i64)>,
    /// The first line without a time.
    pub empty_line: Option<u64>,
    notes: Vec<String>,
    first_year: Option<i64>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Local {
    Plain,
    Repeated,
    /// The first time after the repeated hour. Meters also write it for the end of the first pass.
    Edge,
    Skipped,
}

/// With the offsets before and after the change, which are the same for a plain time.
pub(super) fn classify(zone: &TimeZone, local_us: i64) -> (Local, i32, i32) {
    let (before, after) = (zone.offset_at_utc(local_us - DAY_US), zone.offset_at_utc(local_us + DAY_US));
    let holds = |offset: i32, local_us: i64| zone.offset_at_utc(local_us - i64::from(offset) * SECOND_US) == offset;
    if before == after {
        return (Local::Plain, before, before);
    }
    match (holds(before, local_us), holds(after, local_us)) {
        (true, true) => (Local::Repeated, before, after),
        (false, false) => (Local::Skipped, before, after),
        (false, true) if holds(before, local_us - 1) => (Local::Edge, before, after),
        (false, true) => (Local::Plain, after, after),
        (true, false) => (Local::Plain, before, before),
    }
}

impl Timeline {
    /// The value of this row as SQL reads it.
    pub fn text(&self, row: u64, field: &str) -> Option<String> {
        let (moment, _) = self.read(field)?;
        Some(match (moment.offset, &self.zone) {
            (Offset::Seconds(seconds), _) => moment.text(seconds),
            (_, None) if moment.has_time => moment.text(0),
            (_, None) => moment.date_text(),
            (_, Some(zone)) => {
                let (_, before, after) = classify(&zone.rules, moment.local_us);
                let next = self.before_change.get(self.before_change.partition_point(|rows| rows.end <= row));
                moment.text(if next.is_some_and(|rows| rows.contains(&row)) { before } else { after })
            }
        })
    }

    /// With the year as it was first read, if that has two digits and needs the flag or is changed by it.
    fn read(&self, field: &str) -> Option<(Moment, Option<i64>)> {
        let moment = self.form.read(field)?;
        let is_count = matches!(self.form, Form::Unix(_) | Form::Spreadsheet);
        match if is_count { None } else { century::short_year(moment, field, self.first_year) } {
            Some(year) => Some((century::moved(moment, century::meant(year, self.first_year))?, Some(year))),
            None => Some((moment, None)),
        }
    }

    pub fn has_assumed_zone(&self) -> bool {
        self.zone.as_ref().is_some_and(Zone::is_assumed)
    }

    /// Lines for the report.
    pub fn described(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (which, (row, field)) in ["first", "last "].into_iter().zip(self.ends.iter().flatten()) {
            lines.push(format!("{which} {field:?} is {}", self.text(*row, field).unwrap_or_default()));
        }
        let has_offsets = self.ends[0]
            .as_ref()
            .and_then(|(_, field)| self.form.read(field))
            .is_some_and(|first| first.offset != Offset::Missing);
        match &self.zone {
            Some(zone) => lines.push(format!("zone  {}, {}", zone.name, zone.origin)),
            None if has_offsets => lines.push("zone  as each value says".to_owned()),
            None => {}
        }
        lines.extend(self.notes.iter().cloned());
        lines
    }
}

/// Consecutive rows with the same time.
#[derive(Clone)]
struct Group {
    local_us: i64,
    kind: Local,
    line: u64,
    rows: Range<u64>,
}

/// A timeline in the making.
pub struct Survey<'a> {
    timeline: Timeline,
    options: &'a ReadOptions,
    /// The column's header and the zone that the file states; `None` for a column that keeps no zone.
    zone_texts: Option<(&'a str, Option<&'a str>)>,
    current: Option<Group>,
    /// The plain time before the run.
    previous: Option<Group>,
    run: Vec<Group>,
    has_offsets: bool,
    jumps: Jumps,
}

impl<'a> Survey<'a> {
    pub fn new(form: Form, zone_texts: Option<(&'a str, Option<&'a str>)>, options: &'a ReadOptions) -> Survey<'a> {
        let timeline = Timeline {
            form,
            zone: None,
            before_change: Vec::new(),
            ends: [None, None],
            bounds_us: None,
            empty_line: None,
            notes: Vec::new(),
            first_year: options.first_year,
        };
        let (run, jumps) = (Vec::new(), Jumps::default());
        Survey { timeline, options, zone_texts, current: None, previous: None, run, has_offsets: false, jumps }
    }

    /// Keeps a column in UTC if its header says so. `--time-zone` is then meant for the file's other times.
    pub fn trust_header(&mut self) {
        self.timeline.zone = self.zone_texts.and_then(|(header, _)| Zone::of_column(header, None).ok());
    }

    pub fn note_empty(&mut self, line: u64) {
        self.timeline.empty_line.get_or_insert(line);
    }

    /// Returns whether the field is a time of the column's form.
    pub fn note(&mut self, row: u64, line: u64, field: &str) -> anyhow::Result<bool> {
        let timeline = &mut self.timeline;
        let Some((Moment { local_us, offset, has_time }, short_year)) = timeline.read(field) else { return Ok(false) };
        short_year.map_or(Ok(()), |year| century::check(year, timeline.first_year, field, line))?;
        timeline.ends[0].get_or_insert_with(|| (row, field.to_owned()));
        timeline.ends[1] = Some((row, field.to_owned()));
        let (min, max) = timeline.bounds_us.unwrap_or((local_us, local_us));
        timeline.bounds_us = Some((min.min(local_us), max.max(local_us)));
        let Some((header, stated)) = self.zone_texts else { return Ok(true) };
        match offset {
            Offset::Seconds(seconds) => {
                self.has_offsets |= seconds != 0;
                return Ok(true);
            }
            Offset::Unclear if self.options.time_zone.is_none() => {
                bail!(
                    "the zone of {field:?} in line {line} can be read in several ways. Say --time-zone, such as America/Chicago"
                )
            }
            _ => {}
        }
        if timeline.zone.is_none() {
            timeline.zone = Some(self.options.time_zone.clone().map_or_else(|| Zone::of_column(header, stated), Ok)?);
        }
        let kind =
            timeline.zone.as_ref().filter(|_| has_time).map_or(Local::Plain, |zone| classify(&zone.rules, local_us).0);
        match &mut self.current {
            Some(group) if group.local_us == local_us => group.rows.end = row + 1,
            _ => self.advance(Some(Group { local_us, kind, line, rows: row..row + 1 }))?,
        }
        Ok(true)
    }

    pub fn finish(mut self) -> anyhow::Result<Timeline> {
        self.advance(None)?;
        self.end_run(None)?;
        if self.has_offsets && self.timeline.zone.is_some() && self.options.time_zone.is_none() {
            bail!(
                "only some of its times have an offset. Say --time-zone for the others, and also --zone-column if a column has the offsets"
            );
        }
        if let Some((line, zone)) = self.jumps.line().zip(self.timeline.zone.as_ref())
            && matches!(zone.rules, TimeZone::Fixed(_))
            && self.options.time_zone.is_none()
        {
            bail!(
                "its clock seems to follow summer time, which {} lacks: in line {line}, it jumps by an hour just when clocks \
                 were changed. Say --time-zone with a name such as Europe/Berlin, or with an offset such as +01:00 if the jump \
                 has another cause",
                zone.name
            );
        }
        self.timeline.before_change.sort_by_key(|rows| rows.start);
        Ok(self.timeline)
    }

    fn advance(&mut self, next: Option<Group>) -> anyhow::Result<()> {
        let Some(group) = std::mem::replace(&mut self.current, next) else { return Ok(()) };
        self.jumps.note(group.local_us, group.rows.end - group.rows.start, group.line);
        let is_in_run = matches!(group.kind, Local::Repeated | Local::Edge);
        if !is_in_run || self.run.last().is_some_and(|last| (last.local_us - group.local_us).abs() > DAY_US) {
            self.end_run(Some(&group))?;
        }
        match group.kind {
            Local::Repeated | Local::Edge => self.run.push(group),
            Local::Skipped => self.follow_flag(&group, "does not exist, because the clocks went forward")?,
            Local::Plain => self.previous = Some(group),
        }
        Ok(())
    }

    fn end_run(&mut self, next: Option<&Group>) -> anyhow::Result<()> {
        let mut run = std::mem::take(&mut self.run);
        let Some(first) = run.iter().find(|group| group.kind == Local::Repeated).cloned() else { return Ok(()) };
        // The nearest neighbour tells the direction. A farther one may belong to another series.
        let before = self.previous.iter().map(|group| (first.local_us - group.local_us, group));
        let nearest =
            before.chain(next.map(|group| (group.local_us - first.local_us, group))).min_by_key(|(step, _)| step.abs());
        let falls = run.windows(2).filter(|pair| pair[1].local_us < pair[0].local_us).count();
        let descends = nearest.map_or(2 * falls >= run.len(), |(step, _)| step < 0);
        let usual_count = nearest.map(|(_, group)| group.rows.end - group.rows.start);
        if descends {
            run.reverse();
        }
        let steps_back = (1..run.len()).filter(|at| run[*at].local_us < run[at - 1].local_us).collect::<Vec<_>>();
        let repeated = run.iter().filter(|group| group.kind == Local::Repeated).collect::<Vec<_>>();
        let Range { start, end } = first.rows;
        match steps_back[..] {
            [second_pass] => {
                self.timeline.before_change.extend(run[..second_pass].iter().map(|group| group.rows.clone()))
            }
            // Hourly values: the same time has twice as many rows as its neighbour.
            [] if repeated.len() == 1 && usual_count.is_some_and(|count| 2 * count == end - start) => {
                let middle = start.midpoint(end);
                self.timeline.before_change.push(if descends { middle..end } else { start..middle });
            }
            _ => {
                let problem = "came twice, and the order of the rows does not tell which is meant";
                return repeated.into_iter().try_for_each(|group| self.follow_flag(group, problem));
            }
        }
        self.note_once("the hour that came twice is told apart by the order of the rows", first.line);
        Ok(())
    }

    fn follow_flag(&mut self, group: &Group, problem: &str) -> anyhow::Result<()> {
        let side = self.options.clock_change.with_context(|| {
            let time = Moment { local_us: group.local_us, has_time: true, offset: Offset::Missing }.text(0);
            format!(
                "{} in line {} {problem}. If the file ignores summer time, say --time-zone with an offset such as +01:00. \
                 Otherwise say --clock-change before or after",
                time.trim_end_matches("+00"),
                group.line
            )
        })?;
        self.timeline.before_change.extend((side == Side::Before).then(|| group.rows.clone()));
        self.note_once("repeated or skipped times are read as --clock-change says", group.line);
        Ok(())
    }

    fn note_once(&mut self, note: &str, line: u64) {
        if !self.timeline.notes.iter().any(|known| known.starts_with(note)) {
            self.timeline.notes.push(format!("{note}, first in line {line}"));
        }
    }
}
