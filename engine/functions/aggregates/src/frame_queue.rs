//! The rows of a moving frame, for an aggregate that cannot subtract a row. It is a queue in two halves. Each older row is kept
//! joined with all behind it in its half, so that it can leave; the younger rows are joined as they come. A row costs a few
//! joins, however long the frame is.

/// What an aggregate knows of some rows.
pub(crate) trait Joinable: Clone {
    /// Of these rows and of those that follow them.
    fn join(&self, next: &Self) -> Self;

    /// As `join`, where exactly one row follows.
    #[inline]
    fn with_row(&self, row: &Self) -> Self {
        self.join(row)
    }
}

/// `None` stands for rows that the aggregate skips.
impl<T: Joinable> Joinable for Option<T> {
    #[inline]
    fn join(&self, next: &Self) -> Self {
        joined(self.as_ref(), next.as_ref())
    }

    #[inline]
    fn with_row(&self, row: &Self) -> Self {
        match (self, row) {
            (Some(rows), Some(row)) => Some(rows.with_row(row)),
            (only, None) | (None, only) => only.clone(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct FrameQueue<T> {
    /// The oldest last.
    older: Vec<T>,
    younger: Vec<T>,
    /// All of `younger`.
    joined: Option<T>,
}

impl<T> Default for FrameQueue<T> {
    fn default() -> Self {
        FrameQueue { older: Vec::new(), younger: Vec::new(), joined: None }
    }
}

impl<T: Joinable> FrameQueue<T> {
    pub fn push(&mut self, row: T) {
        self.joined = Some(self.joined.as_ref().map_or_else(|| row.clone(), |joined| joined.with_row(&row)));
        self.younger.push(row);
    }

    /// Drops the oldest row.
    pub fn pop(&mut self) {
        if self.older.is_empty() {
            while let Some(row) = self.younger.pop() {
                let with_later = joined(Some(&row), self.older.last());
                self.older.extend(with_later);
            }
            self.joined = None;
        }
        self.older.pop();
    }

    /// Drops all but the youngest `count` rows.
    pub fn keep(&mut self, count: usize) {
        (count..self.older.len() + self.younger.len()).for_each(|_| self.pop());
    }

    /// All rows; `None` when there is none.
    pub fn whole(&self) -> Option<T> {
        joined(self.older.last(), self.joined.as_ref())
    }

    pub fn size_bytes(&self) -> usize {
        (self.older.capacity() + self.younger.capacity()) * size_of::<T>()
    }
}

pub(crate) fn joined<T: Joinable>(first: Option<&T>, next: Option<&T>) -> Option<T> {
    match (first, next) {
        (Some(first), Some(next)) => Some(first.join(next)),
        (first, next) => first.or(next).cloned(),
    }
}
