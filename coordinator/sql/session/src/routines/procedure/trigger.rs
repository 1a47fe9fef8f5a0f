//! The function of one trigger, compiled for its table and its event, with its WHEN condition.

use super::compiled::Compiled;
use super::run::Run;
use super::sites::Sites;
use super::sql::records;
use crate::plpgsql::body::{Body, Output, SlotType};
use crate::plpgsql::compile;
use crate::routines::gathered::GatheredWrites;
use crate::routines::scope::{Epoch, Scope};
use crate::scope::programs;
use crate::session::Session;
use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::datatypes::DataType;
use catalog::FunctionDef;
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use definitions::{TableDef, TriggerDef};
use functions::error::to_error;
use functions::sequences::changes_sequence;
use futures::future::BoxFuture;
use lowering::Surroundings;
use lowering::routine::{Computation, Expression, Frame, Routine, held_as, null};
use proto::{Error, Result, Shortcut};
use std::sync::Arc;
use tree::program::field;
use tree::signatures::Place;
use tree::stack::with_large_stack_async;
use tree::{Expr, ExprKind, RelationName, StoredColumn, Test};
use types::PgType;
use write::{Backlog, Context, Records, Reply, Selected};

pub struct TriggerBody {
    def: Arc<FunctionDef>,
    body: Arc<Compiled>,
    /// The type of NEW and OLD, which are the first two slots.
    row: PgType,
    /// The values of the slots after them.
    constants: Vec<ScalarValue>,
    condition: Option<Arc<Expression>>,
    /// The whole function, if neither it nor the condition needs the session.
    routine: Option<Arc<Routine>>,
    epoch: Arc<Epoch>,
    reads_clock: bool,
    may_draw: bool,
}

/// What a call leaves for the next one, which follows at once under the same settings.
struct EarlierCall {
    gathered: GatheredWrites,
    body: Arc<Compiled>,
    sites: Sites,
    /// Those of its slots at its end.
    types: Vec<SlotType>,
}

fn row_type(table: &TableDef) -> PgType {
    PgType::Composite(table.columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect())
}

fn draws(expr: &Expr) -> bool {
    let mut found = false;
    expr.visit(&mut |part| {
        found |= matches!(&part.kind, ExprKind::Call(call) if changes_sequence(call.function.implementation));
    });
    found
}

impl TriggerBody {
    /// `command` is the value of TG_OP.
    ///
    /// # Errors
    /// Of the function's syntax, and of the condition.
    pub async fn new(
        session: &mut Session,
        table: &TableDef,
        trigger: &TriggerDef,
        def: &Arc<FunctionDef>,
        command: &str,
    ) -> Result<TriggerBody> {
        let (row, special) = (row_type(table), special_variables(table, trigger, command));
        let inputs = ["new", "old"].map(|name| (name, row.clone())).into_iter();
        let inputs = inputs.chain(special.iter().map(|(name, ty, _)| (*name, ty.clone()))).collect();
        let tables = [(&trigger.old_table, RelationName::OLD_TABLE), (&trigger.new_table, RelationName::NEW_TABLE)];
        let tables = tables.into_iter().filter_map(|(name, rows)| Some((name.clone()?, rows))).collect();
        let domains = binder::Domains::of_fields(table.columns.iter().map(|column| column.domain.get()));
        let domains = domains.with_collations(table.columns.iter().map(|column| column.collation));
        let body = Arc::new(Compiled::new(Body { tables, ..compile::trigger(def, inputs, &row, &domains)? }));
        let column = |column: StoredColumn| {
            let position = table.columns.iter().position(|own| own.id == column.id);
            let record = Expr::new(row.clone(), ExprKind::Parameter(usize::from(column.old)));
            position.and_then(|position| field(&record, position)).expect("a trigger is dropped with its columns")
        };
        let condition = trigger.condition.as_ref().filter(|_| !trigger.each_statement);
        let mut condition = condition.map(|stored| stored.over(&column)).transpose()?;
        let may_batch = !trigger.each_statement && !trigger.after && !def.has_environment();
        let (scope, epoch) = (Scope::of(session).await?, Epoch::of(&mut session.txn).await);
        let program = session.server.engine.bind(&scope.context, |environment| {
            condition.iter_mut().try_for_each(|condition| binder::inline_expression(condition, environment))?;
            let mut program = may_batch.then(|| programs::bound(def, &body, environment)).flatten();
            // A call that may not be made is refused only when it is reached, which the session sees to.
            let mut expressions = program.iter_mut().flat_map(|(program, _)| &mut program.expressions);
            let is_inlined = expressions.all(|expr| binder::inline_expression(expr, environment).is_ok());
            Ok(program.filter(|_| is_inlined))
        })?;
        let program = program.filter(|(program, _)| !program.expressions.iter().chain(&condition).any(calls_session));
        let condition = condition.map(|condition| Expression::new(&condition.is(Test::True, false), &scope.around));
        Ok(TriggerBody {
            def: Arc::clone(def),
            body,
            row,
            constants: special.into_iter().map(|(_, _, value)| value).collect(),
            condition: condition.transpose()?.map(Arc::new),
            reads_clock: program.as_ref().is_some_and(|(_, reads_clock)| *reads_clock),
            may_draw: program.as_ref().is_none_or(|(program, _)| program.expressions.iter().any(draws)),
            routine: program.map(|(program, _)| Arc::new(Routine::new(Arc::new(program)))),
            epoch,
        })
    }

