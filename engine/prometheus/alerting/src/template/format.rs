//! Go's `print`, `println` and `printf`. A verb that does not fit its argument is reported in the text, as in `%!d(float64=1.5)`.

use super::time;
use super::value::{Output, Result, Value};

/// Of a width or a precision.
const DIGITS_MAX: usize = 1_000;

/// A space separates two values unless one of them is a text.
pub(super) fn print(values: &[Value]) -> Result<String> {
    let (mut output, mut follows_text) = (Output::default(), true);
    for value in values {
        let is_text = matches!(value, Value::Text(_));
        output.push(if is_text || follows_text { "" } else { " " })?;
        Verb::PLAIN.write(value, &mut output)?;
        follows_text = is_text;
    }
    Ok(output.finish())
}

pub(super) fn println(values: &[Value]) -> Result<String> {
    let mut output = Output::default();
    Verb::PLAIN.write_all("", values.iter().cloned(), "\n", &mut output)?;
    Ok(output.finish())
}

pub(super) fn printf(layout: &str, values: &[Value]) -> Result<String> {
    let (mut reader, mut output) = (Reader { rest: layout, values, next: 0, has_index: false }, Output::default());
    while let Some((text, after)) = reader.rest.split_once('%') {
        output.push(text)?;
        reader.rest = after;
        match reader.verb()? {
            None => output.push("%!(NOVERB)")?,
            Some(Verb { letter: '%', .. }) => output.push("%")?,
            Some(verb) => match reader.value() {
                Some(value) => verb.write(value, &mut output)?,
                None => output.push(&format!("%!{}(MISSING)", verb.letter))?,
            },
        }
    }
    output.push(reader.rest)?;
    if !reader.has_index && reader.next < values.len() {
        for (at, value) in values[reader.next..].iter().enumerate() {
            output.push(if at == 0 { "%!(EXTRA " } else { ", " })?;
            Verb::PLAIN.write_with_type(value, &mut output)?;
        }
        output.push(")")?;
    }
    Ok(output.finish())
}

/// `%.4g`, with which Prometheus shows numbers to people.
pub(super) fn four_digits(number: f64) -> String {
    Verb { precision: Some(4), ..Verb::PLAIN }.float(number)
}

/// Whether Go shows the character as it is. This knows only the control and space characters among those that it does not.
pub(super) fn is_printable(character: char) -> bool {
    character == ' ' || !(character.is_control() || character.is_whitespace())
}

struct Reader<'a> {
    rest: &'a str,
    values: &'a [Value],
    next: usize,
    has_index: bool,
}

impl<'a> Reader<'a> {
    /// After `%`. It is `None` if the layout ends before the verb's letter.
    fn verb(&mut self) -> Result<Option<Verb>> {
        let flags = self.take_while(|flag| "+-# 0".contains(flag));
        let mut verb = Verb {
            sign: ["+", " "].into_iter().find(|sign| flags.contains(*sign)).unwrap_or(""),
            is_left: flags.contains('-'),
            has_zeros: flags.contains('0') && !flags.contains('-'),
            is_alternate: flags.contains('#'),
            width: self.count()?,
            ..Verb::PLAIN
        };
        if let Some(after) = self.rest.strip_prefix('.') {
            self.rest = after;
            verb.precision = Some(self.count()?);
        }
        self.index()?;
        let mut characters = self.rest.chars();
        let letter = characters.next();
        self.rest = characters.as_str();
        if letter == Some('v') {
            verb.sign = if flags.contains(' ') { " " } else { "" };
        }
        Ok(letter.map(|letter| Verb { letter, ..verb }))
    }

    /// A width or a precision, which `*` takes from the arguments.
    fn count(&mut self) -> Result<usize> {
        self.index()?;
        let count = match self.rest.strip_prefix('*') {
            Some(after) => {
                self.rest = after;
                if let Some(Value::Int(count)) = self.value() { usize::try_from(*count).ok() } else { None }
            }
            None => format!("0{}", self.take_while(|digit| digit.is_ascii_digit())).parse::<usize>().ok(),
        };
        count
            .filter(|count| *count <= DIGITS_MAX)
            .ok_or_else(|| format!("printf needs widths and precisions from 0 to {DIGITS_MAX}"))
    }

