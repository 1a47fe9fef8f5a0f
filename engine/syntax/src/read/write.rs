//! INSERT, UPDATE, DELETE and MERGE.

use super::cursor::{Cursor, Read};
use super::from;
use super::query::{query, sees_subquery};
use crate::marks::{Clause, Overriding, SET_ELEMENT, SLICE, call};
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AccessExpr, Assignment, AssignmentTarget, ConflictTarget, Delete, DoUpdate, Expr, FromTable, Ident, Insert, Merge,
    MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr, MergeInsertKind, MergeUpdateExpr, MergeUpdateKind,
    OnConflict, OnConflictAction, OnInsert, OutputClause, Parens, SelectItem, Setting, Statement, Subscript,
    TableAliasWithoutColumns, TableObject, Update, UpdateTableFromKind, Values,
};
use sqlparser::parser::Parser;

pub(super) fn is_next(parser: &Parser<'_>) -> bool {
    parser.sees_any(&["INSERT", "UPDATE", "DELETE", "MERGE"])
}

pub(super) fn write(parser: &mut Parser<'_>) -> Read<Statement> {
    let token = AttachedToken(parser.peek_token());
    if parser.eat("INSERT") {
        insert(parser, token)
    } else if parser.eat("UPDATE") {
        update(parser, token)
    } else if parser.eat("DELETE FROM") {
        delete(parser, token)
    } else {
        parser.require("MERGE").and_then(|()| merge(parser, token))
    }
}

fn insert(parser: &mut Parser<'_>, insert_token: AttachedToken) -> Read<Statement> {
    super::foreign::skip_conflict_resolution(parser);
    let into = parser.eat("INTO");
    let has_table_keyword = !parser.sees("TABLE (") && parser.eat("TABLE");
    let table = TableObject::TableName(parser.parse_object_name(false)?);
    let explicit = parser.eat("AS");
    let has_alias = explicit || !parser.sees_any(&["(", "VALUES", "SELECT", "WITH", "TABLE", "DEFAULT", "OVERRIDING"]);
    let alias = has_alias.then(|| parser.parse_identifier()).transpose()?;
    let (columns, subscripts): (Vec<_>, Vec<_>) =
        inserted_columns(parser, |parser| Ok((parser.parse_object_name(false)?, subscripts(parser)?)))?
            .into_iter()
            .unzip();
    let overriding = overriding(parser);
    let source = if columns.is_empty() && parser.eat("DEFAULT VALUES") { None } else { Some(query(parser)?) };
    let mut settings = None;
    if subscripts.iter().any(|own| !own.is_empty()) {
        Clause::Subscripts.add(&mut settings, subscripts.into_iter().map(Expr::Tuple));
    }
    let conflict = parser.eat("ON CONFLICT").then(|| on_conflict(parser, &mut settings)).transpose()?;
    let mut insert = Insert {
        insert_token,
        optimizer_hints: Vec::new(),
        or: None,
        ignore: false,
        into,
        table,
        table_alias: alias.map(|alias| TableAliasWithoutColumns { explicit, alias }),
        columns,
        overwrite: false,
        source,
        assignments: Vec::new(),
        partitioned: None,
        after_columns: Vec::new(),
        has_table_keyword,
        on: conflict.map(OnInsert::OnConflict),
        returning: returning(parser)?,
        output: None,
        replace_into: false,
        priority: None,
        insert_alias: None,
        settings,
        format_clause: None,
        multi_table_insert_type: None,
        multi_table_into_clauses: Vec::new(),
        multi_table_when_clauses: Vec::new(),
        multi_table_else_clause: None,
    };
    if let Some(overriding) = overriding {
        overriding.mark(&mut insert);
    }
    Ok(Statement::Insert(insert))
}

fn overriding(parser: &mut Parser<'_>) -> Option<Overriding> {
    parser.choose([("OVERRIDING SYSTEM VALUE", Overriding::System), ("OVERRIDING USER VALUE", Overriding::User)])
}

