//! Runs the SQL statements of a body, and turns their rows into records.

use super::run::Run;
use crate::parse_memory::{counted, parse_counted};
use crate::plpgsql::body::{SlotType, Sql};
use crate::plpgsql::site::parameter_type;
use crate::routines::statement::{Answer, Statement, held_type, nameless};
use crate::session::Session;
use crate::state::TransactionState;
use arrow::array::{ArrayRef, RecordBatch, StructArray, new_null_array};
use arrow::datatypes::DataType;
use binder::{Domains, Variables};
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use lowering::routine::held_as;
use proto::{Error, Result};
use service::OutputColumn;
use std::sync::Arc;
use syntax::Parsed;
use types::PgType;

/// The statements of an [`Sql`], with their parameters. Only EXECUTE can have more or fewer than one.
pub struct Ready {
    pub statements: Arc<[Statement]>,
    pub variables: Arc<Variables>,
    pub values: Vec<ScalarValue>,
}

impl Run<'_> {
    /// Runs the statements. It gives them, after the answer of the last one.
    pub async fn answer(
        &mut self,
        session: &mut Session,
        sql: &Sql,
        kept_count: usize,
    ) -> Result<(Answer, Arc<[Statement]>)> {
        let ready = self.ready(&session.txn, sql)?;
        Self::answer_ready(session, sql, ready, kept_count).await
    }

    pub async fn answer_ready(
        session: &mut Session,
        sql: &Sql,
        Ready { statements, variables, values }: Ready,
        kept_count: usize,
    ) -> Result<(Answer, Arc<[Statement]>)> {
        let (may_commit, mut last) = (session.nesting.may_commit, None);
        for statement in statements.iter() {
            // What EXECUTE calls cannot end the transaction.
            session.nesting.may_commit &= matches!(sql, Sql::Written { .. });
            let answer = statement.run_keeping(session, &variables, values.clone(), kept_count).await;
            session.nesting.may_commit = may_commit;
            last = Some(answer?);
        }
        Ok((last.unwrap_or_else(|| Answer::empty(session.txn.engine().memory("rows of a DO block"))), statements))
    }

    pub fn ready(&mut self, txn: &TransactionState, sql: &Sql) -> Result<Ready> {
        self.sites.forget_session();
        let engine = &txn.engine();
        let (statements, variables, values) = match sql {
            Sql::Written { sql, visible, number, rows_max } => {
                let statements = self.body.statements[*number]
                    .get_or_init(|| statements_of(counted(engine, &sql.text, || sql.parse()), *rows_max))
                    .clone()?;
                let variables = self.body.variables(*visible, &self.types, parameter_type);
                let values = self.parameters_of(&sql.text, &variables, *visible)?;
                (statements, variables, values)
            }
            Sql::Computed { text, using } => {
                let text = self.frame.value(*text)?;
                // A table that an older release wrote may hold text with NUL, which no statement may contain.
                let text = types::utf8(text.try_as_str().flatten().unwrap_or_default().as_bytes())?;
                let mut variables =
                    nameless(using.iter().map(|slot| parameter_type(&self.types[*slot].base)).collect());
                // A text of USING has only the collation of its type.
                let domains = |SlotType { base, domains }: &SlotType| match base.is_collatable() {
                    true => Domains::of(domains.whole),
                    false => domains.clone(),
                };
                variables.domains = using.iter().map(|slot| domains(&self.types[*slot])).collect();
                variables.zero_based =
                    (0..using.len()).filter(|at| self.body.zero_based.contains(&using[*at])).collect();
                variables.tables.clone_from(&self.body.tables);
                variables.table_collations.clone_from(&self.body.table_collations);
                let values =
                    using.iter().zip(&variables.all).map(|(slot, variable)| self.parameter(*slot, &variable.ty));
                let values = values.collect::<Result<_>>()?;
                (statements_of(parse_counted(engine, text), None)?, variables, values)
            }
        };
        Ok(Ready { statements, variables: Arc::new(variables), values })
    }

    /// Puts the first row into a slot, or NULLs if there is none.
    pub fn store_first(&mut self, slot: usize, columns: &[OutputColumn], rows: Option<&RecordBatch>) -> Result<()> {
        let (ty, records) = records_of(columns, rows)?;
        self.frame.set(slot, ScalarValue::try_from_array(&records, 0).map_err(to_error)?);
        self.retype(slot, ty);
        Ok(())
    }
}

fn statements_of(parsed: Result<Vec<Parsed>>, rows_max: Option<u32>) -> Result<Arc<[Statement]>> {
    let parsed = parsed.map_err(|error| Error { position: None, ..error })?;
    Ok(parsed.into_iter().map(|one| Statement::limited(one, rows_max)).collect())
}

/// Rows as records, and the type of these. Without a batch there is one record of NULLs.
pub fn records_of(columns: &[OutputColumn], batch: Option<&RecordBatch>) -> Result<(SlotType, ArrayRef)> {
    let (mut fields, mut values) = (Vec::new(), Vec::new());
    for (position, column) in columns.iter().enumerate() {
        let ty = held_type(columns, batch, position);
        values.push(match batch {
            Some(batch) => held_as(batch.column(position), &ty)?,
            None => new_null_array(&ty.arrow(), 1),
        });
        fields.push((column.name.clone(), ty));
    }
    let ty = PgType::Composite(fields);
    let rows: ArrayRef = Arc::new(records(&ty, values, batch.map_or(1, RecordBatch::num_rows))?);
    let domains = Domains::of_fields(columns.iter().map(|column| column.domain));
    let domains = domains.with_collations(columns.iter().map(|column| column.collation));
    Ok((SlotType { base: ty, domains }, rows))
}

/// `ty` is a row type, and the columns have the types of its fields.
pub fn records(ty: &PgType, columns: Vec<ArrayRef>, rows_count: usize) -> Result<StructArray> {
    let DataType::Struct(fields) = ty.arrow() else { return Err(Error::internal(format!("{ty} has no fields"))) };
    StructArray::try_new_with_length(fields, columns, None, rows_count).map_err(|error| to_error(error.into()))
}
