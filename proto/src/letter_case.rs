//! The case of letters as in the locale `C.UTF-8`: each character becomes one character, whatever stands beside it.

pub fn capital(c: char) -> char {
    let single = match c {
        _ if c.is_ascii() => Some(c.to_ascii_uppercase()),
        // Of the letters that the full rules turn into several, only Greek vowels with an iota below also have a single capital.
        'ᾀ'..='ᾇ' | 'ᾐ'..='ᾗ' | 'ᾠ'..='ᾧ' => char::from_u32(u32::from(c) + 8),
        'ᾳ' | 'ῃ' | 'ῳ' => char::from_u32(u32::from(c) + 9),
        _ => Some(c.to_uppercase()).filter(|full| full.len() == 1).and_then(|mut full| full.next()),
    };
    single.unwrap_or(c)
}

#[inline]
pub fn small(c: char) -> char {
    if c.is_ascii() { c.to_ascii_lowercase() } else { c.to_lowercase().next().unwrap_or(c) }
}

pub fn lower(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(small).collect() }
}

/// One form for a text and for all that `lower` and `upper` make of it. Indexes hash this form.
pub fn caseless(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(capital).map(small).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_case_keeps_the_caseless_form() {
        for c in '\0'..='\u{1ffff}' {
            let forms = [small(c), capital(c)].map(|changed| caseless(&changed.to_string()));
            assert!(forms.iter().all(|form| *form == caseless(&c.to_string())), "{c}");
            assert_eq!(small(small(c)), small(c));
        }
    }
}
