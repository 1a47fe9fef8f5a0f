//! The series that a scan is for, and how they are recognized in stored texts.

use crate::key::labels_of_columns;
use crate::measurements::Measurement;
use crate::task::Listing;
use parking_lot::Mutex;
use promql::{Comparison, Filter, Labels, Matcher, NAME, is_quickly_read};
use proto::series_key::Members;
use proto::{Error, LabelCondition, Result, in_place};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock, Weak};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128, xxh3_128_with_seed};

/// Shares must not follow the hash that places rows, or each would lie on one node.
const SHARE_SEED: u64 = 1;
/// A longer selection is not compiled in place.
const QUICK_BYTES_MAX: usize = 1024;

/// The selections of running scans, by their texts. A condition is called for each batch, and must not compile its patterns again.
static RUNNING: LazyLock<Mutex<HashMap<String, Weak<Compiled>>>> = LazyLock::new(Mutex::default);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Selection {
    pub matchers: Vec<Matcher>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<Share>,
    /// What is listed of the series, if their samples are not wanted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listing: Option<Listing>,
    /// What is read, if it is not the table of samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measurement: Option<Measurement>,
}

/// One of `count` disjoint sets of series. They are read one after another if their samples do not fit into memory together.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Share {
    pub number: u64,
    pub count: u64,
}

impl Selection {
    pub fn of(matchers: Vec<Matcher>) -> Selection {
        Selection { matchers, share: None, listing: None, measurement: None }
    }

    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and strings always encode")
    }
}

#[derive(Debug)]
pub struct Compiled {
    metric: Filter,
    labels: Vec<Condition>,
    /// How many of `labels` a series cannot meet without having the label.
    required_count: usize,
    /// The required labels whose matchers list the values.
    listed_labels: Vec<LabelCondition>,
    share: Option<Share>,
    listing: Option<Listing>,
    measurement: Option<Measurement>,
}

/// All matchers of one label.
#[derive(Debug)]
struct Condition {
    name: String,
    filter: Filter,
    /// The value of a sole `=`, which needs no hashing.
    equal_to: Option<String>,
    /// The values that it can have, if the matchers list them: in quotes as in a key, and sorted in that form.
    listed: Option<Vec<String>>,
    is_required: bool,
}

impl Condition {
    fn matches(&self, value: &str) -> bool {
        self.equal_to.as_ref().map_or_else(|| self.filter.matches_with(|_| value), |wanted| wanted == value)
    }
}

pub(crate) enum Verdict {
    Kept,
    Rejected,
    /// Every text that begins with the same bytes is rejected, too. This is their number.
    RejectedBy(usize),
    /// Likewise, every such text is kept.
    KeptBy(usize),
}

impl Verdict {
    fn of(is_kept: bool) -> Verdict {
        if is_kept { Verdict::Kept } else { Verdict::Rejected }
    }
}

impl Compiled {
    /// Compiles an encoded [`Selection`], unless somebody still holds the result of that.
    ///
    /// # Errors
    /// A pattern is invalid or too large.
    pub fn of(text: &str) -> Result<Arc<Compiled>> {
        if let Some(known) = RUNNING.lock().get(text).and_then(Weak::upgrade) {
            return Ok(known);
        }
        let selection = in_place::blocking_if(text.len() > QUICK_BYTES_MAX, || serde_json::from_str::<Selection>(text));
        let selection = selection.map_err(|error| Error::internal(error.to_string()))?;
        let is_quick = selection.matchers.iter().all(|matcher| is_quickly_read(&matcher.value));
        let compiled = Arc::new(in_place::blocking_if(!is_quick, || Compiled::new(selection))?);
        let mut running = RUNNING.lock();
        running.retain(|_, other| other.strong_count() > 0);
        let entry = running.entry(text.to_owned()).or_default();
        let compiled = entry.upgrade().unwrap_or(compiled);
        *entry = Arc::downgrade(&compiled);
        Ok(compiled)
    }

