//! Where the table lies in a text: its separator, its first row and its header.
//!
//! The rows are found first, because they look alike. The header is the line just above them that looks most like names.

mod header;
mod split;

use crate::column::is_missing;
use crate::names::{Timeliness, has_word, is_bookkeeping, is_only_about_time, plain_name, timeliness};
use crate::number::{self, Decimal, is_unit};
use crate::options::ReadOptions;
use crate::properties;
use crate::record::{COLUMNS_MAX, Record, SPACES, excerpt};
use crate::time::moment;
use anyhow::{Context, bail};
use split::{Line, Split, may_be_row};
use std::cmp::Reverse;
use std::collections::BTreeSet;

#[derive(Debug, Clone, Default)]
pub struct Layout {
    pub separator: u8,
    /// As they are written; empty where a column has none.
    pub names: Vec<String>,
    /// For each column, all that the lines of the header say.
    pub labels: Vec<String>,
    /// The lines of the header, which files that were put together repeat.
    pub header: Vec<Record>,
    pub header_line: Option<u64>,
    /// The fields that a row must have. Some exports leave out the empty ones at the end of most rows.
    pub fields_min: usize,
    /// Of the first row.
    pub first_line: u64,
    /// Nothing from here on is a row.
    pub end_line: Option<u64>,
    /// A column that has a date in nearly every row.
    pub anchor: Option<usize>,
    pub number_columns: Vec<usize>,
    pub stated_zone: Option<String>,
    /// What the file says that it writes for a missing value.
    pub stated_null: Option<String>,
    /// A flag or an existing table says which rows are meant.
    pub is_given: bool,
    /// An empty line stands for a row of empty cells.
    pub is_sheet: bool,
    /// Lines without a value are rows of NULLs.
    pub keeps_empty_rows: bool,
    /// Lines that are no rows, and why.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Class {
    Empty,
    Text,
    Number,
    Moment,
}

impl Class {
    pub fn of(field: &str) -> Class {
        let field = field.trim();
        let is_number =
            |text: &str| number::parse(text, Decimal::Point).or_else(|| number::parse(text, Decimal::Comma)).is_some();
        if is_missing(field) {
            Class::Empty
        } else if moment::in_any_order(field).is_some() {
            Class::Moment
        } else if is_number(field)
            || number::measured(field).is_some_and(|(plain, _)| is_number(&plain))
            || moment::clock(field, 0).is_some()
        {
            Class::Number
        } else {
            Class::Text
        }
    }

    pub fn is_value(self) -> bool {
        matches!(self, Class::Number | Class::Moment)
    }
}

/// How the beginning of a file is laid out. `sample` starts in line `start_line`.
///
/// # Errors
/// When there is nothing in it, or the header does not fit the rows.
pub fn find(sample: &str, start_line: u64, options: &ReadOptions) -> anyhow::Result<Layout> {
    let said = sample.lines().next().and_then(|line| line.trim_matches('"').strip_prefix("sep=")?.bytes().next());
    let split = match options.separator.or(said) {
        Some(separator) => Split::at(separator, sample, start_line, options),
        None => Split::best(sample, start_line, options),
    };
    if split.width > COLUMNS_MAX {
        bail!("it has {} columns, and a table can have at most {COLUMNS_MAX}", split.width);
    }
    let mut table = Table::of(&split, options).context("there are no rows in it")?;
    table.row_names_header = table.header_of_named_rows(options);
    let mut first = table.first_row(options);
    let has_periods = options.header_line.or(options.first_row).is_none() && table.names_periods(first);
    let header = match options.header_line {
        Some(0) => None,
        Some(line) => Some(
            split.lines.iter().position(|own| own.record.line == line).context("the line of --header-line is empty")?,
        ),
        None if has_periods => Some(first),
        None => table.header_above(first)?,
    };
    if let Some(header) = header.filter(|_| options.first_row.is_none()) {
        first = (header + 1..first).find(|at| table.is_sparse_row(&split.lines[*at])).unwrap_or(first.max(header + 1));
        if !options.wants_no_time_column() {
            first += table.settings_count(header, first);
        }
    }
    let mut layout = table.layout(header, first);
    if header.is_none() {
        table.allow_optional_fields(&mut layout, options);
    }
    layout.first_line = options.first_row.unwrap_or(layout.first_line);
    layout.is_given = options.header_line.or(options.first_row).is_some() || !options.existing.is_empty();
    if let Some(line) =
        layout.header_line.filter(|_| !layout.is_given && !table.classes.iter().any(|class| class.is_value()))
    {
        if layout.names.iter().any(|name| name.matches(char::is_numeric).count() > 5) {
            bail!(
                "no columns of values were found, and line {line} does not look like names. Say --separator, or --header-line {line} if it has the names, or --header-line 0 if it is a row"
            );
        }
        if header.is_some_and(|at| table.may_be_row_of_texts(at) || !table.stands_out_as_header(at)) {
            bail!(
                "all lines are text, and line {line} may be a row instead of the header. Say --header-line with the line of the names, or 0 if there is none. For a single column, also say --separator tab"
            );
        }
    }
    layout.end_line = options.last_row.map(|last| last.saturating_add(1));
    Ok(layout)
}

