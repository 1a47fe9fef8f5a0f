//! Templates of `to_char`, `to_timestamp` and `to_date`, cut into fields and the characters between them.

/// Whether a template counts years by the calendar or by ISO weeks; it may not do both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Convention {
    Gregorian,
    IsoWeek,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// `A.M.`, and as it is written.
    HalfDay,
    Era,
    Century,
    DayName,
    DayNameShort,
    DayOfYear,
    IsoDayOfYear,
    Day,
    DayOfWeek,
    IsoDayOfWeek,
    /// Digits of the second's fraction: `FF3`.
    Fraction(u8),
    Milliseconds,
    Microseconds,
    /// `FX`: the text keeps to the template's widths.
    Exact,
    Hour24,
    Hour12,
    Minute,
    Second,
    SecondOfDay,
    JulianDay,
    Month,
    MonthName,
    MonthNameShort,
    Roman,
    Offset,
    ZoneHour,
    ZoneMinute,
    Zone,
    Quarter,
    Week,
    IsoWeek,
    WeekOfMonth,
    /// Digits of the year.
    Year(u8),
    IsoYear(u8),
    /// `Y,YYY`
    YearWithComma,
}

pub struct Pattern {
    pub text: &'static str,
    pub field: Field,
    /// It is written in digits.
    pub digits: bool,
    pub convention: Option<Convention>,
}

const fn pattern(text: &'static str, field: Field, digits: bool, convention: Option<Convention>) -> Pattern {
    Pattern { text, field, digits, convention }
}

const GREGORIAN: Option<Convention> = Some(Convention::Gregorian);
const ISO: Option<Convention> = Some(Convention::IsoWeek);

/// In capitals; the longest spelling first where one begins another.
const PATTERNS: &[Pattern] = &[
    pattern("A.D.", Field::Era, false, None),
    pattern("B.C.", Field::Era, false, None),
    pattern("A.M.", Field::HalfDay, false, None),
    pattern("P.M.", Field::HalfDay, false, None),
    pattern("AD", Field::Era, false, None),
    pattern("BC", Field::Era, false, None),
    pattern("AM", Field::HalfDay, false, None),
    pattern("PM", Field::HalfDay, false, None),
    pattern("CC", Field::Century, true, None),
    pattern("DAY", Field::DayName, false, None),
    pattern("DDD", Field::DayOfYear, true, GREGORIAN),
    pattern("DD", Field::Day, true, GREGORIAN),
    pattern("DY", Field::DayNameShort, false, None),
    pattern("D", Field::DayOfWeek, true, GREGORIAN),
    pattern("FF1", Field::Fraction(1), true, None),
    pattern("FF2", Field::Fraction(2), true, None),
    pattern("FF3", Field::Fraction(3), true, None),
    pattern("FF4", Field::Fraction(4), true, None),
    pattern("FF5", Field::Fraction(5), true, None),
    pattern("FF6", Field::Fraction(6), true, None),
    pattern("FX", Field::Exact, false, None),
    pattern("HH24", Field::Hour24, true, None),
    pattern("HH12", Field::Hour12, true, None),
    pattern("HH", Field::Hour12, true, None),
    pattern("IDDD", Field::IsoDayOfYear, true, ISO),
    pattern("ID", Field::IsoDayOfWeek, true, ISO),
    pattern("IW", Field::IsoWeek, true, ISO),
    pattern("IYYY", Field::IsoYear(4), true, ISO),
    pattern("IYY", Field::IsoYear(3), true, ISO),
    pattern("IY", Field::IsoYear(2), true, ISO),
    pattern("I", Field::IsoYear(1), true, ISO),
    pattern("J", Field::JulianDay, true, None),
    pattern("MI", Field::Minute, true, None),
    pattern("MM", Field::Month, true, GREGORIAN),
    pattern("MONTH", Field::MonthName, false, GREGORIAN),
    pattern("MON", Field::MonthNameShort, false, GREGORIAN),
    pattern("MS", Field::Milliseconds, true, None),
    pattern("OF", Field::Offset, false, None),
    pattern("Q", Field::Quarter, true, None),
    pattern("RM", Field::Roman, false, GREGORIAN),
    pattern("SSSSS", Field::SecondOfDay, true, None),
    pattern("SSSS", Field::SecondOfDay, true, None),
    pattern("SS", Field::Second, true, None),
    pattern("TZH", Field::ZoneHour, false, None),
    pattern("TZM", Field::ZoneMinute, true, None),
    pattern("TZ", Field::Zone, false, None),
    pattern("US", Field::Microseconds, true, None),
    pattern("WW", Field::Week, true, GREGORIAN),
    pattern("W", Field::WeekOfMonth, true, GREGORIAN),
    pattern("Y,YYY", Field::YearWithComma, true, GREGORIAN),
    pattern("YYYY", Field::Year(4), true, GREGORIAN),
    pattern("YYY", Field::Year(3), true, GREGORIAN),
    pattern("YY", Field::Year(2), true, GREGORIAN),
    pattern("Y", Field::Year(1), true, GREGORIAN),
];

