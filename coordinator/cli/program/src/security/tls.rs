//! The files with this machine's key and certificates. They are looked at again and again, so that new ones need no restart.

use crate::serve::Stop;
use anyhow::{Context, bail};
use network::tls::{Identity, Tls};
use proto::{Clock, SystemClock};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info, warn};

/// Between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// The end of a certificate is told of so long before.
const WARNED_BEFORE: Duration = Duration::from_secs(60 * 24 * 3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// What a data node can be told.
#[derive(clap::Args, Clone, Default)]
pub struct MemberTls {
    /// This machine's key and certificate and the cluster's CA, in one file as `seriatim cert` makes it: only members of the
    /// cluster are listened to, and all is encrypted
    #[arg(long, env = "SERIATIM_TLS", value_name = "FILE")]
    tls: Option<PathBuf>,
}

/// What a process with SQL can be told.
#[derive(clap::Args, Clone, Default)]
pub struct SqlTls {
    #[command(flatten)]
    member: MemberTls,

    /// The certificate that clients see, with those behind it [default: that of --tls]
    #[arg(long, env = "SERIATIM_SSL_CERT_FILE", value_name = "FILE", requires = "ssl_key_file")]
    ssl_cert_file: Option<PathBuf>,

    /// Its key
    #[arg(long, env = "SERIATIM_SSL_KEY_FILE", value_name = "FILE", requires = "ssl_cert_file")]
    ssl_key_file: Option<PathBuf>,
}

impl MemberTls {
    /// # Errors
    /// When the file cannot be used.
    pub fn open(&self) -> anyhow::Result<Option<TlsFiles>> {
        SqlTls { member: self.clone(), ..SqlTls::default() }.open()
    }
}

impl SqlTls {
    /// # Errors
    /// When the files cannot be used.
    pub fn open(&self) -> anyhow::Result<Option<TlsFiles>> {
        let client = self.ssl_cert_file.clone().zip(self.ssl_key_file.clone());
        if self.member.tls.is_none() && client.is_none() {
            return Ok(None);
        }
        let paths = Paths { member: self.member.tls.clone(), client };
        let read = paths.read()?;
        let tls = Tls::new(read.member.as_ref(), read.client.as_ref()).with_context(|| paths.name())?;
        Ok(Some(TlsFiles { paths: Arc::new(paths), tls: Arc::new(tls) }))
    }
}

/// What a process shows to others, and where it is from.
#[derive(Clone)]
pub struct TlsFiles {
    paths: Arc<Paths>,
    tls: Arc<Tls>,
}

struct Paths {
    member: Option<PathBuf>,
    client: Option<(PathBuf, PathBuf)>,
}

struct Read {
    member: Option<Identity>,
    client: Option<Identity>,
}

impl Paths {
    fn all(&self) -> impl Iterator<Item = &PathBuf> {
        self.member.iter().chain(self.client.iter().flat_map(|(certificate, key)| [certificate, key]))
    }

    fn name(&self) -> String {
        let names = self.all().map(|path| path.display().to_string()).collect::<Vec<_>>();
        format!("cannot use {}", names.join(", "))
    }

    /// When each of them was written.
    fn written(&self) -> Vec<Option<SystemTime>> {
        self.all().map(|path| std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()).collect()
    }

    fn read(&self) -> anyhow::Result<Read> {
        let member = self.member.as_ref().map(|path| {
            let text = secret(path)?;
            Identity::new(&text, &text).with_context(|| format!("cannot use {}", path.display()))
        });
        let client = self.client.as_ref().map(|(certificate, key)| {
            let text = std::fs::read(certificate).with_context(|| format!("cannot read {}", certificate.display()))?;
            Identity::new(&text, &secret(key)?).with_context(|| self.name())
        });
        Ok(Read { member: member.transpose()?, client: client.transpose()? })
    }
}

/// A file with a key.
fn secret(path: &Path) -> anyhow::Result<Vec<u8>> {
    let name = path.display();
    let mode = std::fs::metadata(path).with_context(|| format!("cannot read {name}"))?.permissions().mode();
    if mode & 0o037 != 0 {
        bail!("the private key in {name} can be read by everybody on this machine: chmod 600 {name}");
    }
    std::fs::read(path).with_context(|| format!("cannot read {name}"))
}

impl TlsFiles {
    pub fn tls(&self) -> Arc<Tls> {
        Arc::clone(&self.tls)
    }

    /// Takes new files when they come, until `stop`: once a minute, and at once on SIGHUP.
    pub fn watch(&self, stop: &Stop) {
        let (files, stop) = (self.clone(), stop.clone());
        tokio::spawn(async move {
            let mut hangup = signal(SignalKind::hangup()).ok();
            let (mut written, mut told) = (files.paths.written(), None);
            loop {
                if let Ok(read) = files.paths.read() {
                    files.tell_of_the_end(&read, &mut told);
                }
                let asked = async {
                    match &mut hangup {
                        Some(hangup) => drop(hangup.recv().await),
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    () = stop.requested() => return,
                    () = asked => {}
                    () = tokio::time::sleep(LOOK_INTERVAL) => if files.paths.written() == written { continue },
                }
                written = files.paths.written();
                files.renew();
            }
        });
    }

    fn renew(&self) {
        let renewed = self.paths.read().and_then(|read| {
            self.tls.renew(read.member.as_ref(), read.client.as_ref()).with_context(|| self.paths.name())
        });
        match renewed {
            Ok(()) => info!("new connections use the certificates as the files have them now"),
            Err(error) => error!(error = format!("{error:#}"), "the certificates stay as they were"),
        }
    }

    /// `told`: when that was last, in seconds since 1970.
    fn tell_of_the_end(&self, read: &Read, told: &mut Option<i64>) {
        let now_s = SystemClock::new().now_us() / 1_000_000;
        if told.is_some_and(|told| now_s - told < WARNING_INTERVAL.as_secs() as i64) {
            return;
        }
        let ends = [&read.member, &read.client].into_iter().flatten().filter_map(Identity::ends).min();
        let Some(left_s) = ends.map(|ends| ends - now_s).filter(|left| *left < WARNED_BEFORE.as_secs() as i64) else {
            return;
        };
        *told = Some(now_s);
        match left_s {
            ..0 => error!("the certificate of this machine has ended: renew it with `seriatim cert renew`"),
            _ => warn!(days = left_s / 86_400, "the certificate of this machine ends soon: `seriatim cert renew`"),
        }
    }
}