    fn new(Selection { matchers, share, listing, measurement }: Selection) -> Result<Compiled> {
        let mut by_name = BTreeMap::<String, Vec<Matcher>>::new();
        for matcher in matchers {
            by_name.entry(matcher.name.clone()).or_default().push(matcher);
        }
        let metric = Filter::new(&by_name.remove(NAME).unwrap_or_default())?;
        let mut labels = Vec::new();
        for (name, matchers) in by_name {
            let filter = Filter::new(&matchers)?;
            let equal_to = match &matchers[..] {
                [Matcher { comparison: Comparison::Equal, value, .. }] => Some(value.clone()),
                _ => None,
            };
            let mut listed = filter.values_of(&name).map(|values| values.into_iter().map(quoted).collect::<Vec<_>>());
            listed.iter_mut().for_each(|values| values.sort_unstable());
            labels.push(Condition { name, listed, is_required: !filter.matches_with(|_| ""), filter, equal_to });
        }
        let required_count = labels.iter().filter(|condition| condition.is_required).count();
        let listed =
            labels.iter().filter(|condition| condition.is_required).filter_map(|Condition { name, filter, .. }| {
                let values = filter.values_of(name)?.into_iter().map(str::to_owned).collect();
                Some(LabelCondition { name: name.clone(), values })
            });
        let listed_labels = listed.collect();
        Ok(Compiled { metric, labels, required_count, listed_labels, share, listing, measurement })
    }

    pub fn listed_labels(&self) -> &[LabelCondition] {
        &self.listed_labels
    }

    /// The names that the metric can have, if the matchers list them.
    pub fn metrics(&self) -> Option<Vec<&str>> {
        self.metric.values_of(NAME)
    }

    pub fn is_listing(&self) -> bool {
        self.listing.is_some()
    }

    /// A hash that is equal for keys which add the same items to the listing. `None` if the key does not match.
    pub fn class_of(&self, key: &str) -> Option<u128> {
        let is_kept = matches!(self.judge_key(key, &mut None), Verdict::Kept | Verdict::KeptBy(_));
        is_kept.then(|| self.hash_of_items(key).unwrap_or_else(|| !xxh3_128(key.as_bytes())))
    }

    /// `None` if it takes the whole key to tell them.
    fn hash_of_items(&self, key: &str) -> Option<u128> {
        let (metric, mut members) = Members::of_key(key)?;
        let hash = match self.listing.as_ref()? {
            Listing::Series => return None,
            Listing::Values(wanted) if wanted == NAME => return Some(xxh3_128(metric.as_bytes())),
            Listing::Values(wanted) => match members.find(|(name, _)| name == wanted) {
                Some((_, value)) => return Some(xxh3_128(value.as_bytes())),
                None => 0,
            },
            Listing::Names => {
                members.by_ref().fold(0u128, |hash, (name, _)| hash ^ xxh3_128_with_seed(name.as_bytes(), hash as u64))
            }
        };
        members.is_complete().then_some(hash)
    }

