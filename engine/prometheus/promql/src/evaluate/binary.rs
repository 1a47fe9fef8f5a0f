//! Binary operators. Series are matched by their labels once, but a match is ambiguous only at a step where the rivals both have
//! a value: a series may be replaced by another in the course of a query.

use super::context::Context;
use super::mixed_operands;
use super::vector::{SAME_LABELS, Series, Vector, ambiguous, groups, merge_equal, presence};
use crate::histogram::Histograms;
use crate::labels::{Labels, NAME};
use crate::leaf::{Grouping, STALE, is_present};
use crate::plan::{Effect, Matching, Operator, Side};
use foldhash::HashMap;
use proto::Result;

/// `kept` is what a filter yields if it holds.
#[inline]
fn apply(operator: Operator, left: f64, right: f64, kept: f64) -> f64 {
    match operator.effect {
        Effect::Arithmetic(compute) => compute(left, right),
        Effect::Test(holds) => f64::from(u8::from(holds(&left, &right))),
        Effect::Filter(holds) if holds(&left, &right) => kept,
        Effect::Filter(_) | Effect::Trim(_) => STALE,
    }
}

pub(super) fn with_scalar(
    mut vector: Vector,
    operator: Operator,
    scalar: &[f64],
    side: Side,
    context: &mut Context,
) -> Result<Vector> {
    let no_histograms = Histograms::new();
    for series in &mut vector {
        context.check()?;
        let mixed = mixed_operands::results(series, (scalar, &no_histograms), side, operator, context)?;
        match side {
            Side::Left => series.update(|step, value| apply(operator, scalar[step], value, value)),
            Side::Right => series.update(|step, value| apply(operator, value, scalar[step], value)),
        }
        series.replace(mixed);
        series.loses_name |= !matches!(operator.effect, Effect::Filter(_) | Effect::Trim(_));
    }
    Ok(vector)
}

pub(super) fn and((left, right): (Vector, Vector), on: &Grouping, context: &mut Context) -> Result<Vector> {
    filter(left, &right, on, context, |has_match| has_match)
}

pub(super) fn unless((left, right): (Vector, Vector), on: &Grouping, context: &mut Context) -> Result<Vector> {
    filter(left, &right, on, context, |has_match| !has_match)
}

pub(super) fn or((mut left, right): (Vector, Vector), on: &Grouping, context: &mut Context) -> Result<Vector> {
    let unmatched = filter(right, &left, on, context, |has_match| !has_match)?;
    left.extend(unmatched);
    merge_equal(left, context, SAME_LABELS)
}

/// Keeps each value or not, depending on whether a matching series among `others` has a value at that step.
fn filter(
    mut vector: Vector,
    others: &[Series],
    on: &Grouping,
    context: &mut Context,
    keeps: impl Fn(bool) -> bool,
) -> Result<Vector> {
    let mut presences = HashMap::<Labels, Vec<bool>>::default();
    for other in others {
        context.grow_bytes(other.labels.encoded().len() + other.values.len())?;
        let presence = presences.entry(other.labels.filtered(|name| on.keeps(name))).or_default();
        presence.resize(other.values.len(), false);
        other.present().for_each(|(step, _)| presence[step] = true);
    }
    let mut key = String::new();
    for series in &mut vector {
        context.check()?;
        series.labels.encode_filtered(|name| on.keeps(name), &mut key);
        let presence = presences.get(key.as_str());
        series.update(|step, value| if keeps(presence.is_some_and(|presence| presence[step])) { value } else { STALE });
        series.histograms.retain(|step, _| is_present(series.values[*step]));
    }
    Ok(vector)
}

/// Arithmetic or a comparison between two vectors.
pub(super) fn join(
    (left, right): (Vector, Vector),
    operator: Operator,
    matching: &Matching,
    context: &mut Context,
) -> Result<Vector> {
    let is_swapped = matching.many == Some(Side::Right);
    let (many, one, side) = if is_swapped { (right, left, "left") } else { (left, right, "right") };
    let Some(steps_count) = many.first().map(|series| series.values.len()) else { return Ok(many) };
    let (needed, mut partners) = (presence(&many, steps_count), HashMap::<Labels, Partner>::default());
    for (labels, members) in groups(one, context, |name| matching.on.keeps(name))? {
        context.grow_bytes(steps_count)?;
        let partner = Partner::new(members, &needed).map_err(|[first, second]| {
            ambiguous(format!(
                "found duplicate series for the match group {labels} on the {side} hand-side of the operation: \
                 [{first}, {second}];many-to-many matching not allowed: matching labels must be unique on one side"
            ))
        })?;
        partners.insert(labels, partner);
    }

    let (mut key, mut results) = (String::new(), Vector::new());
    for mut series in many {
        context.check()?;
        series.labels.encode_filtered(|name| matching.on.keeps(name), &mut key);
        let Some(partner) = partners.get_mut(key.as_str()) else { continue };
        if matching.many.is_none() {
            partner.claim(&series)?;
        }
        let others = (partner.values.as_slice(), &partner.histograms);
        let mixed = mixed_operands::results(
            &series,
            others,
            if is_swapped { Side::Left } else { Side::Right },
            operator,
            context,
        )?;
        series.update(|step, value| match partner.values[step] {
            other if !is_present(other) => STALE,
            other if is_swapped => apply(operator, other, value, other),
            other => apply(operator, value, other, value),
        });
        series.replace(mixed);
        relabel_result(&mut series, operator, matching);
        partner.copy_labels(series, &matching.copied, &mut results, context)?;
    }
    merge_equal(results, context, "multiple matches for labels: grouping labels must ensure unique matches")
}

