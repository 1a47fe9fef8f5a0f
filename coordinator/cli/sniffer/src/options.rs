//! The flags that say how files are to be read. Each overrides what would be detected.

use crate::names::plain_name;
use crate::number::Decimal;
use crate::record::SPACES;
use crate::time::{Form, Order, Start, Zone};
use anyhow::{Context, bail};
use encoding_rs::Encoding;

#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub struct ReadOptions {
    /// Between fields: one character, `tab` or `spaces` [default: detected]
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    pub separator: Option<u8>,

    /// Of a text, such as `windows-1250` or `shift_jis` [default: detected]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub encoding: Option<&'static Encoding>,

    /// The line with the names of the columns, or 0 if there is none [default: detected]
    #[arg(long, value_name = "LINE")]
    pub header_line: Option<u64>,

    /// Whether each row begins with a field that the header does not name, as in R's tables [default: detected]
    #[arg(long, value_name = "BOOLEAN")]
    pub row_names: Option<bool>,

    /// The line of the first row [default: detected]
    #[arg(long, value_name = "LINE")]
    pub first_row: Option<u64>,

    /// The line of the last row [default: detected]
    #[arg(long, value_name = "LINE")]
    pub last_row: Option<u64>,

    /// What to do with lines among the rows that lack fields, a time or all values [default: stop]
    #[arg(long, value_name = "ACTION")]
    pub odd_lines: Option<OddLines>,

    /// The sheet of a workbook, the file of a zip archive, the JSON member or the measurement that has the rows [default: the largest]
    #[arg(long, alias = "sheet", value_name = "NAME")]
    pub rows_in: Option<String>,

    /// The time column, or `none`. Several columns are combined, as in `date,clock` or `year,month,day` [default: detected]
    #[arg(long, value_name = "COLUMN")]
    pub time_column: Option<String>,

    /// Of the time column: a pattern such as `%d.%m.%Y %H:%M`, `unix`, `unix-ms`, `unix-us`, `unix-ns` or `spreadsheet`
    #[arg(long, value_name = "FORMAT", value_parser = Form::named)]
    pub time_format: Option<Form>,

    /// Of times without an offset, such as `Europe/Berlin` or `+01:00` [default: what the file says, or UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, value_parser = Zone::from_flag)]
    pub time_zone: Option<Zone>,

    /// The column that has the zone or the offset of each row's times [default: detected]
    #[arg(long, value_name = "COLUMN", conflicts_with = "time_format")]
    pub zone_column: Option<String>,

    /// The date of the first row, for times that lack a date or a year
    #[arg(long, value_name = "DATE", value_parser = Start::date_us)]
    pub start_date: Option<i64>,

    /// Which offset a repeated or skipped local time gets, if the order of the rows does not tell [default: stop]
    #[arg(long, value_name = "SIDE")]
    pub clock_change: Option<Side>,

    /// Which part of a date in numbers comes first [default: detected]
    #[arg(long, value_name = "ORDER")]
    pub date_order: Option<Order>,

    /// The earliest year that two digits can mean [default: 1970, and stop at 40 to 69]
    #[arg(long, value_name = "YEAR", value_parser = clap::value_parser!(i64).range(1000..=9900))]
    pub first_year: Option<i64>,

    /// What stands before the fraction of a number [default: detected]
    #[arg(long, value_name = "MARK")]
    pub decimal: Option<Decimal>,

    /// A value that stands for a missing one, such as `-999`
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub null: Vec<String>,

    /// Gives a column a type of SQL, as in `serial_number=text`
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = column_type)]
    pub types: Vec<(String, String)>,

    /// Takes this column as text, whatever it looks like
    #[arg(long, value_name = "COLUMN")]
    pub text: Vec<String>,

    /// Gives a column another name, as in `column_2=price`
    #[arg(long, value_name = "COLUMN=NAME", value_parser = assignment)]
    pub rename: Vec<(String, String)>,

    /// Leaves this column out; of a database, the rows of this table
    #[arg(long, value_name = "COLUMN")]
    pub skip: Vec<String>,

    /// The names and types of the table's columns, if it exists.
    #[arg(skip)]
    pub existing: Vec<(String, String)>,

    /// Those of the table's columns whose types say nothing, because they were inferred without any value.
    #[arg(skip)]
    pub untyped: Vec<String>,

    /// Those of the table's columns that take no NULL.
    #[arg(skip)]
    pub required: Vec<String>,

    /// Of all temporary files for one archive or workbook.
    #[arg(skip)]
    pub unpacked_bytes_max: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum OddLines {
    Skip,
    Fill,
}

/// Of a change of clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Side {
    Before,
    After,
}

impl ReadOptions {
    pub fn new_name<'a>(&'a self, column: &'a str) -> &'a str {
        self.rename.iter().find(|(old, _)| plain_name(old) == column).map_or(column, |(_, new)| new.as_str())
    }

    /// A flag may name a column as the file, the report or `--rename` spells it.
    pub fn means(&self, given: &str, column: &str) -> bool {
        plain_name(given) == column || given == self.new_name(column)
    }