/// How the letters of a pattern were written, which is how names are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Upper,
    Lower,
    Capitalized,
}

pub enum Piece {
    Field {
        pattern: &'static Pattern,
        /// As it was written.
        name: String,
        case: Case,
        /// `FM`: no padding.
        fill: bool,
        /// `TH` or `th`, true for capitals.
        ordinal: Option<bool>,
    },
    /// Punctuation or a blank outside quotes: it stands for any other.
    Separator(char),
    Text(char),
}

impl Piece {
    pub fn is_digits(&self) -> bool {
        match self {
            Piece::Field { pattern, .. } => pattern.digits,
            Piece::Separator(c) | Piece::Text(c) => c.is_ascii_digit(),
        }
    }
}

pub fn pieces(template: &str) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut rest = template;
    while !rest.is_empty() {
        let prefix = |letters: &str| rest.get(..2).is_some_and(|head| head == letters);
        let fill = prefix("FM") || prefix("fm");
        // `TM` asks for names in the session's language, which is English, and without padding.
        let translated = prefix("TM") || prefix("tm");
        if fill || translated {
            rest = &rest[2..];
        }
        if let Some((pattern, case)) = find(rest) {
            let (name, behind) = rest.split_at(pattern.text.len());
            rest = behind;
            let ordinal = match rest.get(..2) {
                Some("TH") => Some(true),
                Some("th") => Some(false),
                _ => None,
            };
            if ordinal.is_some() {
                rest = &rest[2..];
            }
            let fill = fill || (translated && !pattern.digits);
            pieces.push(Piece::Field { pattern, name: name.to_owned(), case, fill, ordinal });
        } else if let Some(quoted) = rest.strip_prefix('"') {
            let mut chars = quoted.chars();
            while let Some(c) = chars.next().filter(|c| *c != '"') {
                let c = if c == '\\' { chars.next().unwrap_or(c) } else { c };
                pieces.push(Piece::Text(c));
            }
            rest = chars.as_str();
        } else {
            // Outside quotes a backslash only means something before one.
            let mut chars = rest.strip_prefix('\\').filter(|rest| rest.starts_with('"')).unwrap_or(rest).chars();
            if let Some(c) = chars.next() {
                let separates = c.is_ascii_punctuation() || c.is_ascii_whitespace();
                pieces.push(if separates { Piece::Separator(c) } else { Piece::Text(c) });
            }
            rest = chars.as_str();
        }
    }
    pieces
}

/// Patterns are written in capitals or small letters, those of names also with a capital in front.
fn find(text: &str) -> Option<(&'static Pattern, Case)> {
    PATTERNS.iter().find_map(|pattern| {
        let head = text.get(..pattern.text.len()).filter(|head| head.eq_ignore_ascii_case(pattern.text))?;
        let named =
            matches!(pattern.field, Field::DayName | Field::DayNameShort | Field::MonthName | Field::MonthNameShort);
        let case = match head {
            head if head == pattern.text => Case::Upper,
            head if !head.contains(|c: char| c.is_ascii_uppercase()) => Case::Lower,
            head if named && !head[1..].contains(|c: char| c.is_ascii_uppercase()) => Case::Capitalized,
            _ => return None,
        };
        Some((pattern, case))
    })
}
