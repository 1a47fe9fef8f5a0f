//! Tells the rows of a table without a primary key apart, for `TABLESAMPLE … REPEATABLE`.
//!
//! A row's address changes when it is sealed or compacted, and differs between replicas. So a row is known by a hash of its values,
//! and by its number among the rows that have the same. It cannot be seen which of these gets which number. The price is a sort
//! of the rows that are read.

use super::selection;
use crate::Binder;
use crate::expr::BoundCall;
use crate::scope::Role;
use proto::Result;
use std::iter::once;
use tree::signatures::CallForm;
use tree::{Aggregate, Call, Column, Computed, Expr, FromEntry, FromItem, Rows, Select, WindowCall};
use types::PgType;

impl Binder<'_> {
    /// The rows with two further columns: the hash and the number.
    pub(super) fn numbered_among_equals(&mut self, table: FromEntry) -> Result<FromEntry> {
        let width = table.columns.len();
        // Quotes keep different rows from having the same text.
        let template = Expr::constant(PgType::Text, "%L,".repeat(width));
        let text =
            self.call_by_name("format", once(template).chain(table.columns.iter().map(Column::read)).collect())?;
        let hash = self.call_by_name("hashtextextended", vec![text, Expr::integer(PgType::Int8, 0)])?;
        let hashed = self.with_further_column(table, Vec::new(), "hash", hash);

        // These keys add nothing to the hash. They let conditions reach the scan, and each node number its own rows.
        let keys = hashed.columns[..width].iter().filter(|column| is_plain_key(&column.ty));
        let partition_by = once(&hashed.columns[width]).chain(keys).map(Column::read).collect();
        let BoundCall { call: Call { function, args, .. }, ty, .. } =
            self.resolve("row_number", Vec::new(), CallForm { over: true, ..CallForm::default() })?;
        let call =
            Aggregate { function, args, distinct: false, order_by: Vec::new(), filter: None, ignore_nulls: false };
        let column = self.new_column("row_number", ty, Role::Window);
        let number = column.read();
        let window = Computed { column, value: WindowCall { call, partition_by, order_by: Vec::new(), frame: None } };
        Ok(self.with_further_column(hashed, vec![window], "number", number))
    }

    /// `SELECT *, value AS name FROM source`, where `value` may read the `windows`.
    fn with_further_column(
        &mut self,
        source: FromEntry,
        windows: Vec<Computed<WindowCall>>,
        name: &str,
        value: Expr,
    ) -> FromEntry {
        let outputs = source.columns.iter().map(|column| self.computed(&column.name, column.read()));
        let mut outputs = outputs.collect::<Vec<_>>();
        outputs.push(self.computed(name, value));
        let alias = source.name.clone();
        let from = Some(FromItem::Source(Box::new(source)));
        let query = selection(Select { from, windows, outputs, ..Select::default() });
        let columns = query.columns.iter().map(|column| self.new_column(&column.name, column.ty.clone(), Role::Output));
        let columns = columns.collect();
        FromEntry { name: alias, rows: Rows::Query(query), columns, presence: None }
    }
}

/// Whether tables are commonly partitioned by the type.
fn is_plain_key(ty: &PgType) -> bool {
    use PgType::{Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz, Uuid, Varchar};
    matches!(ty.unlimited(), Date | Int2 | Int4 | Int8 | Text | Timestamp | Timestamptz | Uuid | Varchar(_))
}
