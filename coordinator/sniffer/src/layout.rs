//! Where the table lies in a text: its separator, its first row and its header.
//!
//! The rows are found first, because they look alike. The header is the line just above them that looks most like names.

use crate::column::is_missing;
use crate::names::{Timeliness, is_among, plain_name, timeliness};
use crate::number::{self, Decimal, is_unit};
use crate::options::ReadOptions;
use crate::record::{COLUMNS_MAX, Record, Records, SPACES};
use crate::time::{moment, stated_zone};
use anyhow::{Context, bail};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const SEPARATORS: [u8; 4] = *b"|\t;,";
/// Records that tell how a file is laid out.
const SAMPLE_RECORDS: usize = 1000;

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

struct Line {
    record: Record,
    classes: Vec<Class>,
}

impl Line {
    fn class(&self, at: usize) -> Class {
        self.classes.get(at).copied().unwrap_or(Class::Empty)
    }

    fn values_count(&self) -> usize {
        self.classes.iter().filter(|class| class.is_value()).count()
    }
}

/// The beginning of a file, split at one separator.
struct Split {
    separator: u8,
    lines: Vec<Line>,
    /// The number of fields of its rows.
    width: usize,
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
    let table = Table::of(&split, options).context("there are no rows in it")?;
    let mut first = table.first_row(options);
    let header = match options.header_line {
        Some(0) => None,
        Some(line) => Some(
            split.lines.iter().position(|own| own.record.line == line).context("the line of --header-line is empty")?,
        ),
        None => table.header_above(first)?,
    };
    if let Some(header) = header.filter(|_| options.first_row.is_none()) {
        first = (header + 1..first).find(|at| table.is_sparse_row(&split.lines[*at])).unwrap_or(first.max(header + 1));
    }
    let mut layout = table.layout(header, first);
    layout.first_line = options.first_row.unwrap_or(layout.first_line);
    layout.end_line = options.last_row.map(|last| last.saturating_add(1));
    Ok(layout)
}

impl Split {
    fn at(separator: u8, sample: &str, start_line: u64, options: &ReadOptions) -> Split {
        let (mut records, mut lines) = (Records::new(sample.as_bytes(), separator, start_line), Vec::<Line>::new());
        while lines.len() < SAMPLE_RECORDS {
            match records.read() {
                Ok(Some(record)) if options.last_row.is_some_and(|last| record.line > last) => break,
                Ok(Some(record)) if record.is_decoration() => {}
                Ok(Some(record)) => lines.push(Line { classes: record.fields().map(Class::of).collect(), record }),
                Ok(None) => break,
                // What is wrong with a record is said when it is read in earnest.
                Err(_) => drop(records.skip_line()),
            }
        }
        let mut weights = BTreeMap::<usize, usize>::new();
        // A header that was named says where the table begins, and another may follow.
        let count = if options.header_line.or(options.first_row).is_some() { 8 } else { SAMPLE_RECORDS };
        for line in lines.iter().filter(|line| may_be_row(line, options)).take(count) {
            let has_moment = line.classes.contains(&Class::Moment);
            *weights.entry(line.record.len()).or_default() +=
                1 + 4 * line.values_count().min(4) + 8 * usize::from(has_moment);
        }
        let width = weights.into_iter().max_by_key(|(width, weight)| (*weight, *width)).map_or(0, |(width, _)| width);
        Split { separator, lines, width }
    }

    /// That with which most lines have the same number of fields, and most fields are values.
    fn best(sample: &str, start_line: u64, options: &ReadOptions) -> Split {
        let splits = SEPARATORS.into_iter().map(|separator| Split::at(separator, sample, start_line, options));
        let best = splits.max_by_key(|split| {
            let (count, percent) = split.merits();
            (count * (50 + percent), split.width)
        });
        let (best, spaces) = (best.expect("there are separators"), Split::at(SPACES, sample, start_line, options));
        let ((count, percent), (spaces_count, spaces_percent)) = (best.merits(), spaces.merits());
        let ends_with_mark = |line: &Line| line.record.fields().any(|field| field.ends_with([',', ';']));
        let are_decimal_commas =
            best.separator == b',' && percent < 60 && spaces_percent >= 90 && !spaces.usual().any(ends_with_mark);
        let is_one_value =
            best.width == 1 && 2 * best.usual().map(Line::values_count).sum::<usize>() >= best.lines.len();
        let is_one_text =
            best.width == 1 && spaces_percent <= 50 && spaces.lines.first().is_some_and(|line| line.record.len() == 1);
        if !is_one_value && !is_one_text && (spaces_count > 2 * count && spaces_percent >= 40 || are_decimal_commas) {
            spaces
        } else {
            best
        }
    }

    fn usual(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(|line| line.record.len() == self.width)
    }

    /// How many lines have the usual width, and how many percent of the fields of those with values are not text.
    fn merits(&self) -> (usize, usize) {
        let fields = || self.usual().filter(|line| line.values_count() > 0).flat_map(|line| &line.classes);
        let percent = 100 * fields().filter(|class| **class != Class::Text).count() / fields().count().max(1);
        if self.width > 1 { (self.usual().count(), percent) } else { (0, 0) }
    }
}

