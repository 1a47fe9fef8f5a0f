//! The zone of times that have no offset: from a flag, a column's header, or the text above the rows.

use super::moment::{offset_seconds, offset_text, time_of_day};
use crate::names::{has_word, is_among, plain_name, says_utc};
use anyhow::{Context, bail, ensure};
use types::TimeZone;

/// In a header, these are used both for standard time all year and for the local clock.
pub const ABBREVIATIONS: &str = "CET CEST MEZ MESZ EET EEST WET BST EST EDT CST CDT MST MDT PST PDT ET CT PT HST AKST AEST AEDT NZST NZDT IST \
    AST ADT NST NDT AKDT HDT ACST ACDT AWST SAST MSK SGT HKT BRT";

/// Before "time", these name a zone or the clock on the wall.
const ZONE_WORDS: &str = "standard daylight summer winter saving savings pacific eastern central mountain atlantic alaska european beijing moscow";
const LOCAL_WORDS: &str =
    "local lokal locale lokale localtime lst ldt ortszeit lokalzeit sommerzeit winterzeit normalzeit";
const ZONE_KEYS: &str = "timezone zeitzone tijdzone fuseauhoraire zonahoraria fusoorario aikavyöhyke utcoffset gmtoffset offsetfromutc offsetfromgmt";
const ASSUMED: &str = "which is assumed; --time-zone names another";

const AREAS: &str = "Africa America Antarctica Asia Atlantic Australia Canada Etc Europe Indian Pacific US";

#[derive(Debug, Clone, PartialEq)]
pub struct Zone {
    pub name: String,
    pub rules: TimeZone,
    /// Who says so, for the report.
    pub origin: &'static str,
}

impl Zone {
    pub fn from_flag(text: &str) -> anyhow::Result<Zone> {
        let origin = "as --time-zone says";
        let named = || TimeZone::setting(text).map(|(rules, name)| Zone { name, rules, origin });
        let zone = offset_seconds(text).map(|seconds| Zone::fixed(seconds, origin)).or_else(named);
        zone.context("it takes a name such as Europe/Berlin, or an offset such as +01:00")
    }

    fn fixed(seconds: i32, origin: &'static str) -> Zone {
        let name = if seconds == 0 { "UTC".to_owned() } else { format!("UTC{}", offset_text(seconds)) };
        Zone { name, rules: TimeZone::Fixed(seconds), origin }
    }

    pub fn is_assumed(&self) -> bool {
        self.origin == ASSUMED
    }

    /// `stated` is the result of `stated_zone`.
    ///
    /// # Errors
    /// If the file names a zone that can be read in two ways, or not at all.
    pub fn of_column(header: &str, stated: Option<&str>) -> anyhow::Result<Zone> {
        if let Some(zone) = Zone::within(header, "as its header says")? {
            return Ok(zone);
        }
        let name = plain_name(header);
        if says_utc(&name) {
            return Ok(Zone::fixed(0, "as its header says"));
        }
        // As in `DateTimeEST`.
        let end = header.trim().rsplit(char::is_lowercase).next().unwrap_or_default();
        ensure!(end.len() < 3 || !is_among(end, ABBREVIATIONS), question(end));
        let local = has_word(&name, LOCAL_WORDS).then_some("local time");
        let Some(stated) = stated.filter(|stated| *stated != "UTC").or(local).or(stated) else {
            return Ok(Zone::fixed(0, ASSUMED));
        };
        Zone::within(stated, "as the file says")?.with_context(|| question(stated))
    }

    fn within(text: &str, origin: &'static str) -> anyhow::Result<Option<Zone>> {
        let text = text.replace("CET/CEST", "Europe/Brussels").replace("MEZ/MESZ", "Europe/Berlin");
        let mut names = text.split(|c: char| !c.is_alphanumeric() && !"/_-+".contains(c));
        let is_name = |name: &str| name.split_once('/').is_some_and(|(area, _)| is_among(area, AREAS));
        if let Some((rules, name)) = names.find(|name| is_name(name)).and_then(TimeZone::setting) {
            return Ok(Some(Zone { name, rules, origin }));
        }
        // Windows' performance counters end in the minutes west of Greenwich: `(Pacific Daylight Time)(420)`.
        let bias = text.rsplit_once(")(").and_then(|(_, end)| end.trim().strip_suffix(')')?.parse::<i16>().ok());
        if let Some(minutes) = bias.filter(|_| text.starts_with("(PDH-")) {
            return Ok(Some(Zone::fixed(-60 * i32::from(minutes), origin)));
        }
        let spelled_out = spelled_out(&text);
        // Windows calls a zone with summer time `(UTC+01:00) Amsterdam, Berlin`.
        if (text.starts_with("(UTC") || text.starts_with("(GMT")) && text.contains(") ") {
            bail!(question(&text));
        }
        // `Est. arrival` is an estimate.
        let text = ["est_", "est ", "est.", "Est_", "Est ", "Est."]
            .iter()
            .find_map(|start| text.strip_prefix(*start))
            .unwrap_or(&text);
        let text =
            text.to_uppercase().replace(" +", "+").replace("+ ", "+").replace("UTC -", "UTC-").replace("GMT -", "GMT-");
        let words = || text.split(|c: char| !c.is_alphanumeric() && !"+-:".contains(c));
        let offset_in = |word: &str| {
            offset_seconds(
                &word[word
                    .find("UTC")
                    .or(word.find("GMT"))
                    .or(word.find(['+', '-']).filter(|at| *at == 0 && word.contains(':')))?..],
            )
        };
        let offsets = words().filter_map(offset_in).collect::<Vec<_>>();
        if let Some(&seconds) = offsets.first() {
            ensure!(offsets.iter().all(|other| *other == seconds), question(&text));
            return Ok(Some(Zone::fixed(seconds, origin)));
        }
        match words()
            .find(|word| is_among(word, ABBREVIATIONS) && (word.len() > 2 || text.contains(&format!("({word})"))))
            .or(spelled_out.as_deref())
        {
            Some(word) => bail!(question(word)),
            None => Ok(words().any(|word| is_among(word, "JST KST")).then(|| Zone::fixed(9 * 3600, origin))),
        }
    }
}

