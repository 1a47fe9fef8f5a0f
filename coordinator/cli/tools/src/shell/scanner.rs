//! Where statements end. A semicolon does not count within quotes, comments, parentheses or `BEGIN ATOMIC … END`.

use syntax::lexer::{Boundary, Kind, Lexer};

#[derive(Debug, PartialEq)]
pub enum Item {
    /// Without its semicolon.
    Statement(String),
    /// The rest of a line after a backslash.
    Command(String),
}

/// Takes lines, and reads each only once.
#[derive(Default)]
pub struct Scanner {
    statement: String,
    /// Reopens the quote or the comments that the last line has left open.
    opening: String,
    boundary: Boundary,
}

impl Scanner {
    /// `line` includes its line break.
    pub fn feed(&mut self, line: &str) -> Vec<Item> {
        let word = line.trim().trim_end_matches(';');
        if self.is_empty() && ["help", "exit", "quit"].iter().any(|known| known.eq_ignore_ascii_case(word)) {
            return vec![Item::Command(word.to_ascii_lowercase())];
        }
        let text = std::mem::take(&mut self.opening) + line;
        let (mut items, mut copied) = (Vec::new(), text.len() - line.len());
        for token in Lexer::new(&text) {
            self.continue_with(&text[copied..token.start.max(copied)]);
            let written = &text[token.start.max(copied)..token.end()];
            copied = token.end();
            if token.kind == Kind::Unterminated {
                self.opening = token.opening();
            }
            if token.is("\\") {
                items.push(Item::Command(text[copied..].trim().to_owned()));
                self.continue_with("\n");
                return items;
            } else if self.boundary.is_at(&token) {
                items.extend(std::mem::take(self).finish());
            } else if token.text.starts_with("/*") {
                self.continue_with(written);
            } else {
                self.statement.push_str(written);
            }
        }
        self.continue_with(&text[copied..]);
        items
    }

    /// White space and comments before a statement are dropped.
    fn continue_with(&mut self, blanks: &str) {
        if !self.statement.is_empty() {
            self.statement.push_str(blanks);
        }
    }

    /// What is left without a semicolon.
    pub fn finish(self) -> Option<Item> {
        // The server reports a comment that never ends.
        (!self.is_empty())
            .then(|| Item::Statement(if self.statement.is_empty() { "/*".to_owned() } else { self.statement }))
    }

    pub fn is_empty(&self) -> bool {
        self.statement.is_empty() && self.opening.is_empty()
    }

    /// For the prompt: what is still open.
    pub fn mark(&self) -> &str {
        match self.opening.matches(['\'', '"', '$', '/']).next() {
            Some(open) => open,
            None if self.statement.is_empty() => "=",
            None if self.boundary.is_in_parentheses() => "(",
            None => "-",
        }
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
    let mut boundary = Boundary::default();
    let mut outermost = Lexer::new(text).filter(|token| !boundary.is_at(token) && !boundary.is_in_parentheses());
    outermost.find_map(|token| {
        Some((&text[..token.start], *words.iter().find(|word| token.is(word))?, &text[token.end()..]))
    })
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
