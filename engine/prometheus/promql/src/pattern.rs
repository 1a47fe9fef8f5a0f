//! The patterns of label matchers and `label_replace`. They have the syntax of Go's `regexp`, and are translated for the `regex` crate.
//!
//! The two differ in what is a literal character, above all inside brackets. So a pattern is read by Go's rules, and each
//! literal is written as its code point. Some patterns that Go refuses pass here.

use foldhash::{HashMap, HashSet};
use patterns::automaton::{Automaton, Refusal};
use proto::budget::{Charge, PATTERNS};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

/// Enough for a list of 30,000 hosts.
const TEXT_BYTES_MAX: usize = 1 << 20;
const GROUP: &str = "(?:";
/// What reading takes for each byte of the text.
const PIECE_BYTES: usize = 48;
/// What a listed value takes beside its text.
pub(super) const VALUE_BYTES: usize = 64;
const AUTOMATON_BYTES_MAX: usize = 256 << 20;
const KEPT_MAX: usize = 32;
/// A match looks a value up once for each layout of dots.
const LAYOUTS_MAX: usize = 64;

/// The latest small patterns, newest first. Dashboards repeat them, and compiling one takes longer than reading a few series.
static KEPT: Mutex<VecDeque<Arc<Automaton>>> = Mutex::new(VecDeque::new());

/// What a label's whole value must match.
#[derive(Debug)]
pub(super) enum Pattern {
    /// Dashboards send lists of thousands of values.
    Values(HashSet<String>),
    /// A list whose dots are not escaped, by the places of those dots. An automaton would take a kilobyte for each dot.
    Dotted(Layouts),
    Regex(Arc<Automaton>),
}

impl Pattern {
    pub(super) fn equal_to(value: &str) -> Pattern {
        Pattern::Values(HashSet::from_iter([value.to_owned()]))
    }

    /// A list of values is charged to `memory`. An automaton has a charge of its own.
    ///
    /// # Errors
    /// What is wrong with the text, or that there is no memory for it.
    pub(super) fn parse(text: &str, memory: &mut Charge) -> Result<Pattern, Refusal> {
        let (pieces, reading) = read(text)?;
        if let Some(list) = list_in(&pieces) {
            let values = list.split(|piece| piece.is("|"));
            memory.grow(text.len() + values.clone().count() * VALUE_BYTES)?;
            if !list.iter().any(|piece| piece.is(".")) {
                return Ok(Pattern::Values(values.map(spelled).collect()));
            }
            if let Some(layouts) = by_layout(values, memory)? {
                return Ok(Pattern::Dotted(layouts));
            }
        }
        let source = anchored(pieces.iter().map(Piece::translated));
        drop((pieces, reading));
        kept_or_compiled(&source).map(Pattern::Regex)
    }

    pub(super) fn matches(&self, value: &str) -> bool {
        match self {
            Pattern::Values(values) => values.contains(value),
            Pattern::Dotted(layouts) => layouts.iter().any(|(places, values)| {
                let masked = |(place, own): (usize, char)| if places.binary_search(&place).is_ok() { '.' } else { own };
                values.contains(&value.chars().enumerate().map(masked).collect::<String>())
            }),
            Pattern::Regex(regex) => regex.is_match(value),
        }
    }
}

/// A text that all matches begin with. `None` for a pattern that is invalid or has alternatives outside of groups.
pub(super) fn prefix(text: &str) -> Option<String> {
    let (pieces, _reading) = read(text).ok()?;
    pieces.iter().try_fold(0, |depth, piece| piece.depth_after(depth).filter(|depth| *depth > 0 || !piece.is("|")))?;
    // Anything else after a literal may be a quantifier.
    let is_certain = |next: &Piece| !matches!(next, Piece::Syntax(_)) || next.is(".");
    Some(pieces.windows(2).map_while(|pair| pair[0].literal().filter(|_| is_certain(&pair[1]))).collect())
}

/// As [`Pattern::parse`], with groups that capture. Each of them makes a search larger, so those after the last one that
/// `template` can refer to by number capture only if they have a name.
pub(super) fn capturing(text: &str, template: &str) -> Result<Automaton, Refusal> {
    let numbers = template.split(|next: char| !next.is_ascii_digit()).filter_map(|digits| digits.parse::<usize>().ok());
    with_groups(text, numbers.max().unwrap_or(0), |source| anchored(std::iter::once(source)), AUTOMATON_BYTES_MAX)
}

/// A pattern in Go's syntax that may match anywhere in a text, and whose groups all capture.
///
/// # Errors
/// What is wrong with the text, that its automaton exceeds `bytes_max`, or that there is no memory for it.
pub fn unanchored_pattern(text: &str, bytes_max: usize) -> Result<Automaton, Refusal> {
    with_groups(text, usize::MAX, |source| source, bytes_max)
}

