//! The query of a view, a materialized view or a continuous aggregate, as the catalog keeps it.

use crate::{Body, Expr, ExprKind, Query, RenamedLabel, Subquery, SubqueryKind};
use proto::Result;
use serde::{Deserialize, Serialize};

/// Its relations are [`Rows::Stored`](crate::Rows::Stored), and it has no parameters. The binder makes one, and copies it into
/// each statement that reads it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredQuery {
    pub query: Query,
}

impl StoredQuery {
    /// # Errors
    /// As [`RenamedLabel::apply`].
    pub fn with_label(&self, renamed: RenamedLabel) -> Result<StoredQuery> {
        let subquery = Subquery { kind: SubqueryKind::Exists, query: self.query.clone() };
        let mut expr = Expr::condition(ExprKind::Subquery(Box::new(subquery)));
        renamed.apply(&mut expr)?;
        let ExprKind::Subquery(subquery) = expr.kind else { unreachable!("only constants are changed") };
        Ok(StoredQuery { query: subquery.query })
    }

    pub fn rename_column(&mut self, position: usize, name: &str) {
        name.clone_into(&mut self.query.columns[position].name);
        if let Body::Select(select) = &mut self.query.body {
            name.clone_into(&mut select.outputs[position].column.name);
        }
    }
}
