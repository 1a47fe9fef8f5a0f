//! What all instructions of one evaluation share: the account of memory and samples, and the annotations.

use super::vector::Series;
use crate::annotations::Annotations;
use crate::budget::{Budget, check_samples};
use crate::labels::Labels;
use crate::leaf::STALE;
use crate::partial::series_bytes;
use proto::Result;

/// Memory is reserved in units of this size, so that most series cost no call of the budget.
const RESERVATION_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub samples_count: usize,
    pub bytes: usize,
}

impl Size {
    pub(super) fn of(vector: &[Series]) -> Size {
        let sizes = vector.iter().map(|series| {
            let bytes = series.histograms.values().map(|histogram| histogram.bytes()).sum();
            Size::of_series(&series.labels, series.values.len()).plus(Size { samples_count: 0, bytes })
        });
        sizes.fold(Size::default(), Size::plus)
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
    pub annotations: Annotations,
    held: Size,
    reserved_bytes: usize,
}

impl<'a> Context<'a> {
    pub(super) fn new(budget: &'a dyn Budget) -> Context<'a> {
        Context { budget, annotations: Annotations::default(), held: Size::default(), reserved_bytes: 0 }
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
        Ok(Series::of_floats(labels, vec![STALE; steps_count], false))
    }
}
