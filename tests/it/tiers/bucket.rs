//! A prefix of its own in the bucket `tiers` of an S3 server, which the servers under test reach through a proxy.

use super::proxy::{KEY_ID, Proxy, SECRET};
use crate::cluster::{Machines, Process, required, scratch_dir, until_true};
use futures::TryStreamExt;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::prefix::PrefixStore;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const DELAY: Duration = Duration::from_millis(2);

pub struct Bucket {
    pub proxy: Proxy,
    /// The value of `--tier-to`.
    pub url: String,
    /// The objects below the prefix. These requests do not pass the proxy.
    pub objects: PrefixStore<AmazonS3>,
    _moto: Option<(Process, TempDir)>,
}

impl Bucket {
    /// On a new moto, unless `SERIATIM_S3` names another server.
    pub fn start() -> Bucket {
        let (server, moto): (SocketAddr, _) = match std::env::var("SERIATIM_S3") {
            Ok(addr) => (addr.parse().unwrap(), None),
            Err(_) => {
                let (dir, mut command) = (scratch_dir(), Command::new(required("SERIATIM_PYTHON")));
                command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/s3_server.py"));
                let moto = Process::try_start(command, "s3 listening on ", &dir.path().join("log")).unwrap();
                (moto.address(), Some((moto, dir)))
            }
        };
        assert!(server.ip().is_loopback(), "SERIATIM_S3 must be a loopback address");
        // It fails only when there is one already.
        let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        let s3 = AmazonS3Builder::new().with_endpoint(format!("http://{server}")).with_allow_http(true);
        let s3 = s3.with_bucket_name("tiers").with_access_key_id(KEY_ID).with_secret_access_key(SECRET);
        let prefix = format!("test-{}", rand::random::<u64>());
        Bucket {
            proxy: Proxy::start(server, DELAY).unwrap(),
            url: format!("s3://tiers/{prefix}"),
            objects: PrefixStore::new(s3.build().unwrap(), prefix),
            _moto: moto,
        }
    }

    /// As `tiers::machines`, with this bucket as their tier.
    pub fn machines(&self, flags: &[&str]) -> Machines {
        let mut machines = super::machines(&[&["--tier-to", self.url.as_str()][..], flags].concat());
        machines.variables = self.proxy.variables();
        machines
    }

    pub async fn keys(&self) -> BTreeSet<String> {
        self.objects.list(None).map_ok(|object| object.location.to_string()).try_collect().await.unwrap()
    }

    pub async fn segments(&self) -> BTreeSet<String> {
        self.keys().await.into_iter().filter(|key| key.ends_with(".parquet")).collect()
    }

    /// Takes the proxy's requests until so many have had this method and ended with this part.
    pub async fn until_requests(&self, count: usize, method: &str, part: &str) {
        let mut seen = 0;
        until_true(&format!("{count} of {method} {part}"), async || {
            seen += self.proxy.take_requests().iter().filter(|it| it.starts_with(method) && it.ends_with(part)).count();
            seen >= count
        })
        .await;
    }
}
