//! Where the server is, and who logs in. A URL wins over the flags, and these win over libpq's variables.

use super::connection::Connection;
use super::password_file;
use super::url::{self, Parameters};
use crate::client_tls::{self, Encrypted, SslMode, lacks_password};
use anyhow::{Context, anyhow, bail, ensure};
use clap::ValueEnum;
use proto::boxed;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_postgres::config::ChannelBinding;
use tokio_postgres::{Client, Config};

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 5433;
/// A machine that is switched off must not keep a client from trying the next one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The variables that no flag reads.
const VARIABLES: [(&str, &str); 7] = [
    ("host", "PGHOST"),
    ("port", "PGPORT"),
    ("password", "PGPASSWORD"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("application_name", "PGAPPNAME"),
    ("options", "PGOPTIONS"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
];
const HEADING: &str = "Connection";

/// How a client logs in.
#[derive(Clone, clap::Args)]
#[command(disable_help_flag = true)]
pub struct Login {
    /// The server's host, or several separated by commas [default: PGHOST, or 127.0.0.1]
    #[arg(long, short = 'h', value_name = "HOST", help_heading = HEADING)]
    host: Option<String>,

    /// The server's port, or one for each host [default: PGPORT, or 5433]
    #[arg(long, short = 'p', value_name = "PORT", help_heading = HEADING)]
    port: Option<String>,

    /// Host and port in one, or several separated by commas
    #[arg(long, env = "SERIATIM_SQL_ADDR", value_name = "HOST:PORT", help_heading = HEADING)]
    sql_addr: Option<String>,

    /// The role to log in as. Its password comes from PGPASSWORD or ~/.pgpass, or is asked for
    #[arg(long, short = 'U', default_value = "postgres", env = "PGUSER", value_name = "ROLE", help_heading = HEADING)]
    user: String,

    /// The database, or a URL such as `postgres://role@db1,db2/name` [default: the one named like the role]
    #[arg(long, short = 'd', env = "PGDATABASE", hide_env_values = true, value_name = "NAME", help_heading = HEADING)]
    database: Option<String>,

    /// Never asks for a password
    #[arg(long, short = 'w', help_heading = HEADING)]
    no_password: bool,

    /// Takes only a server with a certificate of the CA in this file. Without --sslmode, the connection must be encrypted and
    /// the certificate be for the host that was asked for
    #[arg(long, env = "PGSSLROOTCERT", value_name = "FILE", help_heading = HEADING)]
    ca_file: Option<PathBuf>,

    /// Whether to encrypt and what to check, as in libpq [default: prefer, with --ca-file verify-full]
    #[arg(long, env = "PGSSLMODE", value_name = "MODE", help_heading = HEADING)]
    sslmode: Option<SslMode>,

    /// Print help, as does -h without a host
    #[arg(long = "help", action = clap::ArgAction::Help)]
    _help: Option<bool>,

    /// If there are any, they replace those of the flags and variables.
    #[arg(skip)]
    chosen: Parameters,

    /// The password that was typed, for all connections of the command.
    #[arg(skip)]
    typed: Arc<OnceLock<String>>,
}

impl Login {
    fn parameters(&self) -> anyhow::Result<Parameters> {
        if !self.chosen.is_empty() {
            return Ok(self.chosen.clone());
        }
        let mut given = VARIABLES.map(|(name, variable)| (name, std::env::var(variable).ok())).to_vec();
        let plain = |flag: &Option<String>| flag.clone().filter(|text| url::after_scheme(text).is_none());
        let (hosts, mut ports) = url::hosts_and_ports(&plain(&self.sql_addr).unwrap_or_default());
        if self.host.is_some() {
            ports.truncate(ports.find(',').unwrap_or(ports.len()));
        }
        given.extend([
            ("host", Some(hosts)),
            ("port", Some(ports)),
            ("host", plain(&self.host)),
            ("port", self.port.clone()),
        ]);
        given.extend([("user", Some(self.user.clone())), ("dbname", plain(&self.database))]);
        let given =
            given.into_iter().filter_map(|(name, value)| Some((name, value.filter(|value| !value.is_empty())?)));
        let mut parameters = Parameters::new();
        parameters.extend(given);
        for text in [&self.sql_addr, &self.host, &self.database].into_iter().flatten() {
            parameters.extend(url::after_scheme(text).map(url::parse).transpose()?.unwrap_or_default());
        }
        Ok(parameters)
    }

    /// The same login for another database or URL, and perhaps another role. A password is kept only for its role and server.
    pub(crate) fn switched(&self, database: &str, role: Option<&str>) -> anyhow::Result<Login> {
        let mut changes = match url::after_scheme(database) {
            Some(rest) => url::parse(rest)?,
            None => Parameters::from([("dbname", database.to_owned())]),
        };
        changes.extend(role.map(|role| ("user", role.to_owned())));
        let mut login = Login { chosen: self.parameters()?, ..self.clone() };
        let differs = |name: &str| changes.get(name).is_some_and(|value| login.chosen.get(name) != Some(value));
        if ["host", "port", "user"].into_iter().any(differs) {
            login.typed = Arc::default();
            login.chosen.remove("password");
            login.chosen.extend(std::env::var("PGPASSWORD").ok().map(|password| ("password", password)));
        }
        login.chosen.extend(changes);
        Ok(login)
    }

    /// The same login, at these hosts unless it names any.
    pub(crate) fn defaulting_to(&self, hosts: &[&str]) -> anyhow::Result<Login> {
        let mut chosen = self.parameters()?;
        chosen.entry("host").or_insert_with(|| hosts.join(","));
        Ok(Login { chosen, ..self.clone() })
    }

    /// The password and the CA for the cluster's HTTP port. Call it after a login, which may have asked for the password.
    pub(crate) fn for_http(&self, config: &Config) -> anyhow::Result<(Option<String>, Option<PathBuf>)> {
        let parameters = self.parameters()?;
        let password =
            addresses(&parameters)?.iter().find_map(|(host, port)| password(&parameters, config, host, *port));
        let ca_file = parameters.get("sslrootcert").map(PathBuf::from).or_else(|| self.ca_file.clone());
        Ok((password.or_else(|| self.typed.get().cloned()), ca_file))
    }

    /// The same login, with its password, at another server that is known to be of the same cluster.
    pub(crate) fn at(&self, host: &str, port: u16) -> anyhow::Result<Login> {
        let (mut chosen, (password, _)) = (self.parameters()?, self.for_http(&self.config("")?)?);
        chosen.extend([("host", host.to_owned()), ("port", port.to_string())]);
        chosen.extend(password.map(|password| ("password", password)));
        Ok(Login { chosen, no_password: true, ..self.clone() })
    }

    /// The address of each server, with a login that asks for no password.
    pub(crate) fn for_each_server(&self) -> anyhow::Result<Vec<(String, Login)>> {
        let parameters = self.parameters()?;
        let login = |(host, port): (String, u16)| {
            let (address, mut chosen) = (format!("{host}:{port}"), parameters.clone());
            chosen.extend([("host", host), ("port", port.to_string())]);
            (address, Login { chosen, no_password: true, ..self.clone() })
        };
        Ok(addresses(&parameters)?.into_iter().map(login).collect())
    }

    /// Everything but the addresses, which [`Login::connect`] adds.
    ///
    /// # Errors
    /// A URL or a variable that libpq would refuse.
    pub fn config(&self, application_name: &str) -> anyhow::Result<Config> {
        let (parameters, mut config) = (self.parameters()?, Config::new());
        let get = |name: &str| parameters.get(name).map(String::as_str);
        let user = get("user").unwrap_or("postgres");
        config.user(user).dbname(get("dbname").unwrap_or(user));
        config.application_name(get("application_name").unwrap_or(application_name));
        let seconds =
            get("connect_timeout").map(str::parse::<u64>).transpose().context("connect_timeout must be in seconds")?;
        if seconds != Some(0) {
            config.connect_timeout(seconds.map_or(CONNECT_TIMEOUT, Duration::from_secs));
        }
        if let Some(options) = get("options") {
            config.options(options);
        }
        config.channel_binding(match get("channel_binding") {
            Some("disable") => ChannelBinding::Disable,
            Some("prefer") | None => ChannelBinding::Prefer,
            Some("require") => ChannelBinding::Require,
            _ => bail!("PGCHANNELBINDING must be disable, prefer or require"),
        });
        let takes_any =
            matches!(get("target_session_attrs"), None | Some("any" | "read-write" | "primary" | "prefer-standby"));
        ensure!(takes_any, "every server reads and writes, so none matches this target_session_attrs");
        Ok(config)
    }

    /// Opens a session for the tool's own SQL, in which `seriatim.builtins_only` is on.
    ///
    /// # Errors
    /// When there is no server, or it does not let one in.
    #[boxed]
    pub async fn connect(&self, config: &Config) -> anyhow::Result<Client> {
        let options = format!("{} -c {}=on", config.get_options().unwrap_or_default(), super::BUILTINS_ONLY);
        let mut config = config.clone();
        config.options(options.trim_start());
        self.connect_plainly(&config).await
    }

    /// As `connect`, but adds no start-up option, which a connection pooler may refuse. The session's SQL must have no operator, and
    /// must name the schema of each function and type.
    pub(crate) async fn connect_plainly(&self, config: &Config) -> anyhow::Result<Client> {
        self.first(config, client_tls::attempt).await
    }

    /// Opens a session for a user's SQL, or for a command that shows what the server says.
    pub(crate) async fn open(&self, application_name: &str) -> anyhow::Result<Connection> {
        self.first(&self.config(application_name)?, Connection::open).await
    }

    /// Tries the servers in their order.
    async fn first<T, F>(&self, config: &Config, attempt: fn(Config, Encrypted) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let parameters = self.parameters()?;
        let ca_file = parameters.get("sslrootcert").map(Path::new).or(self.ca_file.as_deref());
        let mode = match (parameters.get("sslmode"), self.sslmode) {
            (Some(mode), _) => SslMode::from_str(mode, false).map_err(|_| anyhow!("there is no sslmode \"{mode}\""))?,
            (None, Some(mode)) => mode,
            _ if ca_file.is_some() => SslMode::VerifyFull,
            _ if std::env::var("PGREQUIRESSL").is_ok_and(|value| value.starts_with('1')) => SslMode::Require,
            _ => SslMode::Prefer,
        };

        let mut failure = None::<anyhow::Error>;
        let addresses = addresses(&parameters)?;
        for (later_count, (host, port)) in (0..addresses.len()).rev().zip(addresses) {
            // The client library limits only the wait for TCP, which a frozen server still answers.
            let is_limited = later_count > 0 || parameters.contains_key("connect_timeout");
            let limit = config.get_connect_timeout().copied().filter(|_| is_limited).unwrap_or(Duration::MAX);
            let (mut config, place) = (config.clone(), format!("{host}:{port}"));
            config.host(&host).port(port);
            // Options that a command has set come last, and so win.
            if let Some(given) = parameters.get("options").filter(|given| config.get_options() != Some(given.as_str()))
            {
                let options = format!("{given} {}", config.get_options().unwrap_or_default());
                config.options(options);
            }
            let password = password(&parameters, &config, &host, port);
            let error = loop {
                if let Some(password) = password.as_ref().or(self.typed.get()) {
                    config.password(password);
                }
                let connecting = client_tls::negotiate(&config, mode, ca_file, &place, attempt);
                let connected = tokio::time::timeout(limit, connecting).await;
                match connected.unwrap_or_else(|_| Err(anyhow!("cannot connect to {place}: timed out"))) {
                    Ok(connected) => return Ok(connected),
                    Err(error) if lacks_password(&error) && self.ask_for_password()? => {}
                    Err(error) => break error,
                }
            };
            failure = Some(match failure {
                Some(earlier) => error.context(format!("{earlier:#}\nnext server")),
                None => error,
            });
        }
        Err(failure.expect("there is at least one address"))
    }

    /// `false` if there is nobody to ask, or it was asked for before.
    pub(crate) fn ask_for_password(&self) -> anyhow::Result<bool> {
        let has_terminal = std::io::stdin().is_terminal() || std::io::stderr().is_terminal();
        if self.no_password || !has_terminal || self.typed.get().is_some() {
            return Ok(false);
        }
        let prompt = format!("Password for role {}: ", self.config("")?.get_user().unwrap_or_default());
        Ok(self.typed.set(rpassword::prompt_password(prompt).context("cannot read the password")?).is_ok())
    }
}

fn password(parameters: &Parameters, config: &Config, host: &str, port: u16) -> Option<String> {
    let (database, user) = (config.get_dbname().unwrap_or_default(), config.get_user().unwrap_or_default());
    let listed = |host: &str| password_file::look_up([host, &port.to_string(), database, user]);
    let password = parameters.get("password").cloned().or_else(|| listed(host));
    password.or_else(|| (!parameters.contains_key("host")).then(|| listed("localhost"))?)
}

fn addresses(parameters: &Parameters) -> anyhow::Result<Vec<(String, u16)>> {
    let list =
        |name: &str| parameters.get(name).map_or("", String::as_str).split(',').map(str::trim).collect::<Vec<_>>();
    let (hosts, ports) = (list("host"), list("port"));
    ensure!(
        ports.len() == 1 || ports.len() == hosts.len(),
        "there are {} ports for {} hosts",
        ports.len(),
        hosts.len()
    );
    let mut addresses = Vec::new();
    for (host, port) in hosts.into_iter().zip(ports.into_iter().cycle()) {
        ensure!(!host.starts_with('/'), "the server has no Unix socket in {host}; name its host with -h or PGHOST");
        let port = if port.is_empty() { DEFAULT_PORT } else { port.parse().context("the port must be a number")? };
        addresses.push((if host.is_empty() { DEFAULT_HOST } else { host.trim_matches(['[', ']']) }.to_owned(), port));
    }
    Ok(addresses)
}
