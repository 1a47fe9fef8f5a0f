//! Collations in a tree. They are calls of three functions, each of which takes a value and a constant with a name, and keeps the
//! value's type. For a row, the constant has a name or nothing for each field, with commas between them.
//!
//! So all else in a tree compares bytes, and needs to know nothing of collations.

use crate::{Call, Coercion, Constant, Expr, ExprKind, SortKey, signatures};
use types::PgType;

/// `value COLLATE name`. It changes no value.
pub const COLLATE: &str = "with_collation";
/// Replaces each text in a value by a key whose bytes sort as the text does. It is not printed, since binding adds it again.
pub const COLLATION_KEY: &str = "to_collation_key";
/// The inverse of [`COLLATION_KEY`], which is not printed either. Lowering adds it to an aggregate whose first argument is a key.
pub const COLLATION_TEXT: &str = "from_collation_key";

impl Expr {
    /// Puts a call of one of the three functions around it.
    pub fn apply_collation(&mut self, function: &str, names: &str) {
        let function = signatures::all().find(|own| own.name == function).expect("the function is declared");
        let (ty, value) = (self.ty.clone(), std::mem::replace(self, Expr::boolean(true)));
        let args = vec![value, Expr::constant(PgType::Text, names)];
        *self = Expr::new(ty, ExprKind::Call(Call { function: function.into(), args, variadic: false }));
    }

    /// The value and the names, if it is a call of this one of the three functions.
    pub fn as_collation_call(&self, function: &str) -> Option<(&Expr, &str)> {
        let ExprKind::Call(call) = &self.kind else { return None };
        let [value, names] = &call.args[..] else { return None };
        match names.as_constant() {
            Some(Constant::Text(names)) if call.function.name == function => Some((value, names.as_str())),
            _ => None,
        }
    }

    pub fn is_collation_key(&self) -> bool {
        self.as_collation_call(COLLATION_KEY).is_some()
    }

    /// Without a [`COLLATION_KEY`] around it.
    pub fn unkeyed(&self) -> &Expr {
        self.as_collation_call(COLLATION_KEY).map_or(self, |(value, _)| value)
    }

    /// Without a [`COLLATION_KEY`] and a [`COLLATE`] around it.
    pub fn uncollated(&self) -> &Expr {
        let value = self.unkeyed();
        value.as_collation_call(COLLATE).map_or(value, |(inner, _)| inner.uncollated())
    }
}

impl SortKey {
    /// Whether it sorts by this argument of an aggregate, in whatever collation.
    pub fn is_argument(&self, arg: &Expr) -> bool {
        let (key, arg) = (self.expr.uncollated(), arg.uncollated());
        arg == key || matches!(&arg.kind, ExprKind::Cast(inner, Coercion::Implicit) if inner.uncollated() == key)
    }
}
