//! The first lines of a text, split into fields, and the separator that splits them best.

use super::Class;
use crate::options::ReadOptions;
use crate::record::{Record, Records, SPACES};
use std::collections::BTreeMap;

const SEPARATORS: [u8; 4] = *b"|\t;,";
/// Records that tell how a file is laid out.
const SAMPLE_RECORDS: usize = 1000;

pub struct Line {
    pub record: Record,
    pub classes: Vec<Class>,
    /// As it is written.
    pub text: String,
}

impl Line {
    pub fn class(&self, at: usize) -> Class {
        self.classes.get(at).copied().unwrap_or(Class::Empty)
    }

    /// Its names, if they have spaces but are set apart: by several spaces, or by ending where the fields of `row` do.
    pub fn aligned_names(&self, row: &Line) -> Option<Vec<String>> {
        let apart = self
            .text
            .split("  ")
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .collect::<Vec<_>>();
        let has_clock = row.record.fields().any(|field| field.contains(':'));
        let is_apart =
            apart.len() > 1 && (apart.len() == row.record.len() || has_clock && apart.len() + 1 == row.record.len());
        let ends = |text: &[char]| {
            (1..=text.len())
                .filter(|at| text[at - 1] != ' ' && text.get(*at).is_none_or(|next| *next == ' '))
                .collect::<Vec<_>>()
        };
        let text = self.text.chars().collect::<Vec<_>>();
        let (own, cuts) = (ends(&text), ends(&row.text.chars().collect::<Vec<_>>()));
        let names = [0]
            .iter()
            .chain(&cuts)
            .zip(&cuts)
            .map(|(start, end)| text[*start..*end].iter().collect::<String>().trim().to_owned());
        (own.last() == cuts.last() && cuts.iter().all(|cut| own.binary_search(cut).is_ok()))
            .then(|| names.collect())
            .or(is_apart.then_some(apart))
    }

    pub fn values_count(&self) -> usize {
        self.classes.iter().filter(|class| class.is_value()).count()
    }
}

/// The beginning of a file, split at one separator.
pub struct Split {
    pub separator: u8,
    pub lines: Vec<Line>,
    /// The number of fields of its rows.
    pub width: usize,
}

impl Split {
    pub fn at(separator: u8, sample: &str, start_line: u64, options: &ReadOptions) -> Split {
        let (mut records, mut lines) = (Records::new(sample.as_bytes(), separator, start_line), Vec::<Line>::new());
        let texts = sample.lines().collect::<Vec<_>>();
        let text =
            |record: &Record| texts.get((record.line - start_line) as usize).copied().unwrap_or_default().to_owned();
        while lines.len() < SAMPLE_RECORDS {
            match records.read() {
                Ok(Some(record)) if options.last_row.is_some_and(|last| record.line > last) => break,
                Ok(Some(record)) if record.is_decoration() => {}
                Ok(Some(record)) => {
                    lines.push(Line { classes: record.fields().map(Class::of).collect(), text: text(&record), record })
                }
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
    pub fn best(sample: &str, start_line: u64, options: &ReadOptions) -> Split {
        let splits = SEPARATORS.into_iter().map(|separator| Split::at(separator, sample, start_line, options));
        let best = splits.max_by_key(|split| {
            let (count, percent) = split.merits();
            (!split.is_at_padding(), count * (50 + percent), split.width)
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
        // The commas of a web server's log are within its texts.
        let only_spaces_give_times = best.dated_count() == 0
            && 10 * spaces.dated_count() > 9 * spaces.lines.iter().filter(|line| !line.record.is_comment()).count()
            && 2 * best.valued_count() < best.lines.len();
        // The marks may all be in a long description above the table.
        let only_spaces_give_values =
            spaces_percent >= 90 && spaces.valued_count() > 2 + 2 * best.valued_count() && !is_one_value;
        if only_spaces_give_values
            || only_spaces_give_times
            || !is_one_value && !is_one_text && (spaces_count > 2 * count && spaces_percent >= 40 || are_decimal_commas)
        {
            spaces
        } else {
            best
        }
    }

    pub fn usual(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(|line| line.record.len() == self.width)
    }

    /// Whether the real separator follows each of its own. Exports end fields with a tab so that a spreadsheet leaves them as text.
    fn is_at_padding(&self) -> bool {
        let continues = |field: &str| field.is_empty() || field.starts_with([',', ';']);
        self.separator == b'\t'
            && self.usual().any(|line| line.classes.iter().skip(1).any(|class| *class == Class::Text))
            && self.usual().all(|line| line.record.fields().skip(1).all(continues))
    }

    fn valued_count(&self) -> usize {
        self.usual().filter(|line| line.values_count() > 0).count()
    }

    fn dated_count(&self) -> usize {
        self.usual().filter(|line| line.classes.contains(&Class::Moment)).count()
    }

    /// How many lines have the usual width, and how many percent of the fields of those with values are not text.
    fn merits(&self) -> (usize, usize) {
        let fields = || self.usual().filter(|line| line.values_count() > 0).flat_map(|line| &line.classes);
        let percent = 100 * fields().filter(|class| **class != Class::Text).count() / fields().count().max(1);
        if self.width > 1 { (self.usual().count(), percent) } else { (0, 0) }
    }
}

pub fn may_be_row(line: &Line, options: &ReadOptions) -> bool {
    let first = options.first_row.unwrap_or(options.header_line.unwrap_or(0).saturating_add(1));
    line.record.line >= first && !line.record.is_comment()
}
