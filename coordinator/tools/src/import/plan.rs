//! What an import would do with a file: found out by reading all of it once.

use super::column::{Column, Hints, Kind, Profile};
use super::encoding::{self, Contents};
use super::layout::{self, Layout, is_total};
use super::objects::{self, Members};
use super::parquet;
use super::record::{Reader, Record};
use anyhow::{Context, bail};
use std::collections::VecDeque;
use std::io::BufRead;
use std::path::{Path, PathBuf};

/// Of a file that tell how it is laid out.
const SAMPLE_BYTES: usize = 256 << 10;
/// Rows at the end that may sum up those above.
const TOTALS_MAX: usize = 3;

#[derive(Debug, Clone)]
pub struct Plan {
    pub path: PathBuf,
    pub contents: Contents,
    format: Format,
    /// By their places in the file; `None`: left out.
    pub columns: Vec<Option<Column>>,
    pub rows: u64,
}

#[derive(Debug, Clone)]
enum Format {
    /// `end_line`: of a row that sums up the others.
    Text {
        layout: Layout,
        end_line: Option<u64>,
    },
    Objects(Members),
    Parquet,
}

/// What somebody has said about the files.
#[derive(Debug, Clone, Default)]
pub struct Wishes {
    pub separator: Option<u8>,
    pub hints: Hints,
    /// Columns to be taken as text, and columns to be left out.
    pub texts: Vec<String>,
    pub skipped: Vec<String>,
}

/// A name as SQL likes it: `Temp (°C)` is `temp_c`.
pub fn plain_name(name: &str) -> String {
    let letters = name.trim().to_lowercase();
    let words = letters.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("_")
}

impl Plan {
    /// # Errors
    /// For what is no table of text, and for values that do not fit their column.
    pub fn of(path: &Path, wishes: &Wishes) -> anyhow::Result<Plan> {
        Plan::made(path, wishes).with_context(|| path.display().to_string())
    }

    fn made(path: &Path, wishes: &Wishes) -> anyhow::Result<Plan> {
        let contents = encoding::looked_over(path)?;
        let (format, columns, rows) = if encoding::is_parquet(path)? {
            let is_skipped = |name: &str| is_named(&wishes.skipped, &plain_name(name));
            let schema = parquet::schema(path, is_skipped)?;
            (Format::Parquet, columns(&schema.names, &schema.profiles, wishes)?, schema.rows)
        } else {
            let sample = sample(path, &contents)?;
            if objects::begins(&sample) {
                let (members, profiles, rows) = objects::looked_over(encoding::text(path, contents.encoding)?)?;
                let columns = columns(&members.names, &profiles, wishes)?;
                (Format::Objects(members), columns, rows)
            } else {
                let layout = layout::find(&sample, wishes.separator)?;
                table_of_text(encoding::text(path, contents.encoding)?, layout, wishes)?
            }
        };
        Ok(Plan { path: path.to_owned(), contents, format, columns, rows })
    }

    /// The rows once more.
    ///
    /// # Errors
    /// Of opening the file.
    pub fn rows(&self) -> anyhow::Result<Box<dyn Reader>> {
        let text = || encoding::text(&self.path, self.contents.encoding);
        Ok(match &self.format {
            Format::Text { layout, end_line } => Box::new(layout::Rows::new(text()?, layout, *end_line)),
            Format::Objects(members) => {
                let is_json =
                    |column: &Option<Column>| column.as_ref().is_some_and(|column| column.kind == Kind::Typed("jsonb"));
                Box::new(objects::Rows::new(text()?, members, self.columns.iter().map(is_json).collect()))
            }
            Format::Parquet => Box::new(parquet::Rows::new(&self.path)?),
        })
    }

