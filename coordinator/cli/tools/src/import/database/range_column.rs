//! A column of integers or times, by whose ranges a table is read in pieces.
//!
//! Its values become numbers in the same order. Times are microseconds since 1970, as in TimescaleDB's invalidation logs. A time outside
//! of the years 1 to 9999 counts as the nearest within them, and NULL comes first.

use super::super::connection::texts;
use super::super::table::quoted;
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
use proto::TimeRange;
use syntax::literal;
use tokio_postgres::Client;

const DAY_US: i64 = 86_400_000_000;
/// The first and the last midnight of those years.
const TIME_MIN: i64 = -719_162 * DAY_US;
const TIME_MAX: i64 = 2_932_896 * DAY_US;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Integer,
    Date,
    Timestamp,
    Timestamptz,
}

#[derive(Clone, PartialEq)]
pub struct RangeColumn {
    pub name: String,
    type_name: String,
    kind: Kind,
    is_nullable: bool,
}

/// Some rows, and the narrowest range that has them all.
pub struct Extent {
    pub rows_count: u64,
    pub range: TimeRange,
}

impl RangeColumn {
    /// `None` for a column of another type.
    pub fn new(name: &str, type_name: &str, is_nullable: bool) -> Option<RangeColumn> {
        let kind = match type_name {
            "smallint" | "integer" | "bigint" => Kind::Integer,
            "date" => Kind::Date,
            "timestamp without time zone" => Kind::Timestamp,
            "timestamp with time zone" => Kind::Timestamptz,
            _ => return None,
        };
        Some(RangeColumn { name: name.to_owned(), type_name: type_name.to_owned(), kind, is_nullable })
    }

    /// Takes a value as a session in UTC prints it.
    pub fn number(&self, text: Option<&str>) -> i64 {
        let Some(text) = text else { return i64::MIN };
        let time = match self.kind {
            // The highest number stands for a range without an end.
            Kind::Integer => return text.parse::<i64>().map_or(i64::MIN, |number| number.min(i64::MAX - 1)),
            _ if text.starts_with('-') || text.ends_with(" BC") => return TIME_MIN,
            Kind::Date => NaiveDate::parse_from_str(text, "%Y-%m-%d").map(|date| date.and_time(NaiveTime::MIN)),
            Kind::Timestamp | Kind::Timestamptz => {
                NaiveDateTime::parse_from_str(text.trim_end_matches("+00"), "%Y-%m-%d %H:%M:%S%.f")
            }
        };
        time.map_or(TIME_MAX, |time| time.and_utc().timestamp_micros().min(TIME_MAX))
    }

    /// The range that has only this value.
    pub fn point(&self, text: Option<&str>) -> TimeRange {
        let number = self.number(text);
        TimeRange::new(number, number + 1).unwrap_or(TimeRange::ALL)
    }

    /// The value of a number, without quotes.
    pub fn text(&self, number: i64) -> String {
        let form = match self.kind {
            Kind::Integer => return number.to_string(),
            Kind::Date => "%Y-%m-%d",
            Kind::Timestamp => "%Y-%m-%d %H:%M:%S%.6f",
            Kind::Timestamptz => "%Y-%m-%d %H:%M:%S%.6f+00",
        };
        DateTime::from_timestamp_micros(number.clamp(TIME_MIN, TIME_MAX)).unwrap_or_default().format(form).to_string()
    }

    /// In SQL. The bounds of a range of dates must be midnights.
    pub fn condition(&self, range: TimeRange) -> String {
        let name = quoted(&self.name);
        let bound = |number: i64| format!("{}::{}", literal(&self.text(number)), self.type_name);
        match (range.start(), range.end()) {
            (i64::MIN, i64::MAX) => "true".to_owned(),
            (i64::MIN, end) if self.is_nullable => format!("({name} < {} OR {name} IS NULL)", bound(end)),
            (i64::MIN, end) => format!("{name} < {}", bound(end)),
            (start, i64::MAX) => format!("{name} >= {}", bound(start)),
            (start, end) => format!("{name} >= {} AND {name} < {}", bound(start), bound(end)),
        }
    }

