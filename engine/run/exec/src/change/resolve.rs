//! The node's part: from a write by key to a removal and a new row.

use super::{Program, ROW_BYTES_MAX, Request, VALUES_BYTES_MAX};
use crate::light::is_light_expr;
use crate::store::{ChunkRequest, ChunkStore, ScanColumn};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, new_null_array};
use arrow::compute::kernels::cmp::eq;
use arrow::compute::{and, filter_record_batch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use definitions::cache::Cache;
use definitions::{ColumnDef, Settings, Stage};
use lowering::{Evaluator, Ready, Surroundings, fitted_array};
use proto::data_node::FIELD_ID;
use proto::footprint::{array_bytes, bytes_of};
use proto::ipc::encode_body;
use proto::{
    ChunkWrite, ColumnId, ColumnPredicate, OwnChanges, PredicateKind, QueryId, ReplicaId, Resolved, Scalar, Shortcut,
    TxnId, WriteKind, in_place,
};
use std::cell::LazyCell;
use std::collections::HashSet;
use std::sync::Arc;
use tree::{Column, Expr};
use types::{Styles, TimeZone};

/// A lookup by key returns few rows, and a scan allocates room for a whole batch.
const BATCH_ROWS: usize = 256;

pub struct Resolver {
    store: Arc<dyn ChunkStore>,
    /// By the text of the program.
    compiled: Cache<String, Arc<Compiled>>,
}

struct Compiled {
    program: Program,
    schema: SchemaRef,
    /// The table's columns, then part and row.
    scanned: Vec<ScanColumn>,
    /// The parts of expressions that read no row. A planner computes them, and so fails even if no row is found.
    constants: Vec<Computation>,
    condition: Vec<Computation>,
    set: Vec<Computation>,
    checks: Vec<Computation>,
    /// The positions of the stored columns that any of these reads.
    read: Vec<usize>,
}

/// One expression.
enum Computation {
    Kept(Ready),
    /// It may read the clock of its statement, or take long.
    EachRun(Evaluator),
}

impl Resolver {
    pub fn new(store: Arc<dyn ChunkStore>) -> Resolver {
        Resolver { store, compiled: Cache::new(Shortcut::NodeCache, Stage::Binding) }
    }

    /// Reads the chunk, so it may block. `None`: the change is declined.
    pub fn resolve(&self, txn: TxnId, change: &ChunkWrite) -> Option<Resolved> {
        let request = postcard::from_bytes::<Request<'_>>(&change.body).ok()?;
        (request.time_zones == TimeZone::digest()).then_some(())?;
        let (time_zone, styles) = (request.time_zone.to_owned(), Styles::from_code(request.styles));
        let shortcuts = request.shortcuts;
        let settings = Settings { time_zone, styles, shortcuts, now_us: request.now_us, ..Settings::default() };
        let compiled = self.compiled(&request, &settings)?;
        let (program, width) = (&compiled.program, compiled.program.columns.len());
        let values = request.values.iter().zip(&program.inputs[width..]);
        let values = values.map(|(value, input)| array(value.as_ref(), input)).collect::<Option<Vec<_>>>()?;
        let around = LazyCell::new(|| Surroundings::alone(&settings));
        let evaluate = |computations: &[Computation], row: &[ArrayRef]| {
            let input = |at: usize| Ok(Arc::clone(if at < width { &row[at] } else { &values[at - width] }));
            let values = computations.iter().map(|computation| match computation {
                Computation::Kept(ready) => ready.evaluate(input, 1).ok()?.pop(),
                Computation::EachRun(evaluator) => {
                    in_place::blocking(|| evaluator.ready(&around).ok()?.evaluate(input, 1).ok()?.pop())
                }
            });
            values.collect::<Option<Vec<_>>>()
        };
        let write = |kind, body| ChunkWrite::new(change.chunk, change.layout.clone(), kind, body);

        evaluate(&compiled.constants, &[])?;
        let mut resolved = Resolved { wants_identity: request.wants_identity, ..Resolved::default() };
        let Some(found) = self.find(&compiled, &request, txn, change.chunk)? else {
            if program.inserts {
                resolved.writes.push(write(WriteKind::Insert, compiled.body(&values[..width])?));
            }
            return Some(resolved);
        };
        let old = &found.columns()[..width];
        let are_small =
            |row: &[ArrayRef]| compiled.read.iter().all(|at| array_bytes(row[*at].as_ref()) <= VALUES_BYTES_MAX);
        are_small(old).then_some(())?;
        let claim = |kind| Some(write(kind, encode_body(&found.project(&[width, width + 1]).ok()?).ok()?));
        if evaluate(&compiled.condition, old)?.iter().any(|outcome| truth(outcome) != Some(true)) {
            if program.inserts {
                let updates = program.set.as_ref().is_some_and(|set| !set.is_empty());
                resolved.met = Some(claim(if updates { WriteKind::Lock } else { WriteKind::Delete })?);
            }
            return Some(resolved);
        }
        resolved.writes.push(claim(WriteKind::Delete)?);
        let Some(set) = &program.set else {
            let deleted = if request.wants_deleted { compiled.body(old)? } else { Bytes::new() };
            return Some(Resolved { deleted, ..resolved });
        };
        let (mut new, context) = (old.to_vec(), settings.time_context().ok()?);
        for ((at, _), value) in set.iter().zip(evaluate(&compiled.set, old)?) {
            new[*at] = fitted_array(&program.columns[*at].name, &program.columns[*at].ty, &value, context).ok()?;
        }
        if !are_small(&new) || evaluate(&compiled.checks, &new)?.iter().any(|outcome| truth(outcome) == Some(false)) {
            return None;
        }
        resolved.writes.push(write(WriteKind::Insert, compiled.body(&new)?));
        Some(resolved)
    }

    fn compiled(&self, request: &Request<'_>, settings: &Settings) -> Option<Arc<Compiled>> {
        let key = self.compiled.key(request.program.to_owned(), settings);
        if let Some(compiled) = self.compiled.get(&key) {
            return Some(compiled);
        }
        let compiled =
            Arc::new(in_place::blocking(|| Compiled::new(serde_json::from_str(request.program).ok()?, settings).ok())?);
        self.compiled.put(key, Arc::clone(&compiled));
        Some(compiled)
    }

    /// The row of the key with its address, if there is one. The outer `None` declines.
    fn find(
        &self,
        compiled: &Compiled,
        request: &Request<'_>,
        txn: TxnId,
        chunk: ReplicaId,
    ) -> Option<Option<RecordBatch>> {
        let (program, mut key, mut predicates) = (&compiled.program, Vec::new(), Vec::new());
        for (at, value) in program.key.iter().zip(&request.key) {
            key.push((*at, arrow::array::Scalar::new(array(Some(value), &program.inputs[*at])?)));
            let kind = PredicateKind::one_of([value.clone()]);
            predicates.push(ColumnPredicate { column: program.columns[*at].id, kind });
        }
        let scan = ChunkRequest {
            chunk,
            query: QueryId(0),
            snapshot: request.snapshot,
            txn: request.own_until.map(|until| OwnChanges { txn, until }),
            window: None,
            columns: compiled.scanned.clone(),
            table_oids: Arc::default(),
            node_number: 0,
            predicates,
            last_point: None,
            shared: None,
            bound: None,
            batch_rows: BATCH_ROWS,
            tally: Arc::default(),
        };
        let mut found = None;
        for batch in self.store.scan(scan, 1).ok()?.into_iter().flatten() {
            let batch = batch.ok()?;
            // Predicates are only hints.
            let mut matches = BooleanArray::from(vec![true; batch.num_rows()]);
            for (at, value) in &key {
                matches = and(&matches, &eq(batch.column(*at), value).ok()?).ok()?;
            }
            match matches.true_count() {
                0 => {}
                1 if found.is_none() => found = Some(filter_record_batch(&batch, &matches).ok()?),
                _ => return None,
            }
        }
        found.as_ref().is_none_or(|row| bytes_of(row) <= ROW_BYTES_MAX).then_some(found)
    }
}

impl Compiled {
    fn new(program: Program, settings: &Settings) -> proto::Result<Compiled> {
        let mut scanned = Vec::new();
        for column in &program.columns {
            scanned.push(ScanColumn { id: column.id, field: column.field(), missing: column.missing_value()? });
        }
        for (name, id) in [("part", ColumnId::PART), ("row", ColumnId::ROW)] {
            let field = Field::new(name, DataType::Int64, false).with_metadata([(FIELD_ID.to_owned(), id.to_string())]);
            scanned.push(ScanColumn { id, field, missing: None });
        }
        let set = program.set.iter().flatten().map(|(_, value)| value.clone()).collect::<Vec<_>>();
        let rows = &program.inputs[..program.columns.len() * (1 + usize::from(program.inserts))];
        let mut constants = Vec::new();
        set.iter().chain(&program.condition).for_each(|expr| constant_parts(expr, rows, &mut constants));
        let mut ids = HashSet::new();
        for expr in set.iter().chain(&program.condition).chain(&program.checks) {
            expr.visit(&mut |part| ids.extend(part.as_column()));
        }
        let around = Surroundings::alone(settings);
        let computation = |expr: &Expr| -> proto::Result<Computation> {
            let evaluator = Evaluator::new(std::slice::from_ref(expr), &program.inputs, settings)?;
            let kept = evaluator.ready(&around).ok().filter(|ready| ready.all(is_light_expr));
            Ok(kept.map_or(Computation::EachRun(evaluator), Computation::Kept))
        };
        let computations = |exprs: &[Expr]| exprs.iter().map(computation).collect::<proto::Result<Vec<_>>>();
        Ok(Compiled {
            schema: Arc::new(Schema::new(program.columns.iter().map(ColumnDef::field).collect::<Vec<_>>())),
            scanned,
            constants: computations(&constants)?,
            condition: computations(program.condition.as_slice())?,
            set: computations(&set)?,
            checks: computations(&program.checks)?,
            read: (0..program.columns.len()).filter(|at| ids.contains(&program.inputs[*at].id)).collect(),
            program,
        })
    }

    /// `None` for a NULL where none may be, and for a large row.
    fn body(&self, row: &[ArrayRef]) -> Option<Bytes> {
        let row = RecordBatch::try_new(Arc::clone(&self.schema), row.to_vec()).ok()?;
        (bytes_of(&row) <= ROW_BYTES_MAX).then(|| encode_body(&row).ok())?
    }
}

/// Collects the largest parts that read no column of the `rows`, other than bare values.
fn constant_parts(expr: &Expr, rows: &[Column], found: &mut Vec<Expr>) {
    let mut reads_row = false;
    expr.visit(&mut |part| reads_row |= part.as_column().is_some_and(|id| rows.iter().any(|column| column.id == id)));
    if reads_row {
        expr.children().into_iter().for_each(|child| constant_parts(child, rows, found));
    } else if !expr.children().is_empty() {
        found.push(expr.clone());
    }
}

/// One value of the column's type.
fn array(value: Option<&Scalar>, column: &Column) -> Option<ArrayRef> {
    match value {
        Some(value) => crate::parameter::value(value, &column.ty.arrow())?.to_array().ok(),
        None => Some(new_null_array(&column.ty.arrow(), 1)),
    }
}

fn truth(outcome: &ArrayRef) -> Option<bool> {
    outcome.is_valid(0).then(|| outcome.as_boolean().value(0))
}
