//! What all instructions of one evaluation share: the account of memory and samples, and the annotations.

use super::vector::Series;
use crate::budget::{Budget, check_samples};
use crate::labels::Labels;
use crate::leaf::STALE;
use crate::partial::series_bytes;
use crate::text::decimal;
use proto::Result;
use std::collections::BTreeSet;

/// Memory is reserved in units of this size, so that most series cost no call of the budget.
const RESERVATION_BYTES: usize = 64 << 10;
/// An answer has at most this many warnings, and as many infos.
const ANNOTATIONS_MAX: usize = 10;

#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub samples_count: usize,
    pub bytes: usize,
}

impl Size {
    pub(super) fn of(vector: &[Series]) -> Size {
        vector
            .iter()
            .map(|series| Size::of_series(&series.labels, series.values.len()))
            .fold(Size::default(), Size::plus)
    }

    pub(super) fn of_series(labels: &Labels, samples_count: usize) -> Size {
        Size { samples_count, bytes: series_bytes(labels, samples_count) }
    }

    pub(super) fn plus(self, other: Size) -> Size {
        Size { samples_count: self.samples_count + other.samples_count, bytes: self.bytes + other.bytes }
    }
}

/// An instruction adds what it allocates to the account. What it frees is subtracted when it ends.
pub(super) struct Context<'a> {
    pub budget: &'a dyn Budget,
    pub warnings: BTreeSet<String>,
    pub infos: BTreeSet<String>,
    held: Size,
    reserved_bytes: usize,
}

impl<'a> Context<'a> {
    pub(super) fn new(budget: &'a dyn Budget) -> Context<'a> {
        Context { budget, warnings: BTreeSet::new(), infos: BTreeSet::new(), held: Size::default(), reserved_bytes: 0 }
    }

    pub(super) fn check(&self) -> Result<()> {
        self.budget.check()
    }

    pub(super) fn resize(&mut self, held: Size) -> Result<()> {
        check_samples(held.samples_count)?;
        let bytes = held.bytes.next_multiple_of(RESERVATION_BYTES);
        if bytes != self.reserved_bytes {
            self.budget.resize(bytes)?;
        }
        (self.held, self.reserved_bytes) = (held, bytes);
        self.check()
    }

    pub(super) fn grow(&mut self, size: Size) -> Result<()> {
        self.resize(self.held.plus(size))
    }

    pub(super) fn grow_bytes(&mut self, bytes: usize) -> Result<()> {
        self.grow(Size { samples_count: 0, bytes })
    }

    /// Allocates a series that has no value at any step.
    pub(super) fn series(&mut self, labels: Labels, steps_count: usize) -> Result<Series> {
        self.grow(Size::of_series(&labels, steps_count))?;
        Ok(Series { labels, values: vec![STALE; steps_count], loses_name: false })
    }

    pub(super) fn warn(&mut self, message: &str) {
        if self.warnings.len() < ANNOTATIONS_MAX {
            self.warnings.insert(format!("PromQL warning: {message}"));
        }
    }

    pub(super) fn inform(&mut self, message: &str) {
        if self.infos.len() < ANNOTATIONS_MAX {
            self.infos.insert(format!("PromQL info: {message}"));
        }
    }

    pub(super) fn warn_of_ranks(&mut self, ranks: &[f64]) {
        if let Some(rank) = ranks.iter().find(|rank| !(0.0..=1.0).contains(*rank)) {
            self.warn(&format!("quantile value should be between 0 and 1, got {}", decimal(*rank)));
        }
    }
}
