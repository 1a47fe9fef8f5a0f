//! The files of a data directory that PostgreSQL's users know: `postgresql.conf`, `pg_hba.conf`, `passfile`. Read at the start,
//! on SIGHUP and by `pg_reload_conf()`.

use super::postgres_conf::{self, Setting};
use crate::serve::Stop;
use anyhow::bail;
use network::tls::{ClientPolicy, Tls};
use service::access::{Access, Line, Rules, Surroundings};
use service::{Configuration, ConfigurationFiles, Configured, access};
use settings::Variables;
use std::io::{ErrorKind, IsTerminal};
use std::net::{IpAddr, ToSocketAddrs};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::warn;

/// Names of hosts are looked up again so often.
const HOSTS_INTERVAL: Duration = Duration::from_secs(60);

const ACCESS_FILE: &str = "pg_hba.conf";

/// Debian's package writes `ssl = on` with this self-signed certificate into every `postgresql.conf`.
const PLACEHOLDER_CERTIFICATE: &str = "/etc/ssl/certs/ssl-cert-snakeoil.pem";

/// Where the files are, and what holds without them.
pub struct Files {
    pub data_dir: PathBuf,
    pub trust: bool,
    /// `None`: clients cannot encrypt.
    pub tls: Option<Arc<Tls>>,
}

impl Files {
    /// # Errors
    /// With all that is wrong in the files.
    pub fn open(self) -> anyhow::Result<Arc<Configuration>> {
        let usual = self.data_dir.join(ACCESS_FILE);
        if self.trust && usual.exists() {
            bail!("--trust lets everybody in, and {} says who may: give one of them", usual.display());
        }
        let reader = Reader { files: self, had_settings: AtomicBool::new(false), had_rules: AtomicBool::new(false) };
        match Configuration::open(reader) {
            Ok(configuration) => Ok(Arc::new(configuration)),
            Err(errors) => bail!("{}", errors.join("\n")),
        }
    }

    /// Holds clients to what the settings and the rules demand of TLS.
    fn set_up_tls(&self, settings: &[Setting], rules: &Rules) -> Result<(), String> {
        let value = |name: &str| postgres_conf::value(settings, name);
        let Some(tls) = &self.tls else {
            return match value("ssl").is_some_and(|ssl| Variables::boolean(ssl) != Some(false)) {
                // No operator has asked for it, and rules and clients that require TLS still refuse to do without.
                true if value("ssl_cert_file") == Some(PLACEHOLDER_CERTIFICATE) => {
                    warn!("connections are not encrypted: Debian's placeholder certificate is not used");
                    Ok(())
                }
                true => Err("postgresql.conf has ssl = on, but the server has no certificate: \
                             start it with --tls, or with --ssl-cert-file and --ssl-key-file"
                    .to_owned()),
                false => Ok(()),
            };
        };
        let file = |name: &str| {
            let Some(path) = value(name).map(|given| self.data_dir.join(given)) else { return Ok(None) };
            let read = std::fs::read(&path);
            read.map(Some).map_err(|error| format!("could not read {name} \"{}\": {error}", path.display()))
        };
        let policy = ClientPolicy {
            asks_for_certificate: rules.ask_for_certificates(),
            authorities: file("ssl_ca_file")?,
            revocations: file("ssl_crl_file")?,
            needs_tls13: value("ssl_min_protocol_version").is_some_and(|least| least.eq_ignore_ascii_case("TLSv1.3")),
        };
        tls.set_client_policy(policy).map_err(|error| error.message)
    }
}

/// Remembers which files it has read. One that has gone since is an error, because the defaults may let more clients in.
struct Reader {
    files: Files,
    had_settings: AtomicBool,
    had_rules: AtomicBool,
}

/// Where the access rules are.
fn access_file(data_dir: &Path, settings: &[Setting]) -> PathBuf {
    data_dir.join(postgres_conf::value(settings, "hba_file").unwrap_or(ACCESS_FILE))
}

