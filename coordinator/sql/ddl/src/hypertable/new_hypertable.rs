//! What a statement says of a table that is to become a hypertable.

use super::options::{OptionKey, TimescaleOptions};
use crate::errors::{invalid_value, undefined_column};
use pgcatalog::HypertableLabel;
use proto::Result;
use syntax::ast::DefElem;

const ALLOWED: &[OptionKey] = &[
    OptionKey::Hypertable,
    OptionKey::PartitionColumn,
    OptionKey::ChunkInterval,
    OptionKey::DefaultIndexes,
    OptionKey::AssociatedSchema,
    OptionKey::AssociatedPrefix,
    OptionKey::Columnstore,
    OptionKey::SegmentBy,
    OptionKey::OrderBy,
    OptionKey::SparseIndex,
    OptionKey::DirectCompress,
];

pub enum NewHypertable {
    /// `CREATE TABLE … WITH (tsdb.hypertable, …)`
    Options(TimescaleOptions),
    /// The SECURITY LABEL of a dump.
    Label(Box<HypertableLabel>),
}

impl NewHypertable {
    /// `None` for a plain table. PostgreSQL's storage parameters are accepted without effect.
    ///
    /// # Errors
    /// `22023` for an unknown namespace, option or value; `42703` for TimescaleDB's options without `hypertable`.
    pub(crate) fn parse(options: &[DefElem]) -> Result<Option<NewHypertable>> {
        let (own, others): (Vec<&DefElem>, Vec<&DefElem>) =
            options.iter().partition(|option| TimescaleOptions::is_one(option));
        let mut namespaces = others.iter().filter_map(|option| option.name.split_once('.'));
        if let Some((namespace, _)) = namespaces.find(|(namespace, _)| *namespace != "toast") {
            return Err(invalid_value(format!("unrecognized parameter namespace \"{namespace}\"")));
        }
        if own.is_empty() {
            return Ok(None);
        }
        let options = TimescaleOptions::parse(own, ALLOWED)?;
        options.flag(OptionKey::DefaultIndexes)?;
        if options.flag(OptionKey::Hypertable)? != Some(true) {
            return Err(undefined_column("timescaledb options requires hypertable option")
                .hint("Add \"timescaledb.hypertable\" to create a hypertable."));
        }
        Ok(Some(NewHypertable::Options(options)))
    }
}