    /// An opaque key is kept, for the operator to notice it. `accepted` is the last metric that matched.
    pub(crate) fn judge_key<'a>(&self, key: &'a str, accepted: &mut Option<&'a str>) -> Verdict {
        let Some((metric, members)) = Members::of_key(key) else { return Verdict::Kept };
        if *accepted != Some(metric) && !self.metric.matches_with(|_| metric) {
            return Verdict::RejectedBy(metric.len() + 2);
        }
        *accepted = Some(metric);
        if self.labels.is_empty() && self.share.is_none() {
            return Verdict::KeptBy(metric.len() + 2);
        }
        match self.judge_members(members, key.len()) {
            Some(Verdict::Kept) => Verdict::of(self.is_in_share(key)),
            other => other.unwrap_or(Verdict::Kept),
        }
    }

    /// The next key that may match, if this one has a metric that does not, or a value that is not listed. So the series of one host
    /// are found among sorted keys with a few binary searches.
    pub fn skip_to(&self, key: &str) -> Option<String> {
        // `#` is the character after the quotation mark.
        let (metric, mut members) = Members::of_key(key)?;
        if !members.is_complete() && !self.metric.matches_with(|_| metric) {
            return Some(format!("{metric}{{#"));
        }
        self.labels.iter().find(|condition| condition.listed.is_some())?;
        while let Some((name, value)) = members.next() {
            let listed = self.labels.iter().find(|condition| condition.name == name).and_then(|it| it.listed.as_ref());
            // A value with escapes has another length in the key.
            let (Some(listed), Cow::Borrowed(value)) = (listed, value) else { continue };
            let end = key.len() - members.rest.len();
            let (before, own) = key[..end].split_at(end - value.len() - 2);
            if let Err(next) = listed.binary_search_by(|other| other.as_str().cmp(own)) {
                return Some([before, listed.get(next).map_or("#", String::as_str)].concat());
            }
        }
        None
    }

    /// The labels that a matching series must have, beside its name.
    pub(crate) fn required_labels(&self) -> impl Iterator<Item = &str> {
        self.labels.iter().filter(|condition| condition.is_required).map(|condition| condition.name.as_str())
    }

    pub(crate) fn matches_metric(&self, metric: &str) -> bool {
        self.metric.matches_with(|_| metric)
    }

    pub(crate) fn judge_metric(&self, metric: &str) -> Verdict {
        Verdict::of(self.matches_metric(metric))
    }

    /// Judges the key of a measurement's row.
    pub(crate) fn judge_tags(&self, key: &str) -> Verdict {
        let mut wanted = self.labels.iter().filter_map(|condition| condition.equal_to.as_deref());
        match &self.measurement {
            _ if self.labels.is_empty() && self.share.is_none() => Verdict::KeptBy(0),
            Some(measurement) if wanted.all(|value| Measurement::may_have_value(key, value)) => {
                self.judge_set(&measurement.labels(key))
            }
            _ => Verdict::Rejected,
        }
    }

    pub(crate) fn judge_labels(&self, text: &str) -> Verdict {
        match self.judge_members(Members::of_jsonb(text), text.len()) {
            Some(verdict) if self.share.is_none() || !matches!(verdict, Verdict::Kept) => verdict,
            _ => self.judge_set(&labels_of_columns("", text)),
        }
    }

    /// The labels have no name. They are in the same share whichever table they come from.
    fn judge_set(&self, labels: &Labels) -> Verdict {
        let matches = self.labels.iter().all(|condition| condition.matches(labels.get(&condition.name)));
        Verdict::of(matches && self.is_in_share(labels.encoded()))
    }

    /// Reads no further than it must. `None` if the text, which has `length` bytes, has another form up to there.
    fn judge_members(&self, mut members: Members<'_>, length: usize) -> Option<Verdict> {
        let (mut met_count, mut required_count) = (0, 0);
        while met_count < self.labels.len() {
            let Some((name, value)) = members.next() else {
                return members.is_complete().then(|| Verdict::of(required_count == self.required_count));
            };
            let Some(condition) = self.labels.iter().find(|condition| condition.name == name) else { continue };
            if !condition.matches(&value) {
                return Some(Verdict::RejectedBy(length - members.rest.len()));
            }
            met_count += 1;
            required_count += usize::from(condition.is_required);
        }
        Some(Verdict::Kept)
    }

    fn is_in_share(&self, series: &str) -> bool {
        self.share.is_none_or(|share| xxh3_64_with_seed(series.as_bytes(), SHARE_SEED) % share.count == share.number)
    }
}

fn quoted(value: &str) -> String {
    let mut quoted = String::new();
    types::json_quoted(value, &mut quoted);
    quoted
}
