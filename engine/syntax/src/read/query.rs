//! Queries: WITH, set operations, SELECT, and the clauses that sort, limit and lock.

use super::cursor::{Cursor, Nesting, Read, is, is_any};
use super::{call, from, write};
use crate::Traversal;
use crate::marks::DISTINCT_SETS;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Cte, CteAsMaterialized, Expr, Fetch, GroupByExpr, Ident, LimitClause, LockClause, LockType, NamedWindowDefinition,
    NamedWindowExpr, NonBlock, Query, Select, SelectFlavor, SelectInto, SelectItem, SetExpr, SetOperator, Statement,
    TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins, With,
};
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

/// These may follow a query in parentheses, and make a larger query of it.
const CONTINUATIONS: &[&str] = &["UNION", "INTERSECT", "EXCEPT", "ORDER", "LIMIT", "OFFSET", "FETCH", "FOR"];
/// The other words that end a select list.
const CLAUSES: &[&str] = &["FROM", "INTO", "WHERE", "GROUP", "HAVING", "WINDOW", "ON", "RETURNING", "WITH"];

fn is_clause(token: &Token) -> bool {
    is_any(token, CLAUSES) || is_any(token, CONTINUATIONS)
}

pub(crate) fn is_select_item_end(token: &Token) -> bool {
    matches!(token, Token::EOF | Token::SemiColon | Token::Comma | Token::RParen) || is_clause(token)
}

/// Whether the word that was just read names a result column, although no AS stands before it.
pub(crate) fn is_label(parser: &Parser<'_>) -> bool {
    let word = &parser.get_current_token().token;
    // As an extension, these are labels where they cannot begin their clauses.
    if is_any(word, &["WINDOW", "FOR", "ON"]) {
        return parser.is_at_end() || parser.sees_any(&[",", ")", "FROM"]);
    }
    !is_clause(word) && (!is(word, "QUALIFY") || is_select_item_end(&parser.peek_token_ref().token))
}

/// Whether the next word is the last of a select item, so that it is a label even if it could be an operator. As an extension, a word
/// such as `offset` may also name a column, so what follows it decides.
pub(crate) fn sees_last_word(parser: &Parser<'_>) -> bool {
    let (next, after) = (&parser.peek_nth_token_ref(1).token, &parser.peek_nth_token_ref(2).token);
    let Token::Word(word) = next else { return is_select_item_end(next) };
    match word.keyword {
        Keyword::GROUP | Keyword::ORDER => is(after, "BY"),
        Keyword::LIMIT | Keyword::OFFSET => {
            matches!(after, Token::Number(..) | Token::Placeholder(_)) || is_any(after, &["ALL", "NULL", "("])
        }
        Keyword::FETCH => is_any(after, &["FIRST", "NEXT"]),
        Keyword::FOR => is_any(after, &["UPDATE", "NO", "SHARE", "KEY", "READ"]),
        Keyword::WINDOW => parser.sees_at(3, "AS ("),
        Keyword::ON => is(after, "CONFLICT"),
        Keyword::WITH => is_any(after, &["DATA", "NO", "CHECK", "CASCADED", "LOCAL"]),
        Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT => {
            is_any(after, &["ALL", "DISTINCT", "SELECT", "VALUES", "TABLE", "("])
        }
        keyword => {
            matches!(keyword, Keyword::FROM | Keyword::INTO | Keyword::WHERE | Keyword::HAVING | Keyword::RETURNING)
        }
    }
}

/// Whether a query in parentheses comes next. `((SELECT 1) UNION …)` is one, and `((SELECT 1) + 1)` is not.
pub(super) fn sees_subquery(parser: &Parser<'_>) -> bool {
    let mut open = parser.ahead().take_while(|token| matches!(token, Token::LParen)).count();
    // Unless a name follows, `table` and `with` are columns.
    let starts: &[&str] = match parser.peek_nth_token_ref(open + 1).token {
        Token::Word(_) => &["SELECT", "WITH", "TABLE", "VALUES ROW"],
        _ => &["SELECT", "VALUES ("],
    };
    if open == 0 || !starts.iter().any(|start| parser.sees_at(open, start)) {
        return false;
    }
    let (mut tokens, mut depth) = (parser.ahead().skip(open).peekable(), open);
    while open > 1 {
        match tokens.next() {
            Some(Token::LParen) => depth += 1,
            Some(Token::RParen) => depth -= 1,
            Some(_) => {}
            None => return false,
        }
        if depth < open {
            open = depth;
            if !tokens.peek().is_some_and(|next| is(next, ")") || is_any(next, CONTINUATIONS)) {
                return false;
            }
        }
    }
    true
}

