//! Which of the lines above the rows has the names of the columns.

use super::{Class, Line, Table, is_time_name};
use crate::names::{Timeliness, is_among, is_only_about_time, plain_name, timeliness};
use crate::number::is_unit;
use crate::options::ReadOptions;
use crate::record::{Record, SPACES};
use anyhow::bail;
use std::collections::BTreeSet;

/// Words that name columns of texts, and are hardly ever among their values.
const COLUMN_WORDS: &str = "id name key code type kind label title description comment note text message value status category \
    group tag unit owner address city country region location site room host hostname device sensor email url path";

impl Table<'_> {
    /// Whether a line above rows of texts is clearly no row. Most of its fields must be usual names. If only some are, each of the
    /// others must have a form that no value of its column has. One word or one odd form alone may be chance, as in `USA,Washington`.
    pub(super) fn stands_out_as_header(&self, at: usize) -> bool {
        let [header, rows @ ..] = &self.split.lines[at..] else { return false };
        let values = |place: usize| {
            let all = rows.iter().filter(|row| row.text != header.text).map(move |row| row.record.get(place));
            all.filter(|value| !value.is_empty())
        };
        let is_usual_name = |field: &str| {
            is_time_name(field) || plain_name(field).rsplit('_').next().is_some_and(|last| is_among(last, COLUMN_WORDS))
        };
        let forms: [fn(&str) -> bool; 3] = [
            |field| field.contains(char::is_numeric),
            |field| field.contains(['@', '/', '.', ':']),
            |field| field.starts_with(char::is_uppercase),
        ];
        let has_own_form = |&(place, name): &(usize, &str)| {
            values(place).nth(1).is_some() && forms.iter().any(|has| values(place).all(|value| has(value) != has(name)))
        };
        let names = header.record.fields().enumerate().filter(|(_, name)| !name.is_empty());
        let (usual, others) =
            names.partition::<Vec<_>, _>(|(place, name)| is_usual_name(name) && !values(*place).any(is_usual_name));
        usual.len() > others.len() || !usual.is_empty() && others.iter().all(has_own_form)
    }

    /// Whether a line that does not name the time has properties: `mode=fast`, `Mode:,fast`, or values beside words.
    fn has_properties(&self, at: usize) -> bool {
        let lines = &self.split.lines;
        let Some(line) = lines.get(at) else { return false };
        let pairs_count = line.record.fields().filter(|field| field.contains('=') || field.contains(": ")).count();
        let is_pair = |line: &Line| line.record.filled_len() == 2 && line.class(0) == Class::Text;
        let is_in_list =
            at > 0 && is_pair(line) && is_pair(&lines[at - 1]) && lines[at - 1].record.line + 1 == line.record.line;
        !line.record.fields().any(is_time_name)
            && (self.anchor.is_some() && pairs_count == line.record.filled_len()
                || is_pair(line) && line.record.get(0).ends_with(':') && !line.record.get(1).ends_with(':')
                || self.split.separator == SPACES && at > 0 && line.text.matches(": ").count() == 1
                || line.values_count() > 0 && (is_in_list || at > 0 && line.record.filled_len() > self.split.width))
    }

    /// The line of the header, if it is one field short because each row begins with its own name. R writes such tables.
    pub(super) fn header_of_named_rows(&self, options: &ReadOptions) -> Option<u64> {
        let (lines, width) = (&self.split.lines, self.split.width);
        let at = match options.header_line {
            Some(line) => lines.iter().position(|own| own.record.line == line)?,
            None => {
                lines.iter().position(|own| own.record.len() == width && !own.record.is_comment())?.checked_sub(1)?
            }
        };
        let (header, row) = (&lines[at], lines.get(at + 1)?);
        // R quotes names, but no numbers.
        let has_quotes_of_r = header.text.matches('"').count() == 2 * header.record.len()
            && row.text.starts_with('"')
            && row.text.matches('"').count() < 2 * width;
        let names_time = |back: usize| {
            self.anchor.and_then(|at| at.checked_sub(back)).is_some_and(|at| is_time_name(header.record.get(at)))
        };
        let is_shifted = match (names_time(1), names_time(0)) {
            (false, true) => false,
            // The further field may come from a separator at the end of each row.
            (is_before_time, _) if self.used < width => is_before_time && has_quotes_of_r && row.record.get(0) == "1",
            (true, false) => true,
            _ => has_quotes_of_r,
        };
        let mut seen = BTreeSet::new();
        let is_likely = is_shifted
            && !header.record.is_comment()
            && row.values_count() > 0
            && self.split.usual().all(|row| seen.insert(row.record.get(0)))
            && options.existing(&format!("column_{width}")).is_none();
        (header.record.len() + 1 == width && options.row_names.unwrap_or(is_likely)).then_some(header.record.line)
    }

    /// The fields of a line as the names of the columns, if there are as many.
    pub(super) fn names_in(&self, line: &Line) -> Option<Vec<String>> {
        let mut names = line.record.fields().map(str::to_owned).collect::<Vec<_>>();
        if self.row_names_header == Some(line.record.line) {
            names.insert(0, String::new());
            return Some(names);
        }
        if is_labelled_header(&line.record) && names.len() > self.split.width {
            names.remove(0);
        }
        if self.split.separator != SPACES {
            return (names.len() >= self.used).then_some(names);
        }
        names.retain(|name| name != "#");
        if names.first().is_some_and(|mark| is_among(mark, "% // ! ; ##")) {
            names.remove(0);
        }
        if line.values_count() == 0
            && names.len() >= self.used
            && !line.record.is_comment()
            && let Some(aligned) = self.split.usual().last().and_then(|row| line.aligned_names(row))
        {
            names = aligned;
        }
        // One name may stand above a date and its clock.
        if let Some(at) = self.anchor.filter(|_| names.len() + 1 == self.used) {
            let has_clock = self.split.usual().any(|row| row.record.get(at + 1).contains(':'));
            if has_clock && !names.get(at + 1).is_some_and(|next| is_only_about_time(&plain_name(next))) {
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

    pub(super) fn header_above(&self, first: usize) -> anyhow::Result<Option<usize>> {
        let (lines, mut best) = (&self.split.lines, None::<(usize, usize)>);
        if let Some(at) = lines[..first.min(lines.len())]
            .iter()
            .rposition(|line| is_labelled_header(&line.record) && line.record.len() == self.split.width + 1)
        {
            return Ok(Some(at));
        }
        let mut is_in_preamble = false;
        for at in (0..first.min(lines.len())).rev() {
            let line = &lines[at];
            let is_row = self.is_sparse_row(line) && at > 0 && self.classes.iter().any(|class| class.is_value());
            let filled_count = line.record.fields().filter(|field| !field.is_empty()).count();
            let names = self.names_in(line).filter(|_| !is_row && !self.has_properties(at));
            let is_apart = || lines[at + 1].record.line > line.record.last_line() + 1;
            let is_foreign = names.is_none() || line.values_count() > 0 || line.record.filled_len() > self.split.width;
            if best.is_some() && (is_foreign || is_apart() && !lines[at + 1].record.is_comment()) {
                break;
            }
            // Once a line names all columns and the time among them, a line above it that calls the time otherwise is no header.
            let calls_time = |line: &Line| plain_name(line.record.get(self.anchor.unwrap_or(0)));
            if best.is_some_and(|(below, score)| score > 3 * self.used + 5 && is_time_name(&calls_time(&lines[below])))
                && !calls_time(line).is_empty()
                && timeliness(&calls_time(line)) == Timeliness::None
            {
                break;
            }
            let is_spaced_header = self.split.separator == SPACES
                && names.iter().flatten().any(|name| is_time_name(name))
                && !line.text.contains([':', '='])
                && (best.is_none() || line.record.len() == lines[at + 1].record.len());
            let is_remark =
                line.record.is_comment() && line.record.filled_len() > self.split.width && !is_spaced_header;
            // Among comments and sentences, some line has the right number of fields by chance.
            is_in_preamble |= names.is_none() && !is_row && line.values_count() > 0;
            let is_doubtful = is_in_preamble
                && (self.has_properties(at + 1) && self.anchor.is_some()
                    || line.record.is_comment()
                    || self.split.separator == SPACES);
            match names {
                Some(_) if is_in_preamble && line.record.filled_len() > self.split.width && self.anchor.is_none() => {
                    break;
                }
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
                    && !self.has_properties(at)
                    && at == 0 =>
                {
                    bail!(
                        "line {0} has {1} names, but the rows have {2} fields. Say --row-names true if only the first field \
                         lacks a name, --header-line {0} if it names the first of them, or --header-line 0 to do without names",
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
}

/// As in `#Fields: date time`.
fn is_labelled_header(record: &Record) -> bool {
    record.is_comment() && is_among(&plain_name(record.get(0)), "fields columns names header")
}

fn is_time_pattern(name: &str) -> bool {
    plain_name(name).split('_').all(|word| is_among(word, "d dd m mm yy yyyy h hh ss tt"))
}