fn with_groups(
    text: &str,
    last_number: usize,
    wrap: fn(String) -> String,
    bytes_max: usize,
) -> Result<Automaton, Refusal> {
    let ((pieces, reading), mut number) = (read(text)?, 0);
    let translated = pieces.iter().map(|piece| {
        number += usize::from(matches!(piece, Piece::Capture(_)));
        match piece {
            Piece::Capture(Some(name)) => format!("(?P<{name}>"),
            Piece::Capture(None) if number <= last_number => "(".to_owned(),
            other => other.translated(),
        }
    });
    let source = wrap(translated.collect());
    drop((pieces, reading));
    Automaton::compile(&source, false, bytes_max)
}

fn read(text: &str) -> Result<(Vec<Piece>, Charge), Refusal> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Refusal::Invalid(format!("it has more than {TEXT_BYTES_MAX} bytes")));
    }
    let memory = PATTERNS.charge(text.len() * PIECE_BYTES)?;
    let pieces = Reader { rest: text }.pieces().map_err(|why| Refusal::Invalid(why.to_owned()))?;
    Ok((pieces, memory))
}

fn anchored(translated: impl Iterator<Item = String>) -> String {
    format!("^(?s:{})$", translated.collect::<String>())
}

fn kept_or_compiled(source: &str) -> Result<Arc<Automaton>, Refusal> {
    let all = || KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    let known = all().iter().find(|automaton| automaton.as_str() == source).cloned();
    if let Some(known) = known {
        return Ok(known);
    }
    let automaton = Arc::new(Automaton::compile(source, false, AUTOMATON_BYTES_MAX)?);
    if automaton.is_small() {
        let mut all = all();
        all.push_front(Arc::clone(&automaton));
        all.truncate(KEPT_MAX);
    }
    Ok(automaton)
}

enum Piece {
    /// The start of a capturing group, with its name.
    Capture(Option<String>),
    Literal(char),
    /// An operator or a class, as the `regex` crate writes it.
    Syntax(String),
}

impl Piece {
    fn translated(&self) -> String {
        match self {
            Piece::Literal(literal) => format!(r"\x{{{:x}}}", u32::from(*literal)),
            Piece::Syntax(syntax) => syntax.clone(),
            Piece::Capture(_) => GROUP.to_owned(),
        }
    }

    fn literal(&self) -> Option<char> {
        if let Piece::Literal(literal) = self { Some(*literal) } else { None }
    }

    /// How many groups are open after it. `None` if it closes one too many.
    fn depth_after(&self, depth: usize) -> Option<usize> {
        match self {
            Piece::Capture(_) => Some(depth + 1),
            Piece::Syntax(syntax) if syntax.ends_with(':') => Some(depth + 1),
            _ => depth.checked_sub(usize::from(self.is(")"))),
        }
    }

    fn is(&self, wanted: &str) -> bool {
        matches!(self, Piece::Syntax(syntax) if syntax == wanted)
    }
}

/// A value of a list, with a dot for each dot.
fn spelled(value: &[Piece]) -> String {
    value.iter().map(|piece| piece.literal().unwrap_or('.')).collect()
}

type Layouts = HashMap<Vec<usize>, HashSet<String>>;

/// `None` if there are too many layouts.
fn by_layout<'a>(values: impl Iterator<Item = &'a [Piece]>, memory: &mut Charge) -> Result<Option<Layouts>, Refusal> {
    let mut layouts = Layouts::default();
    for value in values {
        let places = (0..value.len()).filter(|place| value[*place].is(".")).collect::<Vec<_>>();
        if !layouts.contains_key(&places) {
            if layouts.len() == LAYOUTS_MAX {
                return Ok(None);
            }
            memory.grow(size_of_val(places.as_slice()) + 4 * VALUE_BYTES)?;
        }
        layouts.entry(places).or_default().insert(spelled(value));
    }
    Ok(Some(layouts))
}

/// The values and bars of `a|b.c` or `(a|b.c)`; `None` for any other pattern.
fn list_in(pieces: &[Piece]) -> Option<&[Piece]> {
    let list = match pieces {
        [first, list @ .., last] if first.translated() == GROUP && last.is(")") => list,
        list => list,
    };
    list.iter().all(|piece| piece.literal().is_some() || piece.is("|") || piece.is(".")).then_some(list)
}