fn may_be_row(line: &Line, options: &ReadOptions) -> bool {
    let first = options.first_row.unwrap_or(options.header_line.unwrap_or(0).saturating_add(1));
    line.record.line >= first && !line.record.is_comment()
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
                    || line.record.len() >= self.used
                        && moment::digits(line.record.get(at)).0.len() > 1
                        && line.values_count() > 0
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
        let has_content =
            line.values_count() > 0 || !line.record.fields().all(|field| is_missing(field) || is_unit(field));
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

    /// The fields of a line as the names of the columns, if there are as many.
    fn names_in(&self, line: &Line) -> Option<Vec<String>> {
        let mut names = line.record.fields().map(str::to_owned).collect::<Vec<_>>();
        if self.split.separator != SPACES {
            return (names.len() >= self.used).then_some(names);
        }
        names.retain(|name| name != "#");
        // One name may stand above a date and its clock.
        if let Some(at) = self.anchor.filter(|_| names.len() + 1 == self.used) {
            let has_clock = self.split.usual().any(|row| row.record.get(at + 1).contains(':'));
            if has_clock {
                names.insert(at, String::new());
            }
        }
        (names.len() == self.used).then_some(names)
    }

    /// How much a line looks like names: they differ from each other, and are neither units nor serial numbers.
    fn score(&self, names: &[String]) -> usize {
        let distinct = names.iter().take(self.split.width).filter(|name| !name.is_empty()).collect::<BTreeSet<_>>();
        let worth = |name: &&String| match Class::of(name) {
            _ if is_among(&plain_name(name), "yy mm dd hh") && distinct.iter().any(|other| *other == "DD") => 4,
            _ if name.starts_with(char::is_numeric) => 1,
            Class::Text if !is_unit(name) && name.matches(char::is_numeric).count() < 4 && !is_time_pattern(name) => 4,
            _ => 1_usize,
        };
        let names_time = names.iter().any(|name| is_time_name(name));
        distinct.iter().map(worth).sum::<usize>() + if names_time { 5 } else { 0 }
    }

    fn header_above(&self, first: usize) -> anyhow::Result<Option<usize>> {
        let (lines, mut best) = (&self.split.lines, None::<(usize, usize)>);
        let mut is_in_preamble = false;
        for at in (0..first.min(lines.len())).rev() {
            let line = &lines[at];
            let is_row = self.is_sparse_row(line) && at > 0 && self.classes.iter().any(|class| class.is_value());
            let filled_count = line.record.fields().filter(|field| !field.is_empty()).count();
            let names = self.names_in(line).filter(|_| !is_row);
            let is_apart = || lines[at + 1].record.line > line.record.last_line() + 1;
            let is_foreign = names.is_none() || line.values_count() > 0 || line.record.filled_len() > self.split.width;
            if best.is_some() && (is_foreign || is_apart() && !lines[at + 1].record.is_comment()) {
                break;
            }
            let is_remark = line.record.is_comment() && line.record.filled_len() > self.split.width;
            // Among comments and sentences, some line has the right number of fields by chance.
            is_in_preamble |= names.is_none() && !is_row && line.values_count() > 0;
            let is_doubtful = is_in_preamble && (line.record.is_comment() || self.split.separator == SPACES);
            match names {
                Some(names) if is_doubtful && !names.iter().any(|name| is_time_name(name)) => break,
                Some(names) if 2 * filled_count >= self.used && !is_remark => {
                    let score = self.score(&names);
                    // Of equals the upper one wins, because units stand below names.
                    best = best.filter(|(_, known)| *known > score).or(Some((at, score)));
                }
                None if !is_row
                    && self.split.separator != SPACES
                    && filled_count > 1
                    && 2 * filled_count > self.used
                    && line.values_count() == 0
                    && !line.record.is_comment()
                    && at == 0 =>
                {
                    bail!(
                        "line {0} has {1} names, but the rows have {2} fields. Say --header-line {0} if it names the first of them, \
                         or --header-line 0 to do without names",
                        line.record.line,
                        line.record.len(),
                        self.used
                    );
                }
                _ => {}
            }
        }
        Ok(best.map(|(at, _)| at))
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
                notes.push(format!("{} left out, {place}", lines_are(start.record.line, end.record.line)));
            }
        }
        if self.split.width < names.len() {
            notes.push(format!("most rows have only the first {} of {} columns", self.split.width, names.len()));
        }
        let stated_zone = zone_in(above, self.split.separator).or_else(|| zone_of_typical_year(above, &names));
        Layout {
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

fn is_time_pattern(name: &str) -> bool {
    plain_name(name).split('_').all(|word| is_among(word, "d dd m mm yy yyyy h hh ss tt"))
}

fn is_time_name(name: &str) -> bool {
    let name = plain_name(name);
    timeliness(&name) >= Timeliness::Likely || name == "year"
}

/// A property has its value after a colon, in the next field, or in the line below.
fn zone_in(lines: &[Line], separator: u8) -> Option<String> {
    lines.iter().enumerate().find_map(|(number, Line { record, .. })| {
        let text = record.fields().collect::<Vec<_>>().join(" ");
        let in_text = |text: &str| text.split_once([':', '=']).and_then(|(key, value)| stated_zone(key, value));
        if text.trim_end().ends_with(" in LST") {
            return Some("LST".to_owned());
        }
        if separator == SPACES {
            return in_text(&text);
        }
        record.fields().enumerate().find_map(|(at, key)| {
            let below = lines
                .get(number + 1)
                .filter(|next| record.filled_len() > 2 && at > 0 && next.record.len() == record.len());
            in_text(key).or_else(|| stated_zone(key, below.map_or(record.get(at + 1), |next| next.record.get(at))))
        })
    })
}

/// The weather format TMY3 has its offset, without a label, in the fourth field of the line above its header.
fn zone_of_typical_year(above: &[Line], names: &[String]) -> Option<String> {
    let is_it = names.len() > 2 && names[..2] == ["Date (MM/DD/YYYY)", "Time (HH:MM)"];
    stated_zone("timezone", above.last().filter(|_| is_it)?.record.get(3))
}

pub fn lines_are(first: u64, last: u64) -> String {
    if first == last { format!("line {first} is") } else { format!("lines {first} to {last} are") }
}
