//! Binary operators at the steps where an operand is a native histogram, or has to be one.

use super::context::Context;
use super::vector::Series;
use crate::annotations::{Note, Notes};
use crate::histogram::{Histogram, Histograms, ResetHint, Sample};
use crate::leaf::{STALE, is_present};
use crate::plan::{Effect, Operator, Side};
use proto::Result;

/// The results of those steps, for [`Series::replace`]. The other operand stands on `side`.
pub(super) fn results(
    series: &Series,
    (others, other_histograms): (&[f64], &Histograms),
    side: Side,
    operator: Operator,
    context: &mut Context,
) -> Result<Vec<(usize, Sample)>> {
    let takes_floats = !matches!(operator.effect, Effect::Trim(_));
    let (mut results, mut notes) = (Vec::new(), Notes::new());
    if takes_floats && series.histograms.is_empty() && other_histograms.is_empty() {
        return Ok(results);
    }
    for (step, value) in series.present().filter(|(step, _)| is_present(others[*step])) {
        let own = series.histograms.get(&step).map_or(Sample::Float(value), |it| Sample::Histogram(&**it));
        let other = other_histograms.get(&step).map_or(Sample::Float(others[step]), |it| Sample::Histogram(&**it));
        if takes_floats && own.float().is_some() && other.float().is_some() {
            continue;
        }
        let (left, right) = if side == Side::Left { (other, own) } else { (own, other) };
        let result = apply(operator, left, right, &mut notes);
        context.grow_bytes(result.histogram().map_or(0, Histogram::bytes))?;
        results.push((step, result));
    }
    context.annotations.note(notes, "");
    Ok(results)
}

fn apply(operator: Operator, left: Sample<&Histogram>, right: Sample<&Histogram>, notes: &mut Notes) -> Sample {
    use Sample::{Float, Histogram as Native};
    let changed = |histogram: &Histogram, change: &dyn Fn(&mut Histogram)| {
        let mut result = histogram.clone();
        change(&mut result);
        result.drop_empty_buckets();
        Native(result)
    };
    match (left, operator.symbol, right, operator.effect) {
        (Native(histogram), "*", Float(factor), _) | (Float(factor), "*", Native(histogram), _) => {
            changed(histogram, &|result| result.multiply(factor))
        }
        (Native(histogram), "/", Float(divisor), _) => changed(histogram, &|result| result.divide(divisor)),
        (Native(histogram), _, Float(limit), Effect::Trim(keep)) => Native(histogram.trimmed(keep, limit)),
        (Native(left), symbol @ ("+" | "-"), Native(right), _) => {
            sum(left, symbol, right, notes).map_or(Float(STALE), Native)
        }
        (Native(left), symbol @ ("==" | "!="), Native(right), effect) => {
            match (left.is_same(right) == (symbol == "=="), effect) {
                (holds, Effect::Test(_)) => Float(f64::from(u8::from(holds))),
                (true, _) => Native(left.clone()),
                (false, _) => Float(STALE),
            }
        }
        (_, symbol, ..) => {
            let [left, right] =
                [left, right].map(|sample| if sample.float().is_some() { "float" } else { "histogram" });
            notes.insert(Note::IncompatibleKinds(left, symbol, right));
            Float(STALE)
        }
    }
}

/// The sum or the difference.
fn sum(left: &Histogram, symbol: &'static str, right: &Histogram, notes: &mut Notes) -> Option<Histogram> {
    if !left.is_compatible(right) {
        notes.insert(Note::IncompatibleSchemas(symbol));
        return None;
    }
    let (name, factor) = if symbol == "+" { ("addition", 1.0) } else { ("subtraction", -1.0) };
    let hints = [left.reset_hint, right.reset_hint];
    if hints.contains(&ResetHint::Reset) && hints.contains(&ResetHint::NoReset) {
        notes.insert(Note::ConflictingResets(name));
    }
    let mut result = left.clone();
    notes.extend(result.add(right, factor).then_some(Note::ReconciledBounds(name)));
    result.drop_empty_buckets();
    Some(if factor < 0.0 { result.into_gauge() } else { result })
}
