//! Where a statement ends, for those who have not parsed it.

use super::{Kind, Token};

/// Follows the tokens of a script. A semicolon ends no statement within parentheses, as among the actions of a rule, or between
/// BEGIN ATOMIC and its END.
#[derive(Debug, Default)]
pub struct Boundary {
    parentheses: usize,
    /// BEGIN ATOMIC, and each CASE within it.
    blocks: usize,
    words_count: usize,
    is_definition: bool,
    is_routine: bool,
    is_after_begin: bool,
}

impl Boundary {
    /// Takes the next token, and returns whether it is the semicolon that ends the statement.
    #[inline]
    pub fn is_at(&mut self, token: &Token) -> bool {
        match token.text.as_bytes() {
            b"(" => self.parentheses += 1,
            b")" => self.parentheses = self.parentheses.saturating_sub(1),
            b";" if self.parentheses + self.blocks == 0 => {
                *self = Boundary::default();
                return true;
            }
            _ if token.kind == Kind::Word && self.parentheses == 0 => self.word(token),
            _ => {}
        }
        false
    }

    pub fn is_in_parentheses(&self) -> bool {
        self.parentheses > 0
    }

    fn word(&mut self, word: &Token) {
        self.words_count += 1;
        match self.words_count {
            1 => self.is_definition = word.is("CREATE"),
            _ if self.is_routine => {
                let opens = if self.blocks == 0 { self.is_after_begin && word.is("ATOMIC") } else { word.is("CASE") };
                self.blocks = (self.blocks + usize::from(opens)).saturating_sub(usize::from(word.is("END")));
                self.is_after_begin = word.is("BEGIN");
            }
            // OR REPLACE may come first.
            2 | 4 => self.is_routine = self.is_definition && word.is_any(&["FUNCTION", "PROCEDURE"]),
            _ => {}
        }
    }
}
