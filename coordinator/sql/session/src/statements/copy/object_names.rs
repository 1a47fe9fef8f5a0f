//! Columns of `regclass` and the other object identifier types. As in PostgreSQL, text and CSV have their names, which stay right in
//! another database. The binary formats have their oids.

use crate::session::Session;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use proto::{Error, Result};
use tree::{Builder, Coercion, Column, Expr, ExprKind};
use types::PgType;
use write::{RowExpressions, schema_of};

/// Looks up the names in parsed rows, because the parsers have no catalog.
pub(super) struct ObjectNames {
    positions: Vec<usize>,
    casts: RowExpressions,
    schema: SchemaRef,
}

impl ObjectNames {
    /// Makes such columns texts for the parser. Returns `None` if there are none.
    pub async fn prepare(session: &mut Session, columns: &mut [(String, PgType)]) -> Result<Option<ObjectNames>> {
        let positions = (0..columns.len()).filter(|at| holds_objects(&columns[*at].1)).collect::<Vec<_>>();
        if positions.is_empty() {
            return Ok(None);
        }
        let mut builder = Builder::default();
        let mut inputs = columns.iter().map(|(name, ty)| builder.column(name, ty.clone())).collect::<Vec<_>>();
        let (schema, mut casts) = (schema_of(&inputs), Vec::new());
        for &at in &positions {
            inputs[at].ty = PgType::Text;
            casts.push(cast(&inputs[at], std::mem::replace(&mut columns[at].1, PgType::Text)));
        }
        Ok(Some(ObjectNames { positions, casts: RowExpressions::new(session, &casts, &inputs).await?, schema }))
    }

    pub async fn resolve(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = rows.columns().to_vec();
        for (at, oids) in self.positions.iter().zip(self.casts.values(None, rows).await?) {
            columns[*at] = oids;
        }
        RecordBatch::try_new(SchemaRef::clone(&self.schema), columns)
            .map_err(|error| Error::internal(error.to_string()))
    }
}

/// Reads the column, with oids in the place of objects.
pub(super) fn as_oid(column: &Column) -> Expr {
    let oids = (0..column.ty.innermost().1).fold(PgType::Oid, |ty, _| PgType::Array(Box::new(ty)));
    if holds_objects(&column.ty) { cast(column, oids) } else { column.read() }
}

fn holds_objects(ty: &PgType) -> bool {
    ty.innermost().0.is_object()
}

fn cast(column: &Column, ty: PgType) -> Expr {
    Expr::new(ty, ExprKind::Cast(Box::new(column.read()), Coercion::Explicit))
}