    /// `[2]` chooses the next argument.
    fn index(&mut self) -> Result<()> {
        if let Some((digits, after)) = self.rest.strip_prefix('[').and_then(|after| after.split_once(']')) {
            let number = digits.parse::<usize>().ok().filter(|number| (1..=self.values.len()).contains(number));
            self.next = number.ok_or_else(|| format!("printf has no argument [{digits}]"))? - 1;
            (self.rest, self.has_index) = (after, true);
        }
        Ok(())
    }

    fn value(&mut self) -> Option<&'a Value> {
        let value = self.values.get(self.next)?;
        self.next += 1;
        Some(value)
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) =
            self.rest.split_at(self.rest.find(|next: char| !is_wanted(next)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }
}

#[derive(Clone, Copy)]
struct Verb {
    letter: char,
    /// What stands before a number that is not negative.
    sign: &'static str,
    is_left: bool,
    has_zeros: bool,
    is_alternate: bool,
    width: usize,
    precision: Option<usize>,
}

impl Verb {
    const PLAIN: Verb = Verb {
        letter: 'v',
        sign: "",
        is_left: false,
        has_zeros: false,
        is_alternate: false,
        width: 0,
        precision: None,
    };

    /// For a value that has parts, the verb applies to each of them.
    fn write(self, value: &Value, output: &mut Output) -> Result<()> {
        let unknown = || Err(format!("printf does not have this form of %{} for a {}", self.letter, value.type_name()));
        let text = match (value, self.letter) {
            (Value::Int(number), 'b' | 'o' | 'x' | 'X') => self.integer(*number),
            _ if self.is_alternate || (self.letter == 'q' && self.sign == "+") => return unknown(),
            (_, 'T') => self.text(value.type_name()),
            (Value::Nil, 'v') => self.padded("", "<nil>"),
            (Value::Bool(truth), 'v' | 't') => self.padded("", &truth.to_string()),
            (Value::Int(number), 'v' | 'd') => self.integer(*number),
            (Value::Int(code), 'c') => {
                let character = u32::try_from(*code).ok().and_then(char::from_u32);
                self.padded("", &character.unwrap_or(char::REPLACEMENT_CHARACTER).to_string())
            }
            (Value::Float(number), 'v' | 'e' | 'E' | 'f' | 'F' | 'g' | 'G') => self.float(*number),
            (Value::Text(text), 'v' | 's' | 'q' | 'x' | 'X') => self.text(text),
            (Value::Time(time_ns), 'v' | 's' | 'q') => self.text(&time::time_text(*time_ns)),
            (Value::Duration(duration_ns), 'v' | 's' | 'q') => self.text(&time::duration_text(*duration_ns)),
            (Value::Histogram(histogram), 'v' | 's' | 'q') => self.text(&histogram.to_string()),
            (Value::Int(_), 'q' | 'O' | 'U') | (Value::Float(_), 'b' | 'x' | 'X') => return unknown(),
            (Value::Time(_) | Value::Duration(_) | Value::Histogram(_), _) => return unknown(),
            (Value::Labels(_) | Value::Arguments(_), _) => {
                output.push("map[")?;
                for (at, (key, element)) in value.elements().into_iter().flatten().enumerate() {
                    output.push(if at == 0 { "" } else { " " })?;
                    self.write(&key, output)?;
                    output.push(":")?;
                    self.write(&element, output)?;
                }
                return output.push("]");
            }
            (Value::Sample(sample), _) => {
                let fields = [Value::Labels(sample.labels.clone()), Value::measured(sample)];
                return self.write_all("{", fields.into_iter(), "}", output);
            }
            (Value::Samples(samples), _) => {
                return self.write_all("[", samples.iter().cloned().map(Value::Sample), "]", output);
            }
            (Value::Alert(fields), _) => return self.write_all("{", fields.iter().cloned(), "}", output),
            (_, letter) => {
                output.push(&format!("%!{letter}("))?;
                Verb { letter: 'v', ..self }.write_with_type(value, output)?;
                return output.push(")");
            }
        };
        output.push(&text)
    }

    fn write_all(
        self,
        open: &str,
        values: impl Iterator<Item = Value>,
        close: &str,
        output: &mut Output,
    ) -> Result<()> {
        output.push(open)?;
        for (at, value) in values.enumerate() {
            output.push(if at == 0 { "" } else { " " })?;
            self.write(&value, output)?;
        }
        output.push(close)
    }

    fn write_with_type(self, value: &Value, output: &mut Output) -> Result<()> {
        if *value != Value::Nil {
            output.push(&format!("{}=", value.type_name()))?;
        }
        self.write(value, output)
    }

