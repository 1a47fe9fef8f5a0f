//! What a run of several statements has committed, so that its error does not pass for a rollback of everything.

/// Only so many of the last statements are named.
const TAGS_MAX: usize = 20;

#[derive(Default)]
pub struct Committed {
    /// The command tags of the statements that have succeeded.
    tags: Vec<String>,
    /// The number of the last statement that has committed changes, from 1, or else 0.
    last: usize,
}

impl Committed {
    /// Notes a statement that has succeeded.
    pub fn note(&mut self, tag: &str, has_committed: bool) {
        self.tags.push(tag.to_owned());
        if has_committed {
            self.last = self.tags.len();
        }
    }

    /// Sentences for the user, or `None` if the failure has rolled everything back. `failed_after_commit` says that the failing part
    /// had begun a commit, as a procedure can.
    pub fn described(&self, failed_after_commit: bool) -> Option<String> {
        let mut sentences = Vec::new();
        if let Some(tag) = self.tags[..self.last].last() {
            let first = self.last.saturating_sub(TAGS_MAX);
            let (dots, tags) = (if first > 0 { "…; " } else { "" }, self.tags[first..self.last].join("; "));
            // A procedure may have gone on to make changes after its last commit.
            let place = if tag == "COMMIT" { "statement" } else { "a commit within statement" };
            sentences.push(format!("The changes up to {place} {} are committed: {dots}{tags}.", self.last));
        }
        if failed_after_commit {
            sentences.push("The part that failed may have committed changes.".to_owned());
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}