/// As in `Pacific Time`.
fn spelled_out(text: &str) -> Option<String> {
    let name = text.to_lowercase().replace('_', " ");
    ZONE_WORDS
        .split(' ')
        .any(|word| name.contains(&format!("{word} time")) || name.contains(&format!("({word})")))
        .then(|| text.trim().to_owned())
}

/// The zone in a remark such as `All times are in UTC+1`. A line with a clock is about that moment only.
pub fn zone_in_sentence(text: &str) -> Option<String> {
    let words = text.split(|c: char| !c.is_alphanumeric()).collect::<Vec<_>>();
    let has = |list: &str| words.iter().any(|word| is_among(&word.to_lowercase(), list));
    let has_clock = text.split([' ', 'T']).any(|word| time_of_day(word).is_some());
    let is_zone = |word: &&str| {
        word.len() > 2
            && is_among(word, ABBREVIATIONS)
            && [format!("in {word}"), format!("({word})")].iter().any(|phrase| text.contains(phrase))
    };
    let names_zone =
        words.iter().any(is_zone) || ["UTC+", "UTC-", "GMT+", "GMT-"].iter().any(|start| text.contains(start));
    if has_clock
        || !names_zone
            && !has(
                "time times timestamp timestamps timezone dates hours lst zeit zeiten zeitangaben uhrzeit heure heures hora tijd",
            )
    {
        return None;
    }
    let abbreviation = words.iter().find(|word| word.len() > 2 && is_among(word, ABBREVIATIONS));
    let lower = text.to_lowercase();
    let is_local = has("lst ortszeit lokalzeit locale")
        || ["local time", "are local", "is local"].iter().any(|phrase| lower.contains(phrase))
        || spelled_out(text).is_some();
    match Zone::within(text, "") {
        Ok(Some(zone))
            if zone.name.contains('/')
                || !has("daylight summer dst sommerzeit")
                    && (zone.name != "UTC" || !is_local && abbreviation.is_none()) =>
        {
            Some(zone.name)
        }
        Ok(None) | Err(_) if !is_local && abbreviation.is_none() && !has("utc gmt") => None,
        Err(_) => Some(text.to_owned()),
        _ => Some(abbreviation.map_or("local time", |word| word).to_owned()),
    }
}

/// Whether a property or a column of this name gives a zone.
pub fn is_zone_name(name: &str) -> bool {
    let joined = name.replace('_', "");
    name.split('_').count() <= 4
        && (name.split('_').any(|word| word == "tz") || ZONE_KEYS.split(' ').any(|key| joined.contains(key)))
}

fn question(stated: &str) -> String {
    format!(
        "the file gives its zone as {stated:?}. Say --time-zone with a name such as Europe/Berlin if its clock follows summer time, \
         or else with an offset such as +01:00"
    )
}

/// The zone that a property of the file states, if it is about that. A number becomes an offset.
pub fn stated_zone(key: &str, value: &str) -> Option<String> {
    let (key, value) = (plain_name(key), value.trim());
    if value.is_empty() || !is_zone_name(&key) || key.ends_with("type") {
        return None;
    }
    // Minutes need a name that says so, because programs disagree about their sign.
    let unit_seconds = |count: f64| match key.trim_end_matches("utes") {
        key if key.ends_with("min") && !key.contains("zone") => 60.0,
        key if key.ends_with("seconds") || count.abs() >= 1800.0 => 1.0,
        _ => 3600.0,
    };
    let number = value.parse::<f64>().ok().filter(|_| !key.ends_with("id")).map(|count| count * unit_seconds(count));
    let number = number.filter(|seconds| seconds.abs() <= 15.0 * 3600.0 && seconds % 900.0 == 0.0);
    let seconds = number.map(|seconds| seconds as i32).or_else(|| offset_seconds(value));
    Some(seconds.map_or_else(|| value.to_owned(), |seconds| format!("UTC{}", offset_text(seconds))))
}
