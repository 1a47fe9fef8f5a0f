//! The flags that say where alerts go.

use anyhow::{Context, anyhow, ensure};
use rules::{Alertmanager, NotifierOptions, Url};

#[derive(clap::Args)]
pub struct Alerts {
    /// The Alertmanagers, each of which gets every alert. Give all servers the same list [default: none]
    // They are texts here, because clap would quote an invalid one with its password.
    #[arg(
        long,
        env = "SERIATIM_ALERTMANAGER_URL",
        hide_env_values = true,
        value_name = "URL,…",
        value_delimiter = ','
    )]
    alertmanager_url: Vec<String>,

    /// Labels that are added to the alerts that go there [default: none]
    #[arg(long, env = "SERIATIM_ALERT_LABEL", value_name = "NAME=VALUE,…", value_delimiter = ',', value_parser = label)]
    alert_label: Vec<(String, String)>,

    /// Where people reach the console, for the links in alerts [default: none]
    #[arg(long, env = "SERIATIM_EXTERNAL_URL", value_name = "URL", value_parser = external_url)]
    external_url: Option<Url>,
}

impl Alerts {
    /// # Errors
    /// An address cannot be used, or a label is given twice.
    pub fn options(self) -> anyhow::Result<NotifierOptions> {
        let Alerts { alertmanager_url, alert_label: labels, external_url } = self;
        for (at, (name, _)) in labels.iter().enumerate() {
            ensure!(labels[..at].iter().all(|(other, _)| other != name), "--alert-label names \"{name}\" twice");
        }
        let alertmanagers = alertmanager_url.iter().enumerate().filter(|(_, url)| !url.is_empty()).map(|(at, url)| {
            Alertmanager::new(url).map_err(|why| anyhow!("cannot use address {} of --alertmanager-url: {why}", at + 1))
        });
        Ok(NotifierOptions { alertmanagers: alertmanagers.collect::<anyhow::Result<_>>()?, labels, external_url })
    }
}

/// With any other name, older Alertmanagers would refuse every alert.
fn label(text: &str) -> anyhow::Result<(String, String)> {
    let (name, value) = text.split_once('=').context("write NAME=VALUE")?;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    ensure!(
        is_plain && name.starts_with(|first: char| !first.is_ascii_digit()),
        "a name consists of letters, digits and _, and does not start with a digit"
    );
    Ok((name.to_owned(), value.to_owned()))
}

fn external_url(text: &str) -> anyhow::Result<Url> {
    let is_plain = |url: &Url| ["http", "https"].contains(&url.scheme()) && !text.contains(['@', '?', '#']);
    Url::parse(text).ok().filter(is_plain).context("write http[s]://HOST[:PORT][/PATH]")
}
