//! Connection URLs, as libpq reads them: `postgres://role:password@host:port,host:port/database?name=value`.

use anyhow::{Context, ensure};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

/// An unknown one is refused, because it may ask for a protection.
const PARAMETERS: &str = "host, port, user, password, dbname, sslmode, sslrootcert, channel_binding, application_name, options, connect_timeout, \
     target_session_attrs";

/// By libpq's names. `host` and `port` are lists, separated by commas.
pub(super) type Parameters = BTreeMap<&'static str, String>;

/// What follows the scheme; `None` for a text that is no URL.
pub(super) fn after_scheme(text: &str) -> Option<&str> {
    text.strip_prefix("postgres://").or(text.strip_prefix("postgresql://"))
}

/// `url` is without its scheme. No error quotes it, since it may have a password.
pub(super) fn parse(url: &str) -> anyhow::Result<Parameters> {
    let (url, query) = url.split_once('?').unwrap_or((url, ""));
    let (authority, database) = url.split_once('/').unwrap_or((url, ""));
    let (credentials, addresses) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    ensure!(!database.contains('@'), "in a URL, write a / within a password as %2F, and an @ within a name as %40");
    let (hosts, ports) = hosts_and_ports(addresses);
    let mut given = vec![
        ("host", hosts.as_str()),
        ("port", ports.as_str()),
        ("user", user),
        ("password", password),
        ("dbname", database),
    ];
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let known = pair
            .split_once('=')
            .and_then(|(name, value)| Some((PARAMETERS.split(", ").find(|known| *known == name)?, value)));
        given.push(known.with_context(|| format!("the URL has a parameter other than {PARAMETERS}"))?);
    }
    let mut parameters = Parameters::new();
    for (name, value) in given.into_iter().filter(|(_, value)| !value.is_empty()) {
        parameters.insert(name, percent_decode_str(value).decode_utf8().context("the URL is not UTF-8")?.into_owned());
    }
    Ok(parameters)
}

/// `a:1,[::1]` as `a,[::1]` and `1,`. The ports are empty if there is none.
pub(super) fn hosts_and_ports(addresses: &str) -> (String, String) {
    let addresses = addresses.split(',');
    let (hosts, ports): (Vec<_>, Vec<_>) =
        addresses.map(|it| it.rsplit_once(':').filter(|_| !it.ends_with(']')).unwrap_or((it, ""))).unzip();
    (hosts.join(","), if ports.concat().is_empty() { String::new() } else { ports.join(",") })
}
