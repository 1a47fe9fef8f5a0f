//! What an import would do with a file. One pass over the rows finds the types of the columns, and a second places their times.

use crate::codes::Quotes;
use crate::column::{Column, Kind, is_missing_time};
use crate::layout::{self, Layout};
use crate::names::{is_made_up, listed, plain_name, says_utc, timeliness, unique_names};
use crate::objects::{self, Members};
use crate::options::{OddLines, ReadOptions};
use crate::profile::{Hints, Profile};
use crate::record::{Reader, Record};
use crate::source::InputFile;
use crate::text_rows;
use crate::time::parts::{self, Combination};
use crate::time::{Form, Order, Start, Surroundings, Survey, ZoneColumn};
use crate::{encoding, parquet};
use anyhow::{Context, bail, ensure};
use std::cmp::Reverse;

/// Rows that tell which columns make a time together.
const SAMPLE_ROWS: usize = 1000;
/// Rows at the end that may sum up those above.
const TOTALS_MAX: usize = 3;

#[derive(Debug, Clone)]
pub struct Plan {
    pub source: InputFile,
    pub format: Format,
    pub(crate) options: ReadOptions,
    combinations: Vec<Combination>,
    start: Option<Start>,
    zone_columns: Vec<ZoneColumn>,
    /// The first line that is left out although it may be a row of NULLs.
    empty_line: Option<u64>,
    /// Without those that are left out.
    pub columns: Vec<Column>,
    /// The name of the column that a hypertable would be partitioned by.
    pub time_column: Option<String>,
    pub rows: u64,
    pub notes: Vec<String>,
}

#[derive(Debug, Clone)]
pub enum Format {
    Text(Layout),
    Objects(Members),
    Parquet,
}

impl Format {
    /// With the names of the columns as they are written, and what the format says about their types.
    pub fn of(source: &InputFile, options: &ReadOptions) -> anyhow::Result<(Format, Vec<String>, Vec<Profile>)> {
        if encoding::is_parquet(&source.path)? {
            let (names, profiles) = parquet::schema(&source.path)?;
            return Ok((Format::Parquet, names, profiles));
        }
        // The lines above a header may state the zone.
        let start_line =
            options.header_line.filter(|line| *line > 0).or(options.first_row).unwrap_or(0).saturating_sub(100).max(1);
        let sample = source.sample(start_line)?;
        if objects::begins(&sample) {
            let (members, profiles) = objects::looked_over(source.text()?, options)?;
            return Ok((Format::Objects(members.clone()), members.names, profiles));
        }
        let options = ReadOptions { separator: source.separator.or(options.separator), ..options.clone() };
        let layout = Layout { is_sheet: source.is_sheet(), ..layout::find(&sample, start_line, &options)? };
        let (names, profiles) = (layout.names.clone(), vec![Profile::default(); layout.names.len()]);
        Ok((Format::Text(layout), names, profiles))
    }
}

impl Plan {
    /// # Errors
    /// For what is no table, for values that do not fit their column, and where two readings are likely.
    pub fn of(source: InputFile, options: &ReadOptions) -> anyhow::Result<Plan> {
        let label = source.label.clone();
        Plan::made(source, options, false).and_then(|plan| plan.with_empty_rows_settled(options)).context(label)
    }

    /// A line without a value is no row if the table could not hold it. Otherwise `--odd-lines` must decide.
    fn with_empty_rows_settled(mut self, options: &ReadOptions) -> anyhow::Result<Plan> {
        let Some(line) = self.empty_line else { return Ok(self) };
        let needs_value =
            self.time_column.is_some() || self.columns.iter().any(|column| options.required.contains(&column.name));
        match options.odd_lines {
            None if !needs_value => bail!(
                "is the empty {} {line} a row with NULL? Say --odd-lines fill if it is, or else --odd-lines skip",
                self.line()
            ),
            Some(OddLines::Fill) if !needs_value => Plan::made(self.source, options, true),
            _ => {
                let note = format!("{0}s without a value are left out, first {0} {line}", self.line());
                self.notes.push(note);
                Ok(self)
            }
        }
    }

