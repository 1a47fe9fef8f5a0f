//! `pg_hba.conf`: one rule a line, in fields parted by blanks; a field may be a list.
//!
//! What PostgreSQL knows and this server does not is an error here: a rule that is left out might let somebody in.

use super::rules::{Address, Certificate, Encryption, Method, Rule, Word};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const WORD_BYTES_MAX: usize = 255;
/// Files that name files.
const DEPTH_MAX: usize = 10;
const WORDS_MAX: usize = 100_000;

/// The text of another file, by the name that stands in a rule.
pub type Include<'a> = dyn Fn(&str) -> Result<String, String> + 'a;

/// A line that is not empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub number: usize,
    /// The rule, or what is wrong with it.
    pub rule: Result<Rule, String>,
    pub shown: Shown,
}

/// A rule as `pg_hba_file_rules` has it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shown {
    pub kind: String,
    pub databases: Vec<String>,
    pub users: Vec<String>,
    pub address: Option<String>,
    pub netmask: Option<String>,
    pub method: String,
    pub options: Vec<String>,
}

/// All lines, the wrong ones too.
pub fn read(text: &str, include: &Include<'_>) -> Vec<Line> {
    let mut lines = Vec::new();
    for (number, text) in joined(text) {
        let mut shown = Shown::default();
        let rule = match fields(&text, include, 0) {
            Ok(fields) if fields.is_empty() => continue,
            Ok(fields) => rule(fields, &mut shown),
            Err(error) => Err(error),
        };
        let shown = if rule.is_ok() { shown } else { Shown::default() };
        lines.push(Line { number, rule, shown });
    }
    lines
}

/// Lines with their numbers. One that ends in a backslash goes on in the next.
fn joined(text: &str) -> Vec<(usize, String)> {
    let mut joined: Vec<(usize, String)> = Vec::new();
    let mut goes_on = false;
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim_end_matches('\r');
        let (line, continues) = line.strip_suffix('\\').map_or((line, false), |line| (line, true));
        match joined.last_mut().filter(|_| goes_on) {
            Some((_, before)) => before.push_str(line),
            None => joined.push((number, line.to_owned())),
        }
        goes_on = continues;
    }
    joined
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r')
}

/// The words of a line, list by list.
fn fields(line: &str, include: &Include<'_>, depth: usize) -> Result<Vec<Vec<Word>>, String> {
    let mut fields = Vec::new();
    let mut rest = line;
    loop {
        let mut field = Vec::new();
        loop {
            let (word, more, behind) = next_word(rest)?;
            rest = behind;
            let Some(word) = word else { break };
            match word.text.strip_prefix('@').filter(|name| !word.quoted && !name.is_empty()) {
                Some(name) => field.extend(included(name, include, depth)?),
                None => field.push(word),
            }
            if field.len() > WORDS_MAX {
                return Err(format!("more than {WORDS_MAX} names"));
            }
            if !more {
                break;
            }
        }
        if field.is_empty() {
            return Ok(fields);
        }
        fields.push(field);
    }
}

/// All words of another file.
fn included(name: &str, include: &Include<'_>, depth: usize) -> Result<Vec<Word>, String> {
    if depth == DEPTH_MAX {
        return Err(format!("could not open secondary authentication file \"@{name}\": files name each other"));
    }
    let text = include(name)?;
    let mut words = Vec::new();
    for (_, line) in joined(&text) {
        words.extend(fields(&line, include, depth + 1)?.into_iter().flatten());
    }
    Ok(words)
}

/// A word, whether its list goes on, and what is behind it.
fn next_word(text: &str) -> Result<(Option<Word>, bool, &str), String> {
    let text = text.trim_start_matches(|c| is_blank(c) || c == ',');
    let (mut word, mut in_quotes, mut was_quote, mut quoted) = (String::new(), false, false, false);
    let mut characters = text.char_indices();
    let (more, behind) = loop {
        let Some((at, c)) = characters.next() else { break (false, "") };
        match c {
            '#' if !in_quotes => break (false, ""),
            ',' if !in_quotes => break (true, &text[at + 1..]),
            c if is_blank(c) && !in_quotes => break (false, &text[at..]),
            _ => {}
        }
        if c != '"' || was_quote {
            word.push(c);
        }
        // Two of them are one.
        was_quote = in_quotes && c == '"' && !was_quote;
        if c == '"' {
            in_quotes = !in_quotes;
            quoted |= word.is_empty();
        }
        if word.len() > WORD_BYTES_MAX {
            return Err("authentication file token too long".to_owned());
        }
    };
    Ok(((!word.is_empty() || quoted).then_some(Word { text: word, quoted }), more, behind))
}

fn single(field: Vec<Word>, several: &str) -> Result<Word, String> {
    match <[Word; 1]>::try_from(field) {
        Ok([word]) => Ok(word),
        Err(_) => Err(format!("multiple values specified for {several}")),
    }
}

fn texts(words: &[Word]) -> Vec<String> {
    words.iter().map(|word| word.text.clone()).collect()
}

