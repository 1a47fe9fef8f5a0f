//! What a request says: who sends it, for which database, and its body unpacked.

use super::answer::{invalid, too_large};
use super::memory::Memory;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::read::MultiGzDecoder;
use futures::TryStreamExt;
use percent_encoding::percent_decode_str;
use proto::Origin;
use proto::{Error, Result, SqlState};
use service::login::DEFAULT_USER;
use std::io::Read;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// Packed and unpacked; as InfluxDB's.
pub const BODY_BYTES_MAX: usize = 25_000_000;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Without a byte of it. Shorter than others wait for a seat.
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// How much of a body in gzip is counted and decompressed at a time.
const STEP_BYTES: usize = 256 << 10;
const TENANT_HEADERS: [&str; 2] = ["x-scope-orgid", "thanos-tenant"];
const TENANT_BYTES_MAX: usize = 150;

pub struct Request(pub Parts);

impl Request {
    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.0.headers.get(name)?.as_bytes()).ok()
    }

    /// An empty one is none.
    pub fn parameter(&self, name: &str) -> Option<String> {
        let mut all = form_urlencoded::parse(self.0.uri.query()?.as_bytes());
        all.find(|(own, value)| own == name && !value.is_empty()).map(|(_, value)| value.into_owned())
    }

    /// The decoded parts of the path.
    pub fn segments(&self) -> Vec<String> {
        self.0
            .uri
            .path()
            .split('/')
            .skip(1)
            .map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned())
            .collect()
    }

    /// The prefix `/db/NAME` takes precedence over parameters. A bucket may have a retention policy behind a slash.
    pub fn database(&self) -> Option<String> {
        if self.0.uri.path().starts_with("/db/") {
            return self.segments().into_iter().nth(1);
        }
        self.parameter("db").or_else(|| self.parameter("bucket")?.split('/').next().map(str::to_owned))
    }

    /// InfluxDB's retention policy, from `rp` or from `bucket=DATABASE/POLICY`.
    pub fn retention_policy(&self) -> Option<String> {
        self.parameter("rp").or_else(|| self.bucket_policy())
    }

    /// The tenant, from the header of Mimir, Cortex or Thanos, or else InfluxDB's organization. The header comes first because many
    /// InfluxDB clients have to send some organization, if only a placeholder.
    ///
    /// # Errors
    /// `22P02` for several headers that differ, or a name that is too long.
    pub fn tenant(&self) -> Result<Option<String>> {
        let refusal =
            || invalid(format!("a request can name one tenant, in at most {TENANT_BYTES_MAX} bytes of UTF-8"));
        let mut all =
            TENANT_HEADERS.iter().flat_map(|name| self.0.headers.get_all(*name)).filter(|value| !value.is_empty());
        let first = all.next();
        if all.any(|other| Some(other) != first) {
            return Err(refusal());
        }
        let tenant = match first {
            Some(first) => Some(str::from_utf8(first.as_bytes()).map_err(|_| refusal())?.to_owned()),
            None => self.parameter("orgID").or_else(|| self.parameter("org")),
        };
        if tenant.as_ref().is_some_and(|name| name.len() > TENANT_BYTES_MAX) {
            return Err(refusal());
        }
        Ok(tenant)
    }

    fn bucket_policy(&self) -> Option<String> {
        Some(self.parameter("bucket")?.split_once('/')?.1.to_owned()).filter(|policy| !policy.is_empty())
    }

    /// # Errors
    /// `22P02` for a parameter that keeps points apart on other servers. Without it, they would overwrite each other here.
    pub fn check_write_parameters(&self) -> Result<()> {
        if self.parameter("extra_label").is_some() {
            return Err(invalid("the parameter extra_label is not supported: add the label in the agent"));
        }
        if self.parameter("rp").zip(self.bucket_policy()).is_some_and(|(named, of_bucket)| named != of_bucket) {
            return Err(invalid("the parameters rp and bucket name different retention policies"));
        }
        match (self.parameter("db"), self.parameter("bucket")) {
            (Some(database), Some(bucket)) if bucket.split('/').next() != Some(&database) => {
                Err(invalid("the parameters db and bucket name different databases"))
            }
            _ => Ok(()),
        }
    }

    /// The role and its password.
    ///
    /// # Errors
    /// `28000` for a header that has no such pair.
    pub fn credentials(&self) -> Result<(String, Option<String>)> {
        let Some((scheme, text)) = self.header("authorization").and_then(|header| header.split_once(' ')) else {
            return Ok((self.parameter("u").unwrap_or_else(|| DEFAULT_USER.to_owned()), self.parameter("p")));
        };
        let pair = match scheme.eq_ignore_ascii_case("basic") {
            true => STANDARD.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default(),
            false => text.to_owned(),
        };
        let (user, password) = pair.split_once(':').ok_or_else(|| {
            Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, "a token is written ROLE:PASSWORD")
        })?;
        Ok((user.to_owned(), Some(password.to_owned())))
    }

    /// Where no password is asked for, any page that a browser shows could send requests, also under a host name of its own that it
    /// has pointed at this machine.
    ///
    /// # Errors
    /// `42501` for a browser's request that may be such a page's.
    pub fn check_own_page(&self, origin: &Origin) -> Result<()> {
        let Some(page) = self.0.headers.get("origin") else { return self.check_own_host(origin) };
        let site = page
            .to_str()
            .ok()
            .and_then(|page| Some(page.split_once("://")?.1))
            .filter(|site| Some(*site) == self.header("host"));
        let is_ours = |site: Authority| {
            origin.tls.is_some()
                || site.host() == "localhost"
                || site.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        };
        match site.and_then(|site| site.parse().ok()).is_some_and(is_ours) {
            true => Ok(()),
            false => Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "requests of other web pages are refused where no password is asked for",
            )),
        }
    }

    /// A browser sends no `Origin` with a GET for the page's own host, so that host must not be a name that anyone can register.
    fn check_own_host(&self, origin: &Origin) -> Result<()> {
        let is_private = |site: Authority| {
            let top_level = site.host().rsplit_once('.').map(|(_, last)| last);
            matches!(top_level, None | Some("localhost" | "local" | "internal"))
                || site.host().parse::<IpAddr>().is_ok()
        };
        let site = self.header("host").and_then(|site| site.parse::<Authority>().ok());
        if !self.0.method.is_safe() || origin.tls.is_some() || site.is_some_and(is_private) {
            return Ok(());
        }
        Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "a GET request for a public host name needs a password or TLS",
        ))
    }

    /// # Errors
    /// `54000` when it is too large, `08006` when it does not come whole, `22P02` when it cannot be unpacked; of `memory`.
    pub async fn body(&self, body: Body, memory: &mut Memory) -> Result<Vec<u8>> {
        check_size(self.header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0))?;
        let cut =
            || Error::new(SqlState::CONNECTION_FAILURE, "the body did not arrive whole in time; nothing was written");
        let (mut pieces, mut bytes) = (body.into_data_stream(), Vec::new());
        let read = async {
            while let Some(piece) =
                timeout(PAUSE_MAX, pieces.try_next()).await.ok().and_then(Result::ok).ok_or_else(cut)?
            {
                check_size(bytes.len() + piece.len())?;
                memory.grow(piece.len())?;
                bytes.extend_from_slice(&piece);
            }
            Ok::<_, Error>(())
        };
        timeout(BODY_TIMEOUT, read).await.map_err(|_| cut())??;
        match self.header("content-encoding").map(str::to_ascii_lowercase).as_deref() {
            None | Some("" | "identity") => Ok(bytes),
            Some(encoding) => {
                let plain = tokio::task::block_in_place(|| unpacked(&bytes, encoding, memory))?;
                memory.shrink(bytes.len());
                Ok(plain)
            }
        }
    }
}

