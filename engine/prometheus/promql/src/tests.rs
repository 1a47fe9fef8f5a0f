//! Whole queries over a few series. The expected values are worked out from Prometheus' documentation.

use crate::*;
use proto::{Error, Result, SqlState};
use std::cell::Cell;

/// The metric, its other labels, and a sample every ten seconds from time 0. `_` is a gap.
const SERIES: &[(&str, &str, &str)] = &[
    ("hits_total", "host=a", "0 10 20 30 40"),
    ("hits_total", "host=b", "100 120 20 40 60"),
    ("load", "host=a", "1 4 stale _ 2"),
    ("load", "host=b", "3 2 NaN 5 _"),
    ("build", "host=a,version=1", "1 1 stale"),
    ("build", "host=a,version=2", "_ _ 1 1 1"),
    ("wait_bucket", "le=1", "2"),
    ("wait_bucket", "le=3", "6"),
    ("wait_bucket", "le=+Inf", "8"),
    ("huge", "host=a", "1e308"),
    ("huge", "host=b", "1e308"),
    ("odd", "path=/a.{id}\n[", "1"),
];

struct Limits {
    bytes_max: usize,
    checks_left: Cell<usize>,
}

impl Budget for Limits {
    fn resize(&self, bytes: usize) -> Result<()> {
        if bytes > self.bytes_max { Err(Error::new(SqlState::OUT_OF_MEMORY, "full")) } else { Ok(()) }
    }

    fn check(&self) -> Result<()> {
        let left = self.checks_left.get().checked_sub(1);
        left.map(|left| self.checks_left.set(left)).ok_or_else(|| Error::new(SqlState::QUERY_CANCELED, "cancelled"))
    }
}

fn unlimited() -> Limits {
    Limits { bytes_max: usize::MAX, checks_left: Cell::new(usize::MAX) }
}

/// Each series is computed in two parts, one of which sees only the early samples and is sent.
fn partial(leaf: &Leaf) -> Result<Partial> {
    let (filter, mut whole) = (Filter::new(&leaf.matchers)?, Partial::new(leaf));
    for &(metric, labels, values) in SERIES {
        let labels = Labels::new(labels.split(',').filter_map(|pair| pair.split_once('=')).chain([(NAME, metric)]));
        if !filter.matches(&labels) {
            continue;
        }
        let samples = (0_i64..).zip(values.split(' ')).filter(|sample| sample.1 != "_");
        let (times_ms, values): (Vec<i64>, Vec<f64>) =
            samples.map(|(at, value)| (at * 10_000, value.parse::<f64>().unwrap_or(STALE))).unzip();
        let (mut early, steps) = (Partial::new(leaf), leaf.steps_within(i64::MIN..=20_000));
        let seen = times_ms.partition_point(|time_ms| *time_ms <= 20_000);
        whole.add_steps(&labels, &times_ms, &values, steps.end..leaf.grid.count, &unlimited())?;
        early.add_steps(&labels, &times_ms[..seen], &values[..seen], steps, &unlimited())?;
        for (labels, state) in early.into_rows() {
            whole.merge(labels, &state)?;
        }
    }
    Ok(whole)
}

#[test]
fn runs_of_steps_keep_the_windows_at_a_border_apart() {
    let grid = Grid { start_ms: 0, step_ms: 10, count: 10, rest_ms: 0 };
    let leaf =
        Leaf { matchers: Vec::new(), grid, range_ms: 20, function: None, aggregation: None, needs_buckets: false };
    let cuts = |borders_ms: &[i64]| leaf.cut_at(borders_ms).iter().map(|steps| steps.end).collect::<Vec<_>>();
    assert_eq!(cuts(&[]), [10]);
    assert_eq!(cuts(&[30]), [3, 5, 10]);
    assert_eq!(cuts(&[31]), [4, 5, 10]);
    // No window fits between these, so their steps are read together.
    assert_eq!(cuts(&[30, 45]), [3, 7, 10]);
    assert_eq!(cuts(&[-5, 500]), [2, 10]);
}

