//! What the place of a parameter says of its type, where the planner asks too late.

use super::Session;
use super::parse::{Command, Parsed};
use super::relations::{LocalRelations, find};
use catalog::{CatalogState, Relation as Found};
use engine::PgType;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, LimitClause, Statement, TableFactor,
    Value as Literal, VisitorMut,
};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::{visit_expressions, visit_mut, visit_relations};

/// `$1::int` says that the parameter is an integer, `column = ANY ($1)` that it is an array of the column's type; the
/// planner asks for both too late.
pub(super) fn type_parameters(
    session: &Session,
    catalog: &CatalogState,
    own: &LocalRelations,
    statement: &Statement,
    declared: &mut Vec<Option<PgType>>,
) {
    let path = session.search_path();
    let mut columns: BTreeMap<String, PgType> = BTreeMap::new();
    let _: ControlFlow<()> = visit_relations(statement, |name| {
        let (schema, name) = super::ddl::object_name(name);
        if let Some(Found::Table(table)) = find(catalog, &session.database, &path, schema.as_deref(), &name) {
            columns.extend(table.columns.iter().map(|column| (column.name.clone(), column.ty.clone())));
        }
        ControlFlow::Continue(())
    });
    for table in own.iter().filter_map(|(_, relation)| relation.table()) {
        columns.extend(table.columns.iter().map(|column| (column.name.clone(), column.ty.clone())));
    }
    if let Statement::Query(query) = statement
        && let Some(LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause
    {
        limit.iter().for_each(|expr| declare(expr, PgType::Int8, declared));
        offset.iter().for_each(|offset| declare(&offset.value, PgType::Int8, declared));
    }
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        if let Expr::Cast { expr, data_type, .. } = expr
            && let Ok(ty) = super::ddl::column_type(data_type)
        {
            declare(expr, ty.without_modifiers(), declared);
        }
        let Expr::AnyOp { left, right, .. } = expr else { return ControlFlow::Continue(()) };
        let name = match &**left {
            Expr::Identifier(ident) => Some(super::parse::fold(ident)),
            Expr::CompoundIdentifier(idents) => idents.last().map(super::parse::fold),
            _ => None,
        };
        let right = match &**right {
            Expr::Nested(inner) => inner,
            plain => plain,
        };
        if let Some(ty) = name.and_then(|name| columns.get(&name)) {
            declare(right, PgType::Array(Box::new(ty.without_modifiers())), declared);
        }
        ControlFlow::Continue(())
    });
}

/// What a function returns has a parameter, too, in JDBC's calls: of type `void`, which PostgreSQL leaves out of the arguments.
/// `None`: there is none.
pub(super) fn without_void(parsed: &Parsed, declared: &[Option<PgType>]) -> Option<Arc<Parsed>> {
    struct Calls<'a>(&'a [Option<PgType>]);

    impl Calls<'_> {
        fn is_given(&self, arg: &FunctionArg) -> bool {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value))) = arg else { return true };
            let Literal::Placeholder(id) = &value.value else { return true };
            let position = id.strip_prefix('$').and_then(|n| n.parse::<usize>().ok()?.checked_sub(1));
            position.and_then(|position| self.0.get(position)) != Some(&Some(PgType::Void))
        }
    }

    impl VisitorMut for Calls<'_> {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expr {
                list.args.retain(|arg| self.is_given(arg));
            }
            ControlFlow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            match factor {
                TableFactor::Table { args: Some(args), .. } => args.args.retain(|arg| self.is_given(arg)),
                TableFactor::Function { args, .. } => args.retain(|arg| self.is_given(arg)),
                _ => {}
            }
            ControlFlow::Continue(())
        }
    }

    if !declared.contains(&Some(PgType::Void)) {
        return None;
    }
    let Command::Sql(mut statement) = parsed.command.clone() else { return None };
    let _ = visit_mut(&mut statement, &mut Calls(declared));
    Some(Arc::new(Parsed { command: Command::Sql(statement), ..parsed.clone() }))
}

pub(super) fn declare(expr: &Expr, ty: PgType, declared: &mut Vec<Option<PgType>>) {
    let Expr::Value(value) = expr else { return };
    let Literal::Placeholder(id) = &value.value else { return };
    let position = id.strip_prefix('$').and_then(|n| n.parse::<usize>().ok()).filter(|n| (1..=65_535).contains(n));
    let Some(position) = position else { return };
    if declared.len() < position {
        declared.resize(position, None);
    }
    declared[position - 1].get_or_insert(ty);
}
