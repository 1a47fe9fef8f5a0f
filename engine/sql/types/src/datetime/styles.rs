//! `DateStyle`, `IntervalStyle`, `bytea_output` and `extra_float_digits`: how a session's values are written, and in which
//! order it reads day, month and year.

use proto::{Error, Result, SqlState};
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum DateStyle {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

/// Of the fields of `1/2/3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum IntervalStyle {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum ByteaOutput {
    #[default]
    Hex,
    Escape,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Styles {
    pub date: DateStyle,
    pub order: DateOrder,
    pub interval: IntervalStyle,
    pub bytea: ByteaOutput,
    /// `extra_float_digits` below 1: floats are rounded to that many digits more than their type holds for sure. `None`: the
    /// shortest digits that read back as the same value.
    pub float_digits: Option<i8>,
}

const DATES: [(DateStyle, &str); 4] = [
    (DateStyle::Iso, "ISO"),
    (DateStyle::Sql, "SQL"),
    (DateStyle::Postgres, "Postgres"),
    (DateStyle::German, "German"),
];
const ORDERS: [(DateOrder, &str); 3] = [(DateOrder::Mdy, "MDY"), (DateOrder::Dmy, "DMY"), (DateOrder::Ymd, "YMD")];
const INTERVALS: [(IntervalStyle, &str); 4] = [
    (IntervalStyle::Postgres, "postgres"),
    (IntervalStyle::PostgresVerbose, "postgres_verbose"),
    (IntervalStyle::SqlStandard, "sql_standard"),
    (IntervalStyle::Iso8601, "iso_8601"),
];

impl Styles {
    pub const ISO: Styles = Styles {
        date: DateStyle::Iso,
        order: DateOrder::Mdy,
        interval: IntervalStyle::Postgres,
        bytea: ByteaOutput::Hex,
        float_digits: None,
    };

    /// Changes what a value of the setting `DateStyle` names, `SQL, DMY`, and leaves the rest.
    ///
    /// # Errors
    /// 22023 for unknown words, and for two styles or two orders in one value.
    pub fn set_date(&mut self, value: &str) -> Result<()> {
        let invalid = |detail: String| {
            let message = format!("invalid value for parameter \"DateStyle\": \"{value}\"");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message).detail(detail)
        };
        let (mut date, mut order) = (None, None);
        for word in value.split(',').map(|word| word.trim().trim_matches('"').to_ascii_lowercase()) {
            let (new_date, new_order) = match word.as_str() {
                "" if value.trim().is_empty() => (None, None),
                "iso" => (Some(DateStyle::Iso), None),
                "sql" => (Some(DateStyle::Sql), None),
                "german" => (Some(DateStyle::German), None),
                "ymd" => (None, Some(DateOrder::Ymd)),
                "dmy" => (None, Some(DateOrder::Dmy)),
                "mdy" | "us" => (None, Some(DateOrder::Mdy)),
                "default" => (Some(DateStyle::Iso), Some(DateOrder::Mdy)),
                word if word.starts_with("postgres") => (Some(DateStyle::Postgres), None),
                word if word.starts_with("euro") => (None, Some(DateOrder::Dmy)),
                word if word.starts_with("noneuro") => (None, Some(DateOrder::Mdy)),
                other => return Err(invalid(format!("Unrecognized key word: \"{other}\"."))),
            };
            let conflicts = matches!((date, new_date), (Some(a), Some(b)) if a != b)
                || matches!((order, new_order), (Some(a), Some(b)) if a != b);
            if conflicts {
                return Err(invalid("Conflicting \"datestyle\" specifications.".to_owned()));
            }
            (date, order) = (date.or(new_date), order.or(new_order));
        }
        if date == Some(DateStyle::German) {
            order = order.or(Some(DateOrder::Dmy));
        }
        (self.date, self.order) = (date.unwrap_or(self.date), order.unwrap_or(self.order));
        Ok(())
    }

    /// Takes a value of the setting `IntervalStyle`, in any case.
    ///
    /// # Errors
    /// 22023 for an unknown style.
    pub fn set_interval(&mut self, value: &str) -> Result<()> {
        let found = INTERVALS.iter().find(|(_, name)| name.eq_ignore_ascii_case(value));
        let invalid = || {
            let message = format!("invalid value for parameter \"IntervalStyle\": \"{value}\"");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint("Available values: postgres, postgres_verbose, sql_standard, iso_8601.")
        };
        self.interval = found.ok_or_else(invalid)?.0;
        Ok(())
    }

    /// Takes the settings `bytea_output` and `extra_float_digits`, which were checked.
    pub fn set_output(&mut self, bytea: &str, float_digits: &str) {
        self.bytea = if bytea.eq_ignore_ascii_case("escape") { ByteaOutput::Escape } else { ByteaOutput::Hex };
        self.float_digits = float_digits.parse().ok().filter(|digits| (-15..=0).contains(digits));
    }

    /// As `SHOW DateStyle` has it: `ISO, MDY`.
    pub fn date_setting(&self) -> String {
        format!("{}, {}", name(&DATES, self.date), name(&ORDERS, self.order))
    }

    /// As `SHOW IntervalStyle` has it.
    pub fn interval_setting(&self) -> &'static str {
        name(&INTERVALS, self.interval)
    }

    /// One number for all, as plans carry it to data nodes; 0 is `ISO`.
    pub fn code(self) -> u32 {
        let place = |found: Option<usize>| found.unwrap_or(0) as u32;
        place(DATES.iter().position(|row| row.0 == self.date))
            + 4 * place(ORDERS.iter().position(|row| row.0 == self.order))
            + 16 * place(INTERVALS.iter().position(|row| row.0 == self.interval))
            + 64 * u32::from(self.bytea == ByteaOutput::Escape)
            + 128 * self.float_digits.map_or(0, |digits| u32::from(digits.unsigned_abs()) + 1)
    }

    /// The inverse of `code`.
    pub fn from_code(code: u32) -> Styles {
        let (date, order, interval) = (code % 4, code / 4 % 4, code / 16 % 4);
        Styles {
            date: DATES[date as usize].0,
            order: ORDERS.get(order as usize).map_or(DateOrder::Mdy, |row| row.0),
            interval: INTERVALS.get(interval as usize).map_or(IntervalStyle::Postgres, |row| row.0),
            bytea: if code / 64 % 2 == 1 { ByteaOutput::Escape } else { ByteaOutput::Hex },
            float_digits: (code / 128).checked_sub(1).map(|digits| -(digits.min(15) as i8)),
        }
    }
}

