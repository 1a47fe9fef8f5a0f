//! The domains of a table's columns, held against the rows that are written.
//!
//! A value that has its domain already may be older than a constraint, and is not checked again. Every other value is checked once:
//! when a statement proposes it, when a trigger returns it, or when it has been computed.

use crate::assign::taken;
use crate::context::Session;
use crate::event::{Event, Writing};
use crate::expressions::RowExpressions;
use arrow::array::{RecordBatch, UInt32Array, make_comparator};
use arrow::compute::SortOptions;
use definitions::{ColumnSource, TableDef};
use proto::{ColumnId, Error, Result};
use tree::{Expr, ExprKind, Stored, StoredColumn};

/// Those of the columns that an event may change.
#[derive(Clone, Default)]
pub(crate) struct DomainChecks(Vec<ColumnCheck>);

#[derive(Clone)]
struct ColumnCheck {
    place: usize,
    /// The statement gives the column values that do not have its domain yet.
    is_proposed: bool,
    is_computed: bool,
    /// It fails for a value that the domain forbids.
    test: RowExpressions,
}

/// Which values of a row are checked.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Values {
    Proposed,
    /// Generated columns and series keys.
    Computed,
    All,
}

impl DomainChecks {
    /// # Errors
    /// Of the functions that the constraints call.
    pub async fn prepare(
        session: &mut Session,
        table: &TableDef,
        event: &Event,
        may_set: impl Fn(ColumnId) -> bool,
    ) -> Result<DomainChecks> {
        let mut all = Vec::new();
        for (place, column) in table.columns.iter().enumerate() {
            if !column.has_domain_checks() || !may_set(column.id) {
                continue;
            }
            let is_computed = matches!(column.source, ColumnSource::Computed(_))
                || table.series_key().is_some_and(|series| series.key == column.id);
            let is_given = event.writing == Writing::Insert || event.set.contains(&column.id);
            let is_proposed = is_given && !is_computed && !event.passed.contains(&column.id);
            let value = Expr::new(column.ty.clone(), ExprKind::Parameter(0)).checked(column.domain.get());
            let test = Stored::new(value, &[StoredColumn::of(column.id)])?;
            let test = RowExpressions::of_table(session, table, &[&test]).await?;
            all.push(ColumnCheck { place, is_proposed, is_computed, test });
        }
        Ok(DomainChecks(all))
    }

    /// Makes them valid for a later statement of the session.
    pub async fn renew(&mut self, session: &mut Session) -> Result<()> {
        if !self.is_empty() {
            let scope = session.scope().await?;
            for column in &mut self.0 {
                column.test.renew_in(session, scope.clone()).await?;
            }
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn run_queries(&self) -> bool {
        self.0.iter().any(|column| column.test.run_queries())
    }

    /// # Errors
    /// That of the first row that a domain forbids, with the number of rows before it that are known to be good.
    pub async fn check(
        &self,
        session: Option<&mut Session>,
        rows: &RecordBatch,
        values: Values,
    ) -> std::result::Result<(), (usize, Error)> {
        let Err(mut error) = self.test(session, rows, values).await else { return Ok(()) };
        let (mut good_count, mut bad_count) = (0, rows.num_rows());
        while good_count + 1 < bad_count && !self.run_queries() {
            let middle = usize::midpoint(good_count, bad_count);
            match self.test(None, &rows.slice(0, middle), values).await {
                Ok(()) => good_count = middle,
                Err(earlier) => (bad_count, error) = (middle, earlier),
            }
        }
        Err((good_count, error))
    }

    async fn test(&self, mut session: Option<&mut Session>, rows: &RecordBatch, values: Values) -> Result<()> {
        for column in &self.0 {
            if (column.is_proposed && values != Values::Computed) || (column.is_computed && values != Values::Proposed)
            {
                column.test.values(session.as_deref_mut(), rows).await?;
            }
        }
        Ok(())
    }

    /// Checks the values that a trigger has `returned`, except for those that it was `given` in NEW or OLD.
    ///
    /// # Errors
    /// For a value that a domain forbids.
    pub async fn check_changed(
        &self,
        mut session: Option<&mut Session>,
        returned: &RecordBatch,
        given: [Option<&RecordBatch>; 2],
    ) -> Result<()> {
        for column in &self.0 {
            if !column.is_computed {
                let changed = changed_rows(returned, given, column.place);
                column.test.values(session.as_deref_mut(), &taken(returned, &changed)?).await?;
            }
        }
        Ok(())
    }
}

/// The rows whose value at this place is in none of the `given` rows. Values that cannot be compared count as changed.
fn changed_rows(rows: &RecordBatch, given: [Option<&RecordBatch>; 2], place: usize) -> UInt32Array {
    let comparator = |given: &RecordBatch| {
        make_comparator(rows.column(place).as_ref(), given.column(place).as_ref(), SortOptions::default()).ok()
    };
    let comparators = given.into_iter().flatten().filter_map(comparator).collect::<Vec<_>>();
    let is_changed = |row: &usize| comparators.iter().all(|compare| compare(*row, *row).is_ne());
    (0..rows.num_rows()).filter(is_changed).map(|row| row as u32).collect()
}
