//! What is changed in a parsed statement before DataFusion plans it: the names of result columns (`names`), the
//! types of number literals (`numbers`, `decimals`), casts that tell columns apart (`labels`), rows (`rows`, `mixed_times`),
//! arrays' `subscripts`, ANY and ALL (`quantifiers`), sub-queries (`nested`), `intervals`, calls (`arguments`, `calls`, `hypothetical`),
//! functions that return rows (`set_returning`), BETWEEN SYMMETRIC (`symmetric`), operators that have no hook (`operators`), and
//! syntax that its planner has no hook for (`syntax`).

mod arguments;
mod calls;
mod decimals;
mod hypothetical;
mod intervals;
mod labels;
mod mixed_times;
mod names;
mod nested;
mod numbers;
mod operators;
mod quantifiers;
mod rows;
mod set_returning;
mod sorted_sets;
mod subscripts;
mod symmetric;
pub(crate) mod syntax;

pub use intervals::interval_type;
pub use labels::MARK as LABELLED_CAST;
pub(crate) use names::name_columns;
pub use numbers::MARK as INTEGER_LITERAL;
pub use set_returning::returns_rows;
pub(crate) use set_returning::{returns_values, table_factor, template};
pub use syntax::function as call;

use crate::Settings;
use ::syntax::walk;
use arrow::datatypes::Schema;
use proto::Error;
use sqlparser::ast::{Expr, Query, Select, Statement, TableFactor, VisitorMut};
use std::ops::ControlFlow;

/// Between a result column's name and the number that keeps two of the same name apart inside DataFusion.
const COUNTER: char = '\u{2063}';

/// Rewrites `statement` in place. Call it once per statement, before planning.
///
/// # Errors
/// 0A000 for syntax that would be planned with another meaning than PostgreSQL's.
pub fn rewrite(statement: &mut Statement, settings: &Settings) -> Result<(), Error> {
    let mut pass = Pass { settings, query_depth: 0 };
    match walk::visit_mut(statement, &mut pass) {
        ControlFlow::Continue(()) => {
            labels::label_casts(statement);
            rows::spell_out(statement);
            Ok(())
        }
        ControlFlow::Break(error) => Err(error),
    }
}

/// The names that a client sees for the columns of a planned query.
pub fn output_columns(schema: &Schema) -> Vec<String> {
    schema.fields().iter().map(|field| output_name(field.name()).to_owned()).collect()
}

pub(crate) fn output_name(name: &str) -> &str {
    name.split_once(COUNTER).map_or(name, |(name, _)| name)
}

/// `name` for the planner, where it knows another of that name; a client sees `name`.
pub(crate) fn numbered_name(name: &str, number: usize) -> String {
    format!("{name}{COUNTER}{number}")
}

/// A text with names in it, as a client may see it.
pub(crate) fn without_numbers(text: &str) -> String {
    let mut parts = text.split(COUNTER);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.trim_start_matches(|c: char| c.is_ascii_digit()))
}

struct Pass<'a> {
    settings: &'a Settings,
    query_depth: usize,
}

impl VisitorMut for Pass<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Error> {
        self.query_depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.query_depth -= 1;
        numbers::query(query);
        operators::sorted(query);
        rows::values(&mut query.body);
        nested::values(&mut query.body);
        mixed_times::values(&mut query.body);
        decimals::values(&mut query.body);
        match sorted_sets::query(query) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let marked = select.from.iter_mut().try_for_each(crate::as_of::mark_joins);
        if let Err(error) = marked.and_then(|()| calls::check_windows(select)) {
            return ControlFlow::Break(error);
        }
        names::name_columns(select, self.query_depth <= 1);
        set_returning::select(select);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        numbers::select(select);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        nested::table_factor(factor);
        match set_returning::table_factor(factor) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        symmetric::rewrite(expr);
        quantifiers::like(expr);
        hypothetical::rewrite(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match nested::expression(expr).and_then(|()| syntax::expression(expr, self.settings)) {
            Ok(()) => {
                rows::comparison(expr);
                numbers::expression(expr);
                operators::expression(expr);
                ControlFlow::Continue(())
            }
            Err(error) => ControlFlow::Break(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(sql: &str) -> Vec<String> {
        let mut statement = ::syntax::statements(sql).unwrap().remove(0);
        rewrite(&mut statement, &Settings::default()).unwrap();
        let Statement::Query(query) = statement else { panic!("{sql}") };
        let select = query.body.as_select().unwrap();
        let item = |item: &sqlparser::ast::SelectItem| {
            output_name(item.to_string().rsplit(' ').next().unwrap().trim_matches('"')).to_owned()
        };
        select.projection.iter().map(item).collect()
    }

    #[test]
    fn columns_are_named_as_postgres_names_them() {
        let expected = [
            ("1, 'x', null, true, -1, 1+1", "?column? ?column? ?column? ?column? ?column? ?column?"),
            ("count(*), max(a), max(b), now()", "count max max now"),
            ("a::int, '5'::int, a::text, count(*)::int, 1::float8", "a int4 a count float8"),
            ("case when a then 1 end, case when a then 1 else b end", "case b"),
            ("coalesce(a, 1), nullif(a, 1), greatest(a, b)", "coalesce nullif greatest"),
            ("interval '1 day', date '2019-01-01', timestamptz '2019-01-01'", "interval date timestamptz"),
            ("extract(epoch from a), a at time zone 'UTC', position('a' in b)", "extract timezone position"),
            ("substring(a from 1), trim(a), exists(select 1), (select a from t)", "substring btrim exists a"),
            ("array[1,2], a is null, a like 'x', not a", "array ?column? ?column? ?column?"),
            ("pg_catalog.lower(a), current_timestamp, current_date", "lower current_timestamp current_date"),
        ];
        for (items, wanted) in expected {
            assert_eq!(names(&format!("SELECT {items} FROM t")).join(" "), wanted, "{items}");
        }
    }
}
