//! Writes a line so that the parser reads the same point.

use crate::{Line, Result, Value};
use std::fmt::Write;

impl Line<'_> {
    /// Appends it with its time in nanoseconds, and a line feed.
    ///
    /// # Errors
    /// For a name or a tag that the protocol cannot express. A part of the line has been appended then.
    pub fn write(&self, out: &mut String) -> Result<()> {
        let first_field = self.fields.first().map_or("", |(name, _)| name);
        if self.measurement.starts_with(['#', '\t', '\r', '\u{feff}']) || first_field.starts_with(['\t', '\r']) {
            return Err("a name begins with a character that line protocol skips");
        }
        push_word(out, &self.measurement, b",= \"")?;
        for (name, value) in &self.tags {
            out.push(',');
            push_word(out, name, b",= ")?;
            out.push('=');
            push_word(out, value, b",= ")?;
        }
        for (at, (name, value)) in self.fields.iter().enumerate() {
            out.push(if at == 0 { ' ' } else { ',' });
            push_word(out, name, b",= \"")?;
            let written = match value {
                Value::Float(number) => write!(out, "={number:?}"),
                Value::Integer(number) => write!(out, "={number}i"),
                Value::Unsigned(number) => write!(out, "={number}u"),
                Value::Boolean(is_true) => write!(out, "={is_true}"),
                Value::Text(text) => {
                    out.push_str("=\"");
                    push_escaped(out, text, b"\"\\");
                    out.write_char('"')
                }
            };
            written.expect("a string takes any text");
        }
        writeln!(out, " {}", self.time_ns).expect("a string takes any text");
        Ok(())
    }
}

fn push_word(out: &mut String, word: &str, escapable: &[u8]) -> Result<()> {
    if word.ends_with('\\') || word.contains('\n') {
        return Err("a name or a tag has a line feed, or ends with a backslash");
    }
    push_escaped(out, word, escapable);
    Ok(())
}

fn push_escaped(out: &mut String, text: &str, escapable: &[u8]) {
    let mut from = 0;
    for (at, _) in text.bytes().enumerate().filter(|(_, byte)| escapable.contains(byte)) {
        out.extend([&text[from..at], "\\"]);
        from = at;
    }
    out.push_str(&text[from..]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Lines;
    use std::borrow::Cow;

    #[test]
    fn the_parser_reads_what_was_written() {
        let (dice, mut written_count) = (dice::Dice::from_environment(), 0);
        let letters = "aaaaaaaaéi1,= \"\\\\#\t\r\n".chars().collect::<Vec<_>>();
        let word = || (0..dice.between(1..4)).map(|_| dice.pick(&letters)).collect::<Cow<str>>();
        let value = || match dice.below(5) {
            0 => Value::Float(dice.pick(&[2.0, f64::MAX, 5e-324, f64::from_bits(dice.roll() >> 2)])),
            1 => Value::Integer(dice.roll().cast_signed()),
            2 => Value::Unsigned(dice.roll()),
            3 => Value::Boolean(dice.one_in(2)),
            _ => Value::Text(word()),
        };
        for _ in 0..10_000 {
            let (tags, fields) = (vec![(word(), word())], vec![(word(), value()), (word(), value())]);
            let line = Line { number: 1, measurement: word(), tags, fields, time_ns: dice.roll().cast_signed() };
            let mut text = String::new();
            if line.write(&mut text).is_ok() {
                let mut read = Line::default();
                assert_eq!(Lines::new(text.as_bytes(), Some(1), 0).read(&mut read), Some(Ok(())), "{text}");
                assert_eq!(format!("{read:?}"), format!("{line:?}"));
                written_count += 1;
            }
        }
        assert!(written_count > 1000);
    }
}
