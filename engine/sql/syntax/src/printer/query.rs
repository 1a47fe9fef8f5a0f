//! Queries and writes as SQL.

use super::{around, clause, display, list, printable, separated, word};
use crate::ast::*;
use std::fmt::from_fn;

display!(SelectStmt, |query, f| {
    write!(f, "{}{}{}", list(&query.with), query.body, clause(" ORDER BY ", &query.order_by))?;
    let (before, after) = if query.with_ties { (" FETCH FIRST ", " ROWS WITH TIES") } else { (" LIMIT ", "") };
    let limit = around(before, &query.limit, after);
    write!(f, "{limit}{}{}", clause(" OFFSET ", &query.offset), separated(&query.locks, ""))
});

display!(LockingClause, |lock, f| write!(
    f,
    " {}{}{}",
    lock.strength,
    clause(" OF ", &lock.relations),
    clause(" ", lock.wait)
));

display!(WithClause, |with, f| write!(f, "WITH {}{} ", word(with.recursive, "RECURSIVE "), list(&with.ctes)));

display!(CommonTableExpr, |CommonTableExpr { name, columns, materialized, query, search, cycle }, f| {
    let materialized = around("", materialized.map(|is| word(!is, "NOT ")), "MATERIALIZED ");
    write!(f, "{name}{} AS {materialized}({})", around(" (", columns, ")"), list(printable(query)))?;
    write!(f, "{}{}", clause(" SEARCH ", search), clause(" CYCLE ", cycle))
});

display!(CteSearchClause, |CteSearchClause { is_breadth_first, by, sequence }, f| {
    write!(f, "{} FIRST BY {} SET {sequence}", if *is_breadth_first { "BREADTH" } else { "DEPTH" }, list(by))
});

display!(CteCycleClause, |CteCycleClause { by, mark, values, path }, f| {
    let values = clause(" TO ", values.iter().map(|both| separated(both, " DEFAULT ")));
    write!(f, "{} SET {mark}{values} USING {path}", list(by))
});

display!(SelectClause, |body, f| match body {
    SelectClause::Select(select) => select.fmt(f),
    SelectClause::Values(rows) => clause("VALUES ", rows.iter().map(|row| around("(", row, ")"))).fmt(f),
    SelectClause::SetOperation(operation) => operation.fmt(f),
    SelectClause::Parenthesized(query) => write!(f, "({query})"),
});

display!(SetOperation, |SetOperation { left, op, all, by_name, right, .. }, f| {
    write!(f, "{left} {op}{}{} {right}", word(*all, " ALL"), word(*by_name, " BY NAME"))
});

display!(SimpleSelect, |select, f| {
    write!(f, "SELECT{}{}", clause(" ", &select.distinct), clause(" ", &select.targets))?;
    write!(f, "{}{}", clause(" INTO ", &select.into), clause(" FROM ", &select.from))?;
    write!(f, "{}{}", clause(" WHERE ", &select.condition), clause(" GROUP BY ", &select.group_by))?;
    let windows = clause(
        " WINDOW ",
        select.windows.iter().map(|(name, window)| from_fn(move |f| write!(f, "{name} AS {window}"))),
    );
    write!(f, "{}{windows}{}", clause(" HAVING ", &select.having), clause(" QUALIFY ", &select.qualify))
});

display!(DistinctClause, |distinct, f| match distinct {
    DistinctClause::Rows => f.write_str("DISTINCT"),
    DistinctClause::On(keys) => write!(f, "DISTINCT ON ({})", list(keys)),
});

display!(ResTarget, |target, f| write!(f, "{}{}", target.value, clause(" AS ", &target.name)));

display!(SelectInto, |into, f| write!(f, "{}TABLE {}", word(into.temporary, "TEMPORARY "), into.name));

display!(GroupClause, |groups, f| match groups {
    GroupClause::All => f.write_str("ALL"),
    GroupClause::Items { distinct, items } => write!(f, "{}{}", word(*distinct, "DISTINCT "), list(items)),
});

display!(GroupingSet, |set, f| match set {
    GroupingSet::Empty => f.write_str("()"),
    GroupingSet::Simple(key) => key.fmt(f),
    GroupingSet::Rollup(keys) => write!(f, "ROLLUP ({})", list(keys)),
    GroupingSet::Cube(keys) => write!(f, "CUBE ({})", list(keys)),
    GroupingSet::Sets(sets) => write!(f, "GROUPING SETS ({})", list(sets)),
});

display!(TableRef, |table, f| match table {
    TableRef::RangeVar(relation) => relation.fmt(f),
    TableRef::RangeTableSample { relation, percentage, seed } => {
        write!(f, "{relation} TABLESAMPLE BERNOULLI ({percentage})")?;
        seed.iter().try_for_each(|seed| write!(f, " REPEATABLE ({seed})"))
    }
    TableRef::RangeSubselect { lateral, query, alias } =>
        write!(f, "{}({query}){}", word(*lateral, "LATERAL "), list(alias)),
    TableRef::RangeFunction(function) => function.fmt(f),
    TableRef::RowsFrom { functions, ordinality, alias } => {
        write!(f, "ROWS FROM ({}){}{}", list(functions), word(*ordinality, " WITH ORDINALITY"), list(alias))
    }
    TableRef::JoinExpr(join) => write!(f, "({join}){}", list(&join.alias)),
});