    fn selected_in(&self, around: &Surroundings, rows: &Records, count: usize) -> Result<Selected> {
        let Some(condition) = &self.condition else { return Ok(None) };
        truths(Computation::new(Arc::clone(condition)).value(&self.frame(rows, count)?, around)?, count).map(Some)
    }

    fn frame(&self, rows: &Records, count: usize) -> Result<Frame> {
        Frame::new(rows.to_vec(), &[self.row.clone(), self.row.clone()], count)
    }

    /// Runs it for one of the rows, and gives the record that it returns.
    ///
    /// # Errors
    /// Those of the function; `2F005` when it returns nothing.
    async fn run_row(
        &self,
        session: &mut Session,
        rows: &Records,
        row: usize,
        backlog: &mut Backlog,
    ) -> Result<ArrayRef> {
        let records = rows.iter().map(|records| match records {
            ColumnarValue::Array(records) => ScalarValue::Struct(Arc::new(records.as_struct().slice(row, 1))),
            ColumnarValue::Scalar(record) => record.clone(),
        });
        let inputs = records.chain(self.constants.iter().cloned()).collect();
        let mut run = Run::new(&self.body, Some(&self.def), inputs)?;
        if let Some(left) = backlog.left.take() {
            let EarlierCall { gathered, body, sites, types } =
                *left.downcast::<EarlierCall>().expect("an earlier call has left it");
            run.gathered = gathered;
            if session.txn.variables.shortcuts().allows(Shortcut::RoutineCache) {
                run.sites.take_over(sites, Arc::ptr_eq(&body, &self.body), types == run.types);
            }
        }
        run.has_successor = backlog.may_stay;
        let Run { frame, gathered, sites, types, has_successor, .. } = run.finish(session).await?;
        if has_successor {
            backlog.left = Some(Box::new(EarlierCall { gathered, body: Arc::clone(&self.body), sites, types }));
        }
        let Output::Slots(slots) = &self.body.output else {
            return Err(Error::internal("a trigger returns one record"));
        };
        held_as(&frame.value(slots[0])?.to_array().map_err(to_error)?, &self.row)
    }
}