    fn text(self, text: &str) -> String {
        let count = self.precision.unwrap_or(usize::MAX);
        let shown: String = match self.letter {
            'x' => text.bytes().take(count).map(|byte| format!("{byte:02x}")).collect(),
            'X' => text.bytes().take(count).map(|byte| format!("{byte:02X}")).collect(),
            'q' => format!("\"{}\"", text.chars().take(count).map(escaped).collect::<String>()),
            _ => text.chars().take(count).collect(),
        };
        self.padded("", &shown)
    }

    fn integer(self, number: i64) -> String {
        if number == 0 && self.precision == Some(0) {
            return " ".repeat(self.width);
        }
        let magnitude = number.unsigned_abs();
        let (prefix, digits) = match self.letter {
            'b' => ("0b", format!("{magnitude:b}")),
            'o' => (if number == 0 { "" } else { "0" }, format!("{magnitude:o}")),
            'x' => ("0x", format!("{magnitude:x}")),
            'X' => ("0X", format!("{magnitude:X}")),
            _ => ("", magnitude.to_string()),
        };
        let (sign, prefix) = (self.sign_of(number < 0), if self.is_alternate { prefix } else { "" });
        let count = self.precision.unwrap_or(if self.has_zeros { self.width.saturating_sub(sign.len()) } else { 0 });
        Verb { has_zeros: false, ..self }.padded(sign, &format!("{prefix}{digits:0>count$}"))
    }

    fn float(self, number: f64) -> String {
        let (sign, magnitude) = (self.sign_of(number.is_sign_negative() && !number.is_nan()), number.abs());
        if !number.is_finite() {
            let (sign, name) =
                if number.is_nan() { (sign, "NaN") } else { (if sign.is_empty() { "+" } else { sign }, "Inf") };
            return Verb { has_zeros: false, ..self }.padded(sign, name);
        }
        let decimals = self.precision.unwrap_or(6);
        let digits = match self.letter {
            'f' | 'F' => format!("{magnitude:.decimals$}"),
            'e' | 'E' => {
                let (mantissa, exponent) = scientific(magnitude, Some(decimals));
                format!("{mantissa}e{exponent:+03}")
            }
            _ => general(magnitude, self.precision.map(|count| count.max(1))),
        };
        self.padded(sign, &if self.letter.is_ascii_uppercase() { digits.to_ascii_uppercase() } else { digits })
    }

    fn sign_of(self, is_negative: bool) -> &'static str {
        if is_negative { "-" } else { self.sign }
    }

    fn padded(self, sign: &str, text: &str) -> String {
        let count = self.width.saturating_sub(sign.len() + text.chars().count());
        match (self.is_left, self.has_zeros) {
            (true, _) => format!("{sign}{text}{}", " ".repeat(count)),
            (false, true) => format!("{sign}{}{text}", "0".repeat(count)),
            (false, false) => format!("{}{sign}{text}", " ".repeat(count)),
        }
    }
}

/// `%g`. Without a number of digits, it has as many as tell the number from its neighbours, and an exponent from a million on.
fn general(magnitude: f64, digits_count: Option<usize>) -> String {
    let (mantissa, exponent) = scientific(magnitude, digits_count.map(|count| count - 1));
    let trimmed = |text: &str| {
        String::from(if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text })
    };
    if exponent < -4 || exponent >= digits_count.unwrap_or(6) as i64 {
        return format!("{}e{exponent:+03}", trimmed(&mantissa));
    }
    match digits_count {
        Some(count) => trimmed(&format!("{magnitude:.*}", (count as i64 - 1 - exponent) as usize)),
        None => magnitude.to_string(),
    }
}

fn scientific(magnitude: f64, decimals: Option<usize>) -> (String, i64) {
    let text = decimals.map_or_else(|| format!("{magnitude:e}"), |decimals| format!("{magnitude:.decimals$e}"));
    let (mantissa, exponent) = text.split_once('e').expect("the format has an exponent");
    (mantissa.to_owned(), exponent.parse().expect("the exponent is an integer"))
}

/// A character as it stands in a string literal of Go.
fn escaped(character: char) -> String {
    match character {
        '"' | '\\' => format!("\\{character}"),
        '\x07'..='\r' => format!("\\{}", char::from(b"abtnvfr"[character as usize - 7])),
        _ if is_printable(character) => character.to_string(),
        _ if character.is_ascii() => format!("\\x{:02x}", u32::from(character)),
        _ => format!("\\u{:04x}", u32::from(character)),
    }
}
