//! For a GROUP BY of which only the groups with the first few values of one key are wanted. Once a stream has met so many values, it
//! needs no row with a later one. The first values of all streams together are never dropped, so their groups are complete.

use crate::columns::dictionary::texts;
use crate::grouping::groups::Groups;
use arrow::array::{Array, ArrayRef, BooleanArray, Scalar};
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::compute::{SortOptions, filter, sort_limit};
use arrow::datatypes::DataType;
use datafusion::common::Result;

/// After a batch that keeps most of its rows, up to so many pass unseen.
const PAUSE_BATCHES_MAX: usize = 63;

pub struct FirstKeys {
    wanted_count: usize,
    descending: bool,
    /// The values up to `last`.
    seen: Groups,
    last: Option<Scalar<ArrayRef>>,
    pause: usize,
    pause_left: usize,
}

impl FirstKeys {
    /// The values of `ty` must sort as Arrow compares them. At least one is wanted.
    pub fn new(ty: DataType, wanted_count: usize, descending: bool) -> Result<FirstKeys> {
        Ok(FirstKeys { wanted_count, descending, seen: Groups::new(vec![ty])?, last: None, pause: 0, pause_left: 0 })
    }

    /// The rows that may be wanted, which include those with NULL. `None` for all.
    pub fn wanted(&mut self, keys: &ArrayRef) -> Result<Option<BooleanArray>> {
        if let Some(left) = self.pause_left.checked_sub(1) {
            self.pause_left = left;
            return Ok(None);
        }
        let (keys, mut found) = (texts(keys)?, Vec::new());
        let mut wanted = self.up_to_last(&keys)?;
        let early = wanted.as_ref().map_or_else(|| Ok(keys.clone()), |wanted| filter(&keys, wanted))?;
        self.seen.find(&[early], &mut found)?;
        if self.seen.len() > 2 * self.wanted_count {
            let order = SortOptions { descending: self.descending, nulls_first: false };
            let first = sort_limit(&self.seen.take_keys()?[0], Some(order), Some(self.wanted_count))?;
            self.last = Some(Scalar::new(first.slice(self.wanted_count - 1, 1)));
            self.seen.find(&[first], &mut found)?;
            wanted = self.up_to_last(&keys)?;
        }
        let wanted = wanted.filter(|wanted| 2 * wanted.true_count() <= wanted.len());
        self.pause = if wanted.is_some() { 0 } else { (self.pause + 1).min(PAUSE_BATCHES_MAX) };
        self.pause_left = self.pause;
        Ok(wanted)
    }

    fn up_to_last(&self, keys: &ArrayRef) -> Result<Option<BooleanArray>> {
        let Some(last) = &self.last else { return Ok(None) };
        let (early, nulls) = if self.descending { gt_eq(keys, last) } else { lt_eq(keys, last) }?.into_parts();
        Ok(Some(nulls.map_or_else(|| early.clone(), |nulls| &early | &!nulls.inner()).into()))
    }
}
