//! Where the parts of a `jsonb` lie in its text, so that a loop need not search the text for each of them.

use proto::jsonb;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};

/// A shorter array or object is always searched.
pub(super) const OUTLINED_BYTES_MIN: usize = 256;
/// So is a longer one for this many times, because most are read only once or twice.
const SEARCHES_MAX: usize = 3;

/// It belongs to one text, which its methods take as `document`. Their `value` is a slice of that text.
#[derive(Debug, Clone, Default)]
pub(super) struct Outline(OnceLock<Arc<Mutex<Containers>>>);

/// By the offset at which an array or an object begins: how often it was read, and its parts.
type Containers = HashMap<usize, (usize, Option<Parts>)>;

/// The ranges count from the beginning of their array or object.
#[derive(Debug)]
struct Parts {
    elements: Vec<Range<u32>>,
    members: HashMap<Box<str>, Range<u32>>,
}

impl Outline {
    /// As [`jsonb::member`].
    pub fn member<'a>(&self, document: &str, value: &'a str, name: &str) -> Option<&'a str> {
        self.look(document, value, |parts| slice(value, parts.members.get(name)?))
            .unwrap_or_else(|| jsonb::member(value, name))
    }

    /// As [`jsonb::element`].
    pub fn element<'a>(&self, document: &str, value: &'a str, index: i64) -> Option<&'a str> {
        let element = |parts: &Parts| {
            let index = if index < 0 { index + parts.elements.len() as i64 } else { index };
            slice(value, parts.elements.get(usize::try_from(index).ok()?)?)
        };
        self.look(document, value, element).unwrap_or_else(|| jsonb::element(value, index))
    }

    pub fn elements_count(&self, document: &str, value: &str) -> usize {
        self.look(document, value, |parts| parts.elements.len()).unwrap_or_else(|| jsonb::elements(value).count())
    }

    /// `None` if the value is to be searched.
    fn look<T>(&self, document: &str, value: &str, find: impl FnOnce(&Parts) -> T) -> Option<T> {
        if value.len() < OUTLINED_BYTES_MIN {
            return None;
        }
        let mut containers = self.0.get_or_init(Arc::default).lock().ok()?;
        let (reads_count, parts) = containers.entry(offset(document, value)).or_default();
        *reads_count += 1;
        (*reads_count > SEARCHES_MAX).then(|| find(parts.get_or_insert_with(|| Parts::of(value))))
    }
}

impl Parts {
    fn of(value: &str) -> Parts {
        // No text has more than 2 GiB.
        let range = |part: &str| offset(value, part) as u32..(offset(value, part) + part.len()) as u32;
        let members = jsonb::members(value).map(|(name, member)| (Box::from(&*jsonb::unescaped(name)), range(member)));
        Parts { elements: jsonb::elements(value).map(range).collect(), members: members.collect() }
    }
}

fn offset(whole: &str, part: &str) -> usize {
    part.as_ptr().addr() - whole.as_ptr().addr()
}

fn slice<'a>(value: &'a str, range: &Range<u32>) -> Option<&'a str> {
    value.get(range.start as usize..range.end as usize)
}
