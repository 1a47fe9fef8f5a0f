//! The texts and the methods of Go's times and durations. All times are in UTC.

use super::value::{Result, Value};
use chrono::{DateTime, Datelike, Timelike, Utc};

const SECOND_NS: i64 = 1_000_000_000;

/// The parts of Go's reference time, each with its format for `strftime`. Of two that start alike, the longer comes first.
const LAYOUT_PARTS: &[(&str, &str)] = &[
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("MST", "UTC"),
    ("2006", "%Y"),
    ("_2006", "_%Y"),
    ("002", "%j"),
    ("__2", "%_j"),
    ("_2", "%e"),
    ("01", "%m"),
    ("02", "%d"),
    ("03", "%I"),
    ("04", "%M"),
    ("05", "%S"),
    ("06", "%y"),
    ("15", "%H"),
    ("1", "%-m"),
    ("2", "%-d"),
    ("3", "%-I"),
    ("4", "%-M"),
    ("5", "%-S"),
    ("PM", "%p"),
    ("pm", "%P"),
    ("-070000", "+000000"),
    ("-07:00:00", "+00:00:00"),
    ("-0700", "+0000"),
    ("-07:00", "+00:00"),
    ("-07", "+00"),
    ("Z070000", "Z"),
    ("Z07:00:00", "Z"),
    ("Z0700", "Z"),
    ("Z07:00", "Z"),
    ("Z07", "Z"),
];

pub(super) fn of_time(time_ns: i64, method: &str, arguments: &[Value]) -> Result<Value> {
    let time = DateTime::from_timestamp_nanos(time_ns);
    let out_of_range = "a time is out of range";
    Ok(match (method, arguments) {
        ("Format", [Value::Text(layout)]) => Value::text(formatted(time, layout)),
        ("String", []) => Value::text(time_text(time_ns)),
        ("UTC" | "Local", []) => Value::Time(time_ns),
        ("Unix", []) => Value::Int(time.timestamp()),
        ("UnixMilli", []) => Value::Int(time.timestamp_millis()),
        ("UnixNano", []) => Value::Int(time_ns),
        ("Year", []) => Value::Int(time.year().into()),
        ("YearDay", []) => Value::Int(time.ordinal().into()),
        ("Day", []) => Value::Int(time.day().into()),
        ("Hour", []) => Value::Int(time.hour().into()),
        ("Minute", []) => Value::Int(time.minute().into()),
        ("Second", []) => Value::Int(time.second().into()),
        ("Add", [Value::Duration(duration_ns) | Value::Int(duration_ns)]) => {
            Value::Time(time_ns.checked_add(*duration_ns).ok_or(out_of_range)?)
        }
        ("Sub", [Value::Time(other_ns)]) => Value::Duration(time_ns.saturating_sub(*other_ns)),
        _ => return Err(format!("a time has no method .{method} with these arguments")),
    })
}

pub(super) fn of_duration(duration_ns: i64, method: &str, arguments: &[Value]) -> Result<Value> {
    let in_units =
        |unit_ns: i64| Value::Float((duration_ns / unit_ns) as f64 + (duration_ns % unit_ns) as f64 / unit_ns as f64);
    Ok(match (method, arguments) {
        ("String", []) => Value::text(duration_text(duration_ns)),
        ("Hours", []) => in_units(3600 * SECOND_NS),
        ("Minutes", []) => in_units(60 * SECOND_NS),
        ("Seconds", []) => in_units(SECOND_NS),
        ("Milliseconds", []) => Value::Int(duration_ns / 1_000_000),
        _ => return Err(format!("a duration has no method .{method} with these arguments")),
    })
}

pub(super) fn time_text(time_ns: i64) -> String {
    formatted(DateTime::from_timestamp_nanos(time_ns), "2006-01-02 15:04:05.999999999 -0700 MST")
}

/// Such as `1h0m2.5s` or `1.5ms`.
pub(super) fn duration_text(duration_ns: i64) -> String {
    let (sign, whole_ns) = (if duration_ns < 0 { "-" } else { "" }, duration_ns.unsigned_abs());
    let (minutes, rest_ns) = (whole_ns / 60_000_000_000, whole_ns % 60_000_000_000);
    let (unit, unit_ns) = match whole_ns {
        1..1_000 => ("ns", 1_u32),
        1_000..1_000_000 => ("µs", 1_000),
        1_000_000..1_000_000_000 => ("ms", 1_000_000),
        _ => ("s", 1_000_000_000),
    };
    let rest = rest_ns as f64 / f64::from(unit_ns);
    match minutes {
        0 => format!("{sign}{rest}{unit}"),
        1..60 => format!("{sign}{minutes}m{rest}{unit}"),
        _ => format!("{sign}{}h{}m{rest}{unit}", minutes / 60, minutes % 60),
    }
}

/// A layout shows how the reference time, `Mon Jan 2 15:04:05 MST 2006`, is to look.
fn formatted(time: DateTime<Utc>, mut layout: &str) -> String {
    let mut text = String::new();
    while let Some(first) = layout.chars().next() {
        let starts_word = |part: &str| {
            matches!(part, "Jan" | "Mon") && layout[3..].starts_with(|next: char| next.is_ascii_lowercase())
        };
        let part = LAYOUT_PARTS.iter().find(|part| layout.starts_with(part.0) && !starts_word(part.0));
        let (length, shown) = match part {
            Some(&(part, pattern)) => (part.len(), time.format(pattern).to_string()),
            None => fraction(time, layout).unwrap_or_else(|| (first.len_utf8(), first.to_string())),
        };
        text.push_str(&shown);
        layout = &layout[length..];
    }
    text
}

/// The length and the text of `.000` or `.999` at the start of `layout`. Nines leave out the zeros at the end.
fn fraction(time: DateTime<Utc>, layout: &str) -> Option<(usize, String)> {
    let after = layout.strip_prefix(['.', ','])?;
    let digit = after.chars().next().filter(|digit| matches!(digit, '0' | '9'))?;
    let rest = after.trim_start_matches(digit);
    if rest.starts_with(|next: char| next.is_ascii_digit()) {
        return None;
    }
    let count = after.len() - rest.len();
    let all = format!("{}{:09}", &layout[..1], time.nanosecond());
    let shown = &all[..=count.min(9)];
    let shown = if digit == '9' { shown.trim_end_matches('0').trim_end_matches(['.', ',']) } else { shown };
    Some((1 + count, shown.to_owned()))
}
