//! FROM: relations, functions, subqueries and their joins.

use super::call;
use super::cursor::{Cursor, Nesting, Read, is_any};
use super::query::{is_label, sees_subquery, subquery};
use crate::marks::{ROWS_FROM, USING_ALIAS};
use crate::parse::fold;
use sqlparser::ast::{
    Ident, Join, JoinConstraint, JoinOperator, ObjectName, TableAlias, TableAliasColumnDef, TableFactor, TableSample,
    TableSampleKind, TableSampleMethod, TableSampleModifier, TableSampleQuantity, TableVersion, TableWithJoins,
};
use sqlparser::parser::Parser;

type JoinKind = fn(JoinConstraint) -> JoinOperator;

/// The joins that take a condition. SEMI and ANTI are extensions.
const JOINS: [(&str, JoinKind); 14] = [
    ("JOIN", JoinOperator::Join),
    ("INNER JOIN", JoinOperator::Inner),
    ("LEFT JOIN", JoinOperator::Left),
    ("LEFT OUTER JOIN", JoinOperator::LeftOuter),
    ("RIGHT JOIN", JoinOperator::Right),
    ("RIGHT OUTER JOIN", JoinOperator::RightOuter),
    ("FULL JOIN", JoinOperator::FullOuter),
    ("FULL OUTER JOIN", JoinOperator::FullOuter),
    ("SEMI JOIN", JoinOperator::Semi),
    ("LEFT SEMI JOIN", JoinOperator::LeftSemi),
    ("RIGHT SEMI JOIN", JoinOperator::RightSemi),
    ("ANTI JOIN", JoinOperator::Anti),
    ("LEFT ANTI JOIN", JoinOperator::LeftAnti),
    ("RIGHT ANTI JOIN", JoinOperator::RightAnti),
];

#[rustfmt::skip]
const AFTER_RELATION: &[&str] = &[
    "CROSS", "FULL", "INNER", "JOIN", "LEFT", "NATURAL", "OUTER", "RIGHT", "USING", "TABLESAMPLE", "SELECT",
    "LATERAL", "END", "WINDOW", "FOR", "ON",
];

#[rustfmt::skip]
const FUNCTIONS_WITHOUT_PARENTHESES: &[&str] = &[
    "CURRENT_CATALOG", "CURRENT_DATE", "CURRENT_ROLE", "CURRENT_SCHEMA", "CURRENT_TIME", "CURRENT_TIMESTAMP",
    "CURRENT_USER", "LOCALTIME", "LOCALTIMESTAMP", "SESSION_USER",
];

/// Whether the word that was just read names the relation before it, although no AS stands between them.
pub(crate) fn is_table_alias(parser: &Parser<'_>) -> bool {
    let word = &parser.get_current_token().token;
    // No condition of a QUALIFY clause begins with one of these.
    const AFTER_ALIAS: &[&str] = &[
        "ON",
        "USING",
        "JOIN",
        "INNER",
        "CROSS",
        "NATURAL",
        "FULL",
        "LEFT JOIN",
        "RIGHT JOIN",
        "LEFT OUTER",
        "RIGHT OUTER",
        "SET",
    ];
    if is_any(word, &["QUALIFY"]) && AFTER_ALIAS.iter().any(|phrase| parser.sees(phrase)) {
        return true;
    }
    let begins_join = is_any(word, &["ASOF", "SEMI", "ANTI"]) && parser.sees("JOIN");
    let begins_match = is_any(word, &["MATCH_CONDITION"]) && parser.sees("(");
    is_label(parser) && !begins_match && !begins_join && !is_any(word, AFTER_RELATION)
}

