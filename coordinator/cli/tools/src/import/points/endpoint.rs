//! HTTP requests to the source and to the cluster, and patience with both. A password is only ever in a header.

use crate::client_tls::SslMode;
use crate::terminal::{shortened, tell};
use anyhow::{Context, anyhow, bail, ensure};
use clap::ValueEnum;
use percent_encoding::percent_decode_str;
use reqwest::{Certificate, Client, ClientBuilder, Method, RequestBuilder, Response, Url, redirect};
use std::fmt;
use std::path::Path;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A source may think for long before it sends its first point.
const SILENCE_MAX: Duration = Duration::from_mins(10);
/// Together they outlast a failover, or the restart of a source.
const TRIES_MAX: usize = 120;
const PAUSE: Duration = Duration::from_secs(1);
/// Of an answer that is read whole.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

pub struct Endpoint {
    client: Client,
    /// It has neither a user nor a password.
    pub url: Url,
    login: Option<(String, Option<String>)>,
}

/// The context of an error that may pass.
#[derive(Debug)]
pub struct Passing;

/// The request has asked for too much at once.
#[derive(Debug)]
pub struct TooLarge;

/// Counts the tries of one step.
#[derive(Default)]
pub struct Patience(usize);

impl Endpoint {
    /// `address` is `scheme://user:password@host:port/path?sslmode=MODE`.
    ///
    /// # Errors
    /// If it has another form, or no server answers there.
    pub async fn of_source(address: &str, usual_port: u16, ca_file: Option<&Path>) -> anyhow::Result<Endpoint> {
        let given = parsed(address)?;
        let mut mode = if ca_file.is_some() { SslMode::VerifyFull } else { SslMode::Prefer };
        for (name, value) in given.query_pairs() {
            ensure!(name == "sslmode", "the only parameter of the source's URL is sslmode");
            let asked = SslMode::from_str(&value, false).map_err(|_| anyhow!("there is no such sslmode"))?;
            let verifies = matches!(asked, SslMode::VerifyCa | SslMode::VerifyFull);
            ensure!(
                !verifies || ca_file.is_some(),
                "to check the source's certificate, name its CA with --source-ca-file"
            );
            mode = if verifies || ca_file.is_none() { asked } else { mode };
        }
        let client = builder(ca_file)?
            .tls_danger_accept_invalid_certs(ca_file.is_none())
            .tls_danger_accept_invalid_hostnames(mode == SslMode::VerifyCa)
            .build()?;
        let password = given.password().map(decoded).or_else(|| std::env::var("SERIATIM_SOURCE_PASSWORD").ok());
        let login = (!given.username().is_empty()).then(|| (decoded(given.username()), password));
        let place = format!("{}:{}", given.host_str().unwrap_or_default(), given.port().unwrap_or(usual_port));
        let schemes: &[&str] = match mode {
            SslMode::Disable => &["http"],
            SslMode::Allow | SslMode::Prefer => &["https", "http"],
            _ => &["https"],
        };
        let mut failure = None;
        for scheme in schemes {
            let url = parsed(&format!("{scheme}://{place}{}", given.path().trim_end_matches('/')))?;
            match client.head(url.clone()).timeout(CONNECT_TIMEOUT).send().await {
                Ok(_) => return Ok(Endpoint { client, url, login }),
                Err(error) => failure = Some(error.without_url()),
            }
        }
        Err(failure.expect("there is a scheme")).context(format!("cannot connect to the source at {place}"))
    }

    pub fn of_cluster(
        url: Url,
        role: &str,
        password: Option<String>,
        ca_file: Option<&Path>,
    ) -> anyhow::Result<Endpoint> {
        // Plain HTTP must work on a machine without root certificates.
        let builder = if url.scheme() == "http" { builder(None)?.tls_certs_only([]) } else { builder(ca_file)? };
        Ok(Endpoint { client: builder.build()?, url, login: Some((role.to_owned(), password)) })
    }

    /// The same whether or not it is reached with TLS.
    pub fn name(&self) -> String {
        format!("{}{}", self.url.authority(), self.url.path())
    }

