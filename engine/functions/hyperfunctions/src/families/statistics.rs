//! `stats_agg`: central moments up to the fourth, merged by Pébay's formulas, so that values far from zero keep their digits.

use crate::outcome::{Outcome, invalid, nonzero};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Moments {
    pub count: f64,
    pub sum: f64,
    /// Sums of the second, third and fourth powers of the differences from the mean.
    powers: [f64; 3],
}

/// Whether the values are a sample, or all that there are.
#[derive(Clone, Copy)]
pub struct Method {
    is_sample: bool,
}

impl Method {
    pub fn named(name: &str) -> Outcome<Method> {
        match name.trim().to_ascii_lowercase().as_str() {
            "sample" | "samp" => Ok(Method { is_sample: true }),
            "population" | "pop" => Ok(Method { is_sample: false }),
            other => Err(invalid(format!("unknown method \"{other}\": it is \"population\" or \"sample\""))),
        }
    }

    fn divisor(self, count: f64) -> Outcome<f64> {
        nonzero(if self.is_sample { count - 1.0 } else { count })
    }
}

impl Moments {
    pub fn of(value: f64) -> Moments {
        Moments { count: 1.0, sum: value, powers: [if value.is_finite() { 0.0 } else { f64::NAN }; 3] }
    }

    pub fn merge(&mut self, other: &Moments) {
        if self.count == 0.0 {
            *self = *other;
            return;
        }
        let (a, b, count) = (self.count, other.count, self.count + other.count);
        let ([a2, a3, a4], [b2, b3, b4]) = (self.powers, other.powers);
        let step = (other.average() - self.average()) / count;
        let between = step * step * count * a * b;
        let third = between * step * (a - b) + 3.0 * step * (a * b2 - b * a2);
        let fourth = between * step * step * (a * a - a * b + b * b)
            + 6.0 * step * step * (a * a * b2 + b * b * a2)
            + 4.0 * step * (a * b3 - b * a3);
        *self = Moments {
            count,
            sum: self.sum + other.sum,
            powers: [a2 + b2 + between, a3 + b3 + third, a4 + b4 + fourth],
        };
    }

    pub fn average(&self) -> f64 {
        self.sum / self.count
    }

    pub fn variance(&self, method: Method) -> Outcome<f64> {
        Ok(self.powers[0] / method.divisor(self.count)?)
    }

    pub fn skewness(&self, method: Method) -> Outcome<f64> {
        Ok(self.powers[1] / method.divisor(self.count)? / self.variance(method)?.powf(1.5))
    }

    pub fn kurtosis(&self, method: Method) -> Outcome<f64> {
        Ok(self.powers[2] / method.divisor(self.count)? / self.variance(method)?.powi(2))
    }

    /// Variance and kurtosis of a whole population.
    pub fn shape_of(values: impl Iterator<Item = f64>) -> (f64, f64) {
        let mut all = Moments::default();
        values.for_each(|value| all.merge(&Moments::of(value)));
        (all.powers[0] / all.count, all.count * all.powers[2] / all.powers[0].powi(2))
    }
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct PairMoments {
    pub y: Moments,
    pub x: Moments,
    /// The sum of the products of the differences from the means.
    products: f64,
}

impl PairMoments {
    pub fn of(y: f64, x: f64) -> PairMoments {
        PairMoments { y: Moments::of(y), x: Moments::of(x), products: 0.0 }
    }

    pub fn merge(&mut self, other: &PairMoments) {
        let (a, b) = (self.x.count, other.x.count);
        let between = (other.x.average() - self.x.average()) * (other.y.average() - self.y.average()) * a * b / (a + b);
        self.products += other.products + if a == 0.0 { 0.0 } else { between };
        self.x.merge(&other.x);
        self.y.merge(&other.y);
    }

    pub fn covariance(&self, method: Method) -> Outcome<f64> {
        Ok(self.products / method.divisor(self.x.count)?)
    }

    pub fn slope(&self) -> Outcome<f64> {
        Ok(self.products / nonzero(self.x.powers[0])?)
    }

    pub fn intercept(&self) -> Outcome<f64> {
        Ok(self.y.average() - self.slope()? * self.x.average())
    }

    pub fn x_intercept(&self) -> Outcome<f64> {
        Ok(self.x.average() - self.y.average() / nonzero(self.slope()?)?)
    }

    pub fn correlation(&self) -> Outcome<f64> {
        Ok(self.products / nonzero(self.x.powers[0] * self.y.powers[0])?.sqrt())
    }

    /// As `regr_r2`.
    pub fn determination(&self) -> Outcome<f64> {
        let explained = self.slope()? * self.products;
        Ok(if self.y.powers[0] == 0.0 { 1.0 } else { explained / self.y.powers[0] })
    }
}
