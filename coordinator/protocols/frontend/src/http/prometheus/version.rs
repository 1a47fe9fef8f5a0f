//! The two versions of remote write, and how much a request of either brings.

use crate::http::request::Request;
use proto::{Error, Result, SqlState};
use std::ops::AddAssign;

/// Of a request of version 2.
pub const SYMBOL_FIELD: u64 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Version {
    One,
    Two,
}

#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// Those that are floats.
    pub samples: usize,
    pub histograms: usize,
    pub exemplars: usize,
}

impl Version {
    /// # Errors
    /// The content type names another message.
    pub fn of(request: &Request) -> Result<Version> {
        let media = request.header("content-type").unwrap_or_default();
        match media.split(';').find_map(|part| part.trim().strip_prefix("proto=")) {
            None | Some("prometheus.WriteRequest") => Ok(Version::One),
            Some("io.prometheus.write.v2.Request") => Ok(Version::Two),
            Some(other) => {
                Err(Error::new(SqlState::UNSUPPORTED_MEDIA_TYPE, format!("message \"{other}\" is not supported")))
            }
        }
    }

    /// The field of a request that holds a series.
    pub fn series_field(self) -> u64 {
        if self == Version::One { 1 } else { 5 }
    }

    /// What one field of a series counts as.
    pub fn counts_of(self, field: u64) -> Counts {
        let (histogram, exemplar) = if self == Version::One { (4, 3) } else { (3, 4) };
        let is = |wanted: u64| usize::from(field == wanted);
        Counts { samples: is(2), histograms: is(histogram), exemplars: is(exemplar) }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, more: Counts) {
        self.samples += more.samples;
        self.histograms += more.histograms;
        self.exemplars += more.exemplars;
    }
}