pub(super) fn subquery(parser: &mut Parser<'_>) -> Read<Box<Query>> {
    parser.require("(")?;
    let query = query(parser)?;
    parser.require(")")?;
    Ok(query)
}

pub(super) fn query(parser: &mut Parser<'_>) -> Read<Box<Query>> {
    let _nesting = Nesting::enter()?;
    let with = parser.sees("WITH").then(|| with(parser)).transpose()?;
    if write::is_next(parser) {
        return Ok(query_of(with, write_body(parser)?));
    }
    let mut query = query_of(with, set_operations(parser, &["UNION", "EXCEPT"])?);
    let end_of_body = parser.index();
    query.order_by = parser.parse_optional_order_by()?;
    limits_and_locks(parser, &mut query)?;
    // Further parentheses around a query mean nothing.
    if query.with.is_none()
        && parser.index() == end_of_body
        && let SetExpr::Query(inner) = *query.body
    {
        return Ok(inner);
    }
    Ok(query)
}

pub(super) fn query_of(with: Option<With>, body: Box<SetExpr>) -> Box<Query> {
    Box::new(Query {
        with,
        body,
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    })
}

fn write_body(parser: &mut Parser<'_>) -> Read<Box<SetExpr>> {
    let statement = write::write(parser)?;
    Ok(Box::new(match statement {
        Statement::Insert(_) => SetExpr::Insert(statement),
        Statement::Update(_) => SetExpr::Update(statement),
        Statement::Delete(_) => SetExpr::Delete(statement),
        _ => SetExpr::Merge(statement),
    }))
}

fn with(parser: &mut Parser<'_>) -> Read<With> {
    let with_token = AttachedToken(parser.next_token());
    let recursive = !parser.sees("RECURSIVE AS") && parser.eat("RECURSIVE");
    Ok(With { with_token, recursive, cte_tables: parser.list(named_query)? })
}

fn named_query(parser: &mut Parser<'_>) -> Read<Cte> {
    let name = parser.parse_identifier()?;
    let columns = if parser.sees("(") { parser.enclosed(from::alias_column)? } else { Vec::new() };
    parser.require("AS")?;
    let materialized = parser.choose([
        ("MATERIALIZED", CteAsMaterialized::Materialized),
        ("NOT MATERIALIZED", CteAsMaterialized::NotMaterialized),
    ]);
    let mut query = subquery(parser)?;
    Traversal::read(parser, &mut query)?;
    Ok(Cte { materialized, ..cte_of(name, columns, query) })
}

pub(super) fn cte_of(name: Ident, columns: Vec<TableAliasColumnDef>, query: Box<Query>) -> Cte {
    let alias = TableAlias { explicit: false, name, columns, at: None };
    Cte { alias, query, from: None, materialized: None, closing_paren_token: AttachedToken::empty() }
}

/// A chain of `operators`. INTERSECT binds more tightly than the others.
fn set_operations(parser: &mut Parser<'_>, operators: &[&str]) -> Read<Box<SetExpr>> {
    let operand = |parser: &mut Parser<'_>| match operators {
        ["INTERSECT"] => simple_query(parser),
        _ => set_operations(parser, &["INTERSECT"]),
    };
    let all = [("UNION", SetOperator::Union), ("EXCEPT", SetOperator::Except), ("INTERSECT", SetOperator::Intersect)];
    let mut left = operand(parser)?;
    while parser.sees_any(operators)
        && let Some(op) = parser.choose(all)
    {
        let set_quantifier = parser.parse_set_quantifier(&Some(op));
        left = Box::new(SetExpr::SetOperation { left, op, set_quantifier, right: operand(parser)? });
    }
    Ok(left)
}

