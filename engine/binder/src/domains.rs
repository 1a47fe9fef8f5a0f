//! Casts to domains. The result has the base type, and passes through one call for each constraint.

use crate::names::parts;
use crate::type_names::user_type_name;
use crate::{Binder, Domain};
use proto::{Error, Result, SqlState};
use sqlparser::ast::DataType;
use tree::{Expr, Test, Volatility};
use types::PgType;

/// Each constraint has its own copies of the value, so nested casts grow exponentially.
const PARTS_MAX: usize = 2000;

impl Binder<'_> {
    /// `None` for any other type.
    pub(crate) fn domain(&self, written: &DataType) -> Result<Option<Domain>> {
        let Some(name) = user_type_name(written) else { return Ok(None) };
        let (schema, name) = self.qualified(parts(&name))?;
        self.environment.catalog.domain(schema.as_deref(), &name)
    }

    /// `value` has the domain's base type.
    pub(crate) fn constrained(&mut self, value: Expr, domain: &Domain) -> Result<Expr> {
        if domain.nullable && domain.checks.is_empty() {
            return Ok(value);
        }
        if value.volatility() == Volatility::Volatile {
            let what = format!("a cast of a volatile value to the domain \"{}\", which has constraints,", domain.name);
            return Err(Error::unsupported(what).hint("Compute the value in a subquery in FROM, and cast its column."));
        }
        let mut parts_count = 0;
        value.visit(&mut |_| parts_count += 1);
        if parts_count > PARTS_MAX {
            let text = format!("the value that is cast to domain {} is too complex", domain.name);
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, text));
        }
        let mut conditions = Vec::new();
        if !domain.nullable {
            conditions.push((value.clone().is(Test::Null, true), Expr::null(PgType::Text)));
        }
        for (name, check) in &domain.checks {
            conditions
                .push((self.instantiate(check, &|_| value.clone())?, Expr::constant(PgType::Text, name.as_str())));
        }
        conditions.into_iter().try_fold(value, |value, (condition, constraint)| {
            let (ty, name) = (value.ty.clone(), Expr::constant(PgType::Text, domain.name.as_str()));
            let call = self.call_by_name("domain_value", vec![value, condition, name, constraint])?;
            Ok(Expr::new(ty, call.kind))
        })
    }
}
