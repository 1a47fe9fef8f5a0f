//! `JSON_OBJECT`, `JSON_ARRAY` and `IS JSON`, which become calls of functions.

use super::Parser;
use super::call::builtin_call;
use crate::ast::{CastForm, Const, Expr, ExprKind, Ident, QualifiedName, TypeName};
use crate::lexer::Kind;
use proto::{Error, Result};

impl Parser<'_> {
    /// Without any keyword, it is an ordinary call, which may mean a user's function.
    pub(super) fn sees_json_constructor(&self) -> bool {
        // `value` can also be the name of a column.
        let has_keyword = || {
            self.argument_tokens().zip(self.argument_tokens().skip(1)).any(|(before, token)| {
                let ends_operand = before.kind != Kind::Operator && !before.is_any(&["(", ",", "."]);
                token.is_any(&[":", "ON", "RETURNING"]) || (ends_operand && token.is_any(&["VALUE", "FORMAT"]))
            })
        };
        self.sees("JSON_OBJECT ( )") || (self.sees_any(&["JSON_OBJECT (", "JSON_ARRAY ("]) && has_keyword())
    }

    pub(super) fn json_constructor(&mut self) -> Result<ExprKind> {
        let (location, is_object) = (self.location(), self.one_of([("JSON_OBJECT (", true), ("JSON_ARRAY (", false)])?);
        let mut args = Vec::new();
        while !self.sees_any(&[")", "RETURNING"]) && (args.is_empty() || self.eat(",")) {
            if is_object {
                args.push(self.expr()?);
                self.one_of([(":", ()), ("VALUE", ())])?;
            }
            let value = self.expr()?;
            args.push(if self.eat("FORMAT JSON") { cast(value, named("json")) } else { value });
        }
        let name =
            match (is_object, self.choose([("NULL ON NULL", true), ("ABSENT ON NULL", false)]).unwrap_or(is_object)) {
                (true, true) => "json_build_object",
                (true, false) => "json_object_without_nulls",
                (false, true) => "json_build_array",
                (false, false) => "json_array",
            };
        if self.unique_keys() {
            return Err(Error::unsupported("WITH UNIQUE KEYS in JSON_OBJECT")
                .hint("Test the result with IS JSON WITH UNIQUE KEYS."));
        }
        let call = Expr::new(builtin_call(name, args, location), location);
        let returned = self.after("RETURNING", Self::type_name)?.into_iter().fold(call, cast);
        self.eat("FORMAT JSON");
        self.require(")").map(|()| returned.kind)
    }

    /// What follows `IS [NOT] JSON`.
    pub(super) fn json_test(&mut self, value: Expr, negated: bool) -> ExprKind {
        let (location, kind) =
            (value.location, ["object", "array", "scalar", "value"].into_iter().find(|kind| self.eat(kind)));
        let text = |text: &str| Expr::new(ExprKind::Const(Const::String(text.to_owned())), location);
        let args =
            vec![cast(value, named("text")), text(kind.unwrap_or("value")), text(&self.unique_keys().to_string())];
        let test = builtin_call("is_json", args, location);
        if negated { ExprKind::Not(Box::new(Expr::new(test, location))) } else { test }
    }

    fn unique_keys(&mut self) -> bool {
        !self.eat_any(&["WITHOUT UNIQUE KEYS", "WITHOUT UNIQUE"]) && self.eat_any(&["WITH UNIQUE KEYS", "WITH UNIQUE"])
    }
}

fn named(ty: &str) -> TypeName {
    TypeName::named(QualifiedName(vec![Ident::new(ty)]))
}

fn cast(value: Expr, ty: TypeName) -> Expr {
    let location = value.location;
    Expr::new(ExprKind::TypeCast { arg: Box::new(value), type_name: Box::new(ty), form: CastForm::Cast }, location)
}
