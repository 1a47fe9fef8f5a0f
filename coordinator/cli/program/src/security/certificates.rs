//! `seriatim cert`: a small CA for one cluster, in a directory that stays off the servers, and one file for each machine.
//!
//! A new CA comes in three steps, and nobody is refused between them: all machines get to know it (`new-ca`), all get
//! certificates of it (`renew`), all forget the old one (`renew --drop-old-ca`).

use anyhow::{Context, bail};
use network::tls::{Identity, Member};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use std::collections::BTreeMap;
use std::fs::{OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use time::{Duration, OffsetDateTime};

const CA_YEARS: i64 = 10;
const MACHINE_YEARS: i64 = 3;
const CA_KEY: &str = "ca.key";
const CA_CERTIFICATES: &str = "ca.crt";
const CERTIFICATE_END: &str = "-----END CERTIFICATE-----\n";

#[derive(clap::Subcommand)]
pub enum CertCommand {
    /// A new CA, and a file for each machine
    Create(Machines),
    /// Files for more machines
    Add(Machines),
    /// New certificates for these machines, or for all
    Renew {
        #[command(flatten)]
        dir: Dir,

        /// As their files are named
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,

        /// Does not name the CA before the last `new-ca` any more
        #[arg(long)]
        drop_old_ca: bool,
    },
    /// Another CA, which all machines get to know before any certificate of it is used
    NewCa {
        #[command(flatten)]
        dir: Dir,
    },
    /// Key and certificate for a role, for access rules with `cert`
    Client {
        #[command(flatten)]
        dir: Dir,

        #[arg(value_name = "ROLE")]
        role: String,
    },
    /// Says what a machine's file is good for
    Check {
        #[arg(value_name = "FILE")]
        file: PathBuf,

        /// Whether clients that connect to this host will take it
        #[arg(long, value_name = "NAME")]
        host: Vec<String>,
    },
}

#[derive(clap::Args)]
pub struct Dir {
    /// Where the CA and the files are; its `ca.key` must not be on any server
    #[arg(long, default_value = "certs", value_name = "DIR")]
    dir: PathBuf,
}

#[derive(clap::Args)]
pub struct Machines {
    #[command(flatten)]
    dir: Dir,

    /// A machine that runs `seriatim server`: its name, and all names and addresses that clients use, parted by commas
    #[arg(long, value_name = "HOST,…")]
    server: Vec<String>,

    /// A machine with a coordinator, in the same way
    #[arg(long, value_name = "HOST,…")]
    coordinator: Vec<String>,

    /// A machine with a data node, in the same way; one machine may be both
    #[arg(long, value_name = "HOST,…")]
    node: Vec<String>,
}

/// # Errors
/// What the directory cannot do.
pub fn run(command: &CertCommand) -> anyhow::Result<()> {
    match command {
        CertCommand::Create(machines) => {
            let Machines { dir, .. } = machines;
            if dir.dir.join(CA_KEY).exists() {
                bail!("{} has a CA already: `cert add` makes files for more machines", dir.dir.display());
            }
            let names = machines.names()?;
            std::fs::create_dir_all(&dir.dir).with_context(|| format!("cannot make {}", dir.dir.display()))?;
            let authority = Authority::create(&dir.dir, "")?;
            authority.issue_all(&names)?;
            say("Copy each file to its machine, and start every process there with --tls FILE.");
            say(&format!("Clients get {}. Keep {CA_KEY} off the servers.", dir.dir.join(CA_CERTIFICATES).display()));
            Ok(())
        }
        CertCommand::Add(machines) => Authority::open(&machines.dir.dir)?.issue_all(&machines.names()?),
        CertCommand::Renew { dir, hosts, drop_old_ca } => {
            let mut authority = Authority::open(&dir.dir)?;
            if *drop_old_ca {
                authority.forget_old()?;
            }
            for (host, names) in authority.machines(hosts)? {
                authority.issue(&host, &names)?;
            }
            Ok(())
        }
        CertCommand::NewCa { dir } => {
            let old = Authority::open(&dir.dir)?;
            let new = Authority::create(&dir.dir, &old.certificates)?;
            for host in new.machines(&[])?.into_keys() {
                new.introduce(&host)?;
            }
            say("1. Copy the files to all machines: they know both CAs then, and go on with their certificates.");
            say("2. `seriatim cert renew`, and copy them again.");
            say("3. `seriatim cert renew --drop-old-ca`, and copy them once more.");
            Ok(())
        }
        CertCommand::Client { dir, role } => Authority::open(&dir.dir)?.issue_client(role),
        CertCommand::Check { file, host } => check(file, host),
    }
}

impl Machines {
    /// Of each machine, by the name of its file.
    fn names(&self) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
        let mut machines = BTreeMap::<_, Vec<String>>::new();
        for (member, given) in [(Member::Coordinator, &self.coordinator), (Member::Node, &self.node)] {
            for machine in given.iter().chain(&self.server) {
                let names = machine.split(',').map(str::trim).filter(|name| !name.is_empty());
                let names = names.map(str::to_owned).collect::<Vec<_>>();
                let host = names.first().context("a machine needs a name")?.clone();
                if host.contains('/') || host.starts_with('.') {
                    bail!("\"{host}\" is no host name");
                }
                let all = machines.entry(host).or_default();
                for name in names.into_iter().chain([member.name().to_owned()]) {
                    if !all.contains(&name) {
                        all.push(name);
                    }
                }
            }
        }
        match machines.is_empty() {
            true => bail!("name the machines: --server HOST, --coordinator HOST, --node HOST"),
            false => Ok(machines),
        }
    }
}

