//! Sum, average, variance and standard deviation of numerics, exact until the last quotient.

use super::{Decimal, Integer, Numeric, divided, quotient_scale};
use proto::Result;

/// What has been added up. Values can be taken out again, as a window that moves on does.
#[derive(Debug, Clone, Default)]
pub struct Moments {
    count: u64,
    not_numbers: u64,
    infinities: u64,
    negative_infinities: u64,
    /// Of the finite values.
    sum: Integer,
    squares: Integer,
    /// Of `sum`; `squares` has twice as many.
    scale: u32,
    /// How many finite values have which scale: the largest is the sum's when it is shown.
    scales: Vec<(u32, u64)>,
}

/// Which variance, and whether its root is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Spread {
    pub sample: bool,
    pub root: bool,
}

impl Moments {
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn add(&mut self, value: &Numeric) {
        if let Numeric::Finite(Decimal { digits: Integer::Small(digits), scale }) = value
            && self.add_alike(*digits, *scale)
        {
            return;
        }
        self.count += 1;
        match value {
            Numeric::NaN => self.not_numbers += 1,
            Numeric::Infinity => self.infinities += 1,
            Numeric::NegativeInfinity => self.negative_infinities += 1,
            Numeric::Finite(decimal) => {
                let digits = self.aligned(decimal);
                self.sum = self.sum.plus(&digits);
                self.squares = self.squares.plus(&digits.times(&digits));
                self.note_scale(decimal.scale, 1);
            }
        }
    }

    /// The usual case: a value of the scale that all had, for which there is room. Whether it is one.
    fn add_alike(&mut self, digits: i128, scale: u32) -> bool {
        let (Integer::Small(sum), Integer::Small(squares)) = (&mut self.sum, &mut self.squares) else { return false };
        let [(known, alike)] = &mut self.scales[..] else { return false };
        let square = digits.checked_mul(digits).and_then(|square| squares.checked_add(square));
        let (Some(larger), Some(square)) = (sum.checked_add(digits), square) else { return false };
        if *known != scale || self.scale != scale {
            return false;
        }
        (*sum, *squares) = (larger, square);
        *alike += 1;
        self.count += 1;
        true
    }

    /// Takes out a value that was added.
    pub fn remove(&mut self, value: &Numeric) {
        self.count -= 1;
        match value {
            Numeric::NaN => self.not_numbers -= 1,
            Numeric::Infinity => self.infinities -= 1,
            Numeric::NegativeInfinity => self.negative_infinities -= 1,
            Numeric::Finite(decimal) => {
                let digits = self.aligned(decimal);
                self.sum = self.sum.minus(&digits);
                self.squares = self.squares.minus(&digits.times(&digits));
                if let Some(entry) = self.scales.iter_mut().find(|(scale, _)| *scale == decimal.scale) {
                    entry.1 -= 1;
                }
                self.scales.retain(|(_, count)| *count > 0);
            }
        }
    }

    /// Adds what another has added up: its `count`, `sum` and `squares`.
    pub fn merge(&mut self, count: u64, sum: &Numeric, squares: &Numeric) {
        self.count += count;
        match (sum, squares) {
            (Numeric::Finite(sum), Numeric::Finite(squares)) => {
                let digits = self.aligned(sum);
                self.sum = self.sum.plus(&digits);
                self.squares = self.squares.plus(&squares.with_scale(2 * self.scale).digits);
                self.note_scale(sum.scale, count);
            }
            (Numeric::Infinity, _) => self.infinities += 1,
            (Numeric::NegativeInfinity, _) => self.negative_infinities += 1,
            _ => self.not_numbers += 1,
        }
    }

    /// The digits at the sum's scale, which grows when they need more.
    fn aligned(&mut self, decimal: &Decimal) -> Integer {
        if let Some(more @ 1..) = decimal.scale.checked_sub(self.scale) {
            self.sum = self.sum.scaled_up(more);
            self.squares = self.squares.scaled_up(2 * more);
            self.scale = decimal.scale;
        }
        decimal.digits.scaled_up(self.scale - decimal.scale)
    }

    fn note_scale(&mut self, scale: u32, count: u64) {
        match self.scales.iter_mut().find(|(known, _)| *known == scale) {
            Some(entry) => entry.1 += count,
            None => self.scales.push((scale, count)),
        }
    }

    /// The sum, also of no values.
    pub fn sum(&self) -> Numeric {
        match (self.not_numbers, self.infinities, self.negative_infinities) {
            (0, 0, 0) => Numeric::Finite(self.finite_sum()),
            (0, _, 0) => Numeric::Infinity,
            (0, 0, _) => Numeric::NegativeInfinity,
            _ => Numeric::NaN,
        }
    }

    fn finite_sum(&self) -> Decimal {
        let scale = self.scales.iter().map(|(scale, _)| *scale).max().unwrap_or(0);
        Decimal::new(self.sum.clone(), self.scale).with_scale(scale)
    }

    /// The sum of the squares, for `merge`.
    pub fn squares(&self) -> Numeric {
        let sum = self.finite_sum();
        Numeric::Finite(Decimal::new(self.squares.clone(), 2 * self.scale).with_scale(2 * sum.scale))
    }

    /// # Errors
    /// 22003.
    pub fn average(&self) -> Result<Option<Numeric>> {
        match self.count {
            0 => Ok(None),
            count => self.sum().divided_by(&Numeric::from_integer(count)).map(Some),
        }
    }

    /// `None` for too few values.
    ///
    /// # Errors
    /// 22003.
    pub fn spread(&self, spread: Spread) -> Result<Option<Numeric>> {
        spread.of(self.count, &self.sum(), &self.squares())
    }
}

impl Spread {
    /// From the count of some values, their sum and the sum of their squares. `None` for too few values.
    ///
    /// # Errors
    /// 22003.
    pub fn of(self, count: u64, sum: &Numeric, squares: &Numeric) -> Result<Option<Numeric>> {
        if count <= u64::from(self.sample) {
            return Ok(None);
        }
        let (Numeric::Finite(sum), Numeric::Finite(squares)) = (sum, squares) else { return Ok(Some(Numeric::NaN)) };
        let (count, squares) = (i128::from(count), squares.with_scale(2 * sum.scale));
        let numerator = squares.digits.times(&Integer::Small(count)).minus(&sum.digits.times(&sum.digits));
        if numerator.signum() <= 0 {
            return Ok(Some(Numeric::ZERO));
        }
        let numerator = Decimal::new(numerator, 2 * sum.scale);
        let denominator = Decimal::new(Integer::Small(count * (count - i128::from(self.sample))), 0);
        let scale = quotient_scale(&numerator, &denominator);
        let variance = divided(&numerator, &denominator, scale);
        if self.root { variance.root(scale) } else { variance }.checked().map(Some)
    }
}
