//! Connects to S3 with the usual `AWS_*` variables, and describes its errors without their credentials.

use crate::redaction::{RedactingConnector, word_after};
use anyhow::ensure;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::HttpError;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use std::error::Error;
use std::sync::Arc;

/// Of one request, unless `AWS_TIMEOUT` is set. The client has no timeout for silence during an upload, so this one must leave a slow
/// uplink enough time: the parts of a backup that are uploaded together need 0.5 Mbit/s.
const REQUEST_TIMEOUT: &str = "20m";

/// `place` is `BUCKET/PREFIX`. This makes no request.
///
/// # Errors
/// When the place or the variables cannot be used.
pub fn open_s3(place: &str, retry: RetryConfig) -> anyhow::Result<Arc<dyn ObjectStore>> {
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    ensure!(!bucket.is_empty(), "the address names no bucket");
    // It fails only when there is one already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let timeout = std::env::var("AWS_TIMEOUT").unwrap_or_else(|_| REQUEST_TIMEOUT.to_owned());
    let builder = AmazonS3Builder::from_env();
    let is_plain = builder.get_config_value(&AmazonS3ConfigKey::Endpoint).is_some_and(|url| url.starts_with("http://"));
    let allow_http = builder.get_config_value(&AmazonS3ConfigKey::Client(ClientConfigKey::AllowHttp));
    ensure!(
        !is_plain || allow_http.as_deref() != Some("false"),
        "the S3 endpoint is not encrypted: use https://, or set AWS_ALLOW_HTTP=true"
    );
    let s3 = builder
        .with_bucket_name(bucket)
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), timeout)
        .with_retry(retry)
        .with_http_connector(RedactingConnector)
        .build()?;
    Ok(Arc::new(PrefixStore::new(s3, prefix)))
}

/// Where the objects of `place` really are. `object_store` percent-encodes the characters of a prefix that S3 advises against, such as `~`.
/// Existing objects have those keys, and so do the ones that servers of the previous release write and expect.
pub(crate) fn stored_place(place: &str) -> String {
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    format!("{bucket}/{}", Path::from(prefix)).trim_end_matches('/').to_owned()
}

/// How a request has failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Missing,
    /// The object ends before the range begins.
    TooShort,
    /// Another try would get the same answer.
    Refused(String),
    Transient(String),
    /// The bucket is there, and asks for fewer requests.
    Throttled(String),
}

impl From<object_store::Error> for Failure {
    /// The type that has the status is private to `object_store`, so this reads its text.
    fn from(error: object_store::Error) -> Failure {
        let text = error.to_string();
        let status = word_after(&text, "status code: ").and_then(|status| status.parse::<u16>().ok());
        let code = word_after(&text, "<Code>").or_else(|| word_after(&text, "(code: ")).unwrap_or_default();
        let answer = |status: u16| format!("it answers {status} {code}").trim_end().to_owned();
        match status {
            // A folder has no status.
            None if matches!(error, object_store::Error::NotFound { .. }) => Failure::Missing,
            Some(404) if code == "NoSuchKey" => Failure::Missing,
            // A proxy that has no route to the bucket knows nothing about the object.
            Some(404) if code.is_empty() => Failure::Transient(answer(404)),
            Some(status @ (429 | 503)) => Failure::Throttled(answer(status)),
            Some(416) => Failure::TooShort,
            Some(status) if status >= 500 || [408, 409].contains(&status) || code == "RequestTimeout" => {
                Failure::Transient(answer(status))
            }
            Some(status) => Failure::Refused(answer(status)),
            None if !code.is_empty() => Failure::Transient(format!("it answers {code}")),
            None if text.contains("Requested range was invalid") => Failure::TooShort,
            None if text.contains("redirect without LOCATION") => {
                Failure::Refused("it is in another region".to_owned())
            }
            None => Failure::Transient(cause_of(&error)),
        }
    }
}

/// The text of any other cause may have a URL, and with it a password.
fn cause_of(error: &(dyn Error + 'static)) -> String {
    let causes = || std::iter::successors(Some(error), |error| (*error).source());
    match causes().find_map(|cause| cause.downcast_ref::<std::io::Error>()) {
        Some(cause) => cause.to_string(),
        None if causes().any(|cause| cause.is::<HttpError>()) => "the connection has failed".to_owned(),
        None => "its answer is not valid".to_owned(),
    }
}
