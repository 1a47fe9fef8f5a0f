//! The flags that say where old chunks go, and what the leader and each data node get from them.

use anyhow::Context;
use proto::bucket::Bucket;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::{RealVfs, StoreOptions, Vfs};
use tier::{Client, NodeObjects};

const CACHE_DIR: &str = "tier-cache";

#[derive(Default, clap::Args)]
pub struct Tier {
    /// A folder on a slower disk of this machine, for the tiered chunks of its data nodes [default: none]
    #[arg(long, env = "SERIATIM_TIER_DIR", value_name = "DIR", conflicts_with = "tier_to")]
    tier_dir: Option<PathBuf>,

    /// The bucket for tiered chunks, the same for every process: s3://BUCKET/PREFIX with the usual AWS_* variables, or
    /// file:///DIR for a folder that they all share [default: none]
    #[arg(long, env = "SERIATIM_TIER_TO", value_name = "WHERE", hide_env_values = true)]
    tier_to: Option<String>,

    /// How much of the data directory's disk may cache the bucket [default: a tenth]
    #[arg(long, env = "SERIATIM_TIER_CACHE_MIB", value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    tier_cache_mib: Option<u32>,
}

impl Tier {
    /// For the leader.
    pub fn bucket(&self) -> anyhow::Result<Option<Arc<dyn Bucket>>> {
        Ok(self.client()?.map(|client| Arc::new(client) as Arc<dyn Bucket>))
    }

    /// Completes the options of the store in `dir`, which is one of so many in this process. A built-in node has a `name`, and
    /// keeps its tiered chunks in a folder of that name.
    pub fn for_store(
        &self,
        mut options: StoreOptions,
        dir: &Path,
        name: Option<&str>,
        stores_count: usize,
    ) -> anyhow::Result<StoreOptions> {
        options.tier_dir = self.tier_dir.as_ref().map(|root| name.map_or_else(|| root.clone(), |name| root.join(name)));
        if let Some(client) = self.client()? {
            let (cache, cache_bytes) = (dir.join(CACHE_DIR), self.tier_cache_mib.map(|mib| u64::from(mib) << 20));
            // The cache's files are not watched, so that they never make the disk count as sick.
            let objects = NodeObjects::new(client, Arc::new(RealVfs), &cache, cache_bytes, stores_count);
            options.bucket = Some(Arc::new(objects.with_context(|| format!("cannot open {}", cache.display()))?));
        }
        Ok(options)
    }

    fn client(&self) -> anyhow::Result<Option<Client>> {
        let Some(url) = &self.tier_to else { return Ok(None) };
        let client = Client::open(url).context("cannot use --tier-to")?;
        if let Some(folder) = url.strip_prefix("file://") {
            // The folder exists, and this closes it to other users.
            RealVfs.create_dir(Path::new(folder)).context("cannot use --tier-to")?;
        }
        Ok(Some(client))
    }
}