    fn made(source: InputFile, options: &ReadOptions, keeps_empty_rows: bool) -> anyhow::Result<Plan> {
        let (mut format, written, mut profiles) = Format::of(&source, options)?;
        let (mut notes, mut labels, mut zone) = (source.notes.clone(), written.clone(), source.stated_zone.clone());
        let mut own_options = options.clone();
        own_options.time_format.take_if(|_| source.has_converted_times());
        notes.extend(
            options
                .last_row
                .filter(|_| matches!(format, Format::Text(_)))
                .map(|last| format!("all after line {last} is left out, as --last-row says")),
        );
        if let Format::Objects(members) = &format
            && !members.opened.is_empty()
        {
            notes.push(format!("the members of {} are columns, because a time is among them", listed(&members.opened)));
        }
        if let Format::Text(layout) = &format {
            own_options.null.extend(layout.stated_null.clone());
            notes.extend(layout.notes.iter().cloned());
            (labels, zone) = (layout.labels.clone(), layout.stated_zone.clone());
        }
        let mut names = unique_names(&written, &mut notes);
        // A table that was made without a header calls its columns by their places.
        if !options.existing.is_empty()
            && options.existing.iter().all(|(name, _)| is_made_up(name) || name == "time" || name == "date")
            && options.rename.is_empty()
            && names.iter().enumerate().any(|(at, name)| {
                options.existing(name).is_none()
                    && !options.is_skipped(name)
                    && options.existing(&format!("column_{}", at + 1)).is_some()
            })
        {
            names = unique_names(&vec![String::new(); names.len()], &mut notes);
            notes.push("the columns are matched by their places, as the table names them".to_owned());
        }
        if let Format::Text(layout) = &mut format {
            let is_text = |name: &str| {
                options.given_type(name).or(options.existing(name).map(|(_, ty)| ty.as_str())) == Some("text")
            };
            layout.anchor = layout.anchor.filter(|at| !is_text(&names[*at]));
            layout.keeps_empty_rows = keeps_empty_rows;
        }
        let (combinations, columns) = (Vec::new(), Vec::new());
        let mut plan = Plan {
            source,
            format,
            options: own_options,
            start: None,
            zone_columns: Vec::new(),
            empty_line: None,
            combinations,
            columns,
            time_column: None,
            rows: 0,
            notes,
        };
        let chosen = plan.combine(&mut names, &mut labels, &mut profiles)?;
        if !matches!(plan.format, Format::Parquet) {
            plan.complete_times(&mut names, chosen)?;
        }
        for (given, _) in options.types.iter().chain(&options.rename) {
            options.place_of(given, &names)?;
        }
        let zone = zone.or(plan.profile(&mut profiles)?);
        plan.columns = plan.decide(&names, &labels, &profiles, chosen)?;
        let unused =
            (0..names.len()).filter(|at| !names[*at].is_empty() && plan.columns.iter().all(|own| own.place != *at));
        let (skipped, empty) =
            unused.map(|at| names[at].clone()).partition::<Vec<_>, _>(|name| options.is_skipped(name));
        for (names, why) in [(skipped, "as --skip says"), (empty, "without a name or a value")] {
            plan.notes.extend((!names.is_empty()).then(|| format!("left out, {why}: the columns {}", listed(&names))));
        }
        plan.place_times(&labels, zone.as_deref())?;
        let time_place = plan.choose_time_column(chosen, &profiles)?;
        for column in &mut plan.columns {
            column.name = options
                .existing(&column.name)
                .map_or(options.new_name(&column.name), |(name, _)| name.as_str())
                .to_owned();
        }
        plan.time_column =
            plan.columns.iter().find(|column| Some(column.place) == time_place).map(|column| column.name.clone());
        Ok(plan)
    }

