//! `money` in the locale `C`: a whole number of cents, kept as the text it is shown as, `-$1,234.50`.

use super::CanonicalText;
use crate::plain::{fixed, is_space, syntax};
use proto::{Error, Result, SqlState};

/// The function that gives the cents of an amount.
pub const CENTS: &str = "money_cents";

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, _, _| parse_money(text).map(money_text),
    from_binary: |bytes, _| fixed(bytes).map(i64::from_be_bytes).map(money_text),
    write_binary: |text, out| parse_money(text).map(|cents| out.extend(cents.to_be_bytes())),
    order_key: Some(CENTS),
};

/// Digits behind the second decimal round half away from zero.
///
/// # Errors
/// 22P02, and 22003 beyond 64 bits.
pub fn parse_money(text: &str) -> Result<i64> {
    let too_large =
        || Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{text}\" is out of range for type money"));
    let is_number = |c: char| c.is_ascii_digit() || matches!(c, '.' | ',');
    let (before, rest) = text.split_at(text.find(is_number).unwrap_or(text.len()));
    let (number, after) = rest.split_at(rest.find(|c| !is_number(c)).unwrap_or(rest.len()));
    let only = |part: &str, marks: &str| part.chars().all(|c| is_space(c) || marks.contains(c));
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    if !only(before, "$+-(")
        || before.matches(['+', '-', '(']).count() > 1
        || !only(after, "$+-)")
        || decimals.contains('.')
    {
        return Err(syntax("money", text));
    }
    let digits = |part: &'_ str| {
        part.bytes().filter(u8::is_ascii_digit).map(|digit| i128::from(digit - b'0')).collect::<Vec<_>>()
    };
    let decimals = [digits(decimals), vec![0; 3]].concat();
    let append = |value: i128, digit: &i128| value.checked_mul(10)?.checked_add(*digit);
    let cents = digits(whole).iter().chain(&decimals[..2]).try_fold(0, append).ok_or_else(too_large)?;
    let cents = cents.saturating_add(i128::from(decimals[2] >= 5));
    let is_negative = before.contains(['-', '(']) || after.contains('-');
    i64::try_from(if is_negative { -cents } else { cents }).map_err(|_| too_large())
}

pub fn money_text(cents: i64) -> String {
    let (whole, decimals) = ((cents.unsigned_abs() / 100).to_string(), cents.unsigned_abs() % 100);
    let mut text = String::from(if cents < 0 { "-$" } else { "$" });
    for (at, digit) in whole.chars().enumerate() {
        text.extend((at > 0 && (whole.len() - at) % 3 == 0).then_some(',').into_iter().chain([digit]));
    }
    format!("{text}.{decimals:02}")
}