    pub fn place_of(&self, given: &str, names: &[String]) -> anyhow::Result<usize> {
        let found = names.iter().position(|name| self.means(given, name));
        found.with_context(|| format!("there is no column \"{given}\"; the columns are {}", names.join(", ")))
    }

    pub fn is_skipped(&self, column: &str) -> bool {
        self.skip.iter().any(|given| self.means(given, column))
    }

    pub fn given_type(&self, column: &str) -> Option<&str> {
        let given = self.types.iter().find(|(given, _)| self.means(given, column)).map(|(_, ty)| ty.as_str());
        given.or_else(|| self.text.iter().any(|given| self.means(given, column)).then_some("text"))
    }

    /// The name and the type that the column has in the table.
    pub fn existing(&self, column: &str) -> Option<&(String, String)> {
        let name = self.new_name(column);
        let same = self.existing.iter().find(|(own, _)| own == name);
        same.or_else(|| self.existing.iter().find(|(own, _)| plain_name(own) == name))
    }

    /// The table's type for the column, if that decides how its values are read.
    pub fn type_in_table(&self, column: &str) -> Option<&str> {
        self.existing(column).filter(|(name, _)| !self.untyped.contains(name)).map(|(_, ty)| ty.as_str())
    }

    pub fn wants_no_time_column(&self) -> bool {
        self.time_column.as_deref() == Some("none")
    }

    /// The places of the columns that `--time-column` names.
    pub fn time_parts(&self, names: &[String]) -> anyhow::Result<Vec<usize>> {
        let Some(given) = self.time_column.as_deref().filter(|_| !self.wants_no_time_column()) else {
            return Ok(Vec::new());
        };
        let parts = given.split(',').map(|part| self.place_of(part, names)).collect::<anyhow::Result<Vec<_>>>();
        parts.or_else(|error| self.place_of(given, names).map(|only| vec![only]).map_err(|_| error))
    }

    /// `-999` also stands for `-999.0`.
    pub fn is_null(&self, field: &str) -> bool {
        let is_zeros = |rest: &str| rest.is_empty() || [".", ","].contains(&rest.trim_end_matches('0'));
        self.null.iter().any(|word| field.strip_prefix(word.as_str()).is_some_and(is_zeros))
    }
}

fn separator(text: &str) -> anyhow::Result<u8> {
    match text {
        "tab" | "\\t" => Ok(b'\t'),
        "space" | "spaces" => Ok(SPACES),
        _ if text.len() == 1 => Ok(text.as_bytes()[0]),
        _ => bail!("it takes one character, tab or spaces"),
    }
}

fn encoding(text: &str) -> anyhow::Result<&'static Encoding> {
    Encoding::for_label(text.as_bytes()).context("there is no such encoding")
}

fn assignment(text: &str) -> anyhow::Result<(String, String)> {
    let (column, value) =
        text.rsplit_once('=').filter(|(_, value)| !value.is_empty()).context("it has the form COLUMN=VALUE")?;
    Ok((column.trim().to_owned(), value.trim().to_owned()))
}

/// The type becomes part of a `CREATE TABLE`.
fn column_type(text: &str) -> anyhow::Result<(String, String)> {
    let (column, ty) = assignment(text)?;
    if !is_type(&ty) {
        bail!("it takes only a type, such as integer, numeric(8, 2) or text[]");
    }
    Ok((column, ty))
}

/// Whether the text has the form of a type: a name, and after it only modifiers, brackets and the further words of SQL's types.
fn is_type(text: &str) -> bool {
    const WORDS: &str =
        "array char character day hour minute month precision second time to varying with without year zone";
    // Each quoted name becomes one letter.
    let unquoted = text.split('"').step_by(2).collect::<Vec<_>>().join("q");
    let (head, rest) = unquoted.split_once('(').unwrap_or((unquoted.as_str(), "0)"));
    let Some((modifiers, tail)) = rest.split_once(')') else { return false };
    let mut words =
        [head, tail].into_iter().flat_map(|part| part.split([' ', '[', ']'])).filter(|word| !word.is_empty());
    text.matches('"').count().is_multiple_of(2)
        && modifiers.split(',').all(|number| number.trim().parse::<i32>().is_ok())
        && words.next().is_some_and(|name| name.chars().all(|c| c.is_alphanumeric() || c == '_' || c == '.'))
        && words
            .all(|word| word.parse::<u32>().is_ok() || WORDS.split(' ').any(|known| known.eq_ignore_ascii_case(word)))
}

#[cfg(test)]
mod tests {
    use super::is_type;

    #[test]
    fn a_type_is_only_a_type() {
        for ty in ["int", "numeric(8, -2)", "timestamp(3) WITH time zone", "double precision[3][]", r#"s."a;""b""#] {
            assert!(is_type(ty), "{ty}");
        }
        for text in
            ["int); DROP TABLE t; --", "int, b int", "int DEFAULT f(1)", "int --", "numeric(1); END", "\"a", "f(g(1))"]
        {
            assert!(!is_type(text), "{text}");
        }
    }
}
