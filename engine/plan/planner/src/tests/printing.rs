//! The printed text of a stored query binds to the same tree again, in any session.

use super::cluster::Cluster;
use crate::QueryContext;
use std::convert::Infallible;
use tree::{Body, Coercion, Expr, ExprKind, FromItem, Query, Rows, StoredQuery};
use types::PgType;

/// The tree without what printing may change: names within it, the spelling of joins, the context of casts, and the nesting of AND and OR.
fn meaning(stored: &StoredQuery) -> Query {
    let mut query = stored.query.clone();
    query.visit_queries_mut(&mut |query| {
        query.introduced_mut().into_iter().for_each(|column| column.name.clear());
        query.with.iter_mut().for_each(|cte| cte.name.clear());
        if let Body::Select(select) = &mut query.body {
            select.from.iter_mut().for_each(forget_spelling);
        }
        for source in query.sources_mut() {
            source.name.clear();
            if let Rows::Stored { has_alias, .. } = &mut source.rows {
                *has_alias = true;
            }
        }
    });
    for expr in query.expressions_mut() {
        let Ok(()) = expr.rewrite::<Infallible>(&mut |part| {
            push_cast_down(part);
            let own = std::mem::discriminant(&part.kind);
            match &mut part.kind {
                ExprKind::Cast(_, context) => *context = Coercion::Explicit,
                ExprKind::And(all) | ExprKind::Or(all) => {
                    while let Some(at) = all.iter().position(|inner| std::mem::discriminant(&inner.kind) == own) {
                        let inner = all[at].children().into_iter().cloned().collect::<Vec<Expr>>();
                        all.splice(at..=at, inner);
                    }
                }
                _ => {}
            }
            Ok(true)
        });
    }
    query
}

fn forget_spelling(item: &mut FromItem) {
    if let FromItem::Join(join) = item {
        join.spelling = None;
        forget_spelling(&mut join.left);
        forget_spelling(&mut join.right);
    }
}

/// A written cast of an array constructor is one of each element, and a constant needs none to its own type.
fn push_cast_down(expr: &mut Expr) {
    let ExprKind::Cast(value, _) = &mut expr.kind else { return };
    push_cast_down(value);
    match (&value.kind, &expr.ty) {
        (ExprKind::Constant(_), ty) if value.ty == *ty => expr.kind = value.kind.clone(),
        (ExprKind::Array(elements), PgType::Array(ty)) => {
            let cast =
                |own: &Expr| Expr::new((**ty).clone(), ExprKind::Cast(Box::new(own.clone()), Coercion::Explicit));
            expr.kind = ExprKind::Array(elements.iter().map(cast).collect());
        }
        _ => {}
    }
}

/// What is wrong with the texts of a query.
fn faults(cluster: &Cluster, stored: &StoredQuery, elsewhere: &QueryContext) -> Vec<String> {
    let names = |stored: &StoredQuery| stored.query.columns.iter().map(|own| own.name.clone()).collect::<Vec<_>>();
    let fault = |pretty: bool| {
        let text = tree::print::query(stored, &[], &(), pretty);
        match cluster.stored(&text, elsewhere) {
            Ok(again) if meaning(&again) == meaning(stored) && names(&again) == names(stored) => None,
            Ok(again) => Some(format!("{text}\n  becomes\n{}", tree::print::query(&again, &[], &(), pretty))),
            Err(error) => Some(format!("{text}\n  {}", error.message)),
        }
    };
    fault(false).or_else(|| fault(true)).into_iter().collect()
}

/// Statements that do not bind are left out, unless `all_bind`.
fn check<'a>(statements: impl Iterator<Item = &'a str>, all_bind: bool) {
    let cluster = Cluster::new(&["dn1"]);
    let (mut here, mut elsewhere) = (cluster.context(true), cluster.context(true));
    (here.settings.time_zone, elsewhere.settings.time_zone) = ("Europe/Berlin".to_owned(), "Asia/Tokyo".to_owned());
    let mut all = Vec::new();
    for sql in statements {
        match cluster.stored(sql, &here) {
            Ok(stored) => all.extend(faults(&cluster, &stored, &elsewhere).iter().map(|it| format!("{sql}\n{it}"))),
            Err(error) => all.extend(all_bind.then(|| format!("{sql}\n  {}", error.message))),
        }
    }
    assert!(all.is_empty(), "{} differ\n\n{}", all.len(), all.join("\n\n"));
}

#[tokio::test]
async fn printed_expressions_bind_to_the_same_trees() {
    let files = [
        include_str!("answers/berlin.txt"),
        include_str!("answers/functions.txt"),
        include_str!("answers/json.txt"),
        include_str!("answers/more.txt"),
        include_str!("answers/times.txt"),
        include_str!("answers/timescale.txt"),
        include_str!("answers/utc.txt"),
        include_str!("answers/values.txt"),
    ];
    // These leave a call in the tree that nothing reads, and that is not printed.
    let has_unread_call = |line: &&str| line.contains("pg_typeof(ntile") || line.contains("DESC))[1]");
    let lines = files.into_iter().flat_map(str::lines).filter(|line| !has_unread_call(line));
    check(lines.filter(|line| line.to_ascii_lowercase().starts_with("select ")), false);
}

#[tokio::test]
async fn printed_queries_bind_to_the_same_trees() {
    check(include_str!("printing.sql").lines(), true);
}
