//! All kinds of summaries, and how they merge.
//!
//! ```text
//! 0  "S"
//! 1  format version, 1
//! 2  the `Summary` in postcard's wire format
//! ```
//! Users and continuous aggregates store these bytes: a kind may be added at the end, and none of their fields may change.

use crate::families::candlestick::Candlestick;
use crate::families::counter::Counter;
use crate::families::counts::{Distinct, Extremes, Frequent};
use crate::families::downsampling::{Timevector, asap_smooth, lttb};
use crate::families::percentiles::{Digest, UddSketch};
use crate::families::statistics::{Moments, PairMoments};
use crate::families::time_weight::TimeWeight;
use crate::families::timeline::{Heartbeats, Timeline};
use crate::outcome::{Outcome, Stop, invalid, known, unlike};
use crate::values::{Item, Point};
use proto::{Error, SqlState};
use serde::{Deserialize, Serialize};

const HEAD: &[u8] = b"S\x01";

macro_rules! summaries {
    ($($kind:ident $name:literal),* $(,)?) => {
        #[derive(Debug, Clone, Serialize, Deserialize)]
        pub enum Summary {
            $($kind($kind)),*
        }

        impl Summary {
            /// As the toolkit calls its type.
            pub fn type_name(&self) -> &'static str {
                match self {
                    $(Summary::$kind(_) => $name),*
                }
            }
        }

        $(impl TryFrom<Summary> for $kind {
            type Error = Summary;

            fn try_from(summary: Summary) -> Result<$kind, Summary> {
                if let Summary::$kind(own) = summary { Ok(own) } else { Err(summary) }
            }
        }

        impl From<$kind> for Summary {
            fn from(own: $kind) -> Summary {
                Summary::$kind(own)
            }
        }

        impl Kind for $kind {
            fn within(summary: &mut Summary) -> Option<&mut $kind> {
                if let Summary::$kind(own) = summary { Some(own) } else { None }
            }
        })*
    };
}

pub trait Kind: Into<Summary> {
    fn within(summary: &mut Summary) -> Option<&mut Self>;
}

summaries! {
    Moments "statssummary1d",
    PairMoments "statssummary2d",
    UddSketch "uddsketch",
    Digest "tdigest",
    Distinct "hyperloglog",
    Frequent "spacesavingaggregate",
    Extremes "maxn",
    Candlestick "candlestick",
    Heartbeats "heartbeatagg",
    Counter "countersummary",
    TimeWeight "timeweightsummary",
    Timeline "stateagg",
    Timevector "timevector_tstz_f64",
    Samples "internal",
    Transitions "internal",
    Pieces "internal",
}

/// Rows come in any order, so kinds that follow time keep them until all are there.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Samples(pub Purpose, pub Vec<Point>);

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Purpose {
    Counter { is_gauge: bool, bounds: Option<(i64, i64)> },
    TimeWeight { is_linear: bool },
    Lttb(u32),
    Asap(u32),
}

/// The same for states.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Transitions(pub Vec<(i64, Item)>);

/// And for summaries that are rolled up: the first and last time of each, and its bytes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Pieces(Vec<((i64, i64), Vec<u8>)>);

/// What becomes of summaries that follow time and overlap.
#[derive(Clone, Copy, PartialEq)]
pub enum Overlap {
    Refused,
    /// The longer one counts. History cannot be taken apart for late rows.
    LongerWins,
}