/// A link to nothing and a file that cannot be looked at are not absent: reading them reports why.
fn is_absent(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

fn missing(path: &Path) -> Vec<String> {
    vec![format!("could not open configuration file \"{}\": No such file or directory", path.display())]
}

/// All lines of a file of access rules; `None` when there is none.
fn lines(path: &Path) -> Result<Option<Vec<Line>>, String> {
    let text = |path: &Path| {
        std::fs::read_to_string(path).map_err(|error| format!("could not open file \"{}\": {error}", path.display()))
    };
    if is_absent(path) {
        return Ok(None);
    }
    let beside = |name: &str| text(&path.parent().unwrap_or(Path::new(".")).join(name));
    Ok(Some(access::read(&text(path)?, &beside)))
}

/// # Errors
/// With all that is wrong in them.
fn rules(path: &Path) -> Result<Option<Rules>, Vec<String>> {
    let Some(lines) = lines(path).map_err(|error| vec![error])? else { return Ok(None) };
    let place = |line: &Line| format!("line {} of configuration file \"{}\"", line.number, path.display());
    let wrong = lines.iter().filter_map(|line| Some(format!("{}: {}", place(line), line.rule.as_ref().err()?)));
    let wrong = wrong.collect::<Vec<_>>();
    if lines.is_empty() {
        return Err(vec![format!("configuration file \"{}\" contains no entries", path.display())]);
    }
    if wrong.is_empty() { Ok(Some(Rules::of(lines))) } else { Err(wrong) }
}

fn addresses_of(host: &str) -> Vec<IpAddr> {
    match (host, 0).to_socket_addrs() {
        Ok(found) => found.map(|address| address.ip().to_canonical()).collect(),
        Err(error) => {
            warn!(host, %error, "a host that pg_hba.conf names has no address");
            Vec::new()
        }
    }
}

fn surroundings(rules: &Rules) -> Surroundings {
    let own = if_addrs::get_if_addrs().unwrap_or_default().into_iter().map(|interface| match interface.addr {
        if_addrs::IfAddr::V4(address) => (address.ip.into(), address.netmask.into()),
        if_addrs::IfAddr::V6(address) => (address.ip.into(), address.netmask.into()),
    });
    let hosts = rules.hosts().into_iter().map(|name| (name.clone(), addresses_of(&name))).collect();
    Surroundings { own: own.collect(), hosts }
}

impl ConfigurationFiles for Reader {
    fn read(&self) -> Result<Configured, Vec<String>> {
        let Files { data_dir, trust, tls } = &self.files;
        let settings_file = data_dir.join(postgres_conf::FILE);
        let has_settings = !is_absent(&settings_file);
        if !has_settings && self.had_settings.load(Ordering::Relaxed) {
            return Err(missing(&settings_file));
        }
        let settings = postgres_conf::read(data_dir)?;
        let path = access_file(data_dir, &settings);
        let is_expected =
            postgres_conf::value(&settings, "hba_file").is_some() || self.had_rules.load(Ordering::Relaxed);
        let (rules, has_rules) = match rules(&path)? {
            Some(rules) => (rules, true),
            None if is_expected => return Err(missing(&path)),
            None if *trust => (Access::trusting(), false),
            None => (Access::usual(tls.is_some()), false),
        };
        self.files.set_up_tls(&settings, &rules).map_err(|error| vec![error])?;
        self.had_settings.store(has_settings, Ordering::Relaxed);
        self.had_rules.store(has_rules, Ordering::Relaxed);
        let settings = settings.into_iter().map(|setting| (setting.name, setting.value)).collect();
        Ok(Configured { surroundings: surroundings(&rules), rules, settings })
    }

    fn access_lines(&self) -> Vec<Line> {
        let settings = postgres_conf::read(&self.files.data_dir).unwrap_or_default();
        lines(&access_file(&self.files.data_dir, &settings)).ok().flatten().unwrap_or_default()
    }
}

/// Waits for a hangup. It asks for the files as they are now, unless the terminal was closed: the process goes with it.
async fn hung_up(hangup: &mut Signal, stop: &Stop) {
    hangup.recv().await;
    if std::io::stderr().is_terminal() {
        stop.request();
    }
}

/// Until `stop`.
///
/// # Errors
/// When the process gets no signals.
pub fn watch(configuration: &Arc<Configuration>, stop: &Stop) -> anyhow::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    let (configuration, stop) = (Arc::clone(configuration), stop.clone());
    tokio::spawn(async move {
        loop {
            let reload = tokio::select! {
                () = stop.requested() => return,
                () = hung_up(&mut hangup, &stop) => true,
                () = tokio::time::sleep(HOSTS_INTERVAL) => false,
            };
            let configuration = Arc::clone(&configuration);
            let read = tokio::task::spawn_blocking(move || match reload {
                // The log has the errors.
                true => drop(configuration.reload()),
                false => configuration.access.look_up(surroundings),
            });
            if let Err(error) = read.await {
                tracing::error!(%error, "the configuration files were not read");
            }
        }
    });
    Ok(())
}