/// A condition belongs to the last join that has none yet: `a JOIN b JOIN c ON x ON y` joins `b` and `c` first.
pub(super) fn joins(parser: &mut Parser<'_>) -> Read<TableWithJoins> {
    let (relation, mut joins) = (factor(parser)?, Vec::<Join>::new());
    let (mut waiting, mut nestings) = (Vec::<(usize, JoinKind)>::new(), Vec::new());
    loop {
        // ClickHouse's GLOBAL only chooses how a join is distributed.
        if parser.sees("GLOBAL")
            && is_any(
                &parser.peek_nth_token_ref(1).token,
                &["JOIN", "INNER", "LEFT", "RIGHT", "FULL", "CROSS", "NATURAL"],
            )
        {
            parser.advance_token();
        }
        let is_natural = parser.eat("NATURAL");
        let (right, join_operator) = if let Some(kind) = parser.choose(JOINS) {
            waiting.extend((!is_natural).then_some((joins.len(), kind)));
            (factor(parser)?, kind(if is_natural { JoinConstraint::Natural } else { JoinConstraint::None }))
        } else if is_natural {
            return parser.stop();
        } else if parser.eat("CROSS JOIN") {
            (factor(parser)?, JoinOperator::CrossJoin(JoinConstraint::None))
        } else if parser.eat("ASOF JOIN") {
            (factor(parser)?, as_of(parser)?)
        } else if sees_condition(parser)
            && let Some((at, kind)) = waiting.pop()
        {
            let inner = joins.split_off(at + 1);
            if !inner.is_empty() {
                nestings.push(Nesting::enter()?);
            }
            (as_factor(TableWithJoins { relation: joins.remove(at).relation, joins: inner }), kind(condition(parser)?))
        } else {
            return Ok(TableWithJoins { relation, joins });
        };
        joins.push(Join { relation: right, global: false, join_operator });
    }
}

pub(super) fn as_factor(joined: TableWithJoins) -> TableFactor {
    match joined.joins.is_empty() {
        true => joined.relation,
        false => TableFactor::NestedJoin { table_with_joins: Box::new(joined), alias: None },
    }
}

fn as_of(parser: &mut Parser<'_>) -> Read<JoinOperator> {
    parser.require("MATCH_CONDITION (")?;
    let match_condition = parser.parse_expr()?;
    parser.require(")")?;
    let constraint = if sees_condition(parser) { condition(parser)? } else { JoinConstraint::None };
    Ok(JoinOperator::AsOf { match_condition, constraint })
}

fn sees_condition(parser: &Parser<'_>) -> bool {
    let is_upsert = parser.sees("ON CONFLICT") && is_any(&parser.peek_nth_token_ref(2).token, &["(", "DO", "ON"]);
    parser.sees_any(&["ON", "USING"]) && !is_upsert
}

fn condition(parser: &mut Parser<'_>) -> Read<JoinConstraint> {
    let mut condition = parser.parse_join_constraint(false)?;
    if let JoinConstraint::Using(names) = &mut condition
        && parser.eat("AS")
    {
        let alias = fold(&parser.parse_identifier()?);
        names.push(ObjectName::from(vec![Ident::with_quote('"', format!("{USING_ALIAS}{alias}"))]));
    }
    Ok(condition)
}

fn factor(parser: &mut Parser<'_>) -> Read<TableFactor> {
    let _nesting = Nesting::enter()?;
    let lateral = parser.eat("LATERAL");
    if sees_subquery(parser) {
        let subquery = subquery(parser)?;
        return Ok(TableFactor::Derived { lateral, subquery, alias: parser.maybe_parse_table_alias()?, sample: None });
    }
    if !lateral && parser.eat("(") {
        let table_with_joins = Box::new(joins(parser)?);
        if table_with_joins.joins.is_empty() && !matches!(table_with_joins.relation, TableFactor::NestedJoin { .. }) {
            return parser.stop();
        }
        parser.require(")")?;
        return Ok(TableFactor::NestedJoin { table_with_joins, alias: parser.maybe_parse_table_alias()? });
    }
    if parser.eat("ROWS FROM") {
        return rows_from(parser);
    }
    let is_call = parser.sees_at(name_length(parser), "(") && !parser.sees("ONLY");
    if lateral || is_call || parser.sees_any(FUNCTIONS_WITHOUT_PARENTHESES) {
        return function(parser);
    }
    table(parser)
}

/// The number of tokens in the dotted name that comes next. No name has more than three parts.
pub(super) fn name_length(parser: &Parser<'_>) -> usize {
    [1, 3].into_iter().find(|at| !parser.sees_at(*at, ".")).unwrap_or(5)
}

pub(super) fn table(parser: &mut Parser<'_>) -> Read<TableFactor> {
    let mut table = relation(parser)?;
    if let TableFactor::Table { alias, sample, version, .. } = &mut table {
        if parser.eat("FOR SYSTEM_TIME AS OF") {
            *version = Some(TableVersion::ForSystemTimeAsOf(parser.parse_expr()?));
        }
        *alias = parser.maybe_parse_table_alias()?;
        super::foreign::skip_table_hints(parser)?;
        *sample = (parser.eat("TABLESAMPLE") || parser.eat("SAMPLE")).then(|| table_sample(parser)).transpose()?;
    }
    Ok(table)
}

