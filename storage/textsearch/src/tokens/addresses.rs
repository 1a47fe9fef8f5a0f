//! Hosts, email addresses, URLs and the paths of files.

use super::{Found, Kind, Scanner, is_space};

impl Scanner<'_> {
    pub(super) fn address(&mut self) -> Option<Found> {
        if self.start < self.no_host_before {
            return None;
        }
        let (labels_end, host_end) = self.host(self.start);
        if let Some(email) = self.email(labels_end) {
            return Some(email);
        }
        self.no_host_before = labels_end;
        let host = (Kind::Host, host_end?);
        let is_in_url = |c: char| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c);
        let Some(end) = self.after(host.1, "/").and_then(|at| self.run(at, is_in_url)) else { return Some(host) };
        self.url_parts = vec![(Kind::UrlPath, end), host];
        Some((Kind::Url, end))
    }

    pub(super) fn email(&self, sign: usize) -> Option<Found> {
        let is_number = |at| self.digits(at).and_then(|end| self.exponent(end)).is_some();
        let domain = self.after(sign, "@").filter(|at| !is_number(*at))?;
        Some((Kind::Email, self.host(domain).1?))
    }

    /// Where the labels end that are joined by `.`, `-` or `_`, and where the longest host among them does, with its port. The last label
    /// of a host follows a dot, and consists of at least two letters.
    fn host(&self, start: usize) -> (usize, Option<usize>) {
        let (mut at, mut labels_end, mut host_end) = (start, start, None);
        while let Some(end) = self.run(at, |c| c.is_ascii_alphanumeric()) {
            let is_domain = end - at >= 2 && self.past(at, |c| c.is_ascii_alphabetic()) == end;
            if is_domain && self.byte(labels_end) == b'.' {
                host_end = Some(end);
            }
            labels_end = end;
            if !matches!(self.byte(end), b'.' | b'-' | b'_') {
                break;
            }
            at = end + 1;
        }
        (labels_end, host_end.map(|end| self.after(end, ":").and_then(|port| self.digits(port)).unwrap_or(end)))
    }

    /// The longest path that goes on at `at`, which is the start of the token or the end of its first word.
    pub(super) fn path(&mut self, mut at: usize) -> Option<Found> {
        if at < self.no_path_before {
            return None;
        }
        let (after_first, mut end) = match self.byte(at) {
            b'/' => (at, None),
            b'.' if at > self.start => self.file_name(at + 1).map(|end| (end, Some(end)))?,
            b'.' if self.file_name(at + 1).is_some() => return None,
            _ => self.path_component(at)?,
        };
        at = after_first;
        while let Some((next, complete)) = self.after(at, "/").and_then(|at| self.path_component(at)) {
            (at, end) = (next, complete.or(end));
        }
        self.no_path_before = at;
        end.map(|end| (Kind::Path, end))
    }

    /// Where it ends, and the same if a path may end with it. A lone `.` or `~` needs a further component.
    fn path_component(&self, at: usize) -> Option<(usize, Option<usize>)> {
        if let Some(end) = self.after(at, "..") {
            return self.char_at(end).is_none_or(|c| c == '/' || is_space(c)).then_some((end, Some(end)));
        }
        let name = at + usize::from(matches!(self.byte(at), b'.' | b'~'));
        self.file_name(name).map(|end| (end, Some(end))).or((name > at).then_some((name, None)))
    }

    /// With its extensions.
    fn file_name(&self, at: usize) -> Option<usize> {
        let piece = |at| {
            (self.byte(at) != b'-').then_some(())?;
            self.run(at, |c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
        };
        std::iter::successors(piece(at), |end| piece(self.after(*end, ".")?)).last()
    }
}
