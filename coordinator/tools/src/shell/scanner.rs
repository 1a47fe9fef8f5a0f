//! Where statements end. A semicolon does not count within quotes, comments, parentheses or `BEGIN ATOMIC … END`.

#[derive(Debug, PartialEq)]
pub enum Item {
    /// Without its semicolon.
    Statement(String),
    /// The rest of a line after a backslash.
    Command(String),
}

#[derive(Default, Clone, PartialEq)]
enum Within {
    #[default]
    Code,
    /// Up to this delimiter.
    Quote(String),
    /// `E'…'`.
    EscapeString,
    /// So many block comments.
    Comments(usize),
}

/// Takes lines, and reads each only once.
#[derive(Default)]
pub struct Scanner {
    statement: String,
    within: Within,
    parentheses: usize,
    /// `BEGIN ATOMIC`, and each `CASE` within it.
    blocks: usize,
    is_after_begin: bool,
}

impl Scanner {
    /// `line` includes its line break.
    pub fn feed(&mut self, line: &str) -> Vec<Item> {
        let word = line.trim().trim_end_matches(';');
        if self.is_empty() && ["help", "exit", "quit"].iter().any(|known| known.eq_ignore_ascii_case(word)) {
            return vec![Item::Command(word.to_ascii_lowercase())];
        }
        let (mut items, mut rest) = (Vec::new(), line);
        while !rest.is_empty() {
            if let Some(command) = rest.strip_prefix('\\').filter(|_| self.is_in_code()) {
                items.push(Item::Command(command.trim().to_owned()));
                self.statement.extend((!self.statement.is_empty()).then_some('\n'));
                break;
            }
            let is_end = rest.starts_with(';') && self.is_outermost();
            let (length, is_blank) = self.step(rest);
            if is_end {
                items.extend(std::mem::take(self).finish());
            } else if !is_blank || !self.statement.is_empty() {
                self.statement.push_str(&rest[..length]);
            }
            rest = &rest[length..];
        }
        items
    }

    /// What is left without a semicolon.
    pub fn finish(self) -> Option<Item> {
        // The server reports a comment that never ends.
        (!self.is_empty())
            .then(|| Item::Statement(if self.statement.is_empty() { "/*".to_owned() } else { self.statement }))
    }

    pub fn is_empty(&self) -> bool {
        self.statement.is_empty() && self.is_in_code()
    }

    /// For the prompt: what is still open.
    pub fn mark(&self) -> &str {
        match &self.within {
            Within::Code if self.statement.is_empty() => "=",
            Within::Code if self.parentheses > 0 => "(",
            Within::Code => "-",
            Within::Quote(delimiter) => &delimiter[..1],
            Within::EscapeString => "'",
            Within::Comments(_) => "/",
        }
    }

    fn is_in_code(&self) -> bool {
        self.within == Within::Code
    }

    fn is_outermost(&self) -> bool {
        self.is_in_code() && self.parentheses == 0 && self.blocks == 0
    }

    /// Passes over the first piece of `text`. Returns its length, and whether it is white space or a comment.
    fn step(&mut self, text: &str) -> (usize, bool) {
        let first = |text: &str| text.chars().next().map_or(0, char::len_utf8);
        let is_blank = matches!(self.within, Within::Comments(_));
        let (length, within) = match std::mem::take(&mut self.within) {
            Within::Code => return self.step_in_code(text),
            Within::Quote(delimiter) => match text.find(&delimiter) {
                Some(at) => (at + delimiter.len(), Within::Code),
                None => (text.len(), Within::Quote(delimiter)),
            },
            Within::EscapeString if text.starts_with('\\') || text.starts_with("''") => {
                (1 + first(&text[1..]), Within::EscapeString)
            }
            Within::EscapeString if text.starts_with('\'') => (1, Within::Code),
            Within::Comments(depth) if text.starts_with("/*") => (2, Within::Comments(depth + 1)),
            Within::Comments(1) if text.starts_with("*/") => (2, Within::Code),
            Within::Comments(depth) if text.starts_with("*/") => (2, Within::Comments(depth - 1)),
            same => (first(text), same),
        };
        self.within = within;
        (length, is_blank)
    }

    fn step_in_code(&mut self, text: &str) -> (usize, bool) {
        let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii();
        let (length, within) = match text.as_bytes() {
            [b'-', b'-', ..] => return (text.find(['\n', '\r']).unwrap_or(text.len()), true),
            [blank, ..] if blank.is_ascii_whitespace() => return (1, true),
            [b'/', b'*', ..] => (2, Within::Comments(1)),
            [b'e' | b'E', b'\'', ..] => (2, Within::EscapeString),
            [b'\'' | b'"', ..] => (1, Within::Quote(text[..1].to_owned())),
            [b'$', next, ..] if !next.is_ascii_digit() => {
                match text[1..].trim_start_matches(is_letter).strip_prefix('$') {
                    Some(rest) => (text.len() - rest.len(), Within::Quote(text[..text.len() - rest.len()].to_owned())),
                    None => (1, Within::Code),
                }
            }
            _ => (text.find(|c: char| !is_letter(c) && c != '$').unwrap_or(text.len()).max(1), Within::Code),
        };
        let is = |word: &str| text[..length].eq_ignore_ascii_case(word);
        self.parentheses = (self.parentheses + usize::from(is("("))).saturating_sub(usize::from(is(")")));
        let opens = is("atomic") && self.is_after_begin || is("case") && self.blocks > 0;
        self.blocks = (self.blocks + usize::from(opens)).saturating_sub(usize::from(is("end")));
        (self.is_after_begin, self.within) = (is("begin"), within);
        (length, is("/*"))
    }
}

/// `None` unless the text is exactly one statement.
pub fn only_statement(text: &str) -> Option<String> {
    let mut scanner = Scanner::default();
    let mut items = scanner.feed(text);
    items.extend(scanner.finish());
    if let [Item::Statement(sql)] = &items[..] { Some(sql.clone()) } else { None }
}

/// Splits the text at the first of these words that is in no quotes or parentheses.
pub fn split_at_word<'a>(text: &'a str, words: &[&'static str]) -> Option<(&'a str, &'static str, &'a str)> {
    let (mut scanner, mut start) = (Scanner::default(), 0);
    while start < text.len() {
        let (is_outermost, end) = (scanner.is_outermost(), start + scanner.step(&text[start..]).0);
        if let Some(word) = words.iter().find(|word| is_outermost && word.eq_ignore_ascii_case(&text[start..end])) {
            return Some((&text[..start], *word, &text[end..]));
        }
        start = end;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outermost_semicolon_ends_a_statement() {
        for sql in [
            "SELECT ';\n;' AS \";\"\"ü\", 'it''s;', 'a\\'",
            "SELECT E'a''\\';', date'\\', a$b$, $1",
            "DO $a$ BEGIN\n PERFORM $$;$$;\nexit\n\\x END $a$",
            "SELECT 1 -- ;\n /* ; /* ;\n */ ; */ + 1",
            "CREATE RULE r AS ON INSERT TO t DO (SELECT 1; SELECT 2)",
            "CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END",
            "SELECT 1 -- ;\r + 1",
            "BEGIN",
        ] {
            let (mut scanner, script) = (Scanner::default(), format!("/* a */ ;\n{sql}; \\x on\n -- the end"));
            let items = script.split_inclusive('\n').flat_map(|line| scanner.feed(line)).collect::<Vec<_>>();
            assert_eq!(items, [Item::Statement(sql.to_owned()), Item::Command("x on".to_owned())]);
            assert_eq!(scanner.finish(), None);
        }
    }
}