/// The CA of a directory.
struct Authority {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    /// The newest first.
    certificates: String,
}

fn dates(mut params: CertificateParams, years: i64) -> CertificateParams {
    // Clocks of other machines may be behind.
    params.not_before = OffsetDateTime::now_utc() - Duration::DAY;
    params.not_after = OffsetDateTime::now_utc() + Duration::days(years * 365);
    params
}

impl Authority {
    /// `known`: certificates of older ones.
    fn create(dir: &Path, known: &str) -> anyhow::Result<Authority> {
        let mut params = dates(CertificateParams::default(), CA_YEARS);
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Seriatim");
        // Two of one name would be taken for each other.
        let name = format!("Seriatim cluster CA {:x}", OffsetDateTime::now_utc().unix_timestamp_nanos());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        let certificates = params.self_signed(&key)?.pem().replace("\r\n", "\n") + known;
        write(&dir.join(CA_KEY), &key.serialize_pem(), 0o600)?;
        write(&dir.join(CA_CERTIFICATES), &certificates, 0o644)?;
        Ok(Authority { dir: dir.to_owned(), issuer: Issuer::new(params, key), certificates })
    }

    fn open(dir: &Path) -> anyhow::Result<Authority> {
        let text = |name: &str| {
            let path = dir.join(name);
            std::fs::read_to_string(&path).with_context(|| {
                format!("cannot read {}: `cert create` makes a CA, --dir says where one is", path.display())
            })
        };
        let (key, certificates) = (KeyPair::from_pem(&text(CA_KEY)?)?, text(CA_CERTIFICATES)?);
        let issuer = Issuer::from_ca_cert_pem(&certificates, key).context("the CA's certificate is damaged")?;
        Ok(Authority { dir: dir.to_owned(), issuer, certificates })
    }

    fn forget_old(&mut self) -> anyhow::Result<()> {
        let end = self.certificates.find(CERTIFICATE_END).context("the CA's certificate is damaged")?;
        self.certificates.truncate(end + CERTIFICATE_END.len());
        write(&self.dir.join(CA_CERTIFICATES), &self.certificates, 0o644)
    }

    fn path(&self, host: &str) -> PathBuf {
        self.dir.join(format!("{host}.pem"))
    }