/// The series of a range query with a step at each sample.
fn shown(text: &str, limits: &Limits) -> Result<String> {
    let grid = Grid::between(0, 45_000, 10_000)?;
    let query = Query::parse(text, When::Range(grid))?;
    let partials = query.leaves().iter().map(partial).collect::<Result<Vec<_>>>()?;
    let Value::Matrix(matrix) = query.evaluate(partials, limits)?.value else { panic!("{text} is no matrix") };
    let lines = matrix.iter().map(|series| {
        let labels = series.labels.iter().map(|pair| pair.1).collect::<Vec<_>>();
        let found = (0..grid.count).map(|step| series.times_ms.binary_search(&grid.time_ms(step)));
        let values = found.map(|at| at.map_or("_".to_owned(), |at| decimal((series.values[at] * 1e6).round() / 1e6)));
        format!("{}: {}", labels.join(","), values.collect::<Vec<_>>().join(" "))
    });
    Ok(lines.collect::<Vec<_>>().join("; "))
}

fn assert_answers(cases: &[(&str, &str)]) {
    for &(text, expected) in cases {
        assert_eq!(shown(text, &unlimited()), Ok(expected.to_owned()), "{text}");
    }
}

#[test]
fn windows_leave_out_their_start_and_stale_samples() {
    assert_answers(&[
        ("load", "load,a: 1 4 _ _ 2; load,b: 3 2 NaN 5 5"),
        ("timestamp(load)", "a: 0 10 _ _ 40; b: 0 10 20 30 30"),
        ("count(huge offset -280s)", ": 2 2 _ _ _"),
        ("count_over_time(load[20s])", "a: 1 2 1 _ 1; b: 1 2 2 2 1"),
        ("sum(first_over_time(hits_total[20s]))", ": 100 100 130 40 70"),
        ("increase(hits_total[20s])", "a: _ 10 20 20 20; b: _ 40 40 40 40"),
        ("increase(hits_total[1m] @ 10)", "a: 10 10 10 10 10; b: 30 30 30 30 30"),
        ("sum(count_over_time(hits_total[12s] @ end()))", ": 2 2 2 2 2"),
        ("predict_linear(hits_total{host='a'}[1m] @ 20, 5)", "a: 5 15 25 35 45"),
        ("quantile_over_time(time() / 40, hits_total{host='a'}[20s])", "a: 0 2.5 15 27.5 40"),
        ("sum_over_time(vector(time())[5s:20s])", ": 0 _ 20 _ 40"),
        ("sum_over_time(vector(1)[1s:1h] offset 1m)", ""),
    ]);
}

#[test]
fn aggregates_are_the_same_inside_and_outside_a_leaf() {
    for (fold, expected) in [
        ("sum", ": 4 6 NaN 5 7"),
        ("avg", ": 2 3 NaN 5 3.5"),
        ("min", ": 1 2 NaN 5 2"),
        ("max", ": 3 4 NaN 5 5"),
        ("count", ": 2 2 1 1 2"),
        ("stdvar", ": 1 1 NaN 0 2.25"),
    ] {
        assert_answers(&[
            (format!("{fold}(load)").as_str(), expected),
            (format!("{fold}(load + 0)").as_str(), expected),
        ]);
    }
    assert_answers(&[("avg(huge) / 1e308", ": 1 1 1 1 1")]);
    let query = Query::parse("sum by (a) (rate(x[5m])) / sum by (a) ((rate(x[300])))", When::Instant(0)).unwrap();
    assert!(matches!(query.leaves(), [Leaf { function: Some(RangeFunction::Rate), aggregation: Some(_), .. }]));
}

#[test]
fn series_may_take_turns() {
    assert_answers(&[
        ("hits_total * on (host) group_left (version) build", "a,1: 0 10 _ _ _; a,2: _ _ 20 30 40"),
        ("build + on (host) hits_total", "a: 1 11 21 31 41"),
        ("topk(1, load)", "load,a: _ 4 _ _ _; load,b: 3 _ NaN 5 5"),
        ("-load{host='a'} or -hits_total{host='a'}", "a: -1 -4 -20 -30 -2"),
        ("min_over_time((-load{host='a'} or -hits_total{host='a'})[20s:10s])", "a: -1 -4 -20 -30 -30"),
        ("absent(load{host='a'})", "a: _ _ 1 1 _"),
    ]);
}

#[test]
fn histograms_interpolate_within_a_bucket() {
    assert_answers(&[
        ("histogram_quantile(time() / 40, wait_bucket)", ": 0 1 2 3 3"),
        ("histogram_fraction(0, time() / 10, wait_bucket)", ": 0 0.25 0.5 0.75 0.75"),
    ]);
}

#[test]
fn literals_are_read_as_by_prometheus() {
    for text in [
        r"count(odd{path=~`/a\.{id}.[[]`})",
        r"count({path=~'\\Q/a.\\E.*', path!=''} offset 0s) # it's (",
        "count(last_over_time({'odd'}[5184000000ms]))",
        "1_000 * 1e-3 * 1m / 0x3c",
    ] {
        assert_answers(&[(text, ": 1 1 1 1 1")]);
    }
}

