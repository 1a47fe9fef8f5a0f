//! The names of columns: how SQL gets them, and what they say about their values.

use std::collections::HashSet;
use unicode_normalization::UnicodeNormalization;

const NAME_BYTES_MAX: usize = 63;

/// Words that never name a duration or a quantity.
const DATES: &str = "date datetime timestamp tstamp stamp epoch unix datum zeitpunkt zeitstempel fecha dato horodate horodatage \
    created updated yyyymmdd yyyymmddhh yyyymmddhhmm yyyymmddhhmmss aaaammjj aaaammjjhh jjjjmmdd дата 日期 日付 日時";
const CLOCKS: &str = "time clock zeit uhrzeit tijd tijdstip tid klokkeslett klo aika czas čas cas orario horario \
    hhmm hhmmss hrmn время 时间 時刻 時間";
pub const HOURS: &str = "hour hr hh stunde heure hora ora uur godzina";
/// They name a time if they stand alone or with other such words.
const QUALIFIERS: &str = "start end begin beginn ende from to von bis van tot utc gmt z local lst ldt cet cest mez mesz est cst mst \
    pst ts dt t day tag month period interval mess obs observation reading sample measurement trade open close at of and ending \
    und until till od do fra til från de inicio fin début desde hasta lokal log record transaction order execution";
const TIME_UNITS: &str = "s sec seconds ms millis us ns dd mm yy yyyy ss tt 24";
const DURATIONS: &str =
    "cpu elapsed duration total run up uptime response wait operating idle latency delta diff spent id count";

/// Whether the word is in a list that is separated by spaces.
pub fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// A name as SQL likes it: `Temp (°C)` is `temp_c`.
pub fn plain_name(name: &str) -> String {
    cut(&whole_name(name), NAME_BYTES_MAX).to_owned()
}

fn whole_name(name: &str) -> String {
    let letters = name.nfc().collect::<String>().to_lowercase();
    letters.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

fn cut(name: &str, bytes_max: usize) -> &str {
    name[..name.floor_char_boundary(bytes_max)].trim_end_matches('_')
}

/// Plain names that all differ. A column without a name is called by its place.
pub fn unique_names(written: &[String], notes: &mut Vec<String>) -> Vec<String> {
    let (mut names, mut taken) = (Vec::new(), HashSet::new());
    for (at, name) in written.iter().enumerate() {
        let whole =
            Some(whole_name(name)).filter(|whole| !whole.is_empty()).unwrap_or_else(|| format!("column_{}", at + 1));
        let (mut unique, mut number) = (cut(&whole, NAME_BYTES_MAX).to_owned(), 1);
        while !taken.insert(unique.clone()) {
            number += 1;
            let suffix = format!("_{number}");
            unique = format!("{}{suffix}", cut(&whole, NAME_BYTES_MAX - suffix.len()));
        }
        if whole.len() > NAME_BYTES_MAX {
            notes.push(format!(
                "the name of column {} is cut to {NAME_BYTES_MAX} bytes; --rename gives it another",
                at + 1
            ));
        }
        names.push(unique);
    }
    names
}

pub fn is_made_up(name: &str) -> bool {
    name.strip_prefix("column_").is_some_and(|place| place.parse::<usize>().is_ok())
}

/// How clearly a name says that its column holds points in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timeliness {
    None,
    /// `gps_time`, `start`
    Possible,
    /// `time`, `start_time_utc`
    Likely,
    /// `date`, `order_timestamp`
    Certain,
}

pub fn timeliness(name: &str) -> Timeliness {
    let has = |list: &str| has_word(name, list);
    let is_pure = is_only_about_time(name);
    if has(DURATIONS) || name.contains("_to_date") {
        Timeliness::None
    } else if has(DATES) || ["date", "datum", "timestamp"].iter().any(|end| name.ends_with(end)) {
        Timeliness::Certain
    } else if is_pure && (has(CLOCKS) || has("ts dt day tag month")) {
        Timeliness::Likely
    } else if has(CLOCKS)
        || has("ts uts millis nanos")
        || name.contains("time") && !name.contains("times_") && !name.ends_with("times")
        || name.ends_with("_at")
        || is_pure && !has("open close reading order record transaction trade sample measurement log do")
    {
        Timeliness::Possible
    } else {
        Timeliness::None
    }
}

/// Whether it tells when a record was written, rather than when something happened.
pub fn is_bookkeeping(name: &str) -> bool {
    ["creat", "update", "modif", "insert", "ingest", "export", "generated", "publish", "login", "signup", "regist"]
        .iter()
        .any(|part| name.contains(part))
}

/// Whether a column has numbers that identify or count something.
pub fn is_counter(name: &str) -> bool {
    name.ends_with("id")
        || has_word(name, DURATIONS)
        || has_word(name, "no nr number serial key code account order phone bytes size offset freq frequency hz")
}

pub fn says_utc(name: &str) -> bool {
    name.split('_').any(|word| ["utc", "gmt"].iter().any(|zone| word.starts_with(zone) || word.ends_with(zone)))
}

/// True of `start_time`, but not of `time_of_gust`.
pub fn is_only_about_time(name: &str) -> bool {
    let is_offset = |word: &str| word.len() <= 2 && word.parse::<u8>().is_ok();
    words(name).all(|word| is_known(word) || is_offset(word))
        && words(name).any(|word| is_known(word) && !is_among(word, TIME_UNITS))
}

/// True of `sale_date` and `sale_time`.
pub fn are_date_and_clock(date: &str, clock: &str) -> bool {
    let has_same_stem =
        |word: &str| CLOCKS.split(' ').chain(HOURS.split(' ')).any(|other| date.replace(word, other) == clock);
    !has_word(clock, DURATIONS) && DATES.split(' ').filter(|word| date.contains(*word)).any(has_same_stem)
}

pub fn has_word(name: &str, list: &str) -> bool {
    words(name).any(|word| is_among(word, list))
}

fn is_known(word: &str) -> bool {
    [DATES, CLOCKS, HOURS, QUALIFIERS, TIME_UNITS].iter().any(|list| is_among(word, list))
}

/// Those of a plain name. `starttime` counts as two.
fn words(name: &str) -> impl Iterator<Item = &str> {
    let parted = name.split('_').flat_map(|word| {
        let mut halves = (3..word.len().saturating_sub(1)).filter_map(|at| word.split_at_checked(at));
        let known = halves.find(|(first, second)| !is_known(word) && is_known(first) && is_known(second));
        known.map_or([word, ""], |(first, second)| [first, second])
    });
    parted.filter(|word| !word.is_empty())
}

/// The first of many names.
pub fn listed(names: &[String]) -> String {
    const SHOWN_MAX: usize = 20;
    let shown = names.iter().take(SHOWN_MAX).map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ");
    if names.len() > SHOWN_MAX { format!("{shown} and {} more", names.len() - SHOWN_MAX) } else { shown }
}