fn relabel_result(series: &mut Series, operator: Operator, matching: &Matching) {
    match operator.effect {
        Effect::Arithmetic(_) => (series.labels, series.loses_name) = (series.labels.without_name(), false),
        Effect::Test(_) => series.loses_name = true,
        Effect::Filter(_) | Effect::Trim(_) => {}
    }
    match (&matching.on, matching.many) {
        (Grouping::By(_), None) => series.labels = series.labels.filtered(|name| matching.on.keeps(name)),
        (Grouping::Without(ignored), None) if !ignored.is_empty() => {
            series.labels = series.labels.filtered(|name| ignored.iter().all(|listed| listed != name));
        }
        _ => {}
    }
}

/// The series of one match group on the side where it must be unique, merged into one.
struct Partner {
    values: Vec<f64>,
    histograms: Histograms,
    /// The series, without their values.
    members: Vector,
    /// For each step, the position of the member that has the value. It is empty if there is only one member.
    owners: Vec<usize>,
    /// The steps at which a one-to-one match has been made.
    claimed: Vec<bool>,
}

impl Partner {
    /// # Errors
    /// The labels of two members that both have a value at a step that is `needed`.
    fn new(mut members: Vector, needed: &[bool]) -> Result<Partner, [Labels; 2]> {
        let mut values = std::mem::take(&mut members[0].values);
        let mut histograms = std::mem::take(&mut members[0].histograms);
        let mut owners = vec![0_usize; if members.len() > 1 { values.len() } else { 0 }];
        for position in 1..members.len() {
            for (step, value) in members[position].present().filter(|(step, _)| needed[*step]) {
                if is_present(values[step]) {
                    let mut rivals = [owners[step], position].map(|at| members[at].labels.clone());
                    rivals.sort();
                    return Err(rivals);
                }
                (values[step], owners[step]) = (value, position);
            }
            members[position].values = Vec::new();
            histograms.extend(std::mem::take(&mut members[position].histograms).into_iter().filter(|it| needed[it.0]));
        }
        Ok(Partner { values, histograms, members, owners, claimed: Vec::new() })
    }

    fn claim(&mut self, series: &Series) -> Result<()> {
        self.claimed.resize(self.values.len(), false);
        for (step, _) in series.present() {
            if is_present(self.values[step]) && std::mem::replace(&mut self.claimed[step], true) {
                return Err(ambiguous(
                    "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)",
                ));
            }
        }
        Ok(())
    }

    /// Adds `series` to `results` with some of the partner's labels. It is split where one member takes over from another.
    fn copy_labels(&self, series: Series, names: &[String], results: &mut Vector, context: &mut Context) -> Result<()> {
        let labels_from = |member: &Series| {
            let copied = names.iter().map(|name| {
                (name.as_str(), if member.loses_name && name == NAME { "" } else { member.labels.get(name) })
            });
            Labels::new(copied.chain(series.labels.iter()))
        };
        if names.is_empty() {
            results.push(series);
        } else if let [only] = self.members.as_slice() {
            let labels = labels_from(only);
            context.grow_bytes(labels.encoded().len())?;
            results.push(Series { labels, ..series });
        } else {
            let mut positions = HashMap::<usize, usize>::default();
            for (step, value) in series.present() {
                let at = *positions.entry(self.owners[step]).or_insert(results.len());
                if at == results.len() {
                    let part = context.series(labels_from(&self.members[self.owners[step]]), self.values.len())?;
                    results.push(Series { loses_name: series.loses_name, ..part });
                }
                results[at].values[step] = value;
                results[at].histograms.extend(series.histograms.get(&step).map(|histogram| (step, histogram.clone())));
            }
        }
        Ok(())
    }
}