fn simple_query(parser: &mut Parser<'_>) -> Read<Box<SetExpr>> {
    Ok(Box::new(if parser.sees("SELECT") {
        SetExpr::Select(select(parser)?)
    } else if parser.eat("VALUES") || parser.eat("VALUE") {
        SetExpr::Values(parser.parse_values(false, false)?)
    } else if parser.eat("TABLE") {
        SetExpr::Select(select_all(from::relation(parser)?))
    } else {
        SetExpr::Query(subquery(parser)?)
    }))
}

/// `SELECT * FROM relation`
pub(super) fn select_all(relation: TableFactor) -> Box<Select> {
    let mut select = empty_select(AttachedToken::empty());
    select.projection.push(SelectItem::Wildcard(Default::default()));
    select.from.push(TableWithJoins { relation, joins: Vec::new() });
    select
}

fn empty_select(select_token: AttachedToken) -> Box<Select> {
    Box::new(Select {
        select_token,
        optimizer_hints: Vec::new(),
        distinct: None,
        select_modifiers: None,
        top: None,
        top_before_distinct: false,
        projection: Vec::new(),
        exclude: None,
        into: None,
        from: Vec::new(),
        lateral_views: Vec::new(),
        prewhere: None,
        selection: None,
        connect_by: Vec::new(),
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        cluster_by: Vec::new(),
        distribute_by: Vec::new(),
        sort_by: Vec::new(),
        having: None,
        named_window: Vec::new(),
        qualify: None,
        window_before_qualify: false,
        value_table_mode: None,
        flavor: SelectFlavor::Standard,
    })
}

fn select(parser: &mut Parser<'_>) -> Read<Box<Select>> {
    let mut select = empty_select(AttachedToken(parser.next_token()));
    select.distinct = parser.parse_all_or_distinct()?;
    // As an extension, a reserved word may name the first column as it may the others: `SELECT offset, …`.
    if !is_select_item_end(&parser.peek_token_ref().token) || sees_reserved_column(parser) {
        select.projection = parser.list(Parser::parse_select_item)?;
    }
    select.into = parser.eat("INTO").then(|| select_into(parser)).transpose()?;
    select.from = parser.list_after("FROM", from::joins)?;
    select.selection = parser.expr_after("WHERE")?;
    if parser.eat("GROUP BY") {
        select.group_by = group_by(parser)?;
    }
    select.having = parser.expr_after("HAVING")?;
    select.qualify = parser.expr_after("QUALIFY")?;
    select.named_window = parser.list_after("WINDOW", named_window)?;
    if select.qualify.is_none() {
        select.qualify = parser.expr_after("QUALIFY")?;
    }
    Ok(select)
}

fn sees_reserved_column(parser: &Parser<'_>) -> bool {
    let continues_column = match &parser.peek_nth_token_ref(1).token {
        Token::Plus | Token::Minus => !parser.sees_any(&["WHERE", "HAVING"]),
        Token::DoubleColon | Token::Div | Token::Mod | Token::StringConcat | Token::Arrow | Token::LongArrow => true,
        Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq | Token::LBracket => true,
        next => is_any(next, &[",", ".", "*", "=", "AS", "FROM", "IS", "IN"]),
    };
    is_clause(&parser.peek_token_ref().token) && continues_column
}

fn select_into(parser: &mut Parser<'_>) -> Read<SelectInto> {
    let is_name = is_select_item_end(&parser.peek_nth_token_ref(1).token) || parser.sees_at(1, ".");
    let temporary = !is_name && super::table::is_temporary(parser);
    let (unlogged, table) = (!is_name && parser.eat("UNLOGGED"), parser.eat("TABLE"));
    Ok(SelectInto { temporary, unlogged, table, targets: parser.list(Parser::parse_expr)? })
}

