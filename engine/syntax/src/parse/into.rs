//! `SELECT … INTO t FROM …` is `CREATE TABLE t AS SELECT … FROM …`.

use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::ast::{Expr, ObjectName, SelectInto, SetExpr, Statement};

pub fn rewrite(statement: &mut Statement) {
    let Statement::Query(query) = statement else { return };
    let Some(SelectInto { temporary, targets, .. }) = take(&mut query.body) else { return };
    let name = match targets.into_iter().next() {
        Some(Expr::Identifier(name)) => ObjectName::from(vec![name]),
        Some(Expr::CompoundIdentifier(parts)) => ObjectName::from(parts),
        _ => return,
    };
    let create = CreateTableBuilder::new(name).temporary(temporary).query(Some(query.clone())).build();
    *statement = Statement::CreateTable(create);
}

/// It stands in the first SELECT of a set operation.
fn take(body: &mut SetExpr) -> Option<SelectInto> {
    match body {
        SetExpr::Select(select) => select.into.take(),
        SetExpr::SetOperation { left, .. } => take(left),
        _ => None,
    }
}
