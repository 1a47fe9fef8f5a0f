//! Functions that only change or refuse NEW. What they do becomes expressions over the rows, which the engine computes batch
//! by batch: no statement runs for a row.

use super::super::assign::{RowCoercion, parsed_expr, quoted, stored_type};
use super::super::computed::RowExpressions;
use super::super::target::Writing;
use super::old_row::{beside_old, old_column};
use crate::sql::session::Session;
use crate::sql::session::expression::{calls_over_rows, calls_volatile};
use crate::sql::session::parse::fold;
use crate::sql::session::parse::procedure::{Block, Step};
use crate::sql::session::procedure::{Record, code_of, spell_out};
use arrow::array::{Array, AsArray, RecordBatch};
use engine::TableDef;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Value, VisitorMut};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use syntax::print;
use syntax::walk::visit_mut;

/// Of an expression that many steps have gone into.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// What a trigger's function comes to.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// New values of columns, by their places.
    pub columns: BTreeMap<usize, String>,
    /// Messages that are NULL where nothing is wrong with a row, and their codes.
    pub errors: Vec<(String, SqlState)>,
}

impl Effects {
    /// `condition`: only rows for which it is true are meant.
    ///
    /// # Errors
    /// `0A000` for a function that does anything else than to assign to columns of NEW, and to refuse rows.
    fn of(block: &Block, condition: Option<&str>, table: &TableDef, event: Writing) -> Result<Effects> {
        let Block { declared, body, handlers } = block;
        if !declared.is_empty() || !handlers.is_empty() {
            return Err(Error::unsupported("DECLARE and EXCEPTION in the function of a trigger"));
        }
        let Some((Step::Return(Some(returned)), steps)) = body.split_last() else {
            return Err(Error::unsupported("a trigger's function that does not end with RETURN NEW"));
        };
        if !returned.trim().eq_ignore_ascii_case("new") {
            return Err(Error::unsupported("a trigger's function that does not end with RETURN NEW"));
        }
        let mut effects = Effects::default();
        let condition = condition.map(|text| effects.read(text, table, event)).transpose()?;
        let guard = condition.map(|condition| format!("(({condition})::boolean) IS TRUE"));
        effects.add(steps, guard.as_deref(), table, event)?;
        Ok(effects)
    }

    /// `guard`: only rows for which it is true are meant.
    fn add(&mut self, steps: &[Step], guard: Option<&str>, table: &TableDef, event: Writing) -> Result<()> {
        guard.map(repeatable).transpose()?;
        for step in steps {
            match step {
                Step::Assign { variable, value } => {
                    let column = variable.strip_prefix("new.").ok_or_else(|| unknown_variable(variable))?;
                    let place = table.columns.iter().position(|other| other.name == column);
                    let missing =
                        || Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"new\" has no field \"{column}\""));
                    let place = place.ok_or_else(missing)?;
                    let value = self.read(value, table, event)?;
                    let ty = stored_type(&table.columns[place].ty);
                    let text = match guard {
                        None => format!("CAST(({value}) AS {ty})"),
                        Some(guard) => {
                            let before = self.columns.get(&place).cloned().unwrap_or_else(|| quoted(column));
                            format!("CASE WHEN {guard} THEN CAST(({value}) AS {ty}) ELSE {before} END")
                        }
                    };
                    if text.len() > TEXT_BYTES_MAX {
                        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "a trigger's function is too complex"));
                    }
                    self.columns.insert(place, text);
                }
                Step::If(branches) => {
                    let mut before = guard.map(str::to_owned).into_iter().collect::<Vec<_>>();
                    let mut guarded = Vec::new();
                    for (condition, steps) in branches {
                        let condition = format!("(({})::boolean)", self.read(condition, table, event)?);
                        let mut all = before.clone();
                        all.push(format!("{condition} IS TRUE"));
                        before.push(format!("{condition} IS NOT TRUE"));
                        guarded.push((all.join(" AND "), steps));
                    }
                    for (guard, steps) in guarded {
                        self.add(steps, Some(&guard), table, event)?;
                    }
                }
                Step::Raise { level, format, args, code, options } if level == "EXCEPTION" && options.is_empty() => {
                    let mut args = args.iter();
                    let mut parts = Vec::new();
                    // `%%` is one that stands for itself.
                    for (at, text) in format.replace("%%", "\0").split('%').enumerate() {
                        if at > 0 {
                            let few = || Error::new(SqlState::SYNTAX_ERROR, "too few parameters specified for RAISE");
                            let value = self.read(args.next().ok_or_else(few)?, table, event)?;
                            parts.push(format!("coalesce(({value})::text, '<NULL>')"));
                        }
                        parts.push(format!("'{}'", text.replace('\'', "''").replace('\0', "%")));
                    }
                    let message = parts.join(" || ");
                    let message = match guard {
                        None => message,
                        Some(guard) => format!("CASE WHEN {guard} THEN {message} END"),
                    };
                    self.errors.push((message, code_of(code.as_deref())));
                }
                _ => {
                    return Err(Error::unsupported("a trigger's function that does more than to change or refuse NEW"));
                }
            }
        }
        Ok(())
    }

    /// An expression with the row's columns in the place of NEW's fields.
    fn read(&self, text: &str, table: &TableDef, event: Writing) -> Result<String> {
        let mut expr = parsed_expr(text)?;
        if calls_over_rows(&expr) {
            return Err(Error::unsupported("a trigger's function that aggregates"));
        }
        spell_out(&mut expr, &records(table))?;
        match visit_mut(&mut expr, &mut Fields { effects: self, table, event, is_condition: false }) {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) => Ok(print(&expr)),
        }
    }
}

