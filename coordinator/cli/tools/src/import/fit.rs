//! Decides how files fit a table that exists: which types must change, and what to warn of. It needs no server.

use super::connection::SqlError;
use super::existing::Existing;
use super::table::{Table, check_columns, quoted, read_again, widest};
use super::type_change::TypeChange;
use anyhow::bail;
use proto::SqlState;
use serde::{Deserialize, Serialize};
use sniffer::{Column, INTEGER_TYPES, Plan, ReadOptions};

#[derive(Default, Serialize, Deserialize)]
pub struct Fit {
    pub changes: Vec<TypeChange>,
    /// Lines for the report.
    pub warnings: String,
}

impl Fit {
    /// Afterwards, the plans read their files as the changed table needs them. Blocks.
    ///
    /// # Errors
    /// For a column that the table lacks, and 22P02 for values that a type would cut short, if it must stay.
    pub fn of(table: &Table, existing: &Existing, plans: &mut [Plan], options: &ReadOptions) -> anyhow::Result<Fit> {
        plans.iter().try_for_each(|plan| check_columns(plan, &existing.columns))?;
        let (mut fit, mut columns, mut is_outdated) = (Fit::default(), existing.columns.clone(), false);
        for column in widest(plans) {
            let Some((name, ty)) = columns.iter_mut().find(|(name, _)| *name == column.name) else { continue };
            let (name, from) = (name.clone(), ty.clone());
            let was_empty = existing.empty.contains(&name);
            let to = needed_type(&column, &from, was_empty).to_owned();
            let is_kept = column.is_type_stated && column.sql_type == from;
            // Files were read without this column's type, so each may have given it another.
            is_outdated |= was_empty;
            if !column.is_type_stated && !was_empty {
                let is_inferred = existing.inferred.contains(&name);
                plans.iter().try_for_each(|plan| check_losses(plan, table, &name, &from, is_inferred))?;
            }
            if to == from {
                fit.warnings.extend(warning(table, &column, &from));
            } else if existing.inferred.contains(&name) && !is_kept {
                ty.clone_from(&to);
                fit.changes.push(TypeChange { column: name, from, to, was_empty, is_stated: column.is_type_stated });
                is_outdated = true;
            } else if INTEGER_TYPES.contains(&from.as_str()) {
                plans.iter().try_for_each(|plan| check_integers(plan, table, &name, &from, &to))?;
            }
        }
        if is_outdated {
            read_again(plans, options, columns)?;
        }
        Ok(fit)
    }

    /// The report of an import that writes nothing.
    pub fn preview(&self) -> String {
        self.changes.iter().map(TypeChange::preview).chain([self.warnings.clone()]).collect()
    }
}

/// The type that a column of type `ty` needs for the files' values.
fn needed_type<'a>(column: &'a Column, ty: &'a str, was_empty: bool) -> &'a str {
    match column.precision {
        _ if column.is_empty => ty,
        _ if was_empty && (column.is_type_stated || matches!(ty, "text" | "boolean")) => &column.sql_type,
        Some(precision) => precision.widen(ty),
        None if was_empty || (column.is_type_stated && column.sql_type == "text") => &column.sql_type,
        None => ty,
    }
}

/// For values that the column takes, but not as what they are.
fn warning(table: &Table, column: &Column, ty: &str) -> Option<String> {
    let (name, detected) = (&column.name, column.detected_type);
    let statement = format!("ALTER TABLE {} ALTER {} TYPE {detected}", table.sql(), quoted(name));
    match ty {
        _ if column.is_empty || column.is_type_stated => None,
        "text" if detected != "text" => Some(format!(
            "warning: the column \"{name}\" is text, so these values of type {detected} will be compared as text. \
             Say --text {name} if that is meant, or else run: {statement} USING {}::{detected}\n",
            quoted(name)
        )),
        _ if detected == "text" && column.precision.is_some() => Some(format!(
            "warning: the column \"{name}\" is {ty}, so codes such as 007 are stored as numbers. Say --type '{name}={ty}' if that is meant, or else --text {name}\n"
        )),
        _ => None,
    }
}

/// The server would take these values, but drop a part of them. A type of numbers that the user has chosen may drop a spelling.
fn check_losses(plan: &Plan, table: &Table, name: &str, ty: &str, is_inferred: bool) -> anyhow::Result<()> {
    let Some(column) = plan.columns.iter().find(|own| own.name == name) else { return Ok(()) };
    if is_inferred && column.detected_type == "text" && column.precision.is_some() {
        let text = format!(
            "{}: the column \"{name}\" is {ty}, so codes such as 007 would be stored as numbers. Nothing was loaded. \
             Say --type '{name}={ty}' if that is meant, or else --text {name}",
            plan.source.label
        );
        bail!(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, text));
    }
    if ty != "date" || column.detected_type == "date" {
        return Ok(());
    }
    let problem = format!(
        "would lose its time of day in the column \"{name}\", whose type is date. Nothing was loaded. Say --type {name}=date \
         if that is meant. If it is a hypertable's time column, import all files into a new table with --create \
         --type {name}=timestamptz. Otherwise the table's owner can run: ALTER TABLE {} ALTER {} TYPE timestamptz",
        table.sql(),
        quoted(name)
    );
    let has_clock = |value: &str| {
        let clock = value.split_once([' ', 'T']).and_then(|(_, rest)| rest.split(['+', '-']).next());
        clock.is_some_and(|clock| clock.contains(|c: char| matches!(c, '1'..='9')))
    };
    refuse_values(plan, column, has_clock, &problem)
}

/// The server would refuse such a value too, but without a remedy and after the rows before it.
fn check_integers(plan: &Plan, table: &Table, name: &str, from: &str, to: &str) -> anyhow::Result<()> {
    let Some(column) = plan.columns.iter().find(|own| own.name == name) else { return Ok(()) };
    let problem = format!(
        "does not fit the column \"{name}\", whose type {from} this import may not change. \
         Nothing was loaded. The table's owner can run: ALTER TABLE {} ALTER {} TYPE {to}",
        table.sql(),
        quoted(name)
    );
    refuse_values(plan, column, |value| value.parse::<i128>().is_err(), &problem)
}

/// Fails at the column's first value that is unfit.
fn refuse_values(plan: &Plan, column: &Column, is_unfit: impl Fn(&str) -> bool, problem: &str) -> anyhow::Result<()> {
    for row in plan.rows()? {
        let row = row?;
        if let Some(value) = column.value_in(&row)?.filter(|value| is_unfit(value)) {
            let text = format!("{}: {} {}: {value} {problem}", plan.source.label, plan.line(), row.line);
            bail!(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, text));
        }
    }
    Ok(())
}
