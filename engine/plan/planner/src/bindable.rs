//! What the engine can prepare: anything that the binder turns into a query.

use binder::{BoundQuery, Environment, bind_query};
use datafusion::logical_expr::LogicalPlan;
use definitions::continuous::Finishing;
use proto::{Error, Result};
use std::sync::Arc;
use syntax::ast::Statement;
use types::PgType;

/// A prepared query keeps it, and binds it again when something that it depends on has changed.
pub trait Bindable: Send + Sync {
    /// # Errors
    /// What PostgreSQL reports when it analyzes a query.
    fn bind(&self, environment: &Environment) -> Result<BoundQuery>;

    /// Adds operators that SQL cannot express to the lowered query.
    ///
    /// # Errors
    /// When they do not fit the plan.
    fn above(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        Ok(plan)
    }

    /// Whether its rows go to a client, which gets records and objects as texts. Otherwise values keep their types.
    fn is_for_client(&self) -> bool {
        false
    }

    /// Set if it is the query of a continuous aggregate, and a refresh is going to store its rows.
    fn finishing(&self) -> Option<Finishing> {
        None
    }

    /// What [`Bindable::bind`] gives, if that is the same in any environment.
    fn as_bound(&self) -> Option<&BoundQuery> {
        None
    }
}

impl Bindable for BoundQuery {
    fn bind(&self, _: &Environment) -> Result<BoundQuery> {
        Ok(self.clone())
    }

    fn as_bound(&self) -> Option<&BoundQuery> {
        Some(self)
    }
}

/// A query whose rows go to a client.
pub struct ForClient<T>(pub T);

impl<T: Bindable> Bindable for ForClient<T> {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        self.0.bind(environment)
    }

    fn as_bound(&self) -> Option<&BoundQuery> {
        self.0.as_bound()
    }

    fn is_for_client(&self) -> bool {
        true
    }
}

/// A query as a client wrote it, with the types that are known of its parameters.
pub(super) struct Written {
    pub statement: Arc<Statement>,
    pub parameters: Vec<Option<PgType>>,
}

impl Bindable for Written {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        match &*self.statement {
            Statement::Select(query) => bind_query(query, &self.parameters, environment),
            _ => Err(Error::internal("only queries are planned here")),
        }
    }

    fn is_for_client(&self) -> bool {
        true
    }
}