pub(super) fn records(table: &TableDef) -> [Record; 2] {
    let fields = || table.columns.iter().map(|column| column.name.clone()).collect();
    ["new", "old"].map(|name| Record { name: name.to_owned(), fields: fields() })
}

/// Of a text that is about to be copied.
fn repeatable(text: &str) -> Result<Expr> {
    let expr = parsed_expr(text)?;
    match calls_volatile(&expr) {
        true => Err(Error::unsupported("a trigger's function that uses a volatile value twice")),
        false => Ok(expr),
    }
}

fn unknown_variable(name: &str) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, format!("\"{name}\" is not a known variable"))
}

/// WHEN, over rows that have those of OLD beside them.
///
/// # Errors
/// Of names in it; `42P17` for a row that the event does not have.
pub(super) fn condition(text: &str, table: &TableDef, event: Writing) -> Result<Expr> {
    let mut expr = parsed_expr(text)?;
    spell_out(&mut expr, &records(table))?;
    let effects = Effects::default();
    match visit_mut(&mut expr, &mut Fields { effects: &effects, table, event, is_condition: true }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(expr),
    }
}

struct Fields<'a> {
    effects: &'a Effects,
    table: &'a TableDef,
    event: Writing,
    is_condition: bool,
}

impl Fields<'_> {
    fn replaced(&self, expr: &Expr) -> Result<Option<Expr>> {
        let text = |text: &str| Some(Expr::value(Value::SingleQuotedString(text.to_owned())));
        Ok(match expr {
            Expr::CompoundIdentifier(parts) => {
                let [record, field] = &parts[..] else { return Err(unknown_variable(&expr.to_string())) };
                let (record, field) = (fold(record), fold(field));
                let is_known = ["new", "old"].contains(&record.as_str());
                let place = self.table.columns.iter().position(|column| is_known && column.name == field);
                let missing =
                    || Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"{record}\" has no field \"{field}\""));
                let place = place.ok_or_else(missing)?;
                let has_no_row =
                    [("old", Writing::Insert), ("new", Writing::Delete)].contains(&(record.as_str(), self.event));
                if self.is_condition && has_no_row {
                    let (event, record) = (self.event.command(), record.to_uppercase());
                    let text = format!("{event} trigger's WHEN condition cannot reference {record} values");
                    return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
                }
                let ty = stored_type(&self.table.columns[place].ty);
                let value = match (record.as_str(), self.event) {
                    ("old", Writing::Insert) => format!("CAST(NULL AS {ty})"),
                    ("old", _) => quoted(&old_column(&field)),
                    _ => self.effects.columns.get(&place).cloned().unwrap_or_else(|| quoted(&field)),
                };
                Some(Expr::Nested(Box::new(repeatable(&value)?)))
            }
            Expr::Identifier(name) => match fold(name).as_str() {
                "tg_op" => text(if self.event == Writing::Insert { "INSERT" } else { "UPDATE" }),
                "tg_table_name" | "tg_relname" => text(&self.table.name),
                "tg_table_schema" => text(&self.table.schema),
                "current_user" | "session_user" | "user" | "current_role" => None,
                other => {
                    return Err(Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{other}\" does not exist")));
                }
            },
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => {
                return Err(Error::unsupported("a query in the function of a trigger"));
            }
            _ => None,
        })
    }
}

impl VisitorMut for Fields<'_> {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match self.replaced(expr) {
            Ok(Some(replaced)) => *expr = replaced,
            Ok(None) => {}
            Err(error) => return ControlFlow::Break(error),
        }
        ControlFlow::Continue(())
    }
}

/// A function as expressions, ready to be held against rows.
pub(in crate::sql::session::write) struct Effect {
    /// Places of columns that get new values.
    places: Vec<usize>,
    codes: Vec<SqlState>,
    /// The values, then the errors.
    expressions: RowExpressions,
}

impl Effect {
    /// # Errors
    /// `0A000` for a function that does more; of names and types in it.
    pub async fn prepare(
        session: &mut Session,
        table: &TableDef,
        (block, condition): (&Block, Option<&str>),
        event: Writing,
    ) -> Result<Effect> {
        let Effects { columns, errors } = Effects::of(block, condition, table, event)?;
        let items = columns.values().chain(errors.iter().map(|(message, _)| message));
        let items = items.map(|text| parsed_expr(text)).collect::<Result<Vec<_>>>()?;
        let expressions = RowExpressions::beside_old(session, table, items, event != Writing::Insert).await?;
        let codes = errors.into_iter().map(|(_, code)| code).collect();
        Ok(Effect { places: columns.into_keys().collect(), codes, expressions })
    }

    /// The same for a later statement of the session.
    pub async fn again(&self, session: &mut Session) -> Result<Effect> {
        let (places, codes) = (self.places.clone(), self.codes.clone());
        Ok(Effect { places, codes, expressions: self.expressions.again(session).await? })
    }

    /// What it makes of rows.
    ///
    /// # Errors
    /// Of the function.
    pub async fn on(
        &self,
        rows: RecordBatch,
        old: Option<&RecordBatch>,
        coercion: &RowCoercion<'_>,
    ) -> Result<RecordBatch> {
        let values = self.expressions.values(&beside_old(&rows, old)?).await?;
        let (values, errors) = values.split_at(self.places.len());
        for (messages, code) in errors.iter().zip(&self.codes) {
            if let Some(row) = (0..messages.len()).find(|row| messages.is_valid(*row)) {
                return Err(Error::new(*code, messages.as_string::<i32>().value(row)));
            }
        }
        let mut columns = rows.columns().to_vec();
        for (place, values) in self.places.iter().zip(values) {
            columns[*place] = coercion.column(*place, values)?;
        }
        RecordBatch::try_new(rows.schema(), columns).map_err(|error| Error::internal(error.to_string()))
    }
}