    /// The machines that have files here, or those that are named.
    fn machines(&self, hosts: &[String]) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
        let mut hosts = hosts.to_vec();
        if hosts.is_empty() {
            for entry in std::fs::read_dir(&self.dir)? {
                let name = entry?.file_name().to_string_lossy().into_owned();
                hosts.extend(name.strip_suffix(".pem").map(str::to_owned));
            }
        }
        let names = |host: String| {
            let path = self.path(&host);
            let text = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            let identity = Identity::new(&text, &text).with_context(|| format!("cannot use {}", path.display()))?;
            Ok((host, identity.names()))
        };
        hosts.into_iter().map(names).collect()
    }

    fn issue_all(&self, machines: &BTreeMap<String, Vec<String>>) -> anyhow::Result<()> {
        machines.iter().try_for_each(|(host, names)| self.issue(host, names))
    }

    fn issue(&self, host: &str, names: &[String]) -> anyhow::Result<()> {
        let mut params = dates(CertificateParams::new(names)?, MACHINE_YEARS);
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, host);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let own = params.signed_by(&key, &self.issuer)?.pem().replace("\r\n", "\n");
        let text = format!("{}{own}{}", key.serialize_pem().replace("\r\n", "\n"), self.certificates);
        let path = self.path(host);
        write(&path, &text, 0o600)?;
        say(&format!("{}: {}", path.display(), names.join(", ")));
        Ok(())
    }

    /// The same key and certificate, beside all CAs that are known now.
    fn introduce(&self, host: &str) -> anyhow::Result<()> {
        let path = self.path(host);
        let text = std::fs::read_to_string(&path)?;
        let end = text.find(CERTIFICATE_END).with_context(|| format!("{} has no certificate", path.display()))?;
        write(&path, &format!("{}{}", &text[..end + CERTIFICATE_END.len()], self.certificates), 0o600)?;
        say(&path.display().to_string());
        Ok(())
    }

    fn issue_client(&self, role: &str) -> anyhow::Result<()> {
        if role.is_empty() || role.contains(['/', '\0']) {
            bail!("\"{role}\" cannot name a file");
        }
        let mut params = dates(CertificateParams::default(), MACHINE_YEARS);
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, role);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let (certificate_path, key_path) =
            (self.dir.join(format!("client.{role}.crt")), self.dir.join(format!("client.{role}.key")));
        write(&key_path, &key.serialize_pem(), 0o600)?;
        write(&certificate_path, &params.signed_by(&key, &self.issuer)?.pem(), 0o644)?;
        say(&format!("psql \"sslcert={} sslkey={} …\"", certificate_path.display(), key_path.display()));
        Ok(())
    }
}

/// In one piece: a server may look at any time.
fn write(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let (name, new) = (path.display(), path.with_extension("new"));
    let written = || {
        // What was left of an earlier attempt might be readable.
        let _ = std::fs::remove_file(&new);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
        // A certificate without a key is meant for others, whatever the umask says.
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&new, path)
    };
    written().with_context(|| format!("cannot write {name}"))
}

fn check(file: &Path, hosts: &[String]) -> anyhow::Result<()> {
    let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let identity = Identity::new(&text, &text).with_context(|| format!("cannot use {}", file.display()))?;
    let ends = identity.ends().and_then(|ends| OffsetDateTime::from_unix_timestamp(ends).ok());
    say(&format!("for     {}", identity.names().join(", ")));
    say(&format!("until   {}", ends.map_or_else(|| "?".to_owned(), |ends| ends.date().to_string())));
    for (member, what) in [(Member::Coordinator, "coordinator"), (Member::Node, "data node")] {
        match identity.check(member.name()) {
            Ok(()) => say(&format!("good    as a {what}")),
            Err(reason) => say(&format!("not     as a {what}: {reason}")),
        }
    }
    let mut refused = 0;
    for host in hosts {
        match identity.check(host) {
            Ok(()) => say(&format!("good    for clients that connect to {host}")),
            Err(reason) => {
                refused += 1;
                say(&format!("not     for clients that connect to {host}: {reason}"));
            }
        }
    }
    match refused {
        0 => Ok(()),
        _ => bail!("clients would refuse it"),
    }
}

#[expect(clippy::print_stdout, reason = "it is this command's output")]
fn say(text: &str) {
    println!("{text}");
}
