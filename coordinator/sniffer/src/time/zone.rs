//! The zone of times that have no offset: from a flag, a column's header, or the text above the rows.

use super::moment::{offset_seconds, offset_text};
use crate::names::{has_word, is_among, plain_name};
use anyhow::{Context, bail};
use types::TimeZone;

/// In a header, these are used both for standard time all year and for the local clock.
const ABBREVIATIONS: &str = "CET CEST MEZ MESZ EET EEST WET BST EST EDT CST CDT MST MDT PST PDT ET CT PT HST AKST AEST AEDT NZST NZDT IST \
    AST ADT NST NDT AKDT HDT ACST ACDT AWST SAST MSK SGT HKT BRT";

const AREAS: &str = "Africa America Antarctica Asia Atlantic Australia Canada Etc Europe Indian Pacific US";

#[derive(Debug, Clone)]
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

    /// `stated` is the result of `stated_zone`.
    ///
    /// # Errors
    /// If the file names a zone that can be read in two ways, or not at all.
    pub fn of_column(header: &str, stated: Option<&str>) -> anyhow::Result<Zone> {
        if let Some(zone) = Zone::within(header, "as its header says")? {
            return Ok(zone);
        }
        let stated =
            stated.or_else(|| has_word(&plain_name(header), "local lokal lst ldt ortszeit").then_some("local time"));
        let Some(stated) = stated else { return Ok(Zone::fixed(0, "which is assumed; --time-zone names another")) };
        Zone::within(stated, "as the file says")?.with_context(|| question(stated))
    }

    fn within(text: &str, origin: &'static str) -> anyhow::Result<Option<Zone>> {
        let text = text.replace("CET/CEST", "Europe/Brussels").replace("MEZ/MESZ", "Europe/Berlin");
        let mut names = text.split(|c: char| !c.is_alphanumeric() && !"/_-+".contains(c));
        let is_name = |name: &str| name.split_once('/').is_some_and(|(area, _)| is_among(area, AREAS));
        if let Some((rules, name)) = names.find(|name| is_name(name)).and_then(TimeZone::setting) {
            return Ok(Some(Zone { name, rules, origin }));
        }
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
        let mut offsets = words().filter_map(|word| offset_seconds(&word[word.find("UTC").or(word.find("GMT"))?..]));
        if let Some(seconds) = offsets.next() {
            return Ok(Some(Zone::fixed(seconds, origin)));
        }
        match words()
            .find(|word| is_among(word, ABBREVIATIONS) && (word.len() > 2 || text.contains(&format!("({word})"))))
        {
            Some(word) => bail!(question(word)),
            None => Ok(words().any(|word| is_among(word, "JST KST")).then(|| Zone::fixed(9 * 3600, origin))),
        }
    }
}

fn question(stated: &str) -> String {
    format!(
        "the file gives its zone as {stated:?}. Say --time-zone with a name such as Europe/Berlin if its clock follows summer time, \
         or else with an offset such as +01:00"
    )
}

/// The zone that a property of the file states, if it is about that. A number becomes an offset.
pub fn stated_zone(key: &str, value: &str) -> Option<String> {
    let (key, value) = (plain_name(key).replace('_', ""), value.trim());
    let keys = "timezone tz zeitzone tijdzone fuseauhoraire zonahoraria fusoorario utcoffset utcoffsetseconds utcoffsetmin gmtoffset";
    if value.is_empty() || !is_among(key.trim_start_matches(char::is_numeric), keys) {
        return None;
    }
    let unit_seconds = if key.ends_with("seconds") {
        1.0
    } else if key.ends_with("min") {
        60.0
    } else {
        3600.0
    };
    let number =
        value.parse::<f64>().ok().map(|count| count * unit_seconds).filter(|seconds| seconds.abs() <= 15.0 * 3600.0);
    let seconds = number.map(|seconds| seconds as i32).or_else(|| offset_seconds(value));
    Some(seconds.map_or_else(|| value.to_owned(), |seconds| format!("UTC{}", offset_text(seconds))))
}
