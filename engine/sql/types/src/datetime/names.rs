//! The words of date and time texts, beside the abbreviations of zones.

use super::fields::Special;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Name {
    Special(Special),
    /// `allballs`: midnight in UTC.
    Midnight,
    /// From 1.
    Month(i64),
    Weekday,
    /// `pm` is true.
    HalfDay(bool),
    /// `bc` is true.
    Era(bool),
    /// `DST` behind a zone.
    SummerTime,
    /// `at`, `on`.
    Ignored,
    /// `J`: a Julian day follows.
    Julian,
    /// `T`: a time follows.
    Time,
}

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const WEEKDAYS_SHORT: [&str; 4] = ["tues", "weds", "thur", "thurs"];

/// A word in lower case.
pub fn find(word: &str) -> Option<Name> {
    let whole_or_short = |name: &str| word == name || word == &name[..3];
    Some(match word {
        "now" => Name::Special(Special::Now),
        "today" => Name::Special(Special::Today(0)),
        "tomorrow" => Name::Special(Special::Today(1)),
        "yesterday" => Name::Special(Special::Today(-1)),
        "epoch" => Name::Special(Special::Epoch),
        "infinity" => Name::Special(Special::Infinity),
        "-infinity" => Name::Special(Special::MinusInfinity),
        "allballs" => Name::Midnight,
        "am" | "pm" => Name::HalfDay(word == "pm"),
        "ad" | "bc" => Name::Era(word == "bc"),
        "dst" => Name::SummerTime,
        "at" | "on" => Name::Ignored,
        "j" | "jd" | "julian" => Name::Julian,
        "t" => Name::Time,
        "sept" => Name::Month(9),
        _ if WEEKDAYS_SHORT.contains(&word) || WEEKDAYS.iter().any(|name| whole_or_short(name)) => Name::Weekday,
        _ => Name::Month(MONTHS.iter().position(|name| whole_or_short(name))? as i64 + 1),
    })
}

/// Those, and the one-letter units of intervals.
pub fn is_keyword(word: &str) -> bool {
    const UNITS: [&str; 10] = ["d", "dow", "doy", "h", "isodow", "isoyear", "m", "mm", "s", "y"];
    find(word).is_some() || UNITS.contains(&word)
}
