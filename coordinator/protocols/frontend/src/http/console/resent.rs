//! Keeps a request from running twice. If a connection breaks before the answer begins, a browser sends the request again by itself,
//! even a POST. So the page gives a random number to each request that may write.

use crate::http::request::Request;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use std::collections::VecDeque;

/// Each stands for somebody's click, so this is far more than can be waiting for an answer.
const NUMBERS_MAX: usize = 4096;

/// The numbers of the latest requests.
#[derive(Default)]
pub struct RequestNumbers(Mutex<VecDeque<u64>>);

impl RequestNumbers {
    /// # Errors
    /// `08007` if a request with the same parameter `once` has arrived before.
    pub fn check_first(&self, request: &Request) -> Result<()> {
        let Some(number) = request.parameter("once").and_then(|text| text.parse::<u64>().ok()) else { return Ok(()) };
        let mut numbers = self.0.lock();
        if numbers.contains(&number) {
            let text = "the connection broke before the answer arrived, and the request is not run again";
            return Err(Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text));
        }
        if numbers.len() == NUMBERS_MAX {
            numbers.pop_front();
        }
        numbers.push_back(number);
        Ok(())
    }
}