fn rule(fields: Vec<Vec<Word>>, shown: &mut Shown) -> Result<Rule, String> {
    let mut fields = fields.into_iter();
    let kind = single(fields.next().unwrap_or_default(), "connection type")?.text;
    let encryption = match kind.as_str() {
        "local" | "host" => Encryption::Any,
        "hostssl" => Encryption::Tls,
        "hostnossl" => Encryption::NoTls,
        "hostgssenc" => Encryption::Gss,
        "hostnogssenc" => Encryption::NoGss,
        _ => return Err(format!("invalid connection type \"{kind}\"")),
    };
    let databases = fields.next().ok_or("end-of-line before database specification")?;
    let users = fields.next().ok_or("end-of-line before role specification")?;
    (shown.databases, shown.users) = (texts(&databases), texts(&users));
    let address = match kind.as_str() {
        "local" => None,
        _ => {
            let given = fields.next().ok_or("end-of-line before IP address specification")?;
            let given = single(given, "host address")?;
            Some(address(&given, &mut fields, shown)?)
        }
    };
    let method = single(fields.next().ok_or("end-of-line before authentication method")?, "authentication type")?.text;
    let mut certificate = if method == "cert" { Certificate::OfRole } else { Certificate::NotAsked };
    let method_known = match method.as_str() {
        "trust" => Method::Trust,
        "reject" => Method::Reject,
        // Passwords are kept as SCRAM verifiers; PostgreSQL checks them so, too.
        "scram-sha-256" | "md5" => Method::Password,
        "cert" if encryption == Encryption::Tls => Method::Certificate,
        "cert" => return Err("cert authentication is only supported on hostssl connections".to_owned()),
        "peer" if kind != "local" => return Err("peer authentication is only supported on local sockets".to_owned()),
        // Nobody comes that way.
        "peer" | "ident" if kind == "local" => Method::Reject,
        "password" | "ident" | "gss" | "sspi" | "pam" | "bsd" | "ldap" | "radius" => {
            return Err(format!("invalid authentication method \"{method}\": not supported by this build"));
        }
        _ => return Err(format!("invalid authentication method \"{method}\"")),
    };
    for option in fields.flatten() {
        let (name, value) = option
            .text
            .split_once('=')
            .ok_or_else(|| format!("authentication option not in name=value format: {}", option.text))?;
        match (name, value) {
            ("clientcert", _) if encryption != Encryption::Tls => {
                return Err("clientcert can only be configured for \"hostssl\" rows".to_owned());
            }
            ("clientcert", "verify-full") => certificate = Certificate::OfRole,
            ("clientcert", "verify-ca") if method == "cert" => {
                return Err("clientcert only accepts \"verify-full\" when using \"cert\" authentication".to_owned());
            }
            ("clientcert", "verify-ca") => certificate = Certificate::Valid,
            ("clientcert", _) => return Err(format!("invalid value for clientcert: \"{value}\"")),
            ("map", _) => return Err("authentication option \"map\" is not supported by this build".to_owned()),
            _ => return Err(format!("unrecognized authentication option name: \"{name}\"")),
        }
        shown.options.push(option.text.clone());
    }
    if method == "cert" && shown.options.is_empty() {
        shown.options.push("clientcert=verify-full".to_owned());
    }
    (shown.kind, shown.method) = (kind, method);
    Ok(Rule { encryption, databases, users, address, method: method_known, certificate })
}

fn mask(bits_count: u32, is_v6: bool) -> IpAddr {
    match is_v6 {
        true => Ipv6Addr::from(u128::MAX.checked_shl(128 - bits_count).unwrap_or(0)).into(),
        false => Ipv4Addr::from(u32::MAX.checked_shl(32 - bits_count).unwrap_or(0)).into(),
    }
}

fn address(given: &Word, fields: &mut impl Iterator<Item = Vec<Word>>, shown: &mut Shown) -> Result<Address, String> {
    let text = &given.text;
    shown.address = Some(text.clone());
    for (keyword, address) in [("all", Address::All), ("samehost", Address::SameHost), ("samenet", Address::SameNet)] {
        if given.is(keyword) {
            return Ok(address);
        }
    }
    let (host, bits_count) = text.split_once('/').map_or((text.as_str(), None), |(host, bits)| (host, Some(bits)));
    let Ok(address) = host.parse::<IpAddr>() else {
        return match bits_count {
            Some(_) => Err(format!("specifying both host name and CIDR mask is invalid: \"{text}\"")),
            None if host.starts_with('.') => {
                Err(format!("host names by their ending are not supported by this build: \"{host}\""))
            }
            None => Ok(Address::Name(host.to_owned())),
        };
    };
    let mask = match bits_count {
        Some(bits_count) => {
            let most = if address.is_ipv6() { 128 } else { 32 };
            let count = bits_count.parse::<u32>().ok().filter(|count| *count <= most);
            mask(count.ok_or_else(|| format!("invalid CIDR mask in address \"{text}\""))?, address.is_ipv6())
        }
        None => {
            let given = single(fields.next().ok_or("end-of-line before netmask specification")?, "netmask")?.text;
            let mask = given
                .parse::<IpAddr>()
                .map_err(|_| format!("invalid IP mask \"{given}\": Name or service not known"))?;
            if mask.is_ipv4() != address.is_ipv4() {
                return Err("IP address and mask do not match".to_owned());
            }
            mask
        }
    };
    (shown.address, shown.netmask) = (Some(address.to_string()), Some(mask.to_string()));
    Ok(Address::Range { address, mask })
}