fn inserted_columns<T>(parser: &mut Parser<'_>, column: fn(&mut Parser<'_>) -> Read<T>) -> Read<Vec<T>> {
    match parser.sees("(") && !sees_subquery(parser) {
        true => parser.enclosed(column),
        false => Ok(Vec::new()),
    }
}

fn on_conflict(parser: &mut Parser<'_>, clauses: &mut Option<Vec<Setting>>) -> Read<OnConflict> {
    let mut conflict_target = None;
    if parser.eat("ON CONSTRAINT") {
        conflict_target = Some(ConflictTarget::OnConstraint(parser.parse_object_name(false)?));
    } else if parser.sees("(") {
        let mut columns = Vec::new();
        parser.enclosed(|parser| {
            match parser.sees_at(1, ",") || parser.sees_at(1, ")") {
                true => columns.push(parser.parse_identifier()?),
                false => Clause::ConflictExpression.add(clauses, [parser.parse_expr()?]),
            }
            Ok(())
        })?;
        Clause::ConflictPredicate.add(clauses, parser.expr_after("WHERE")?);
        conflict_target = Some(ConflictTarget::Columns(columns));
    }
    if parser.eat("DO NOTHING") {
        return Ok(OnConflict { conflict_target, action: OnConflictAction::DoNothing });
    }
    parser.require("DO UPDATE")?;
    let update = DoUpdate { assignments: assignments(parser)?, selection: parser.expr_after("WHERE")? };
    Ok(OnConflict { conflict_target, action: OnConflictAction::DoUpdate(update) })
}

fn returning(parser: &mut Parser<'_>) -> Read<Option<Vec<SelectItem>>> {
    parser.eat("RETURNING").then(|| parser.list(Parser::parse_select_item)).transpose()
}

fn assignments(parser: &mut Parser<'_>) -> Read<Vec<Assignment>> {
    parser.require("SET")?;
    parser.list(assignment)
}

fn assignment(parser: &mut Parser<'_>) -> Read<Assignment> {
    let target = parser.parse_assignment_target()?;
    let subscripts = if matches!(target, AssignmentTarget::ColumnName(_)) { subscripts(parser)? } else { Vec::new() };
    parser.require("=")?;
    let value = parser.parse_expr()?;
    if subscripts.is_empty() {
        return Ok(Assignment { target, value });
    }
    Ok(Assignment { target, value: call(SET_ELEMENT, [value].into_iter().chain(subscripts).collect()) })
}

/// Those after the name of a column that gets a value.
fn subscripts(parser: &mut Parser<'_>) -> Read<Vec<Expr>> {
    let (mut subscripts, mut arguments) = (Vec::new(), Vec::new());
    parser.parse_multi_dim_subscript(&mut subscripts)?;
    for subscript in subscripts {
        arguments.push(match subscript {
            AccessExpr::Subscript(Subscript::Index { index }) => index,
            AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) => {
                call(SLICE, vec![lower_bound.unwrap_or_else(default), upper_bound.unwrap_or_else(default)])
            }
            _ => return parser.stop(),
        });
    }
    Ok(arguments)
}

fn default() -> Expr {
    Expr::Identifier(Ident::new("DEFAULT"))
}

fn chosen_rows(parser: &mut Parser<'_>) -> Read<Option<Expr>> {
    match parser.eat("WHERE CURRENT OF") {
        true => Ok(Some(Expr::Prior(Box::new(Expr::Identifier(parser.parse_identifier()?))))),
        false => parser.expr_after("WHERE"),
    }
}

fn update(parser: &mut Parser<'_>, update_token: AttachedToken) -> Read<Statement> {
    Ok(Statement::Update(Update {
        update_token,
        optimizer_hints: Vec::new(),
        table: from::updated(parser)?,
        assignments: assignments(parser)?,
        from: parser.eat("FROM").then(|| parser.list(from::joins)).transpose()?.map(UpdateTableFromKind::AfterSet),
        selection: chosen_rows(parser)?,
        returning: returning(parser)?,
        output: None,
        or: None,
        order_by: Vec::new(),
        limit: None,
    }))
}