#[test]
fn a_computed_duration_equals_its_result() {
    for (query, computed, result) in [
        ("count_over_time(load[@])", "5s + 5s * 3", "20s"),
        ("count_over_time(load[@])", "1m - 20 - 10s", "30s"),
        ("count_over_time(load[@])", "-2 ^ 2 + 2 ^ 3 ^ 2 % 500", "8s"),
        ("count_over_time(load[@])", "range() - 34s", "11s"),
        ("count_over_time(load[@])", "1m/2:min_of(STEP(), 1h) / 2", "30s:5s"),
        ("load offset @", "(step() - 30s)", "-20s"),
        ("load offset @ ^ 2", "-(5s - 15s)", "10s"),
        ("load offset @ * 2", "max_of(step(), 20s)", "20s"),
    ] {
        let [computed, result] = [computed, result].map(|duration| query.replace('@', duration));
        assert_answers(&[(&computed, &shown(&result, &unlimited()).unwrap())]);
    }
}

#[test]
fn errors_name_their_cause() {
    let (nested, chained) = ("(".repeat(100_000), format!("1{}", "+1".repeat(100_000)));
    for (text, cause) in [
        (nested.as_str(), "levels of parentheses"),
        (chained.as_str(), "operators"),
        ("rate(load[1e30])", "bad number or duration"),
        ("load offset -Inf", "bad number or duration"),
        ("load @ 1e15", "out of range"),
        ("rate(load[1y:1ms])", "steps"),
        ("{host=~'.*'}", "non-empty matcher"),
        ("{host='a' or host='b'}", "unexpected \"or\""),
        ("ln(0)", "expected type"),
        ("mad_over_time(load[1m])", "mad_over_time"),
        ("limitk(1, load)", "limitk"),
        ("load + fill(0) load", "fill"),
        ("rate(load[1m] anchored)", "anchored"),
        ("rate(load[1m - 2m])", "greater than 0"),
        ("rate(load[1m / (1 - 1)])", "division by zero"),
        ("rate(load[1y ^ 9])", "out of range"),
        ("rate(load[1m * load])", "bad number or duration"),
        ("load offset (1m) * 2", "ambiguous"),
        ("build + on () load", "found duplicate series"),
        ("load + on () build", "must be explicit"),
        ("-{host='b'}", "same labelset"),
    ] {
        let message = shown(text, &unlimited()).unwrap_err().message;
        assert!(message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn the_deepest_query_fits_on_the_stack() {
    let text = format!("{}vector(1){}{}", "sum(".repeat(99), "^1".repeat(500), ")".repeat(99));
    assert_answers(&[(text.as_str(), ": 1 1 1 1 1")]);
}

#[test]
fn the_budget_ends_an_evaluation() {
    let small = Limits { bytes_max: 1 << 20, ..unlimited() };
    assert!(shown("max_over_time(vector(time())[1h:1s])", &small).is_ok());
    let square = shown("max_over_time(count_values('v', vector(time()))[1h:1s])", &small);
    assert_eq!(square.unwrap_err().code, SqlState::OUT_OF_MEMORY);
    let brief = Limits { checks_left: Cell::new(20), ..unlimited() };
    let slow = shown("max_over_time(sum_over_time(vector(1)[1d:1s])[1d:1s])", &brief);
    assert_eq!(slow.unwrap_err().code, SqlState::QUERY_CANCELED);
}

#[test]
fn what_multiplies_its_input_is_not_quick() {
    let is_quick = |text: &str, bytes: usize| {
        let query = Query::parse(text, When::Range(Grid::between(0, 60_000, 1000).unwrap())).unwrap();
        is_quickly_read(text) && query.is_quickly_evaluated(bytes)
    };
    let panel = r"sum by (a) (rate(m{b=~'x\\.y|z.*'}[1m])) / n";
    assert!(is_quick(panel, 10_000) && !is_quick(panel, 1 << 20));
    let patterns = ["m{a=~'b{9}'}", r"m{a=~'b\x7b9}'}", r"m{a=~'\\pL'}", "m{a=~'(?i)b'}"];
    for text in patterns.into_iter().chain(["m @ 0", "count_values('a', m)", "max_over_time(m[1m:1s])"]) {
        assert!(!is_quick(text, 0), "{text}");
    }
}
