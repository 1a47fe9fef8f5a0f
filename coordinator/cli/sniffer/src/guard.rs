//! The apostrophe that keeps a spreadsheet from taking a text in CSV for a formula, a number or a date.
//!
//! `seriatim export --spreadsheet` and the console put one before such a text, in a file with a byte order mark. A text that
//! already begins with apostrophes gets one more, so removing one always gives the text back.

/// Whether a spreadsheet would run the text.
pub fn starts_formula(text: &str) -> bool {
    text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}

pub fn needs_guard(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    starts_formula(text)
        || text.starts_with(['\t', '\r', '\n'])
        || text.trim_start().starts_with(|c: char| c.is_ascii_digit() || c == '.')
}

/// The text of a guarded field. We quote each guarded text, so `'90s` without quotes keeps its apostrophe.
pub(crate) fn unguarded(field: &str, is_quoted: bool) -> Option<&str> {
    field.strip_prefix('\'').filter(|text| if is_quoted { needs_guard(text) } else { starts_formula(text) })
}