/// The table of an UPDATE. Only here is `set` no alias.
pub(super) fn updated(parser: &mut Parser<'_>) -> Read<TableWithJoins> {
    let mut relation = relation(parser)?;
    if let (TableFactor::Table { alias, .. }, false) = (&mut relation, parser.sees("SET")) {
        *alias = parser.maybe_parse_table_alias()?;
    }
    super::foreign::skip_table_hints(parser)?;
    Ok(TableWithJoins { relation, joins: Vec::new() })
}

/// `ONLY t` leaves the partitions out, and is kept where MySQL lists them. `t *` includes them, as `t` does.
pub(super) fn relation(parser: &mut Parser<'_>) -> Read<TableFactor> {
    let partitions = if parser.eat("ONLY") { vec![Ident::new("ONLY")] } else { Vec::new() };
    let name = parser.parse_object_name(false)?;
    parser.eat("*");
    Ok(table_of(name, partitions))
}

pub(super) fn table_of(name: ObjectName, partitions: Vec<Ident>) -> TableFactor {
    TableFactor::Table {
        name,
        alias: None,
        args: None,
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions,
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    }
}

fn table_sample(parser: &mut Parser<'_>) -> Read<TableSampleKind> {
    use TableSampleMethod::{Bernoulli, System};
    let name = parser.choose([("BERNOULLI", Bernoulli), ("ROW", Bernoulli), ("SYSTEM", System), ("BLOCK", System)]);
    let parenthesized = parser.eat("(");
    let value =
        if parenthesized { parser.parse_expr()? } else { sqlparser::ast::Expr::Value(parser.parse_number_value()?) };
    let quantity = Some(TableSampleQuantity { parenthesized, value, unit: None });
    parser.eat("PERCENT");
    if parenthesized {
        parser.require(")")?;
    }
    let modifier = TableSampleModifier::TableSample;
    let sample = TableSample { modifier, name, quantity, seed: None, bucket: None, offset: None };
    Ok(TableSampleKind::AfterTableAlias(Box::new(sample)))
}

/// A function is lateral whether or not it says so.
fn function(parser: &mut Parser<'_>) -> Read<TableFactor> {
    let may_be_bare = parser.sees_any(FUNCTIONS_WITHOUT_PARENTHESES);
    let (name, mut args) = (parser.parse_object_name(false)?, Vec::new());
    if !may_be_bare || parser.sees("(") {
        parser.require("(")?;
        args = call::arguments(parser)?;
        parser.require(")")?;
    }
    let with_ordinality = parser.eat("WITH ORDINALITY");
    let alias = match name.0.last().and_then(|part| part.as_ident()) {
        Some(own) if parser.sees_at(1, "(") && parser.eat("AS") => {
            Some(TableAlias { explicit: true, name: own.clone(), columns: parser.enclosed(alias_column)?, at: None })
        }
        _ => parser.maybe_parse_table_alias()?,
    };
    Ok(TableFactor::Function { lateral: false, name, args, with_ordinality, alias })
}

pub(super) fn alias_column(parser: &mut Parser<'_>) -> Read<TableAliasColumnDef> {
    let name = parser.parse_identifier()?;
    let data_type = (!parser.sees_any(&[",", ")"])).then(|| parser.parse_data_type()).transpose()?;
    Ok(TableAliasColumnDef { name, data_type })
}

fn rows_from(parser: &mut Parser<'_>) -> Read<TableFactor> {
    let mut functions = parser.enclosed(function)?;
    let mut relation = functions.remove(0);
    if let TableFactor::Function { with_ordinality, .. } = &mut relation {
        *with_ordinality = parser.eat("WITH ORDINALITY");
    }
    let joins = functions.into_iter().map(|relation| Join { relation, global: false, join_operator: ROWS_FROM });
    let table_with_joins = Box::new(TableWithJoins { relation, joins: joins.collect() });
    Ok(TableFactor::NestedJoin { table_with_joins, alias: parser.maybe_parse_table_alias()? })
}