/// The machines that may call a data node as its coordinator, by the node's `pg_hba.conf`: its roles are the coordinator's to
/// check. `None`: all.
pub type Callers = Option<Arc<dyn Fn(IpAddr) -> bool + Send + Sync>>;

/// # Errors
/// With all that is wrong in the file.
pub fn callers(data_dir: &Path, stop: &Stop) -> anyhow::Result<Callers> {
    let all = |errors: Vec<String>| anyhow::anyhow!("{}", errors.join("\n"));
    let settings = postgres_conf::read(data_dir).map_err(all)?;
    let path = access_file(data_dir, &settings);
    let read = rules(&path).map_err(all)?;
    if read.is_none() && postgres_conf::value(&settings, "hba_file").is_some() {
        return Err(all(missing(&path)));
    }
    let mut hangup = signal(SignalKind::hangup())?;
    let Some(first) = read else {
        let stop = stop.clone();
        tokio::spawn(async move {
            while !stop.is_requested() {
                hung_up(&mut hangup, &stop).await;
            }
        });
        return Ok(None);
    };
    tracing::info!(file = %path.display(), "only machines of pg_hba.conf may be this node's coordinator; it checks the roles");
    let access = Arc::new(Access::new(first.clone(), surroundings(&first)));
    let (known, stop) = (Arc::clone(&access), stop.clone());
    tokio::spawn(async move {
        loop {
            tokio::select! {
                () = stop.requested() => return,
                () = hung_up(&mut hangup, &stop) => match rules(&path) {
                    Ok(Some(rules)) => known.set(rules.clone(), surroundings(&rules)),
                    Ok(None) => warn!(file = %path.display(), "the file is gone: its last rules hold on"),
                    Err(errors) => errors.iter().for_each(|error| tracing::error!("{error}")),
                },
                () = tokio::time::sleep(HOSTS_INTERVAL) => known.look_up(surroundings),
            }
        }
    });
    Ok(Some(Arc::new(move |machine| access.let_in(machine))))
}

/// The password of role `postgres` in a `passfile`, as libpq reads them: `host:port:database:user:password`.
pub fn password(data_dir: &Path) -> Option<String> {
    let path = data_dir.join("passfile");
    let mode = std::fs::metadata(&path).ok()?.permissions().mode();
    if mode & 0o077 != 0 {
        warn!(file = %path.display(), "the password file can be read by others and is ignored: chmod 600");
        return None;
    }
    let text = std::fs::read_to_string(&path).ok()?;
    text.lines().filter(|line| !line.starts_with('#')).find_map(password_of_line)
}

fn password_of_line(line: &str) -> Option<String> {
    let (mut fields, mut escaped) = (vec![String::new()], false);
    for c in line.chars() {
        match c {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            ':' if !escaped && fields.len() < 5 => fields.push(String::new()),
            c => fields.last_mut().expect("there is one").push(c),
        }
        escaped = false;
    }
    let [_, _, _, user, password] = <[String; 5]>::try_from(fields).ok()?;
    (matches!(user.as_str(), "postgres" | "*") && !password.is_empty()).then_some(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_is_read_as_libpq_does() {
        assert_eq!(password_of_line("*:*:*:postgres:postgres").as_deref(), Some("postgres"));
        assert_eq!(password_of_line("h:1:d:*:a\\:b\\\\c:d").as_deref(), Some("a:b\\c:d"));
        assert_eq!(password_of_line("*:*:*:testuser:testpass"), None);
        assert_eq!(password_of_line("*:*:*:postgres"), None);
    }
}
