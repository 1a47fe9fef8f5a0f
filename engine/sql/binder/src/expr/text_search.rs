//! The forms of text search that use `default_text_search_config`. Each becomes the form that is given a configuration, so that the
//! nodes need not know the setting.

use super::calls::BoundCall;
use crate::Binder;
use proto::Result;
use tree::signatures::{Builtin, Signature, functions, resolve_operator};
use tree::{Expr, Volatility};
use types::PgType;

pub(super) fn uses_default_configuration(function: Builtin) -> bool {
    let is_explicit = |other: &Signature| other.parameters().first().is_some_and(|it| it.written == "regconfig");
    function.volatility == Volatility::Stable
        && (function.name == "@@" || functions(function.name).iter().any(is_explicit))
}

impl Binder<'_> {
    /// `args` have the types of the signature.
    pub(super) fn with_default_configuration(&mut self, name: &str, mut args: Vec<Expr>) -> Result<BoundCall> {
        if name != "@@" {
            args.insert(0, self.call_by_name("get_current_ts_config", Vec::new())?);
            return self.builtin_call(name, args);
        }
        for (operand, function) in args.iter_mut().zip(["to_tsvector", "plainto_tsquery"]) {
            if operand.ty != PgType::TsQuery {
                *operand = self.call_by_name(function, vec![operand.clone()])?;
            }
        }
        let matches = resolve_operator(name, &[&PgType::TsVector, &PgType::TsQuery]).expect("the table has it");
        self.apply(matches, args, false)
    }
}