fn unpacked(packed: &[u8], encoding: &str, memory: &mut Memory) -> Result<Vec<u8>> {
    let damaged = |error: &dyn std::fmt::Display| invalid(format!("the body is not valid {encoding}: {error}"));
    match encoding {
        "gzip" => {
            let (mut decoder, mut bytes) = (MultiGzDecoder::new(packed), Vec::new());
            loop {
                memory.grow(STEP_BYTES)?;
                let read = decoder.by_ref().take(STEP_BYTES as u64).read_to_end(&mut bytes);
                check_size(bytes.len())?;
                if read.map_err(|error| damaged(&error))? < STEP_BYTES {
                    return Ok(bytes);
                }
            }
        }
        "snappy" => {
            let bytes_count = snap::raw::decompress_len(packed).map_err(|error| damaged(&error))?;
            check_size(bytes_count)?;
            memory.grow(bytes_count)?;
            snap::raw::Decoder::new().decompress_vec(packed).map_err(|error| damaged(&error))
        }
        _ => Err(Error::new(
            SqlState::UNSUPPORTED_MEDIA_TYPE,
            format!("content encoding \"{encoding}\" is not supported: use gzip or snappy"),
        )),
    }
}

fn check_size(bytes_count: usize) -> Result<()> {
    if bytes_count > BODY_BYTES_MAX { Err(too_large(BODY_BYTES_MAX, "bytes")) } else { Ok(()) }
}
