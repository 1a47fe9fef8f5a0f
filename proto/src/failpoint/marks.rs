//! Marks on rare branches, which show whether the tests reach them.
//!
//! At its first passage of a mark, a process appends the line `<mark NAME>` to the file that `SERIATIM_MARKS` names. That is one
//! unbuffered write, so processes can share the file, and kill -9 loses nothing. The binary contains the same text for every mark, and
//! `.ci/marks` compares the two.

use std::fs::OpenOptions;
use std::io::Write;
use std::sync::Once;

/// Marks a rare branch, as in `mark!("retry: the leader has changed")`. The name is a literal or a `concat!` without angle brackets.
/// A release build has no code for it.
#[macro_export]
macro_rules! mark {
    ($name:expr) => {
        if $crate::failpoint::ENABLED {
            static MARK: $crate::failpoint::Mark = $crate::failpoint::Mark::new(concat!("<mark ", $name, ">\n"));
            MARK.pass();
        }
    };
}

/// The state behind one [`mark!`](crate::mark).
pub struct Mark {
    line: &'static str,
    noted: Once,
}

impl Mark {
    pub const fn new(line: &'static str) -> Mark {
        Mark { line, noted: Once::new() }
    }

    pub fn pass(&self) {
        self.noted.call_once(|| {
            let Some(path) = std::env::var_os("SERIATIM_MARKS") else { return };
            let file = OpenOptions::new().create(true).append(true).open(path);
            if let Err(error) = file.and_then(|mut file| file.write_all(self.line.as_bytes())) {
                tracing::warn!("could not append to SERIATIM_MARKS: {error}");
            }
        });
    }
}