fn name<T: PartialEq>(names: &[(T, &'static str)], value: T) -> &'static str {
    names.iter().find(|row| row.0 == value).map_or("", |row| row.1)
}

impl fmt::Display for Styles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.date_setting(), self.interval_setting())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Left to right in one session of PostgreSQL 15.
    #[test]
    fn date_styles_are_read_and_shown_as_postgres_does() {
        let mut styles = Styles::default();
        for (value, shown) in [
            ("YMD", "ISO, YMD"),
            ("DMY", "ISO, DMY"),
            ("SQL", "SQL, DMY"),
            ("postgres, mdy", "Postgres, MDY"),
            ("German", "German, DMY"),
            ("euro", "German, DMY"),
            ("noneuro, iso", "ISO, MDY"),
            ("ISO, ISO", "ISO, MDY"),
            ("", "ISO, MDY"),
            ("german, mdy", "German, MDY"),
            ("default", "ISO, MDY"),
        ] {
            styles.set_date(value).unwrap();
            assert_eq!(styles.date_setting(), shown, "{value}");
            assert_eq!(Styles::from_code(styles.code()), styles);
        }
        for (value, detail) in [
            ("foo", "Unrecognized key word: \"foo\"."),
            ("isolate", "Unrecognized key word: \"isolate\"."),
            ("ISO, SQL", "Conflicting \"datestyle\" specifications."),
            ("DMY, MDY", "Conflicting \"datestyle\" specifications."),
        ] {
            let error = styles.set_date(value).unwrap_err();
            assert_eq!(error.message, format!("invalid value for parameter \"DateStyle\": \"{value}\""));
            assert_eq!(error.detail.as_deref(), Some(detail));
        }
    }

    #[test]
    fn output_settings_have_one_code_each() {
        for digits in -15..=3 {
            for bytea in ["hex", "escape"] {
                let mut styles = Styles::default();
                styles.set_output(bytea, &digits.to_string());
                assert_eq!(styles.float_digits, (digits < 1).then_some(digits));
                assert_eq!(Styles::from_code(styles.code()), styles);
            }
        }
    }

    #[test]
    fn interval_styles_have_one_code_each() {
        for (style, name) in INTERVALS {
            let mut styles = Styles::default();
            styles.set_interval(&name.to_ascii_uppercase()).unwrap();
            assert_eq!((styles.interval, styles.interval_setting()), (style, name));
            assert_eq!(Styles::from_code(styles.code()), styles);
        }
        assert!(Styles::default().set_interval("foo").is_err());
    }
}