    /// The bounds that divide an extent into about so many pieces of equal width. Its first and its last row then lie in different
    /// ones, unless they are equal.
    pub fn bounds(&self, extent: TimeRange, pieces_count: u64) -> Vec<i64> {
        let unit = if self.kind == Kind::Date { DAY_US.unsigned_abs() } else { 1 };
        let step = (extent.length() / unit / pieces_count).max(1) * unit;
        let bounds = (1..pieces_count).map(|at| extent.start().saturating_add_unsigned(step.saturating_mul(at)));
        bounds.take_while(|bound| *bound < extent.end()).collect()
    }
}

/// The extents of the rows between these bounds, and that of the rows with NULL. `rows` is what follows `FROM`. Without a column, all
/// rows have one extent without an end.
pub async fn extents(
    mut client: &Client,
    rows: &str,
    column: Option<&RangeColumn>,
    bounds: &[i64],
) -> anyhow::Result<Vec<Extent>> {
    let Some(column) = column else {
        let rows_count = super::rows::count(client, rows).await?;
        return Ok(Vec::from_iter((rows_count > 0).then_some(Extent { rows_count, range: TimeRange::ALL })));
    };
    let name = quoted(&column.name);
    let mut query = format!(
        "SELECT pg_catalog.count(*)::text, pg_catalog.min({name})::text, pg_catalog.max({name})::text \
         FROM {rows} GROUP BY {name} IS NULL"
    );
    if !bounds.is_empty() {
        let bounds = bounds.iter().map(|bound| format!("\"{}\"", column.text(*bound))).collect::<Vec<_>>().join(",");
        query += &format!(", pg_catalog.width_bucket({name}, '{{{bounds}}}'::{}[])", column.type_name);
    }
    let mut extents = Vec::new();
    for [count, min, max] in texts::<3>(&mut client, &query).await? {
        let [min, max] = [min, max].map(|text| column.number(Some(text.as_str()).filter(|text| !text.is_empty())));
        extents
            .push(Extent { rows_count: count.parse()?, range: TimeRange::new(min, max + 1).unwrap_or(TimeRange::ALL) });
    }
    Ok(extents)
}

#[cfg(test)]
mod tests {
    use super::{DAY_US, RangeColumn};
    use proto::TimeRange;

    #[test]
    fn numbers_keep_the_order_of_all_times() {
        let column = RangeColumn::new("t", "timestamp with time zone", true).unwrap();
        let times = [
            "-infinity",
            "0044-03-15 12:00:00+00 BC",
            "0001-01-01 00:00:00+00",
            "1970-01-01 00:00:00+00",
            "1970-01-01 00:00:00.25+00",
            "9999-12-31 00:00:00+00",
            "10000-01-01 00:00:00+00",
            "infinity",
        ];
        let numbers = times.map(|time| column.number(Some(time)));
        assert!(numbers.is_sorted() && column.number(None) < numbers[0]);
        assert_eq!(numbers[3..5], [0, 250_000]);
        assert_eq!(column.text(numbers[0]), "0001-01-01 00:00:00.000000+00");
        assert_eq!(column.text(numbers[7]), "9999-12-31 00:00:00.000000+00");
    }

    #[test]
    fn bounds_separate_the_first_row_from_the_last() {
        let [days, numbers] = ["date", "bigint"].map(|ty| RangeColumn::new("c", ty, false).unwrap());
        assert_eq!(days.bounds(TimeRange::new(0, DAY_US + 1).unwrap(), 5), [DAY_US]);
        assert!(days.bounds(TimeRange::new(0, 1).unwrap(), 5).is_empty());
        assert_eq!(numbers.bounds(TimeRange::new(7, 9).unwrap(), 2), [8]);
        assert_eq!(numbers.bounds(TimeRange::ALL, 2), [-1]);
    }
}