impl Summary {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, HEAD.to_vec()).expect("memory takes every write")
    }

    pub fn decode(bytes: &[u8]) -> Outcome<Summary> {
        let summary = bytes.strip_prefix(HEAD).and_then(|body| postcard::from_bytes(body).ok());
        summary.ok_or_else(|| {
            Stop::Failed(Error::new(
                SqlState::INVALID_BINARY_REPRESENTATION,
                "the value is not a summary of a hyperfunction",
            ))
        })
    }

    /// About as much as it takes in memory.
    pub fn bytes(&self) -> usize {
        match self {
            Summary::UddSketch(sketch) => sketch.bytes(),
            Summary::Digest(digest) => digest.bytes(),
            Summary::Distinct(sketch) => sketch.bytes(),
            Summary::Frequent(sketch) => sketch.bytes(),
            Summary::Extremes(extremes) => extremes.bytes(),
            Summary::Heartbeats(beats) => beats.bytes(),
            Summary::Samples(Samples(_, points)) | Summary::Timevector(Timevector(points)) => {
                points.capacity() * size_of::<Point>()
            }
            Summary::Transitions(all) => all.0.capacity() * 2 * size_of::<(i64, Item)>(),
            Summary::Pieces(all) => {
                all.0.capacity() * all.0.last().map_or(0, |piece| size_of_val(piece) + piece.1.len())
            }
            _ => 0,
        }
    }

    /// In the form in which it merges with others that come in any order.
    pub fn mergeable(self) -> Summary {
        let times = match &self {
            Summary::Counter(counter) => (counter.first.time, counter.last.time),
            Summary::TimeWeight(weighted) => (weighted.first.time, weighted.last.time),
            Summary::Timeline(timeline) => timeline.times(),
            _ => return self,
        };
        Pieces(vec![(times, self.encode())]).into()
    }

    /// Of kinds that follow time, `other` is the later one.
    pub fn merge(&mut self, other: Summary) -> Outcome<()> {
        use Summary as S;
        match (self, other) {
            (S::Moments(own), S::Moments(other)) => own.merge(&other),
            (S::PairMoments(own), S::PairMoments(other)) => own.merge(&other),
            (S::UddSketch(own), S::UddSketch(other)) => own.merge(other)?,
            (S::Digest(own), S::Digest(other)) => own.merge(&other),
            (S::Distinct(own), S::Distinct(other)) => own.merge(&other),
            (S::Frequent(own), S::Frequent(other)) => own.merge(&other),
            (S::Extremes(own), S::Extremes(other)) => own.merge(other)?,
            (S::Candlestick(own), S::Candlestick(other)) => own.merge(&other),
            (S::Heartbeats(own), S::Heartbeats(other)) => own.merge(other),
            (S::Counter(own), S::Counter(other)) if own.is_gauge == other.is_gauge => own.append(&other),
            (S::TimeWeight(own), S::TimeWeight(other)) if own.is_linear == other.is_linear => own.append(&other),
            (S::Timeline(own), S::Timeline(other)) => own.append(other),
            (S::Samples(own), S::Samples(other)) if own.0 == other.0 => own.1.extend(other.1),
            (S::Transitions(own), S::Transitions(other)) => own.0.extend(other.0),
            (S::Pieces(own), S::Pieces(other)) => own.0.extend(other.0),
            _ => return Err(unlike()),
        }
        Ok(())
    }

    /// When all rows are there.
    pub fn finished(self, overlap: Overlap) -> Outcome<Summary> {
        match self {
            Summary::Samples(samples) => samples.finished(),
            Summary::Transitions(all) => Timeline::of(all.0).map(Summary::from),
            Summary::Pieces(pieces) => pieces.finished(overlap),
            Summary::Extremes(extremes) => Ok(extremes.trimmed().into()),
            Summary::Heartbeats(beats) => Ok(beats.joined().into()),
            other => Ok(other),
        }
    }
}

impl Samples {
    fn finished(self) -> Outcome<Summary> {
        let Samples(purpose, mut points) = self;
        points.sort_by(|a, b| a.time.cmp(&b.time).then(a.value.total_cmp(&b.value)));
        if matches!(purpose, Purpose::Counter { .. } | Purpose::TimeWeight { .. }) {
            points.dedup_by_key(|point| point.time);
        }
        let (first, rest) = known(points.split_first())?;
        Ok(match purpose {
            Purpose::Counter { is_gauge, bounds } => {
                let mut counter = Counter::of(*first, is_gauge);
                rest.iter().for_each(|point| counter.append(&Counter::of(*point, is_gauge)));
                counter.with_bounds(bounds)?.into()
            }
            Purpose::TimeWeight { is_linear } => {
                let mut weighted = TimeWeight::of(*first, is_linear);
                rest.iter().for_each(|point| weighted.append(&TimeWeight::of(*point, is_linear)));
                weighted.into()
            }
            Purpose::Lttb(resolution) => lttb(points, resolution as usize).into(),
            Purpose::Asap(resolution) => asap_smooth(points, resolution).into(),
        })
    }
}

impl Pieces {
    fn finished(mut self, overlap: Overlap) -> Outcome<Summary> {
        self.0.sort();
        let count = self.0.len();
        self.0.dedup_by(|next, last| {
            let ((start, end), (next_start, next_end)) = (last.0, next.0);
            if next_start <= end && next_end.abs_diff(next_start) > end.abs_diff(start) {
                std::mem::swap(next, last);
            }
            next_start <= end
        });
        if self.0.len() < count && overlap == Overlap::Refused {
            return Err(invalid("cannot roll up summaries that overlap in time: group by the series"));
        }
        let mut summaries = self.0.iter().map(|(_, bytes)| Summary::decode(bytes));
        let mut all = known(summaries.next())??;
        summaries.try_for_each(|next| all.merge(next?))?;
        Ok(all)
    }
}