fn named_window(parser: &mut Parser<'_>) -> Read<NamedWindowDefinition> {
    let name = parser.parse_identifier()?;
    parser.require("AS")?;
    Ok(NamedWindowDefinition(name, NamedWindowExpr::WindowSpec(call::window(parser)?)))
}

fn group_by(parser: &mut Parser<'_>) -> Read<GroupByExpr> {
    if parser.eat("ALL") && (is_select_item_end(&parser.peek_token_ref().token) || parser.sees("QUALIFY")) {
        return Ok(GroupByExpr::All(Vec::new()));
    }
    let modifiers = if parser.eat("DISTINCT") { vec![DISTINCT_SETS] } else { Vec::new() };
    Ok(GroupByExpr::Expressions(parser.list(grouping_element)?, modifiers))
}

/// Each element of a set is one expression. `(a, b)` is a row, which the binder takes apart.
fn grouping_element(parser: &mut Parser<'_>) -> Read<Expr> {
    let _nesting = Nesting::enter()?;
    let keys = |parser: &mut Parser<'_>| parser.enclosed(|parser| Ok(vec![parser.parse_expr()?]));
    if parser.eat("( )") {
        Ok(Expr::Tuple(Vec::new()))
    } else if parser.eat("GROUPING SETS") {
        parser.enclosed(|parser| Ok(vec![grouping_element(parser)?])).map(Expr::GroupingSets)
    } else if parser.sees_at(1, "(") && parser.eat("ROLLUP") {
        keys(parser).map(Expr::Rollup)
    } else if parser.sees_at(1, "(") && parser.eat("CUBE") {
        keys(parser).map(Expr::Cube)
    } else {
        parser.parse_expr()
    }
}

fn limits_and_locks(parser: &mut Parser<'_>, query: &mut Query) -> Read<()> {
    let (mut limit, mut offset) = (None, None);
    loop {
        if limit.is_none() && parser.eat("LIMIT") {
            limit = Some(parser.parse_limit()?);
        } else if offset.is_none() && parser.eat("OFFSET") {
            offset = Some(parser.parse_offset()?);
        } else if query.fetch.is_none() && parser.eat("FETCH") {
            query.fetch = Some(fetch(parser)?);
        } else if !parser.eat("FOR BROWSE") && parser.eat("FOR") {
            query.locks.extend(locks(parser)?);
        } else {
            break;
        }
    }
    let limit = limit.flatten();
    if limit.is_some() || offset.is_some() {
        query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
    }
    Ok(())
}

fn fetch(parser: &mut Parser<'_>) -> Read<Fetch> {
    let _ = parser.eat("FIRST") || parser.eat("NEXT");
    let quantity = (!parser.sees_any(&["ROW", "ROWS"])).then(|| parser.parse_expr()).transpose()?;
    let percent = parser.eat("PERCENT");
    let _ = parser.eat("ROW") || parser.eat("ROWS");
    Ok(Fetch { with_ties: !parser.eat("ONLY") && parser.eat("WITH TIES"), percent, quantity })
}

/// One clause for each relation after OF. `KEY SHARE` is taken for `SHARE`; for `NO KEY UPDATE`, see `marks::spares_keys`.
fn locks(parser: &mut Parser<'_>) -> Read<Vec<LockClause>> {
    use LockType::{Share, Update};
    let strengths: [(_, &[LockType]); 4] =
        [("UPDATE", &[Update]), ("NO KEY UPDATE", &[Update, Share]), ("SHARE", &[Share]), ("KEY SHARE", &[Share])];
    let Some(types) = parser.choose(strengths) else { return parser.require("READ ONLY").map(|()| Vec::new()) };
    let relations = match parser.eat("OF") {
        true => parser.list(|parser| parser.parse_object_name(false).map(Some))?,
        false => vec![None],
    };
    let nonblock = parser.choose([("NOWAIT", NonBlock::Nowait), ("SKIP LOCKED", NonBlock::SkipLocked)]);
    let clauses = relations
        .into_iter()
        .flat_map(|of| types.iter().map(move |&lock_type| LockClause { lock_type, of: of.clone(), nonblock }));
    Ok(clauses.collect())
}
