//! Prometheus' names for OpenTelemetry's metrics, units and attributes, by its strategy `UnderscoreEscapingWithSuffixes`.

const UNITS: &str = "1= %=percent ns=nanoseconds us=microseconds ms=milliseconds s=seconds min=minutes h=hours d=days By=bytes \
                     KBy=kilobytes MBy=megabytes GBy=gigabytes TBy=terabytes KiBy=kibibytes MiBy=mebibytes GiBy=gibibytes \
                     TiBy=tibibytes A=amperes Cel=celsius g=grams Hz=hertz J=joules m=meters V=volts W=watts";
/// After a slash.
const DIVISORS: &str = "s=second m=minute h=hour d=day w=week mo=month y=year";

fn words(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != ':').filter(|word| !word.is_empty()).collect()
}

/// What `By/s` adds to a name: `bytes` and `per_second`. A part with an annotation in braces adds nothing.
pub fn unit_suffixes(unit: &str) -> Vec<String> {
    let suffix = |(part, (table, prefix)): (&str, (&str, &str))| {
        let known = table.split(' ').find_map(|entry| entry.strip_prefix(part.trim())?.strip_prefix('='));
        let spelled = words(known.unwrap_or(part)).join("_");
        (!spelled.is_empty() && !part.contains(['{', '}'])).then(|| format!("{prefix}{spelled}"))
    };
    unit.splitn(2, '/').zip([(UNITS, ""), (DIVISORS, "per_")]).filter_map(suffix).collect()
}

/// `ending` is `total` or `ratio`, and moves to the end if the name has it elsewhere. `None` if nothing is left of the name.
pub fn metric(name: &str, units: &[String], ending: Option<&str>) -> Option<String> {
    let own = Some(words(name)).filter(|own| !own.is_empty())?;
    let added = units.iter().map(String::as_str).filter(|unit| !own.contains(unit));
    let all = own.iter().copied().chain(added).filter(|word| Some(*word) != ending).chain(ending);
    let name = all.collect::<Vec<_>>().join("_");
    Some(if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name })
}

/// `None` if the key has no letter and no digit.
pub fn label(key: &str) -> Option<String> {
    let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    match name.as_bytes() {
        all if all.iter().all(|byte| *byte == b'_') => None,
        [b'0'..=b'9', ..] => Some(format!("key_{name}")),
        [b'_', second, ..] if *second != b'_' => Some(format!("key{name}")),
        _ => Some(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_get_their_units_and_endings_once() {
        for (name, unit, ending, expected) in [
            ("http.server.duration", "ms", None, "http_server_duration_milliseconds"),
            ("total.bytes..sent", "By", Some("total"), "bytes_sent_total"),
            ("cpu.utilization", "1", Some("ratio"), "cpu_utilization_ratio"),
            ("speed", "km/h", None, "speed_km_per_hour"),
            ("5xx", "{request}/m", None, "_5xx_per_minute"),
            ("room:heat", "°F", None, "room:heat_F"),
        ] {
            assert_eq!(metric(name, &unit_suffixes(unit), ending).unwrap(), expected);
        }
        let labels = ["a..b", "0a", "_a", "__a", "?"].map(|key| label(key).unwrap_or_default());
        assert_eq!(labels, ["a__b", "key_0a", "key_a", "__a", ""]);
    }
}