    /// What its rows are counted in.
    pub fn line(&self) -> &'static str {
        match self.format {
            Format::Parquet => "row",
            Format::Text { .. } | Format::Objects(_) => "line",
        }
    }

    /// With their places in the file.
    pub fn wanted(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns.iter().enumerate().filter_map(|(at, column)| Some((at, column.as_ref()?)))
    }

    /// What was understood, for people.
    pub fn described(&self) -> String {
        let encoding = self.contents.encoding.name();
        let (format, notes) = match &self.format {
            Format::Text { layout, .. } => {
                let separator = match layout.separator {
                    b'\t' => "tabs".to_owned(),
                    separator => format!("\"{}\"", char::from(separator)),
                };
                let header = layout.header_line.map_or("no header".to_owned(), |line| format!("header in line {line}"));
                (format!("separated by {separator}, {encoding}, {header}"), &layout.notes[..])
            }
            Format::Objects(_) => (format!("JSON, {encoding}"), &[][..]),
            Format::Parquet => ("Parquet".to_owned(), &[][..]),
        };
        let mut text = format!("{}: {} rows, {format}\n", self.path.display(), self.rows);
        notes.iter().for_each(|note| text.push_str(&format!("  {note}\n")));
        let width = self.wanted().map(|(_, column)| column.name.chars().count()).max().unwrap_or(0);
        for (_, column) in self.wanted() {
            let line = format!("  {:width$}  {:16}  {}", column.name, column.sql_type(), column.reading());
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// A table of text: all of its rows are read.
fn table_of_text(
    input: impl BufRead,
    mut layout: Layout,
    wishes: &Wishes,
) -> anyhow::Result<(Format, Vec<Option<Column>>, u64)> {
    let mut profiles = vec![Profile::default(); layout.names.len()];
    let mut rows = layout::Rows::new(input, &layout, None);
    let (mut count, mut last) = (0, VecDeque::<Record>::new());
    let note = |profiles: &mut Vec<Profile>, row: &Record| {
        profiles.iter_mut().enumerate().for_each(|(at, profile)| profile.note(row.line, row.get(at)));
    };
    while let Some(row) = rows.read()? {
        last.push_back(row);
        if last.len() > TOTALS_MAX
            && let Some(row) = last.pop_front()
        {
            note(&mut profiles, &row);
            count += 1;
        }
    }
    let mut end_line = None;
    for row in last {
        if is_total(&row) && sums_up(&profiles, &row) {
            layout.notes.push(format!("line {}, which sums up the others, is left out", row.line));
            end_line = Some(row.line);
            break;
        }
        if row.len() < layout.names.len() {
            bail!("line {} has {} fields where there are {} columns", row.line, row.len(), layout.names.len());
        }
        note(&mut profiles, &row);
        count += 1;
    }
    let columns = columns(&layout.names, &profiles, wishes)?;
    Ok((Format::Text { layout, end_line }, columns, count))
}

fn sample(path: &Path, contents: &Contents) -> anyhow::Result<String> {
    let (mut input, mut sample) = (encoding::text(path, contents.encoding)?, Vec::new());
    while sample.len() < SAMPLE_BYTES {
        let chunk = input.fill_buf()?;
        if chunk.is_empty() {
            break;
        }
        let length = chunk.len().min(SAMPLE_BYTES - sample.len());
        sample.extend_from_slice(&chunk[..length]);
        input.consume(length);
    }
    if sample.len() == SAMPLE_BYTES {
        let end = sample.iter().rposition(|byte| *byte == b'\n' || *byte == b'\r').map_or(0, |at| at + 1);
        sample.truncate(end);
    }
    String::from_utf8(sample).context("this is no text")
}

/// Whether a row is no row like the others: it has no time where they have one, or the sum of what they have.
fn sums_up(profiles: &[Profile], row: &Record) -> bool {
    let pairs = || profiles.iter().enumerate().map(|(at, profile)| (profile, row.get(at)));
    let is_time = |field: &str| super::moment::ORDERS.iter().any(|order| super::moment::parse(field, *order).is_some());
    pairs().any(|(profile, field)| profile.holds_moments() && !is_time(field))
        || pairs().any(|(profile, field)| profile.is_sum(field))
}

/// Whether somebody has named a column, however they wrote it.
fn is_named(names: &[String], name: &str) -> bool {
    names.iter().any(|other| plain_name(other) == name)
}

fn columns(names: &[String], profiles: &[Profile], wishes: &Wishes) -> anyhow::Result<Vec<Option<Column>>> {
    let settled = profiles.iter().filter_map(Profile::settled).collect::<Vec<_>>();
    // Several kinds of numbers in one file are looked at column by column.
    let usual = settled.first().copied().filter(|first| settled.iter().all(|other| other == first));
    let (mut columns, mut taken) = (Vec::with_capacity(profiles.len()), Vec::<String>::new());
    for (at, (name, profile)) in names.iter().zip(profiles).enumerate() {
        let mut plain = plain_name(name);
        if plain.is_empty() {
            if profile.is_empty() {
                columns.push(None);
                continue;
            }
            plain = format!("column_{}", at + 1);
        }
        let mut unique = plain.clone();
        for number in 2.. {
            if !taken.contains(&unique) {
                break;
            }
            unique = format!("{plain}_{number}");
        }
        taken.push(unique.clone());
        columns.push(if is_named(&wishes.skipped, &plain) {
            None
        } else if is_named(&wishes.texts, &plain) {
            Some(Column { name: unique, kind: Kind::Text, decimal: super::number::Decimal::Point, unit: None })
        } else {
            Some(profile.column(&unique, wishes.hints, usual)?)
        });
    }
    if columns.iter().all(Option::is_none) {
        bail!("there are no columns in it");
    }
    Ok(columns)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn understood(text: &str) -> anyhow::Result<(Plan, Vec<String>)> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("t.csv");
        std::fs::write(&path, text)?;
        let plan = Plan::of(&path, &Wishes::default())?;
        let (mut rows, mut lines) = (plan.rows()?, Vec::new());
        while let Some(row) = rows.read()? {
            let values = plan.wanted().map(|(at, column)| Ok(column.value_in(&row, at)?.unwrap_or_default()));
            lines.push(values.collect::<anyhow::Result<Vec<_>>>()?.join("|"));
        }
        Ok((plan, lines))
    }

    const CLEAN: &str =
        "time,device,temp,rain\n2026-03-01 00:00,a,21.5,1\n2026-03-14 00:10,b,-3.25,2\n2026-03-15 00:20,b,,4\n";

    #[test]
    fn a_table_is_the_same_however_it_was_saved() {
        let (_, wanted) = understood(CLEAN).unwrap();
        assert_eq!(wanted.len(), 3);
        let forms = [
            CLEAN.replace('\n', "\r\n"),
            CLEAN.replace(',', ";").replace('.', ","),
            CLEAN.replace(',', "\t"),
            CLEAN
                .replace("2026-03-01", "1.3.2026")
                .replace("2026-03-14", "14.3.2026")
                .replace("2026-03-15", "15.3.2026"),
            CLEAN
                .replace("2026-03-01", "3/1/2026")
                .replace("2026-03-14", "3/14/2026")
                .replace("2026-03-15", "3/15/2026"),
            format!("{CLEAN}Total,,18.25,7\n"),
            format!("Weather,,,\n\n{CLEAN},,,\n"),
            CLEAN.replace("\n2026-03-01", ",\n2026-03-01").replace(",1\n", ",1,\n"),
            CLEAN.replace("device,", " Device ,"),
        ];
        for form in forms {
            let (plan, lines) = understood(&form).unwrap_or_else(|error| panic!("{error:#}\n{form}"));
            assert_eq!(lines, wanted, "{form}\n{}", plan.described());
            let names = plan.wanted().map(|(_, column)| column.name.clone()).collect::<Vec<_>>();
            assert_eq!(names, ["time", "device", "temp", "rain"], "{form}");
        }
    }

    #[test]
    fn objects_are_rows_however_they_are_put_together() {
        let objects = [
            r#"{"time": "2026-03-01T00:00:00Z", "n": 12345678901234567890, "v": 1.234, "on": true, "at": {"x": [1, "}"]}}"#,
            r#"{"v": 2.5, "name": "a \"b\",\u00e9\n", "time": "2026-03-01T00:10:00Z", "at": "home", "on": null}"#,
            r#"{"name": "", "n": 7, "time": "2026-03-01T00:20:00Z"}"#,
        ];
        let wanted = [
            "2026-03-01 00:00:00+00|12345678901234567890|1.234|true|{\"x\": [1, \"}\"]}|",
            "2026-03-01 00:10:00+00||2.5||\"home\"|a \"b\",é\n",
            "2026-03-01 00:20:00+00|7||||",
        ];
        let lines = objects.join("\n");
        let array = format!("[{}]\n", objects.join(",\n  ").replace("\"on\": true", "\"on\":\n true"));
        let fenced = format!("```json\n{lines}\n```\n");
        for form in [&lines, &lines.replace('\n', "\r\n"), &objects.concat(), &array, &fenced] {
            let (plan, found) = understood(form).unwrap_or_else(|error| panic!("{error:#}\n{form}"));
            assert_eq!(found, wanted, "{form}");
            let types = plan.wanted().map(|(_, column)| column.sql_type()).collect::<Vec<_>>();
            assert_eq!(types, ["timestamptz", "numeric", "double precision", "boolean", "jsonb", "text"]);
        }
        let (_, found) =
            understood("# from Python\n{\"v\": NaN, \"s\": \"\\\"NaN\"}\n{\"v\": -Infinity, \"s\": \"\"}\n").unwrap();
        assert_eq!(found, ["NaN|\"NaN", "-Infinity|"]);
        let error = |text: &str| format!("{:#}", understood(text).unwrap_err());
        assert!(error("{\"a\": 1}\n{\"a\": 2").ends_with("line 2: an object is not closed"));
        assert!(error("{\"a\": 1}\nb").ends_with("line 2: there is something else than objects"));
        assert!(error("{\"a\": 1}\n{\"a\": 01}").contains("the object in line 2"));
    }

    #[test]
    fn a_row_that_is_cut_off_is_named() {
        let error = format!("{:#}", understood(&format!("{CLEAN}2026-03-16 00:30,b\n")).unwrap_err());
        assert!(error.ends_with("line 5 has 2 fields where there are 4 columns"), "{error}");
        assert!(format!("{:#}", understood("").unwrap_err()).contains("no rows"));
    }

    #[test]
    fn a_column_called_total_is_no_sum() {
        let (_, lines) = understood("name,points\nann,1\nbob,2\ntotal,7\n").unwrap();
        assert_eq!(lines, ["ann|1", "bob|2", "total|7"]);
        let (_, lines) = understood("name,points\nann,1\nbob,2\ntotal,3\n").unwrap();
        assert_eq!(lines, ["ann|1", "bob|2"]);
    }
}
