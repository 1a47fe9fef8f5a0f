//! `seriatim safe-to-stop`: asks a server's `/safe-to-stop`, and can wait for a yes.

use anyhow::{Context, anyhow, bail};
use proto::boxed;
use reqwest::{Certificate, Client, StatusCode, Url};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The server's answer to a yes.
pub const SAFE: &str = "safe to stop";

#[derive(clap::Args)]
pub struct SafeToStop {
    /// The HTTP address of the server that is to be stopped
    #[arg(long, env = "SERIATIM_HTTP_ADDR", value_name = "HOST:PORT")]
    http_addr: String,

    /// Asks about this data node instead; --http-addr may then be that of any server or coordinator
    #[arg(long, value_name = "NAME")]
    node: Option<String>,

    /// Keeps asking for so long, until the answer is yes
    #[arg(long, default_value = "0s", value_name = "TIME", value_parser = humantime::parse_duration)]
    wait: Duration,

    /// Uses HTTPS, and accepts only a server with a certificate of the CA in this file
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

/// # Errors
/// When it is not safe by the end of the wait, or the server does not say.
#[boxed]
pub async fn run(args: SafeToStop) -> anyhow::Result<()> {
    let (client, url) = (client(&args)?, url(&args)?);
    let mut waited = std::pin::pin!(tokio::time::sleep(args.wait));
    let mut told = String::new();
    loop {
        let refusal = match ask(&client, &url).await {
            Ok((StatusCode::OK, text)) if text == SAFE => return Ok(writeln!(std::io::stdout(), "{SAFE}")?),
            Ok((StatusCode::SERVICE_UNAVAILABLE, text)) => anyhow!(text),
            Ok((status, text)) => bail!("{} answers {status}: {text}", args.http_addr),
            Err(error) => anyhow::Error::new(error)
                .context(format!("cannot ask {}; check that the server runs with this --http-addr", args.http_addr)),
        };
        tokio::select! {
            biased;
            () = &mut waited => return Err(refusal),
            () = tokio::time::sleep(ASK_INTERVAL) => {}
        }
        if told != refusal.to_string() {
            told = refusal.to_string();
            writeln!(std::io::stderr(), "waiting: {told}")?;
        }
    }
}

fn client(args: &SafeToStop) -> anyhow::Result<Client> {
    // It fails only when there is one already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let mut roots = Vec::new();
    if let Some(file) = &args.ca_file {
        let pem = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        roots = Certificate::from_pem_bundle(&pem)?;
    }
    Ok(Client::builder().no_proxy().timeout(ANSWER_TIMEOUT).tls_certs_only(roots).build()?)
}

fn url(args: &SafeToStop) -> anyhow::Result<Url> {
    let scheme = if args.ca_file.is_some() { "https" } else { "http" };
    let invalid = || anyhow!("\"{}\" is not HOST:PORT", args.http_addr);
    let url = Url::parse(&format!("{scheme}://{}/safe-to-stop", args.http_addr));
    let mut url = url.ok().filter(|_| !args.http_addr.contains('/')).ok_or_else(invalid)?;
    url.path_segments_mut().map_err(|()| invalid())?.extend(&args.node);
    Ok(url)
}

async fn ask(client: &Client, url: &Url) -> reqwest::Result<(StatusCode, String)> {
    let response = client.get(url.clone()).send().await?;
    let status = response.status();
    Ok((status, response.text().await?.trim_end().to_owned()))
}
