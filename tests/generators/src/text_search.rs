//! Random expressions of text search. None of them fails.

use dice::Dice;

/// Each list has the pieces of one kind of text, with `|` between them.
const ALPHABETS: [&str; 4] = [
    "a|ab|com|e|X|1|23|.|.|-|-|_|/|@|:|://|~|+|é|Ж|\u{301}|..|½|日| ",
    "<|>|<a|</|script|<!--|-->|-|/|'|\"|\\|=|a|&|&#|x1|;| ",
    "GET |/var/log/|app.log|web-01|.example.com|:8080|10.0.0.1|0x1f|1e5|blk_-42|user=|[|]|failed |retries, | ",
    "pump |valves |the |long |other, |12 |<i>|x-pump |is |or |-|\"",
];

pub fn expression(dice: &Dice) -> String {
    let (configuration, any) = (dice.pick(&["'english'", "'simple'"]), text(dice, dice.pick(&ALPHABETS)));
    match dice.below(7) {
        0..=2 => format!("to_tsvector({configuration}, {any})"),
        3 => format!("{}to_tsquery({configuration}, {any})", dice.pick(&["plain", "phrase", "websearch_"])),
        4 => format!(
            "to_tsquery('english', $${}$$)",
            query(dice, &["the", "pumps:A", "x-rays:*", "'the cat of dogs'"], 3)
        ),
        5 => {
            // Of the same word with and without `:*`, PostgreSQL's `ts_rank` takes either.
            let both = format!("{}, '{}'", vector(dice), query(dice, &["a:*", "ab", "b", "b:A", "c:BD"], 3));
            format!(
                "{}, ts_rank({both}, {bits}), ts_rank_cd({both}, {bits})",
                both.replace(", ", " @@ "),
                bits = dice.below(64)
            )
        }
        _ => {
            let (min, max, fragments) = (dice.between(1..4), dice.between(4..9), dice.below(3));
            let (text, query) = (text(dice, ALPHABETS[3]), query(dice, &["pump", "valv"], 2));
            format!(
                "ts_headline('english', {text}, '{query}', 'MinWords={min}, MaxWords={max}, MaxFragments={fragments}')"
            )
        }
    }
}

/// The text of a `tsquery`.
pub fn query(dice: &Dice, terms: &[&str], depth: usize) -> String {
    let inner = || query(dice, terms, depth - 1);
    match if depth == 0 { 0 } else { dice.below(8) } {
        0 | 1 => dice.pick(terms).to_owned(),
        2 => format!("!{}", inner()),
        _ => format!("({} {} {})", inner(), dice.pick(&["&", "|", "|", "<->", "<2>", "<0>"]), inner()),
    }
}

fn text(dice: &Dice, alphabet: &str) -> String {
    let pieces = alphabet.split('|').collect::<Vec<_>>();
    format!("$${}$$", (0..dice.below(40)).map(|_| dice.pick(&pieces)).collect::<String>())
}

fn vector(dice: &Dice) -> String {
    let entries = (0..dice.below(9)).map(|_| match dice.pick(&["a", "ab", "b", "c"]) {
        lexeme if dice.percent(10) => format!("{lexeme} "),
        lexeme => format!("{lexeme}:{}{} ", dice.between(1..8), dice.pick(&["", "", "A", "B"])),
    });
    format!("'{}'::tsvector", entries.collect::<String>())
}
