//! `ALTER TABLE … SET (…)` and `RESET (…)`: TimescaleDB's options. PostgreSQL's storage parameters are accepted without effect.

use crate::Context;
use crate::hypertable::compression::CompressionOptions;
use crate::hypertable::options::{OptionKey, TimescaleOptions};
use catalog::CatalogChange;
use definitions::TableDef;
use proto::{Error, Result, SqlState};
use service::Notice;
use syntax::ast::DefElem;

/// TimescaleDB's options in `ALTER TABLE … SET (…)`.
const ALTERABLE: &[OptionKey] = &[
    OptionKey::ChunkInterval,
    OptionKey::Columnstore,
    OptionKey::SegmentBy,
    OptionKey::OrderBy,
    OptionKey::SparseIndex,
    OptionKey::DirectCompress,
    OptionKey::GranularRefresh,
    OptionKey::CompressChunkInterval,
];

/// # Errors
/// `22023` for an unknown option or value, `TS001` for an option of TimescaleDB on a plain table.
pub async fn set(session: &mut dyn Context, table: &TableDef, options: &[DefElem], resets: bool) -> Result<()> {
    // PostgreSQL resets any name without complaint.
    let counts =
        |option: &&DefElem| TimescaleOptions::is_one(option) || !(resets || is_storage_parameter(&option.name));
    let own = options.iter().filter(counts).collect::<Vec<_>>();
    if !own.is_empty() {
        let options = TimescaleOptions::parse(own, ALTERABLE)?;
        let options = if resets { options.into_defaults()? } else { options };
        // Any setting would switch compression on.
        if !resets || table.hypertable.as_ref().is_none_or(|hypertable| hypertable.compression.is_some()) {
            apply(session, table, &options).await?;
        }
    }
    Ok(())
}

async fn apply(session: &mut dyn Context, table: &TableDef, options: &TimescaleOptions) -> Result<()> {
    let compression = CompressionOptions::parse(table, options)?;
    let Some((_, time)) = table.time_column() else {
        let message = format!("table \"{}\" is not a hypertable", table.name);
        return Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, message));
    };
    if let Some(slicing) = options.slicing(&time.ty)? {
        session.change(CatalogChange::SetSlicing { table: table.id, slicing }).await?;
    }
    if let Some(compression) = compression {
        let compression = compression.resolve(table)?;
        session.change(CatalogChange::SetCompression { table: table.id, compression }).await?;
    }
    for notice in CompressionOptions::sparse_index_notice(options).into_iter().chain(options.granular_refresh_notice())
    {
        session.notice(notice);
    }
    if let Some(interval) = options.text(OptionKey::CompressChunkInterval)? {
        types::parse_interval(interval)?;
        let hint = "A chunk need not fit into memory, so set timescaledb.chunk_interval to that length instead.";
        session.notice(Notice::notice("chunks are not merged when they are compressed").hint(hint));
    }
    Ok(())
}

/// Of PostgreSQL's files and their upkeep, which there are none of here.
fn is_storage_parameter(name: &str) -> bool {
    let name = name.strip_prefix("toast.").unwrap_or(name);
    name.starts_with("autovacuum_")
        || matches!(
            name,
            "fillfactor"
                | "log_autovacuum_min_duration"
                | "parallel_workers"
                | "toast_tuple_target"
                | "user_catalog_table"
                | "vacuum_index_cleanup"
                | "vacuum_truncate"
        )
}
