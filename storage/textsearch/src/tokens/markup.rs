//! The tags, comments and entities of HTML and XML.

use super::{Found, Kind, Scanner, is_alphanumeric, is_space};

impl Scanner<'_> {
    pub(super) fn entity(&self) -> Option<Found> {
        let at = self.start + 1;
        let end = match (self.byte(at), self.byte(at + 1)) {
            (b'#', b'x' | b'X') => self.run(at + 2, |c| c.is_ascii_hexdigit()),
            (b'#', _) => self.digits(at + 1),
            _ => self.name(at),
        };
        Some((Kind::Entity, self.after(end?, ";")?))
    }

    pub(super) fn tag(&mut self) -> Option<Found> {
        let at = self.start + 1;
        let end = match (self.byte(at), self.byte(at + 1)) {
            (b'!', b'-') => self.comment(self.after(at, "!--")?),
            (b'!', b'D' | b'd') | (b'?', b'x') => self.attributes(at + 2),
            (b'/', first) if first.is_ascii_alphabetic() => self.element(at + 1),
            _ => self.element(at),
        };
        Some((Kind::Tag, end?))
    }

    fn comment(&mut self, at: usize) -> Option<usize> {
        let length = if self.lacks_end_of_comment { None } else { self.text[at..].find("-->") };
        self.lacks_end_of_comment = length.is_none();
        Some(at + length? + 3)
    }

    fn element(&mut self, at: usize) -> Option<usize> {
        let end = self.name(at)?;
        if !self.char_at(end).is_some_and(|c| c == '>' || is_space(c)) {
            return self.after(end, "/>");
        }
        if ["script", "style"].iter().any(|name| name.eq_ignore_ascii_case(&self.text[at..end])) {
            self.is_in_script = self.byte(at - 1) == b'<';
        }
        self.attributes(end)
    }

    fn attributes(&self, at: usize) -> Option<usize> {
        let (mut chars, mut quote) = (self.text[at..].chars(), None);
        loop {
            match (chars.next()?, quote) {
                ('\\', Some(_)) => _ = chars.next(),
                (c, Some(open)) => quote = quote.filter(|_| c != open),
                ('>', None) => return Some(self.text.len() - chars.as_str().len()),
                (c @ ('\'' | '"'), None) => quote = Some(c),
                (c, None) if c.is_ascii_alphanumeric() || is_space(c) || "=-_#/:.&?%~".contains(c) => {}
                _ => return None,
            }
        }
    }

    fn name(&self, at: usize) -> Option<usize> {
        self.char_at(at).filter(|c| c.is_ascii_alphabetic() || ":_".contains(*c))?;
        self.run(at, |c| is_alphanumeric(c) || ":_.-".contains(c))
    }
}