struct Reader<'a> {
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn pieces(mut self) -> Result<Vec<Piece>, &'static str> {
        let mut pieces = Vec::with_capacity(self.rest.len());
        while let Some(first) = self.take_char() {
            if first == '\\' && self.skip("Q") {
                let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
                pieces.extend(quoted.chars().map(Piece::Literal));
                self.rest = rest;
                continue;
            }
            pieces.push(match first {
                '\\' => self.escape()?,
                '[' => Piece::Syntax(self.class()?),
                '(' => self.group()?,
                '{' => self.repetition().map_or(Piece::Literal('{'), Piece::Syntax),
                ')' | '|' | '.' | '^' | '$' | '*' | '+' | '?' => Piece::Syntax(first.to_string()),
                literal => Piece::Literal(literal),
            });
        }
        // A pattern such as `a)|(b` would close the group that anchors it.
        let depth = pieces.iter().try_fold(0, |depth, piece| piece.depth_after(depth));
        depth.map(|_| pieces).ok_or("unexpected )")
    }

    /// After `(`.
    fn group(&mut self) -> Result<Piece, &'static str> {
        if self.skip("?P<") || self.skip("?<") {
            let name = self.take_until(">").filter(|name| !name.starts_with(['=', '!']));
            return Ok(Piece::Capture(Some(name.ok_or("invalid named capture")?.to_owned())));
        }
        if self.skip("?") {
            let flags = self.take_while(usize::MAX, |flag| "imsU-".contains(flag));
            let end = self.take_char().filter(|end| matches!(end, ':' | ')')).ok_or("invalid or unsupported flags")?;
            return Ok(Piece::Syntax(format!("(?{flags}{end}")));
        }
        Ok(Piece::Capture(None))
    }

    /// After `{`: the whole of `{2}`, `{2,}` or `{2,5}`. Before anything else the brace is a literal.
    fn repetition(&mut self) -> Option<String> {
        let is_count = |count: &str| count == "0" || (!count.starts_with('0') && count.parse::<u32>().is_ok());
        let mut ahead = Reader { rest: self.rest };
        let counts = ahead.take_while(usize::MAX, |next| next.is_ascii_digit() || next == ',');
        let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
        if !(ahead.skip("}") && is_count(least) && (most.is_empty() || is_count(most))) {
            return None;
        }
        self.rest = ahead.rest;
        Some(format!("{{{counts}}}"))
    }

    /// After `[`. Go has neither nested classes nor operations on them, and takes `]` in the first place for a literal.
    fn class(&mut self) -> Result<String, &'static str> {
        let negation = if self.skip("^") { "^" } else { "" };
        let mut items = String::new();
        while items.is_empty() || !self.skip("]") {
            let item = self.class_item()?;
            items += &item.translated();
            if matches!(item, Piece::Literal(_)) && !self.rest.starts_with("-]") && self.skip("-") {
                items += "-";
                items += &self.class_character()?.translated();
            }
        }
        Ok(format!("[{negation}{items}]"))
    }

    fn class_item(&mut self) -> Result<Piece, &'static str> {
        let mut ahead = Reader { rest: self.rest };
        if ahead.skip("[:") {
            let name = ahead.take_while(usize::MAX, |next| next.is_ascii_lowercase() || next == '^');
            if ahead.skip(":]") {
                self.rest = ahead.rest;
                return Ok(Piece::Syntax(format!("[:{name}:]")));
            }
        }
        self.class_character()
    }

    fn class_character(&mut self) -> Result<Piece, &'static str> {
        match self.take_char().ok_or("missing closing ]")? {
            '\\' => self.escape(),
            literal => Ok(Piece::Literal(literal)),
        }
    }

    /// After `\`. In Go, `\d`, `\s`, `\w` and `\b` know ASCII only.
    fn escape(&mut self) -> Result<Piece, &'static str> {
        let invalid = "invalid escape sequence";
        let numbered = |digits: &str, radix: u32| {
            u32::from_str_radix(digits, radix).ok().and_then(char::from_u32).map(Piece::Literal).ok_or(invalid)
        };
        let octal = self.take_while(3, |digit| digit.is_digit(8));
        match octal {
            "" => {}
            // One digit other than 0 would be a back-reference.
            _ if octal.len() == 1 && octal != "0" => return Err(invalid),
            _ => return numbered(octal, 8),
        }
        let letter = self.take_char().ok_or("trailing backslash")?;
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        Ok(match letter {
            'd' | 'D' => Piece::Syntax(format!("[{negation}0-9]")),
            's' | 'S' => Piece::Syntax(format!(r"[{negation}\t\n\f\r ]")),
            'w' | 'W' => Piece::Syntax(format!("[{negation}0-9A-Za-z_]")),
            'b' | 'B' => Piece::Syntax(format!(r"(?-u:\{letter})")),
            'A' | 'z' => Piece::Syntax(format!(r"\{letter}")),
            'p' | 'P' => {
                let name = self.argument(1).ok_or(invalid)?;
                let is_negated = (letter == 'P') != name.starts_with('^');
                Piece::Syntax(format!(r"\{}{{{}}}", if is_negated { 'P' } else { 'p' }, name.trim_start_matches('^')))
            }
            'x' => numbered(self.argument(2).ok_or(invalid)?, 16)?,
            'a' => Piece::Literal('\x07'),
            'f' => Piece::Literal('\x0c'),
            'n' => Piece::Literal('\n'),
            'r' => Piece::Literal('\r'),
            't' => Piece::Literal('\t'),
            'v' => Piece::Literal('\x0b'),
            other if other.is_ascii_alphanumeric() => return Err(invalid),
            literal => Piece::Literal(literal),
        })
    }

    /// What stands in braces, or else the next `length` letters and digits.
    fn argument(&mut self, length: usize) -> Option<&'a str> {
        if self.skip("{") {
            return self.take_until("}");
        }
        Some(self.take_while(length, |next| next.is_ascii_alphanumeric())).filter(|taken| taken.len() == length)
    }

    fn take_char(&mut self) -> Option<char> {
        let first = self.rest.chars().next()?;
        self.rest = &self.rest[first.len_utf8()..];
        Some(first)
    }

    fn take_while(&mut self, count_max: usize, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let wanted = self.rest.chars().take(count_max).take_while(|next| is_wanted(*next));
        let (taken, rest) = self.rest.split_at(wanted.map(char::len_utf8).sum());
        self.rest = rest;
        taken
    }

    /// What stands before `end`, which is skipped.
    fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(taken)
    }

    fn skip(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Pattern, Refusal> {
        Pattern::parse(text, &mut PATTERNS.empty_charge())
    }

    /// By the syntax that Go documents in `regexp/syntax`.
    #[test]
    fn patterns_mean_what_they_mean_in_go() {
        for (text, matching, other) in [
            ("/users/{id}", "/users/{id}", "/users/7"),
            ("a{,2}", "a{,2}", "aa"),
            ("a{02}", "a{02}", "aa"),
            ("a{2}b{1,}c{0,1}?", "aabbb", "abc"),
            (r"\Qa.b\E+|\Q(", "a.bb", "axb"),
            (r"\101\0\x41\x{e9}\n", "A\0Aé\n", "101"),
            (r"\<\w+\:\d\>", "<a_b:1>", "<é:1>"),
            (r"[^[]+", "abc", "a["),
            ("[]a]+", "]a", "b"),
            ("[a&&b]", "&", "c"),
            ("[+--]", ",", "."),
            ("[~~]", "~", "a"),
            ("[a-]", "-", "b"),
            (r"[\w-.]+", "a-b.c", "a,b"),
            (r"[^\D]", "1", "a"),
            ("[[:alpha:][:^ascii:]]+", "aé", "1"),
            ("[:alpha:]", ":", "b"),
            (r"\p{^Greek}\P{^Greek}\pL", "aβé", "βaé"),
            ("(?i)AB", "ab", "abc"),
            ("(?P<1st>a)(?<b>b)(?i:c)", "abC", "Abc"),
            (r"\Aa\b.b\z", "a\nb", "axb"),
            ("a|", "", "|"),
            (r"a.c\.d|.", "aéc.d", "abcxd"),
            ("(a.|.b|cd)", "\nb", "a"),
            ("(a|b)", "b", "ab"),
            ("(a)|(b)", "b", "a)"),
            ("", "", "a"),
        ] {
            let pattern = parsed(text).unwrap_or_else(|why| panic!("{text}: {why:?}"));
            assert!(pattern.matches(matching) && !pattern.matches(other), "{text}");
        }
        for text in ["[a", "(a", "a)|(b", r"a\", r"\1", r"\y", r"\x4", "(?=a)", "[b-a]", "*"] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }

    #[test]
    fn groups_that_a_template_cannot_use_do_not_capture() {
        let many = (0..3000).map(|n| format!("(host-{n}-.*)")).collect::<Vec<_>>().join("|");
        for (text, template, value, expected) in [
            ("(a)(b)(c)(?P<last>d)", "${2}-$last-$0", "abcd", "b-d-abcd"),
            ("(?P<first>a)(b)(c)", "$2$7", "abc", "b"),
            (many.as_str(), "$2", "host-1-a", "host-1-a"),
        ] {
            let mut expanded = String::new();
            capturing(text, template).unwrap().captures(value).unwrap().expand(template, &mut expanded);
            assert_eq!(expanded, expected);
        }
    }

    #[test]
    fn lists_may_be_long() {
        let hosts = |dot: &str| (0..3000).map(|n| format!("host-{n}{dot}example:9100")).collect::<Vec<_>>().join("|");
        for (text, is_list) in [(format!("({})", hosts(r"\.")), true), (hosts("."), false)] {
            let pattern = parsed(&text).unwrap();
            assert_eq!(matches!(pattern, Pattern::Values(_)), is_list);
            assert!(pattern.matches("host-2999.example:9100") && !pattern.matches("host-3000.example:9100"));
        }
    }
}
