//! One execution of a write by key, as its gateway sends it.

use super::compile::{KeyValue, KeyedWrite};
use super::{Request, VALUES_BYTES_MAX};
use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::scalar::ScalarValue;
use definitions::continuous::times_of;
use definitions::placement::slots_of;
use definitions::{Settings, TableDef};
use proto::slots::NULL_SLOT;
use proto::{ColumnId, CommitSeq, OwnChanges, Scalar, Slot, ipc};
use types::{PgType, TimeZone};

/// A [`KeyedWrite`] with its values.
pub struct KeyedRun<'a> {
    program: &'a str,
    key: Vec<Scalar>,
    values: Vec<Option<Scalar>>,
    /// With `slot`, it decides the row's chunk.
    pub time: i64,
    pub slot: Slot,
}

/// What a run reads, and what it wants to be told.
#[derive(Debug, Clone, Copy, Default)]
pub struct RunOptions {
    pub snapshot: CommitSeq,
    pub own: Option<OwnChanges>,
    /// The removal will be sent to other replicas.
    pub wants_identity: bool,
    pub wants_deleted: bool,
}

impl KeyedWrite {
    /// `proposed` is the one row of an upsert, in its stored form. `None` if no row can have the key, as with a NULL.
    pub fn with_values(
        &self,
        table: &TableDef,
        params: &[ScalarValue],
        proposed: Option<&RecordBatch>,
    ) -> Option<KeyedRun<'_>> {
        let param = |number: usize, ty: &PgType| match params.get(number)? {
            value if value.is_null() || value.data_type() == ty.arrow() => Some(value.clone()),
            value => value.cast_to(&ty.arrow()).ok(),
        };
        let row = proposed.iter().flat_map(|row| row.columns());
        let row = row.map(|column| ScalarValue::try_from_array(column, 0).ok());
        let values = row.chain(self.parameters.iter().map(|(number, column)| param(*number, &column.ty)));
        let values = values.collect::<Option<Vec<_>>>()?;
        let key = self.key.iter().map(|(at, value)| match value {
            KeyValue::Constant(value) => crate::parameter::scalar(value),
            KeyValue::Parameter(number, ty) => crate::parameter::scalar(&param(*number, ty)?),
            KeyValue::Proposed => crate::parameter::scalar(values.get(*at)?),
        });
        let key = key.collect::<Option<Vec<_>>>()?;
        let dimension = |id: ColumnId| {
            let place = self.key.iter().position(|(at, _)| table.columns[*at].id == id)?;
            crate::parameter::value(&key[place], &table.column_by_id(id)?.ty.arrow())?.to_array().ok()
        };
        let (mut time, mut slot) = (0, NULL_SLOT);
        if let Some(hypertable) = &table.hypertable {
            time = times_of(&dimension(hypertable.time_column)?).ok()?.value(0);
            if let Some(space) = &hypertable.space {
                slot = slots_of(&dimension(space.column)?).ok()?[0];
            }
        }
        let values = values.iter().map(|value| if value.is_null() { Some(None) } else { sent(value).map(Some) });
        Some(KeyedRun { program: &self.program, key, values: values.collect::<Option<_>>()?, time, slot })
    }
}

/// As `parameter::value` reads it.
fn sent(value: &ScalarValue) -> Option<Scalar> {
    crate::parameter::scalar(value).or_else(|| {
        let row = RecordBatch::try_from_iter([("", value.to_array().ok()?)]).ok()?;
        Some(Scalar::Bytes(ipc::encode_body(&row).ok()?.to_vec()))
    })
}

impl KeyedRun<'_> {
    /// The body of a `WriteKind::Change`. `None` if it is too large.
    pub fn encode(self, settings: &Settings, options: RunOptions) -> Option<Bytes> {
        let request = Request {
            program: self.program,
            key: self.key,
            values: self.values,
            snapshot: options.snapshot,
            own_until: options.own.map(|own| own.until),
            time_zone: &settings.time_zone,
            time_zones: TimeZone::digest(),
            styles: settings.styles.code(),
            now_us: settings.now_us,
            shortcuts: settings.shortcuts,
            wants_identity: options.wants_identity,
            wants_deleted: options.wants_deleted,
        };
        let body = postcard::to_extend(&request, Vec::<u8>::with_capacity(self.program.len() + 256)).ok()?;
        (body.len() <= self.program.len() + VALUES_BYTES_MAX).then(|| body.into())
    }
}