    pub fn request(&self, method: Method, path: &str, parameters: &[(&str, &str)]) -> RequestBuilder {
        let mut url = self.url.clone();
        url.set_path(&format!("{}{path}", self.url.path().trim_end_matches('/')));
        url.query_pairs_mut().extend_pairs(parameters);
        match &self.login {
            Some((user, password)) => self.client.request(method, url).basic_auth(user, password.as_ref()),
            None => self.client.request(method, url),
        }
    }

    /// Posts a message of Prometheus' remote protocols.
    pub fn protobuf(&self, path: &str, parameters: &[(&str, &str)], message: &[u8]) -> anyhow::Result<RequestBuilder> {
        let request =
            self.request(Method::POST, path, parameters).body(snap::raw::Encoder::new().compress_vec(message)?);
        Ok(request.header("content-type", "application/x-protobuf").header("content-encoding", "snappy"))
    }

    /// Gets a document, and waits for a server that is away.
    pub async fn json(&self, path: &str, parameters: &[(&str, &str)]) -> anyhow::Result<serde_json::Value> {
        let mut patience = Patience::default();
        loop {
            match async { body(accepted(self.request(Method::GET, path, parameters)).await?).await }.await {
                Ok(bytes) => return serde_json::from_slice(&bytes).context("the source's answer is not JSON"),
                Err(error) => patience.wait(error).await?,
            }
        }
    }
}

impl Patience {
    /// # Errors
    /// The given one, unless another try may help.
    pub async fn wait(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        self.0 += 1;
        if !error.is::<Passing>() {
            return Err(error);
        } else if self.0 == TRIES_MAX {
            // Callers must not take it for a passing error again.
            bail!("{error:#}. The same command continues the import");
        } else if self.0 == 1 {
            tell(&format!("waiting: {error:#}"));
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

/// No error quotes the text, since it may have a password.
pub fn parsed(text: &str) -> anyhow::Result<Url> {
    let is_plain = |url: &Url| {
        url.has_host()
            && url.fragment().is_none()
            && !url.path().contains('@')
            && !url.query().unwrap_or_default().contains('@')
    };
    Url::parse(text).ok().filter(is_plain).context(
        "a URL has the form scheme://user:password@host:port/path; percent-encode any / ? # or @ within its parts",
    )
}

pub fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn builder(ca_file: Option<&Path>) -> anyhow::Result<ClientBuilder> {
    // It fails only when there is one already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let builder = Client::builder()
        .no_proxy()
        .redirect(redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(SILENCE_MAX);
    let Some(file) = ca_file else { return Ok(builder) };
    let pem = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(builder.tls_certs_only(Certificate::from_pem_bundle(&pem)?))
}

pub fn lost(error: reqwest::Error) -> anyhow::Error {
    let place = error.url().map(|url| format!(" to {}", url.authority())).unwrap_or_default();
    anyhow::Error::new(error.without_url()).context(format!("the connection{place} has failed")).context(Passing)
}

/// The response, if its status is a success.
pub async fn accepted(request: RequestBuilder) -> anyhow::Result<Response> {
    let response = request.send().await.map_err(lost)?;
    if response.status().is_success() { Ok(response) } else { Err(refusal(response).await) }
}

pub async fn refusal(response: Response) -> anyhow::Error {
    let (status, place) = (response.status(), response.url().authority().to_owned());
    let bytes = body(response).await.unwrap_or_default();
    let json: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let text = json["error"].as_str().map_or_else(|| String::from_utf8_lossy(&bytes), Into::into);
    let hint = json["hint"].as_str().map(|hint| format!(". {hint}")).unwrap_or_default();
    let error = anyhow!("{place} answers {status}: {}{hint}", shortened(text.trim(), 500));
    match status.as_u16() {
        429 | 502..=504 => error.context(Passing),
        code if code == 413 || text.contains("exceeded sample limit") => error.context(TooLarge),
        _ => error,
    }
}

pub async fn body(mut response: Response) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(lost)? {
        ensure!(bytes.len() + piece.len() <= ANSWER_BYTES_MAX, TooLarge);
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

impl fmt::Display for Passing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a server is unavailable")
    }
}

impl fmt::Display for TooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a request or its answer is too large")
    }
}
