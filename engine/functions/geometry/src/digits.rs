//! Coordinates as text. The shortest digits that identify a float are rounded, with ties going to the even digit.

/// The decimal places of WKT, unless a call asks for others.
pub const DIGITS: i32 = 15;

pub(crate) fn write_coordinates(values: &[f64], separator: &str, places: i32, out: &mut String) {
    write_list(values, separator, out, |value, out| write_number(*value, places.max(0) as usize, out));
}

pub(crate) fn write_list<T>(items: &[T], separator: &str, out: &mut String, write: impl Fn(&T, &mut String)) {
    for (at, item) in items.iter().enumerate() {
        out.push_str(if at > 0 { separator } else { "" });
        write(item, out);
    }
}

fn write_number(value: f64, places: usize, out: &mut String) {
    let text = match value.abs() {
        size if size.is_nan() => "NaN".to_owned(),
        f64::INFINITY => "Infinity".to_owned(),
        size if size == 0.0 || (size > 1e-8 && size < 1e15) => {
            rounded(&shortest(size, size.to_string(), |places| format!("{size:.places$}")), places)
        }
        size => {
            let text = shortest(size, format!("{size:e}"), |places| format!("{size:.places$e}"));
            let (digits, exponent) = text.split_once('e').expect("the format has an exponent");
            format!("{}e{}{exponent}", rounded(digits, places), if size > 1.0 { "+" } else { "" })
        }
    };
    if value < 0.0 && text != "0" {
        out.push('-');
    }
    out.push_str(&text);
}

/// Of two shortest forms that are equally near, Rust takes the upper one, and PostGIS the even one.
fn shortest(value: f64, text: String, with_places: impl Fn(usize) -> String) -> String {
    let places = text.split(['.', 'e']).nth(1).filter(|_| text.len() > 16).map(str::len);
    places.filter(|_| text.contains('.')).map(with_places).filter(|even| even.parse() == Ok(value)).unwrap_or(text)
}

/// `text` has at most 17 significant digits, and no zeros at the end of its fraction.
fn rounded(text: &str, places: usize) -> String {
    let Some((whole, fraction)) = text.split_once('.').filter(|(_, fraction)| fraction.len() > places) else {
        return text.to_owned();
    };
    let (kept, dropped) = fraction.split_at(places);
    let units = whole.bytes().chain(kept.bytes()).fold(0_u64, |units, digit| units * 10 + u64::from(digit - b'0'));
    let units = units + if dropped == "5" { units % 2 } else { u64::from(dropped > "5") };
    let mut text = format!("{units:0width$}", width = places + 1);
    text.insert(text.len() - places, '.');
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
