//! What runs each function of `admin.txt`, and what has to be done before that.

use crate::arguments::{Arguments, void};
use crate::host::Host;
use crate::placement::{attachment, distributed_exec, nodes, replicas, servers, upgrade};
use crate::scheduling::policies::{self, Kind};
use crate::scheduling::{backups, cron, jobs, rules};
use crate::tables::status::{self, Of};
use crate::tables::{dimensions, hypertable, sizes, skipping, tablespaces};
use crate::{chunks, compress, continuous, rechunk, reorder, slots, tiers};
use cluster::locks::Mode;
use pgcatalog::Row;
use proto::{Error, Result};

type Run = fn(&mut Host<'_>, &Arguments) -> Result<Vec<Row>>;

pub struct Function {
    pub run: Run,
    pub lock: Option<Lock>,
    /// It has nothing to say unless its first argument is such a relation.
    pub subject: Option<Subject>,
    /// A second call after a change of the leader only goes on waiting for the work of the first.
    pub is_resumable: bool,
}

/// TimescaleDB's lock on the table that the first argument names.
pub enum Lock {
    Always(Mode),
    /// An exclusive one, unless the table is a hypertable already.
    OfPlainTable,
    OfDroppingChunks,
}

pub enum Subject {
    Table,
    TableOrChunk,
    Hypertable,
}

pub fn function_of(args: &Arguments) -> Function {
    use Mode::{AccessExclusive, AccessShare, ShareUpdateExclusive};
    match args.function.implementation {
        "add_data_node" => runs(nodes::add),
        "delete_data_node" => runs(attachment::delete),
        "attach_data_node" => runs(attachment::attach),
        "detach_data_node" => runs(attachment::detach),
        "remove_server" => runs(servers::remove).resumable(),
        "set_voters" => runs(servers::set_voters).resumable(),
        "drain_data_node" => runs(attachment::drain).resumable(),
        "alter_data_node" => runs(nodes::alter),
        "copy_chunk" => runs(replicas::copy),
        "move_chunk" => runs(replicas::copy),
        // No operation leaves anything behind.
        "cleanup_copy_chunk_operation" => runs(|_, _| Ok(vec![void()])),
        "set_default_replication_factor" => runs(replicas::set_default_factor),
        "restore_stale_chunk" => runs(replicas::restore_stale),
        "finalize_upgrade" => runs(upgrade::finalize_upgrade),
        "restore_stale_node" => runs(replicas::restore_stale_node),
        "verify_replicas" => runs(replicas::verify),
        "ping_data_node" => runs(nodes::ping),
        "distributed_exec" => runs(distributed_exec::call),
        "create_distributed_hypertable" => runs(hypertable::create).with_lock(Lock::OfPlainTable),
        "create_hypertable" => runs(hypertable::create).with_lock(Lock::OfPlainTable),
        "add_dimension" => runs(dimensions::add_dimension).locking(AccessExclusive),
        "seriatim.suggest_dimension" => runs(dimensions::suggest_dimension),
        "by_range" => runs(|_, args| dimensions::by_range(args)),
        "by_hash" => runs(|_, args| dimensions::by_hash(args)),
        "set_chunk_time_interval" => runs(dimensions::set_chunk_time_interval).locking(ShareUpdateExclusive),
        "set_number_partitions" => runs(dimensions::set_number_partitions).locking(ShareUpdateExclusive),
        "set_replication_factor" => runs(replicas::set_factor).locking(ShareUpdateExclusive),
        "attach_tablespace" => runs(tablespaces::attach),
        "detach_tablespace" => runs(tablespaces::detach),
        "show_tablespaces" => runs(tablespaces::show),
        "show_chunks" => runs(chunks::show),
        "drop_chunks" => runs(chunks::drop).with_lock(Lock::OfDroppingChunks),
        "restore_chunks" => runs(chunks::restore),
        "seriatim.revert" => runs(chunks::revert),
        "merge_chunks" => runs(rechunk::merge),
        "split_chunk" => runs(rechunk::split),
        "reorder_chunk" => runs(reorder::chunk),
        "compact_chunk" => runs(reorder::compact),
        "compaction_policy" => runs(reorder::compaction_policy),
        "add_reorder_policy" => runs(reorder::add_policy).locking(AccessShare),
        "remove_reorder_policy" => runs(reorder::remove_policy),
        "compress_chunk" => runs(compress::compress).locking(AccessShare),
        "decompress_chunk" => runs(compress::decompress).locking(AccessShare),
        "hypertable_compression_stats" => runs(compress::hypertable_stats).about(Subject::Hypertable),
        "chunk_compression_stats" => runs(compress::chunk_stats).about(Subject::Hypertable),
        "estimate_uncompressed_size" => runs(compress::uncompressed_size),
        "hypertable_status" => runs(|host, args| status::number(host, args, Of::Hypertable)),
        "hypertable_status_text" => runs(|host, args| status::names(host, args, Of::Hypertable)),
        "chunk_status" => runs(|host, args| status::number(host, args, Of::Chunk)),
        "chunk_status_text" => runs(|host, args| status::names(host, args, Of::Chunk)),
        "enable_chunk_skipping" => runs(skipping::enable),
        "disable_chunk_skipping" => runs(skipping::disable),
        "add_retention_policy" => runs(|host, args| policies::add(host, args, Kind::Retention)).locking(AccessShare),
        "remove_retention_policy" => runs(policies::remove_retention),
        "add_compression_policy" => {
            runs(|host, args| policies::add(host, args, Kind::Compression)).locking(AccessShare)
        }
        "remove_compression_policy" => runs(policies::remove_compression),
        "add_tiering_policy" => runs(|host, args| policies::add(host, args, Kind::Tiering)).locking(AccessShare),
        "remove_tiering_policy" => runs(tiers::remove_policy),
        "tier_chunk" => runs(tiers::tier),
        "untier_chunk" => runs(tiers::untier).resumable(),
        "disable_tiering" => runs(tiers::disable),
        "claim_tier" => runs(tiers::claim),
        "add_continuous_aggregate_policy" => runs(policies::add_refresh),
        "remove_continuous_aggregate_policy" => runs(policies::remove_refresh),
        "refresh_continuous_aggregate" => runs(continuous::refresh),
        "cagg_watermark" => runs(continuous::watermark),
        "import_buckets" => runs(continuous::import_buckets),
        "set_integer_now_func" => runs(continuous::set_integer_now).locking(ShareUpdateExclusive),
        "add_backup_policy" => runs(backups::add),
        "add_job" => runs(jobs::add),
        "alter_job" => runs(jobs::alter),
        "seriatim.update_job" => runs(jobs::update),
        "pause_job" => runs(jobs::pause),
        "delete_job" => runs(jobs::delete),
        "cron.schedule" => runs(cron::schedule),
        "cron.alter_job" => runs(cron::alter),
        "cron.unschedule" => runs(cron::unschedule),
        "load_rules" => runs(rules::load),
        "remove_rules" => runs(rules::remove),
        "stop_background_workers" => runs(jobs::stop_workers),
        "start_background_workers" => runs(jobs::start_workers),
        "run_job" => runs(jobs::run),
        "hypertable_size" => runs(sizes::hypertable).about(Subject::Table),
        "hypertable_index_size" => runs(sizes::index),
        "hypertable_detailed_size" => runs(sizes::detailed).about(Subject::Hypertable),
        "hypertable_approximate_detailed_size" => runs(sizes::approximate_detailed).about(Subject::Hypertable),
        "hypertable_data_node_relation_size" => runs(sizes::by_node),
        "chunks_detailed_size" => runs(sizes::chunks).about(Subject::Hypertable),
        "approximate_row_count" => runs(sizes::rows).about(Subject::TableOrChunk),
        "pg_create_logical_replication_slot" => runs(slots::create),
        "pg_replication_slot_advance" => runs(slots::advance),
        "pg_drop_replication_slot" => runs(slots::drop),
        _ => runs(refuse),
    }
}

fn runs(run: Run) -> Function {
    Function { run, lock: None, subject: None, is_resumable: false }
}

impl Function {
    fn locking(self, mode: Mode) -> Function {
        self.with_lock(Lock::Always(mode))
    }

    fn with_lock(self, lock: Lock) -> Function {
        Function { lock: Some(lock), ..self }
    }

    fn about(self, subject: Subject) -> Function {
        Function { subject: Some(subject), ..self }
    }

    fn resumable(self) -> Function {
        Function { is_resumable: true, ..self }
    }
}

fn refuse(_: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    Err(Error::unsupported(format!("function {}", args.function.name))
        .hint("Read the views in timescaledb_information, or use a function from the manual's reference."))
}
