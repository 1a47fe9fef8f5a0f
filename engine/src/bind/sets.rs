//! EXCEPT ALL and INTERSECT ALL count equal rows. Each row gets its number among its equals, on both sides; rows with
//! equal numbers then meet as in EXCEPT and INTERSECT. Of `l` and `r` equal rows `l - r` are left, or the lesser.

use super::parsed;
use super::scope::{Column, quoted};
use super::select::tell_apart;
use proto::{Error, Result};
use sqlparser::ast::{Query, SetExpr, SetOperator, SetQuantifier, TableAlias, TableAliasColumnDef, TableFactor};

/// The number of a row among its equals.
const NUMBER: &str = "\u{2063}number";

/// `body` is a set operation whose output columns are `columns`.
pub(super) fn count_equal_rows(body: &mut SetExpr, columns: Option<&[Column]>) -> Result<()> {
    let SetExpr::SetOperation { op, set_quantifier, left, right } = body else { return Ok(()) };
    // Rows without columns are all equal; the planner wants something to compare.
    if columns == Some(&[]) && *op != SetOperator::Union {
        for side in [left, right] {
            *side.as_mut() = over("SELECT true AS equal FROM sides", side, &[])?;
        }
        count_equal_rows(body, Some(&[Column::of("equal")]))?;
        *body = over("SELECT FROM united", body, &[])?;
        return Ok(());
    }
    if !matches!((&*op, &*set_quantifier), (SetOperator::Except | SetOperator::Intersect, SetQuantifier::All)) {
        return Ok(());
    }
    let Some(columns) = columns.filter(|columns| !columns.is_empty()) else {
        return Err(Error::unsupported(format!("{op} ALL of columns that are not known")));
    };
    for side in [left, right] {
        distinct_columns(side);
        let numbered = format!(
            "SELECT {list}, row_number() OVER (PARTITION BY {list}) AS \"{NUMBER}\" FROM numbered",
            list = list(columns)
        );
        *side.as_mut() = over(&numbered, side, columns)?;
    }
    *set_quantifier = SetQuantifier::None;
    let numbered = [columns, &[Column::of(NUMBER)]].concat();
    *body = over(&format!("SELECT {} FROM united", list(columns)), body, &numbered)?;
    Ok(())
}

/// A node that numbers the rows of another does not know which columns are the same: so none are.
fn distinct_columns(body: &mut SetExpr) {
    match body {
        SetExpr::Select(select) => tell_apart(&mut select.projection),
        SetExpr::Query(query) => distinct_columns(&mut query.body),
        SetExpr::SetOperation { left, right, .. } => {
            distinct_columns(left);
            distinct_columns(right);
        }
        _ => {}
    }
}

fn list(columns: &[Column]) -> String {
    let quoted = columns.iter().map(|column| format!("\"{}\"", column.actual.replace('"', "\"\"")));
    quoted.collect::<Vec<_>>().join(", ")
}

/// `select` with `body` in the place of its relation, which has these columns.
fn over(select: &str, body: &SetExpr, columns: &[Column]) -> Result<SetExpr> {
    let mut query = parsed(select)?;
    let subquery = Box::new(Query { body: Box::new(body.clone()), ..parsed("SELECT 1")? });
    let column = |column: &Column| TableAliasColumnDef { name: quoted(&column.actual), data_type: None };
    let columns = columns.iter().map(column).collect();
    let alias = Some(TableAlias { explicit: true, name: quoted("\u{2063}rows"), columns, at: None });
    if let SetExpr::Select(select) = query.body.as_mut() {
        select.from[0].relation = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
    }
    Ok(*query.body)
}