    /// The rows from the start.
    pub fn rows(&self) -> anyhow::Result<Rows<'_>> {
        let reader: Box<dyn Reader> = match &self.format {
            Format::Text(layout) => {
                let has_guards = self.source.contents.has_mark;
                Box::new(text_rows::Rows::new(self.source.text()?, layout, self.options.odd_lines, has_guards)?)
            }
            Format::Objects(members) => Box::new(objects::Rows::new(self.source.text()?, members)),
            Format::Parquet => Box::new(parquet::Rows::new(&self.source.path)?),
        };
        Ok(Rows { plan: self, reader, start: self.start, count: 0 })
    }

    /// What its rows are counted in.
    pub fn line(&self) -> &'static str {
        if matches!(self.format, Format::Parquet) || self.source.kind.is_some() { "row" } else { "line" }
    }

    /// Finds the times that have several columns. Returns the place of the column that `--time-column` names.
    fn combine(
        &mut self,
        names: &mut [String],
        labels: &mut [String],
        profiles: &mut [Profile],
    ) -> anyhow::Result<Option<usize>> {
        if !matches!(self.format, Format::Parquet) || self.options.time_column.is_some() {
            let sample = self.rows()?.take(SAMPLE_ROWS).collect::<anyhow::Result<Vec<_>>>()?;
            self.combinations = parts::find(names, &sample, &self.options)?;
        }
        let is_given = |own: &&Combination| {
            self.options.time_column.as_ref().is_some_and(|given| self.options.means(given, &own.name))
        };
        let chosen = match self.combinations.iter().find(is_given) {
            Some(combination) => Some(combination.place()),
            None => self.options.time_parts(names)?.first().copied(),
        };
        for own in &self.combinations {
            let parts = own.places().map(|at| std::mem::take(&mut names[at])).collect::<Vec<_>>();
            self.notes.push(format!("the columns {} are combined into {}", parts.join(", "), own.name));
            labels[own.place()] = own.places().map(|at| labels[at].as_str()).collect::<Vec<_>>().join(" ");
            (names[own.place()], profiles[own.place()]) = (own.name.clone(), Profile::default());
        }
        Ok(chosen)
    }

    /// Finds the times that get their date from `--start-date`, or their zone from another column.
    fn complete_times(&mut self, names: &mut [String], chosen: Option<usize>) -> anyhow::Result<()> {
        if let Some(date_us) = self.options.start_date {
            let first = self.rows()?.next().transpose()?.unwrap_or_default();
            let places = (0..names.len()).filter(|at| {
                !names[*at].is_empty() && chosen.is_none_or(|chosen| chosen == *at) && Start::is_needed(first.get(*at))
            });
            let place = places
                .min_by_key(|at| Reverse(timeliness(&names[*at])))
                .context("--start-date needs a column of times that lack a date or a year")?;
            self.notes.push(format!(
                "{} begins at --start-date, and passes into the next day or year where it steps back",
                names[place]
            ));
            self.start = Some(Start::new(place, date_us));
        }
        let sample = self.rows()?.take(SAMPLE_ROWS).collect::<anyhow::Result<Vec<_>>>()?;
        self.zone_columns = ZoneColumn::find(names, &sample, &self.options)?;
        self.notes.extend(self.zone_columns.iter().map(|own| {
            format!(
                "{} gets its zone from the column {}{}",
                names[own.time],
                names[own.zone],
                if own.is_merged { ", which is left out" } else { "" }
            )
        }));
        self.zone_columns.iter().filter(|own| own.is_merged).for_each(|own| names[own.zone].clear());
        Ok(())
    }

    /// Returns the zone that is stated below the rows.
    fn profile(&mut self, profiles: &mut [Profile]) -> anyhow::Result<Option<String>> {
        if matches!(self.format, Format::Parquet) && self.combinations.is_empty() {
            self.rows = parquet::rows_count(&self.source.path)?;
            return Ok(None);
        }
        let (mut rows, mut count, mut held) = (self.rows()?, 0, Vec::<Record>::new());
        let is_text = matches!(self.format, Format::Text(_));
        let is_json = matches!(self.format, Format::Objects(_)) && !self.source.is_all_quoted;
        let has_mark = is_text && self.source.contents.has_mark;
        let (mut quotes, mut last_line) = (Quotes::new(profiles.len(), is_json, has_mark), 0);
        for row in &mut rows {
            let row = row?;
            let sums_up = || profiles.iter().zip(row.fields()).any(|(profile, field)| profile.is_sum(field));
            let may_end = is_text && held.len() < TOTALS_MAX && row.is_total() && (!held.is_empty() || sums_up());
            held.push(row);
            if may_end {
                continue;
            }
            for row in held.drain(..) {
                for (at, profile) in profiles.iter_mut().enumerate() {
                    profile.is_marked_as_text |= is_text && row.value(at).is_some_and(|value| !value.is_empty());
                    profile.note(row.line, row.get(at));
                }
                quotes.note(&row);
                (count, last_line) = (count + 1, row.line);
            }
        }
        for (at, profile) in profiles.iter_mut().enumerate() {
            profile.is_quoted_text = quotes.mark_as_text(at);
        }
        let (notes, zone, empty_line) = (rows.reader.notes(), rows.reader.stated_zone(), rows.reader.empty_line());
        drop(rows);
        self.rows = count;
        // Empty lines set totals apart from the rows.
        self.empty_line = empty_line.filter(|line| held.is_empty() || *line < last_line);
        self.notes.extend(notes);
        if let (Some(total), Format::Text(layout)) = (held.first(), &mut self.format) {
            self.notes.push(format!(
                "line {}, which sums up the others, is left out{}",
                total.line,
                if held.len() > 1 { ", as are those below it" } else { "" }
            ));
            layout.end_line = Some(total.line);
        }
        Ok(zone)
    }

    fn decide(
        &self,
        names: &[String],
        labels: &[String],
        profiles: &[Profile],
        chosen: Option<usize>,
    ) -> anyhow::Result<Vec<Column>> {
        let options = &self.options;
        let is_unused = |at: usize| names[at].is_empty() || is_made_up(&names[at]) && profiles[at].is_empty();
        let mut places =
            (0..names.len()).filter(|at| !is_unused(*at) && !options.is_skipped(&names[*at])).collect::<Vec<_>>();
        ensure!(!places.is_empty(), "there are no columns in it");
        // Once a column is known to hold times, others need a clearer name.
        places.sort_by_key(|at| Reverse(timeliness(&names[*at])));
        let formatted = options.time_format.as_ref().map(|form| {
            let fitting = places.iter().copied().find(|at| form.read(&profiles[*at].times.first).is_some());
            chosen.or(fitting).context("no column fits --time-format; --time-column names the one that should")
        });
        let formatted = formatted.transpose()?;
        let decimal = options.decimal.or(unanimous(profiles.iter().filter_map(Profile::proven_decimal)));
        let usual_order = unanimous(profiles.iter().filter_map(|profile| profile.times.only_order()));
        let is_parted_by_commas = matches!(&self.format, Format::Text(layout) if layout.separator == b',');
        let has_dotted_dates = profiles.iter().any(|profile| profile.times.has_dotted_dates());
        let mut has_other_times = options.time_column.is_some()
            || formatted.is_some()
            || places.iter().any(|at| profiles[*at].times.is_written());
        let mut columns = Vec::new();
        for at in places {
            let (name, header) = (names[at].as_str(), labels[at].as_str());
            let is_declared = chosen == Some(at) || self.combinations.iter().any(|own| own.place() == at);
            let in_table = match profiles[at].is_empty() {
                true => options.existing(name).map(|(_, ty)| ty.as_str()),
                false => options.type_in_table(name),
            };
            let hints = Hints {
                around: Surroundings {
                    name,
                    header,
                    given_order: options.date_order,
                    usual_order,
                    has_other_times,
                    is_first: at == 0,
                    is_in_table: in_table.is_some(),
                    is_declared,
                },
                sql_type: options.given_type(name).or(in_table).or(self.source.types.get(header).copied()),
                is_type_given: options.given_type(name).is_some(),
                is_annotated: self.source.types.contains_key(header),
                time_format: options.time_format.as_ref().filter(|_| formatted == Some(at)),
                decimal,
                may_group_by_points: has_dotted_dates && !is_parted_by_commas && !header.contains(['°', '%']),
            };
            let column = profiles[at].column(at, &hints).with_context(|| format!("column \"{name}\""))?;
            has_other_times |= matches!(column.kind, Kind::Time(_));
            columns.push(column);
        }
        columns.sort_by_key(|column| column.place);
        Ok(columns)
    }

    fn place_times(&mut self, labels: &[String], stated_zone: Option<&str>) -> anyhow::Result<()> {
        let mut surveys = Vec::new();
        for (number, column) in self.columns.iter().enumerate() {
            let ty = column.sql_type.to_lowercase();
            let has_zone = ty.starts_with("timestamptz") || ty.starts_with("timestamp") && ty.contains("with time");
            let form = match &column.kind {
                Kind::Time(form) => form.clone(),
                Kind::Verbatim if has_zone || ty == "date" => Form::Written(Order::Ymd),
                _ => continue,
            };
            let zone_texts = has_zone.then_some((labels[column.place].as_str(), stated_zone));
            surveys.push((number, Survey::new(form, zone_texts, &self.options)));
        }
        if surveys.is_empty() {
            return Ok(());
        }
        let says_utc = |number: usize| says_utc(&plain_name(&labels[self.columns[number].place]));
        if surveys.iter().any(|(number, _)| !says_utc(*number) && self.columns[*number].sql_type != "date") {
            surveys.iter_mut().filter(|(number, _)| says_utc(*number)).for_each(|(_, survey)| survey.trust_header());
        }
        for row in self.rows()? {
            let row = row?;
            for (number, survey) in &mut surveys {
                let Column { name, place, kind, .. } = &self.columns[*number];
                let field = row.get(*place).trim();
                if is_missing_time(field) {
                    survey.note_empty(row.line);
                } else if !survey.note(row.number, row.line, field).with_context(|| format!("column \"{name}\""))?
                    && *kind != Kind::Verbatim
                {
                    bail!(
                        "column \"{name}\": {field:?} in {} {} is not a time of the column's form. Correct it, or see --time-column and --time-format",
                        self.line(),
                        row.line
                    );
                }
            }
        }
        for (number, survey) in surveys {
            let column = &mut self.columns[number];
            column.timeline = Some(survey.finish().with_context(|| format!("column \"{}\"", column.name))?);
        }
        Ok(())
    }
}

fn unanimous<T: PartialEq>(mut votes: impl Iterator<Item = T>) -> Option<T> {
    let first = votes.next()?;
    votes.all(|vote| vote == first).then_some(first)
}

/// The rows of a plan, numbered, with their times combined and without the values of `--null`.
pub struct Rows<'a> {
    plan: &'a Plan,
    reader: Box<dyn Reader>,
    start: Option<Start>,
    count: u64,
}

impl Iterator for Rows<'_> {
    type Item = anyhow::Result<Record>;

    fn next(&mut self) -> Option<anyhow::Result<Record>> {
        let Plan { options, combinations, .. } = self.plan;
        let read = self.reader.read().transpose()?;
        Some(read.and_then(|mut row| {
            for at in 0..row.len() {
                if options.is_null(row.get(at).trim()) {
                    row.replace(at, "");
                }
            }
            for combination in combinations {
                combination.complete_year(&mut row, options.first_year)?;
                row.replace(combination.place(), &combination.text(&row));
            }
            self.start.iter_mut().for_each(|start| start.apply(&mut row));
            self.plan.zone_columns.iter().for_each(|zone| zone.apply(&mut row));
            row.number = self.count;
            self.count += 1;
            Ok(row)
        }))
    }
}