impl write::TriggerBody for TriggerBody {
    fn is_current<'a>(&'a self, session: &'a mut dyn Context) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            !self.reads_clock && self.epoch.is_like(&*Epoch::of(&mut Session::behind(session).txn).await)
        })
    }

    fn needs_session(&self) -> bool {
        self.routine.is_none()
    }

    fn condition_needs_session(&self) -> bool {
        self.condition.as_ref().is_some_and(|condition| condition.calls_session())
    }

    fn may_draw(&self) -> bool {
        self.may_draw
    }

    fn records(&self, rows: Option<&RecordBatch>) -> Result<ColumnarValue> {
        let (Some(rows), PgType::Composite(fields)) = (rows, &self.row) else {
            return Ok(ColumnarValue::Scalar(null(&self.row)));
        };
        let columns = rows.columns().iter().zip(fields).map(|(values, (_, ty))| held_as(values, ty));
        Ok(ColumnarValue::Array(Arc::new(records(&self.row, columns.collect::<Result<_>>()?, rows.num_rows())?)))
    }

    fn selected<'a>(&'a self, session: &'a mut dyn Context, rows: &'a Records, count: usize) -> Reply<'a, Selected> {
        let session = Session::behind(session);
        Box::pin(async move {
            let Some(condition) = &self.condition else { return Ok(None) };
            let scope = Scope::of(session).await?;
            match condition.calls_session() {
                true => truths(scope.served(session, condition, &self.frame(rows, count)?).await?, count).map(Some),
                false => self.selected_in(&scope.around, rows, count),
            }
        })
    }

    fn run_batch(&self, around: &Surroundings, rows: &Records, count: usize) -> Result<(ArrayRef, Selected)> {
        let routine = self.routine.as_ref().expect("only a function that needs no session runs over batches");
        let selected = self.selected_in(around, rows, count)?;
        let inputs = rows.iter().cloned().chain(self.constants.iter().cloned().map(ColumnarValue::Scalar));
        Ok((routine.run(inputs.collect(), count, selected.as_ref(), around)?, selected))
    }

    fn run<'a>(
        &'a self,
        session: &'a mut dyn Context,
        rows: &'a Records,
        row: usize,
        backlog: &'a mut Backlog,
    ) -> Reply<'a, ArrayRef> {
        let session = Session::behind(session);
        Box::pin(async move {
            let caller = session.nesting.enter_function(&mut session.txn, &self.def)?;
            let parts = std::mem::take(&mut session.nesting.parts);
            let returned = with_large_stack_async(Box::pin(self.run_row(session, rows, row, backlog))).await;
            session.nesting.parts = parts;
            session.nesting.leave_function(&mut session.txn, caller).and(returned)
        })
    }
}

fn special_variables(
    table: &TableDef,
    trigger: &TriggerDef,
    command: &str,
) -> Vec<(&'static str, PgType, ScalarValue)> {
    let texts = [
        ("tg_name", &*trigger.name),
        ("tg_when", trigger.timing()),
        ("tg_level", if trigger.each_statement { "STATEMENT" } else { "ROW" }),
        ("tg_op", command),
        ("tg_table_name", &table.name),
        ("tg_relname", &table.name),
        ("tg_table_schema", &table.schema),
    ];
    let list = PgType::Array(Box::new(PgType::Text));
    let arguments = trigger.arguments.iter().map(|argument| ScalarValue::from(argument.as_str()));
    let arguments = match trigger.arguments.is_empty() {
        true => null(&list),
        false => ScalarValue::List(ScalarValue::new_list_from_iter(arguments, &DataType::Utf8, true)),
    };
    let others = [
        ("tg_relid", PgType::Oid, ScalarValue::from(table.id.0)),
        ("tg_nargs", PgType::Int4, ScalarValue::from(trigger.arguments.len() as i32)),
        ("tg_argv", list, arguments),
    ];
    texts.into_iter().map(|(name, text)| (name, PgType::Text, ScalarValue::from(text))).chain(others).collect()
}

fn calls_session(expr: &Expr) -> bool {
    let mut found = false;
    expr.visit(&mut |part| {
        found |= matches!(&part.kind, ExprKind::Call(call) if call.function.place == Place::Session)
    });
    found
}

fn truths(value: ColumnarValue, count: usize) -> Result<BooleanArray> {
    Ok(value.into_array(count).map_err(to_error)?.as_boolean().clone())
}