display!(JoinExpr, |JoinExpr { left, kind, right, match_condition, qual, .. }, f| {
    match left {
        TableRef::JoinExpr(earlier) if earlier.alias.is_none() => earlier.fmt(f)?,
        other => other.fmt(f)?,
    }
    let natural = word(*qual == JoinQual::Natural, "NATURAL ");
    write!(f, " {natural}{kind} {right}{}", around(" MATCH_CONDITION (", match_condition, ")"))?;
    match qual {
        JoinQual::None | JoinQual::Natural => Ok(()),
        JoinQual::On(condition) => write!(f, " ON {condition}"),
        JoinQual::Using { columns, alias } => write!(f, " USING ({}){}", list(columns), clause(" AS ", alias)),
    }
});

display!(RangeVar, |RangeVar { name, only, as_of, shows_changes, alias }, f| {
    let keywords = if *shows_changes { " FOR SYSTEM_TIME CHANGES SINCE " } else { " FOR SYSTEM_TIME AS OF " };
    write!(f, "{}{name}{}{}", word(*only, "ONLY "), clause(keywords, as_of), list(alias))
});

display!(RangeFunction, |RangeFunction { call, ordinality, alias }, f| {
    write!(f, "{call}{}{}", word(*ordinality, " WITH ORDINALITY"), list(alias))
});

display!(Alias, |alias, f| write!(f, " AS {}{}", alias.name, around(" (", &alias.columns, ")")));

display!(AliasColumn, |column, f| write!(f, "{}{}", column.name, clause(" ", &column.type_name)));

display!(InsertStmt, |InsertStmt { with, relation, columns, overriding, source, on_conflict, returning, .. }, f| {
    write!(f, "{}INSERT INTO {relation}{}{} ", list(with), around(" (", columns, ")"), clause(" ", overriding))?;
    write!(f, "{}{}", list(source), word(source.is_none(), "DEFAULT VALUES"))?;
    write!(f, "{}{}", list(on_conflict), clause(" RETURNING ", returning))
});

display!(OnConflictClause, |OnConflictClause { infer, set, condition, .. }, f| {
    write!(f, " ON CONFLICT{} DO {}", clause(" ", infer), word(set.is_empty(), "NOTHING"))?;
    write!(f, "{}{}", clause("UPDATE SET ", set), clause(" WHERE ", condition))
});

display!(InferClause, |infer, f| match infer {
    InferClause::Constraint(name) => write!(f, "ON CONSTRAINT {name}"),
    InferClause::Index { items, condition } => write!(f, "({}){}", list(items), clause(" WHERE ", condition)),
});

display!(SetTarget, |target, f| {
    write!(f, "{}{}", target.name, separated(&target.subscripts, ""))?;
    target.fields.iter().try_for_each(|field| write!(f, ".{field}"))
});

display!(SetClause, |set, f| match set {
    SetClause::Single(target, value) => write!(f, "{target} = {value}"),
    SetClause::Multiple(columns, row) => write!(f, "({}) = {row}", list(columns)),
});

display!(UpdateStmt, |UpdateStmt { with, relation, set, from, condition, returning, .. }, f| {
    write!(f, "{}UPDATE {relation} SET {}{}", list(with), list(set), clause(" FROM ", from))?;
    write!(f, "{}{}", clause(" WHERE ", condition), clause(" RETURNING ", returning))
});

display!(DeleteStmt, |DeleteStmt { with, relation, using, condition, returning, .. }, f| {
    write!(f, "{}DELETE FROM {relation}{}", list(with), clause(" USING ", using))?;
    write!(f, "{}{}", clause(" WHERE ", condition), clause(" RETURNING ", returning))
});

display!(MergeStmt, |MergeStmt { with, relation, source, condition, clauses, .. }, f| {
    write!(f, "{}MERGE INTO {relation} USING {source} ON {condition} {}", list(with), separated(clauses, " "))
});

display!(MergeWhenClause, |MergeWhenClause { matched, condition, action, .. }, f| {
    write!(f, "WHEN {}MATCHED{} THEN {action}", word(!matched, "NOT "), clause(" AND ", condition))
});

display!(MergeAction, |action, f| match action {
    MergeAction::Nothing => f.write_str("DO NOTHING"),
    MergeAction::Delete => f.write_str("DELETE"),
    MergeAction::Update(set) => write!(f, "UPDATE SET {}", list(set)),
    MergeAction::Insert { columns, overriding, values } => {
        write!(f, "INSERT{}{}", around(" (", columns, ")"), clause(" ", overriding))?;
        write!(f, "{} VALUES{}", word(values.is_empty(), " DEFAULT"), around(" (", values, ")"))
    }
});
