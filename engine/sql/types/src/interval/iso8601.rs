//! ISO 8601 durations: with designators (`P1Y2M3DT4H5M6S`) and in the alternative forms (`P0001-02-03T04:05:06`,
//! `P00010203T040506`).

use super::{Fault, Sum, Unit};

/// What stands before the `T`, or behind it.
struct Half {
    designated: &'static [(char, Unit)],
    /// Of the alternative forms.
    fields: [Unit; 3],
    separator: char,
    /// Digits of the first field where no separator stands; the others have two.
    first_digits: usize,
}

const DATE: Half = Half {
    designated: &[('Y', Unit::YEAR), ('M', Unit::MONTH), ('W', Unit::WEEK), ('D', Unit::DAY)],
    fields: [Unit::YEAR, Unit::MONTH, Unit::DAY],
    separator: '-',
    first_digits: 4,
};

const TIME: Half = Half {
    designated: &[('H', Unit::HOUR), ('M', Unit::MINUTE), ('S', Unit::SECOND)],
    fields: [Unit::HOUR, Unit::MINUTE, Unit::SECOND],
    separator: ':',
    first_digits: 2,
};

/// Parses what follows the `P`.
pub(super) fn parse(text: &str) -> Result<(i32, i32, i64), Fault> {
    if text.is_empty() {
        return Err(Fault::Syntax);
    }
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut sum = Sum::default();
    DATE.add(date, &mut sum)?;
    TIME.add(time, &mut sum)?;
    sum.finish()
}

impl Half {
    fn add(&self, mut text: &str, sum: &mut Sum) -> Result<(), Fault> {
        if text.ends_with(|c: char| c.is_ascii_digit() || c == '.') {
            return self.add_alternative(text, sum);
        }
        while !text.is_empty() {
            let end = text.find(|c: char| c.is_ascii_alphabetic() && !matches!(c, 'e' | 'E')).ok_or(Fault::Syntax)?;
            let designator = char::from(text.as_bytes()[end]);
            let unit = self.designated.iter().find(|(letter, _)| *letter == designator).ok_or(Fault::Syntax)?.1;
            add_number(&text[..end], unit, sum)?;
            text = &text[end + 1..];
        }
        Ok(())
    }

    /// Fields at the end may be left out, and each keeps its own sign.
    fn add_alternative(&self, mut text: &str, sum: &mut Sum) -> Result<(), Fault> {
        if text.len() == self.first_digits + 4 && text.bytes().all(|byte| byte.is_ascii_digit()) {
            let (first, rest) = text.split_at(self.first_digits);
            let mut fields = [first, &rest[..2], &rest[2..]].into_iter().zip(self.fields);
            return fields.try_for_each(|(digits, unit)| add_number(digits, unit, sum));
        }
        for unit in self.fields {
            let end = text.get(1..).and_then(|tail| tail.find(self.separator)).map_or(text.len(), |at| at + 1);
            add_number(&text[..end], unit, sum)?;
            match text.get(end + 1..) {
                Some(tail) => text = tail,
                None => return Ok(()),
            }
        }
        Err(Fault::Syntax)
    }
}

fn add_number(text: &str, unit: Unit, sum: &mut Sum) -> Result<(), Fault> {
    let (value, fraction) = match text.contains(['e', 'E']) {
        true => {
            let number = text.parse::<f64>().map_err(|_| Fault::Syntax)?;
            (number.trunc() as i64, if number.is_finite() { number.fract() } else { 0.0 })
        }
        false => super::number(text)?,
    };
    sum.add(unit, value, fraction);
    Ok(())
}