fn delete(parser: &mut Parser<'_>, delete_token: AttachedToken) -> Read<Statement> {
    let delete = Delete {
        delete_token,
        optimizer_hints: Vec::new(),
        tables: Vec::new(),
        from: FromTable::WithFromKeyword(vec![from::joins(parser)?]),
        using: parser.eat("USING").then(|| parser.list(from::joins)).transpose()?,
        selection: chosen_rows(parser)?,
        returning: returning(parser)?,
        output: None,
        order_by: Vec::new(),
        limit: None,
    };
    parser.eat("LIMIT ALL");
    Ok(Statement::Delete(delete))
}

fn merge(parser: &mut Parser<'_>, merge_token: AttachedToken) -> Read<Statement> {
    let (into, table) = (parser.eat("INTO"), from::table(parser)?);
    parser.require("USING")?;
    let source = from::as_factor(from::joins(parser)?);
    parser.require("ON")?;
    let (on, mut clauses) = (Box::new(parser.parse_expr()?), vec![merge_clause(parser)?]);
    while parser.sees("WHEN") {
        clauses.push(merge_clause(parser)?);
    }
    let returning_token = AttachedToken::empty();
    let output = returning(parser)?.map(|select_items| OutputClause::Returning { returning_token, select_items });
    Ok(Statement::Merge(Merge { merge_token, optimizer_hints: Vec::new(), into, table, source, on, clauses, output }))
}

fn merge_clause(parser: &mut Parser<'_>) -> Read<MergeClause> {
    let token = AttachedToken::empty;
    let kinds = [
        ("WHEN MATCHED", MergeClauseKind::Matched),
        ("WHEN NOT MATCHED BY SOURCE", MergeClauseKind::NotMatchedBySource),
        ("WHEN NOT MATCHED BY TARGET", MergeClauseKind::NotMatched),
        ("WHEN NOT MATCHED", MergeClauseKind::NotMatched),
    ];
    let Some(clause_kind) = parser.choose(kinds) else { return parser.stop() };
    let predicate = parser.expr_after("AND")?;
    parser.require("THEN")?;
    let action = if parser.eat("DO NOTHING") {
        MergeAction::DoNothing { do_token: token(), nothing_token: token() }
    } else if clause_kind == MergeClauseKind::NotMatched {
        MergeAction::Insert(merged_row(parser)?)
    } else if parser.eat("DELETE") {
        MergeAction::Delete { delete_token: token() }
    } else {
        parser.require("UPDATE")?;
        let kind = MergeUpdateKind::Set(assignments(parser)?);
        MergeAction::Update(MergeUpdateExpr {
            update_token: token(),
            kind,
            update_predicate: None,
            delete_predicate: None,
        })
    };
    Ok(MergeClause { when_token: token(), clause_kind, predicate, action })
}

/// `DEFAULT VALUES` is a row without values.
fn merged_row(parser: &mut Parser<'_>) -> Read<MergeInsertExpr> {
    let token = AttachedToken::empty;
    parser.require("INSERT")?;
    let (columns, mut content) = (inserted_columns(parser, |parser| parser.parse_object_name(false))?, Vec::new());
    let insert_predicate = overriding(parser).map(Overriding::as_predicate);
    if !parser.eat("DEFAULT VALUES") {
        parser.require("VALUES")?;
        parser.eat("ROW");
        content = parser.enclosed(Parser::parse_expr)?;
    }
    let rows = vec![Parens { opening_token: token(), content, closing_token: token() }];
    let kind = MergeInsertKind::Values(Values { explicit_row: false, value_keyword: false, rows });
    Ok(MergeInsertExpr { insert_token: token(), columns, kind_token: token(), kind, insert_predicate })
}
