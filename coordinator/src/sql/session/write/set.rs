//! The SET list of UPDATE and of DO UPDATE: which columns get which expressions.

use super::assign::{check_literal, is_default, parsed_expr, parsed_query, type_literal, type_parameter};
use super::computed::check_given;
use super::element;
use super::new_row::cast_to;
use super::target::Target;
use crate::sql::session::ddl::object_name;
use crate::sql::session::expression::calls_volatile;
use engine::{ColumnDef, PgType, TableDef};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Assignment, AssignmentTarget, Distinct, Expr, ObjectName, Query, Select, SetExpr, TableFactor};
use syntax::print;

/// One column and its new value.
pub struct Assigned {
    pub column: ColumnDef,
    pub value: Expr,
}

/// # Errors
/// Of a column that is not there or set twice, and of a list that has not as many values as columns.
pub fn assigned(
    target: &Target,
    assignments: &[Assignment],
    declared: &mut Vec<Option<PgType>>,
) -> Result<Vec<Assigned>> {
    let table = &target.table;
    let mut all: Vec<Assigned> = Vec::new();
    // Columns of which single elements were set.
    let mut in_parts = Vec::new();
    for assignment in assignments {
        let pairs = match &assignment.target {
            AssignmentTarget::ColumnName(name) => vec![(name, assignment.value.clone())],
            AssignmentTarget::Tuple(names) => {
                let values = spread(&assignment.value, names.len())?;
                names.iter().zip(values).collect()
            }
        };
        for (name, mut value) in pairs {
            let column = column(table, name)?.clone();
            if let Some(parts) = element::parts(&value) {
                let earlier = all.iter().position(|other| other.column.id == column.id);
                if earlier.is_none() || in_parts.contains(&column.id) {
                    let before = earlier.map(|place| all.remove(place).value);
                    let before = before.map_or_else(|| parsed_expr(&target.column(&column.name)), Ok)?;
                    let value = element::put(&column, &before, &parts, declared)?;
                    in_parts.push(column.id);
                    all.push(Assigned { column, value });
                    continue;
                }
            }
            if all.iter().any(|other| other.column.id == column.id) {
                let text = format!("multiple assignments to same column \"{}\"", column.name);
                return Err(Error::new(SqlState::SYNTAX_ERROR, text));
            }
            if !is_default(&value) && check_given(&column).is_err() {
                let text = format!("column \"{}\" can only be updated to DEFAULT", column.name);
                return Err(Error::new(SqlState::new("428C9"), text));
            }
            type_parameter(&value, &column.ty, declared);
            check_literal(&value, &column)?;
            type_literal(&mut value, &column)?;
            all.push(Assigned { column, value });
        }
    }
    Ok(all)
}

fn column<'a>(table: &'a TableDef, name: &ObjectName) -> Result<&'a ColumnDef> {
    // What stands before a dot would be a column of a composite type.
    let wanted = match &name.0[..] {
        [_] => object_name(name).1,
        [first, ..] => object_name(&ObjectName(vec![first.clone()])).1,
        [] => String::new(),
    };
    let found = table.column(&wanted).filter(|_| name.0.len() == 1);
    found.ok_or_else(|| {
        let text = format!("column \"{wanted}\" of relation \"{}\" does not exist", table.name);
        Error::new(SqlState::UNDEFINED_COLUMN, text)
    })
}

/// The values of `(a, b) = …`: a row, or one sub-query for each column.
fn spread(value: &Expr, wanted: usize) -> Result<Vec<Expr>> {
    let values = match value {
        Expr::Tuple(values) => values.clone(),
        Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("row") => {
            let list = print(&function.args);
            match parsed_expr(&list)? {
                Expr::Tuple(values) => values,
                Expr::Nested(value) => vec![*value],
                _ => return Err(Error::unsupported("this ROW in a SET list")),
            }
        }
        Expr::Subquery(query) => columns_of(query)?,
        _ => {
            let text = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text));
        }
    };
    match values.len() == wanted {
        true => Ok(values),
        false => Err(Error::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values")),
    }
}

/// Every column of the table as it is to be, cast to its type and named `c0 …`.
pub fn new_row(target: &Target, assigned: &[Assigned]) -> Result<Vec<Expr>> {
    let value = |column: &ColumnDef| {
        let Some(assigned) = assigned.iter().find(|assigned| assigned.column.id == column.id) else {
            return parsed_expr(&target.column(&column.name));
        };
        cast_to(column, &assigned.value)
    };
    target.table.columns.iter().map(value).collect()
}

/// Whether a column of any of the table's keys is set.
pub fn sets_key(table: &TableDef, assigned: &[Assigned]) -> bool {
    table.keys.iter().any(|key| assigned.iter().any(|assigned| key.reads(assigned.column.id)))
}

/// A sub-query for each of its columns. All of them find the same row.
fn columns_of(query: &Query) -> Result<Vec<Expr>> {
    let SetExpr::Select(select) = &*query.body else {
        return Err(Error::unsupported("a set operation as the source of a multiple-column UPDATE"));
    };
    let width = select.projection.len();
    let picks =
        query.limit_clause.is_some() || query.fetch.is_some() || matches!(select.distinct, Some(Distinct::On(_)));
    let body = Box::new(SetExpr::Select(Box::new(Select { projection: Vec::new(), ..(**select).clone() })));
    let without_items = Query { body, ..query.clone() };
    // Only a column's own value may differ from run to run.
    if width > 1 && calls_volatile(&without_items) {
        return Err(Error::unsupported("a volatile function that chooses the row of a multiple-column UPDATE"));
    }
    let mut query = query.clone();
    if picks && width > 1 {
        let last = (1..=width).map(|place| place.to_string()).collect::<Vec<_>>().join(", ");
        let order = query.order_by.as_ref().map_or_else(|| "ORDER BY".to_owned(), |order| format!("{},", print(order)));
        query.order_by = parsed_query(&format!("SELECT 1 {order} {last}"))?.order_by;
    }
    let names = (0..width).map(|place| format!("c{place}")).collect::<Vec<_>>();
    let of_column = |name: &String| {
        let mut one = parsed_query(&format!("SELECT {name} FROM (SELECT 1) AS row_of_set ({})", names.join(", ")))?;
        if let SetExpr::Select(select) = one.body.as_mut()
            && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
        {
            **subquery = query.clone();
        }
        Ok(Expr::Subquery(Box::new(one)))
    };
    names.iter().map(of_column).collect()
}