/// What the rows of a split have in common.
struct Table<'a> {
    split: &'a Split,
    /// Of each column.
    classes: Vec<Class>,
    /// The width without the columns at the end that are always empty.
    used: usize,
    anchor: Option<usize>,
    /// The median.
    values_count: usize,
    /// The line of a header that has no name for the first field.
    row_names_header: Option<u64>,
}

impl<'a> Table<'a> {
    fn of(split: &'a Split, options: &ReadOptions) -> Option<Table<'a>> {
        let all = split.usual().filter(|line| may_be_row(line, options)).collect::<Vec<_>>();
        let most = all.iter().map(|line| line.values_count()).max()?;
        let rich = all.iter().copied().filter(|line| line.values_count() >= most.min(2)).collect::<Vec<_>>();
        // The lines above the header are among the first.
        let rows = &rich[(rich.len() / 4).min(20)..];
        let count = |at: usize, class: Class| rows.iter().filter(|row| row.class(at) == class).count();
        let class = |at: usize| {
            let usual = [Class::Text, Class::Number, Class::Moment].into_iter().max_by_key(|class| count(at, *class));
            usual.filter(|class| count(at, *class) > 0).unwrap_or(Class::Empty)
        };
        let dated = (0..split.width).max_by_key(|at| (count(*at, Class::Moment), Reverse(*at)));
        let anchor = dated.filter(|at| 2 * count(*at, Class::Moment) >= rows.len());
        // A spreadsheet pads all lines to one width, so those without the date may belong to a wider table.
        let own_rows = rows.iter().filter(|row| anchor.is_none_or(|at| row.class(at) == Class::Moment));
        let mut counts = rows.iter().map(|row| row.values_count()).collect::<Vec<_>>();
        counts.sort_unstable();
        Some(Table {
            split,
            classes: (0..split.width).map(class).collect(),
            used: own_rows.map(|row| row.record.filled_len()).max()?,
            anchor,
            values_count: counts[(counts.len() - 1) / 2],
            row_names_header: None,
        })
    }

    /// The classes that a line has in the columns of values, each with that of its column.
    fn in_value_columns(&self, line: &Line) -> Vec<(Class, Class)> {
        self.classes
            .iter()
            .enumerate()
            .filter(|(_, class)| class.is_value())
            .map(|(at, class)| (line.class(at), *class))
            .collect()
    }

    fn is_typical_row(&self, line: &Line) -> bool {
        let same = self.in_value_columns(line).into_iter().filter(|(own, usual)| own == usual).count();
        let wanted = self.values_count.min(self.classes.iter().filter(|class| class.is_value()).count());
        line.record.len() == self.split.width
            && same >= wanted
            && self.anchor.is_none_or(|at| line.class(at) == Class::Moment)
    }

    /// A faulty row counts too, so that it is reported rather than left out.
    fn resembles_row(&self, line: &Line) -> bool {
        let own = self.in_value_columns(line);
        match self.anchor {
            Some(at) => {
                line.class(at) == Class::Moment
                    || line.record.get(at).ends_with("infinity")
                    || line.record.len() >= self.used
                        && moment::digits(line.record.get(at)).0.len() > 1
                        && line.values_count() > 0
            }
            // Monitors write the time of day before their names too.
            None if self.split.separator == SPACES
                && line.record.get(0).contains(':')
                && line.classes[1..].iter().all(|class| *class == Class::Text)
                && own.len() > 1 =>
            {
                false
            }
            None => {
                line.record.len() >= self.used
                    && 2 * own.iter().filter(|(class, _)| class.is_value()).count() >= own.len()
            }
        }
    }

    /// Whether a line below the header is a row, although it has few values.
    fn is_sparse_row(&self, line: &Line) -> bool {
        let has_words = self.in_value_columns(line).iter().any(|(class, _)| *class == Class::Text);
        let lacks_date = self.anchor.is_some_and(|at| line.class(at) == Class::Text);
        let has_content = line.record.has_only_nulls()
            || line.values_count() > 0
            || !line.record.fields().all(|field| is_missing(field) || is_unit(field));
        !line.record.is_comment() && line.record.len() >= self.used && !has_words && !lacks_date && has_content
    }

    /// Whether the file opens with a full header and a row that has a name. Such a row may have words where others have values.
    fn is_plain_list(&self) -> bool {
        let [header, row, ..] = &self.split.lines[..] else { return false };
        let is_heading = |field: &str| is_unit(field) || field.starts_with(['(', '[']) || is_time_name(field);
        self.classes.first() == Some(&Class::Text)
            && !header.record.is_comment()
            && header.classes.iter().all(|class| *class == Class::Text)
            && header.record.fields().collect::<BTreeSet<_>>().len() == self.split.width
            && (row.record.len(), row.record.line) == (self.split.width, header.record.last_line() + 1)
            && row.record.get(0).starts_with(|c: char| !c.is_numeric())
            && !row.record.fields().any(is_heading)
    }

    /// Whether the likeliest header of a table of texts has a value of the rows, is built as the next line is, or follows a line
    /// that could name a single column.
    fn may_be_row_of_texts(&self, at: usize) -> bool {
        let (above, below) = self.split.lines.split_at(at);
        let [header, rows @ ..] = below else { return false };
        let pattern = |field: &str| field.split(char::is_numeric).collect::<String>();
        let is_value = |(place, name): (usize, &str)| {
            let (bare, mut others) = (pattern(name), rows.iter().filter(|row| row.text != header.text));
            !name.is_empty() && others.any(|row| row.record.get(place) == name)
                || bare != name && rows.first().is_some_and(|row| pattern(row.record.get(place)) == bare)
        };
        header.record.fields().enumerate().any(is_value)
            || matches!(above, [only] if only.record.len() == 1
                && !only.record.is_comment()
                && !only.text.contains("sep=")
                && only.record.last_line() + 1 == header.record.line)
    }

    /// Its place among the lines.
    fn first_row(&self, options: &ReadOptions) -> usize {
        let lines = &self.split.lines;
        let find = |fits: &dyn Fn(&Line) -> bool| lines.iter().position(|line| may_be_row(line, options) && fits(line));
        let earliest = find(&|_| true).unwrap_or(0);
        let full = find(&|line| line.record.len() >= self.used && 2 * line.record.filled_len() > self.used)
            .unwrap_or(earliest);
        if options.first_row.is_some() {
            return earliest;
        }
        if options.header_line.is_none_or(|line| line == 1) && self.is_plain_list() {
            return 1;
        }
        if !self.classes.iter().any(|class| class.is_value()) {
            return if options.header_line.is_some() { earliest } else { full + 1 };
        }
        // Above a header there may be a line of numbers, such as the position of a station.
        let is_followed =
            |at: usize| lines.get(at + 1).is_none_or(|next| self.anchor.is_some() || next.values_count() > 0);
        let typical = (earliest..lines.len())
            .find(|at| !lines[*at].record.is_comment() && self.is_typical_row(&lines[*at]) && is_followed(*at));
        let mut first = typical.or_else(|| find(&|line| self.resembles_row(line))).unwrap_or(full);
        for at in (earliest..first).rev() {
            match &lines[at] {
                line if line.record.is_comment() => {}
                line if self.resembles_row(line) => first = at,
                line if self.anchor.is_some() && self.is_sparse_row(line) => {}
                _ => break,
            }
        }
        first
    }

    /// Whether a line has dates or consecutive years above columns of numbers.
    fn names_periods(&self, at: usize) -> bool {
        let Some(line) = self.split.lines.get(at).filter(|line| self.anchor.is_none() && line.record.filled_len() > 2)
        else {
            return false;
        };
        let last = line.record.filled_len() - 1;
        let year = |back: usize| {
            line.record
                .get(last - back)
                .parse::<usize>()
                .ok()
                .filter(|year| (1800..2200).contains(year))
                .map(|year| year + back)
        };
        let are_dates =
            (last - 1..=last).all(|at| line.class(at) == Class::Moment && self.classes.get(at) == Some(&Class::Number));
        are_dates || !line.class(0).is_value() && year(0).is_some() && year(0) == year(1) && year(0) == year(2)
    }

    /// The lines of a log, whose time is in brackets, may have further fields at their end.
    fn allow_optional_fields(&self, layout: &mut Layout, options: &ReadOptions) {
        let is_entry = |line: &&Line| {
            self.anchor.is_some_and(|at| line.class(at) == Class::Moment && line.record.get(at).starts_with('['))
        };
        let widths = self.split.lines.iter().filter(is_entry).map(|line| line.record.len()).collect::<BTreeSet<_>>();
        if let Some((&min, &max)) =
            widths.first().zip(widths.last()).filter(|(min, max)| min < max && **max <= COLUMNS_MAX)
            && (options.existing.is_empty() || options.existing(&format!("column_{max}")).is_some())
        {
            (layout.names, layout.labels, layout.fields_min) =
                (vec![String::new(); max], vec![String::new(); max], min);
            layout.notes.push(format!("the rows have {min} to {max} fields, and those missing at the end are NULL"));
        }
    }

    /// Devices list their settings as rows without a time, before readings that all have one.
    fn settings_count(&self, header: usize, first: usize) -> usize {
        let (Some(at), Some(rows)) = (self.anchor, self.split.lines.get(first..)) else { return 0 };
        let name = plain_name(self.split.lines[header].record.get(at).split('(').next().unwrap_or_default());
        let count = rows
            .iter()
            .take_while(|row| {
                row.class(at) == Class::Empty && !self.in_value_columns(row).contains(&(Class::Moment, Class::Moment))
            })
            .count();
        let are_readings = rows[count..].iter().all(|row| {
            row.record.get(at).contains(':')
                || row.values_count() == 0
                || row.record.len() < self.used
                || row.record.is_total()
        });
        let is_main_time = is_time_name(&name)
            && is_only_about_time(&name)
            && !is_bookkeeping(&name)
            && !has_word(&name, "end ende to");
        if are_readings && is_main_time && count < rows.len() { count } else { 0 }
    }

    fn layout(&self, header: Option<usize>, first: usize) -> Layout {
        let lines = &self.split.lines;
        let (above, block) = lines[..first].split_at(header.unwrap_or(first).min(first));
        let written =
            |line: &Line| self.names_in(line).unwrap_or_else(|| line.record.fields().map(str::to_owned).collect());
        let (mut names, rows) =
            (header.map_or_else(Vec::new, |at| written(&lines[at])), block.iter().map(written).collect::<Vec<_>>());
        let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        names.resize(if header.is_some() { named.max(self.used) } else { self.split.width }, String::new());
        let cells = |at: usize| rows.iter().filter_map(move |row| row.get(at).cloned());
        if let Some(at) =
            self.anchor.filter(|at| header.is_some() && timeliness(&plain_name(&names[*at])) == Timeliness::None)
        {
            let is_unnamed = plain_name(&names[at]).is_empty() && !names.iter().any(|name| is_time_name(name));
            if let Some(name) = cells(at).find(|name| is_time_name(name)).or(is_unnamed.then(|| "time".to_owned())) {
                names[at] = name;
            }
        }
        let mut notes = Vec::new();
        for (part, place) in [(above, "above the table"), (block.get(1..).unwrap_or_default(), "below the header")] {
            if let Some((start, end)) = part.first().zip(part.last()) {
                notes.push(format!(
                    "{} left out, {place}: {}",
                    lines_are(start.record.line, end.record.line),
                    excerpt(&start.record.joined())
                ));
            }
        }
        if let Some(row) = block.iter().skip(1).find(|line| self.is_sparse_row(line)) {
            notes.push(format!("--first-row {} keeps the rows without a time", row.record.line));
        }
        if header.is_some_and(|at| self.row_names_header == Some(lines[at].record.line)) {
            notes.push("the first column has row names, and the header names the others; see --row-names".to_owned());
        }
        if self.split.width < names.len() {
            notes.push(format!("most rows have only the first {} of {} columns", self.split.width, names.len()));
        }
        let around = above
            .iter()
            .chain(block.iter().skip(1).filter(|line| line.record.is_comment()))
            .map(|line| &line.record)
            .collect::<Vec<_>>();
        let (stated_zone, stated_null) = (properties::zone(&around, &names), properties::null(&around));
        notes.extend(stated_null.iter().map(|value| format!("{value:?} is NULL, as the file says")));
        Layout {
            stated_null,
            is_given: false,
            is_sheet: false,
            keeps_empty_rows: false,
            fields_min: self.split.width.min(names.len()),
            separator: self.split.separator,
            labels: (0..names.len()).map(|at| cells(at).collect::<Vec<_>>().join(" ")).collect(),
            names,
            header: above.iter().rev().take(20).chain(block).map(|line| line.record.clone()).collect(),
            header_line: header.map(|at| lines[at].record.line),
            // A line that could not be split is not among ours, and must not be passed over.
            first_line: match block.last() {
                Some(line) => line.record.last_line() + 1,
                None => lines.get(first).filter(|_| first > 0).map_or(1, |line| line.record.line),
            },
            end_line: None,
            anchor: self.anchor,
            number_columns: (0..self.split.width).filter(|at| self.classes[*at] == Class::Number).collect(),
            stated_zone,
            notes,
        }
    }
}

fn is_time_name(name: &str) -> bool {
    let name = plain_name(name);
    timeliness(&name) >= Timeliness::Likely || name == "year"
}

pub fn lines_are(first: u64, last: u64) -> String {
    if first == last { format!("line {first} is") } else { format!("lines {first} to {last} are") }
}
