//! `macaddr`, kept as `08:00:2b:01:02:03`.

use super::network::invalid_binary;
use super::{CanonicalText, PgType};
use crate::plain::{syntax, trim};
use proto::{Error, Result, SqlState};

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, _, _| mac(text).map(mac_text),
    from_binary: |bytes, _| bytes.try_into().map(mac_text).map_err(|_| invalid_binary(&PgType::Macaddr)),
    write_binary: |text, out| mac(text).map(|octets| out.extend(octets)),
    order_key: None,
};

/// # Errors
/// `22P02`, `22003` for a part above 255.
fn mac(text: &str) -> Result<[u8; 6]> {
    let trimmed = trim(text);
    let separator = trimmed.chars().find(|c| !c.is_ascii_hexdigit());
    let parts = match separator {
        Some(separator) => trimmed.split(separator).collect::<Vec<_>>(),
        None => vec![trimmed],
    };
    let digits = match (parts.len(), separator) {
        (6, Some(':' | '-')) => parts.iter().map(|part| format!("{part:0>2}")).collect::<String>(),
        (2, Some(':' | '-')) | (3, Some('.' | '-')) | (1, None) => {
            let length = 12 / parts.len();
            if parts.iter().any(|part| part.len() != length) {
                return Err(syntax("macaddr", text));
            }
            parts.concat()
        }
        _ => return Err(syntax("macaddr", text)),
    };
    if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) || parts.iter().any(|part| part.is_empty()) {
        return Err(syntax("macaddr", text));
    }
    if digits.len() != 12 {
        let text = format!("invalid octet value in \"macaddr\" value: \"{text}\"");
        return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, text));
    }
    let number = u64::from_str_radix(&digits, 16).map_err(|_| syntax("macaddr", text))?;
    let [_, _, octets @ ..] = number.to_be_bytes();
    Ok(octets)
}

fn mac_text([a, b, c, d, e, f]: [u8; 6]) -> String {
    format!("{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_in_all_their_forms() {
        crate::pg_type::tests::check_canonical_texts(&[
            (PgType::Macaddr, "08:00:2b:01:02:03", Some("08:00:2b:01:02:03")),
            (PgType::Macaddr, "08-00-2B-01-02-03", Some("08:00:2b:01:02:03")),
            (PgType::Macaddr, "08002b:010203", Some("08:00:2b:01:02:03")),
            (PgType::Macaddr, "0800.2b01.0203", Some("08:00:2b:01:02:03")),
            (PgType::Macaddr, "08002b010203", Some("08:00:2b:01:02:03")),
            (PgType::Macaddr, "8:0:2b:1:2:3", Some("08:00:2b:01:02:03")),
            (PgType::Macaddr, "08:00:2b:01:02", None),
            (PgType::Macaddr, "08:00:2b:01:02:zz", None),
        ]);
    }
}
