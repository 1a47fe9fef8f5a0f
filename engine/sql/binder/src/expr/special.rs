//! The forms of SQL that look like calls and follow rules of their own.

use super::calls::Given;
use super::comparisons::compared_type;
use crate::{Binder, errors};
use proto::{Error, Result};
use syntax::ast::{Expr as Written, TypeName};
use tree::signatures::functions;
use tree::{Case, Comparison, Constant, Expr, ExprKind};
use types::{PgType, TimeLimits};

/// Whether [`Binder::special_call`] is the one to bind it.
pub(crate) fn is_special(name: &str, arguments: &[Given]) -> bool {
    if !arguments.iter().all(Given::is_plain) {
        return false;
    }
    match (name, arguments) {
        ("coalesce" | "greatest" | "least" | "grouping" | "struct" | "named_struct", [_, ..])
        | ("nullif", [_, _])
        | ("pg_typeof", [_])
        | ("current_date" | "current_role" | "current_catalog" | "user", [])
        | ("timestamp" | "timestamptz", [_, _]) => true,
        ("current_timestamp" | "localtimestamp" | "current_time" | "localtime", arguments) => arguments.len() <= 1,
        ("array_fill", [_, lengths]) => matches!(&lengths.value.kind, ExprKind::Array(lengths) if lengths.len() > 1),
        (name, [_]) => functions(name).is_empty() && type_called(name).is_some(),
        _ => false,
    }
}

/// `float8(x)` is a cast.
pub(crate) fn type_called(name: &str) -> Option<PgType> {
    PgType::parse(name).filter(|ty| ty.internal_name() == name && !ty.is_polymorphic() && !ty.yields_name())
}

impl Binder<'_> {
    pub(super) fn special_call(&mut self, name: &str, given: Vec<Given>) -> Result<Expr> {
        let mut arguments = given.into_iter().map(|given| given.value).collect::<Vec<_>>();
        match name {
            "coalesce" | "greatest" | "least" => {
                if name == "coalesce" {
                    self.check_conditional("COALESCE", &arguments)?;
                }
                let (arguments, ty) = self.unify(&name.to_ascii_uppercase(), arguments)?;
                Ok(Expr::new(ty, ExprKind::Call(self.builtin_call(name, arguments)?.call)))
            }
            "nullif" => self.nullif(arguments.remove(0), arguments.remove(0)),
            "grouping" => self.grouping_mask(arguments),
            "struct" | "named_struct" => self.structure(arguments, name == "named_struct"),
            "pg_typeof" => {
                let declared = self.domain_of(&arguments[0]).map(tree::DomainRef::type_oid);
                let oid =
                    declared.or(self.table_of_row(&arguments[0]).map(|table| table.0)).unwrap_or(arguments[0].ty.oid());
                self.typed(arguments.remove(0))?;
                Ok(Expr::constant(PgType::Regtype, oid.to_string()))
            }

            "current_role" | "user" => self.call_by_name("current_user", arguments),
            "current_catalog" => self.call_by_name("current_database", arguments),
            "current_date" => self.now_as(PgType::Date, None),
            "current_timestamp" => self.now_as(PgType::Timestamptz, arguments.first()),
            "localtimestamp" => self.now_as(PgType::Timestamp, arguments.first()),
            "localtime" => self.now_as(PgType::Time, arguments.first()),
            "current_time" => {
                let now = self.now_as(PgType::Timestamptz, arguments.first())?;
                self.cast(now, &PgType::Timetz)
            }
            "array_fill" => self.filled(arguments.remove(0), arguments.remove(0)),
            _ => {
                // With two arguments it is `timestamptz(day, time)`.
                let value = if arguments.len() == 2 { self.operator("+", arguments)? } else { arguments.remove(0) };
                self.cast(value, &type_called(name).expect("only the names of types are left"))
            }
        }
    }

    /// The two are compared as by `=`, and the result has the type of the first.
    pub(super) fn nullif(&mut self, first: Expr, second: Expr) -> Result<Expr> {
        let null_if = |equal: Expr, first: Expr| {
            let (ty, branches) = (first.ty.clone(), vec![(equal, Expr::null(first.ty.clone()))]);
            Expr::new(ty, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: Some(first) })))
        };
        if let Some(chosen) = self.user_operator(None, "=", &[&first.ty, &second.ty])? {
            if first.volatility().max(second.volatility()) == tree::Volatility::Volatile {
                return Err(Error::unsupported("NULLIF of a volatile value with a user-defined operator or cast")
                    .hint("Compute the value in a subquery in FROM, or declare its function STABLE."));
            }
            let first = self.convert(first, chosen.left_type())?;
            return Ok(null_if(self.compare(first.clone(), Comparison::NotDistinct, second)?, first));
        }
        let (first, second) = self.text_as_number(first, second)?;
        let ty = compared_type(&first.ty, "=", &second.ty)?;
        let keeps_type =
            first.ty == PgType::Unknown || first.ty.same_as(&ty) || !has_mixed_operators(&first.ty, &second.ty);
        // CASE would compute the value twice.
        if keeps_type || first.volatility() == tree::Volatility::Volatile {
            let own_type = first.ty.clone();
            let arguments = vec![self.convert(first, &ty)?, self.convert(second, &ty)?];
            let ty = arguments[0].ty.clone();
            let result = Expr::new(ty, ExprKind::Call(self.builtin_call("nullif", arguments)?.call));
            return if keeps_type { Ok(result) } else { self.cast(result, &own_type) };
        }
        Ok(null_if(self.compare(first.clone(), Comparison::Eq, second)?, first))
    }

    /// As an extension, `struct(a, b)` and `named_struct('x', a, 'y', b)` are rows.
    fn structure(&mut self, arguments: Vec<Expr>, has_names: bool) -> Result<Expr> {
        let (mut types, mut fields) = (Vec::new(), Vec::new());
        for field in arguments.chunks(1 + usize::from(has_names)) {
            let (name, value) = match field {
                [value] if !has_names => (format!("f{}", fields.len() + 1), value),
                [name, value] if let Some(Constant::Text(name)) = name.as_constant() => (name.clone(), value),
                _ => return Err(errors::mismatch("named_struct takes pairs of a constant name and a value")),
            };
            let value = self.typed(value.clone())?;
            types.push((name, value.ty.clone()));
            fields.push(value);
        }
        Ok(Expr::new(PgType::Composite(types), ExprKind::Row { fields, presence: None }))
    }

    /// As an extension, TRY_CAST gives NULL for a text that is not a value of the type.
    pub(super) fn try_cast(&mut self, written: &Written, ty: &TypeName) -> Result<Expr> {
        let (value, ty) = (self.value(written)?, self.data_type(ty)?);
        let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_));
        if !is_text(&value.ty) || is_text(&ty) || ty.innermost().0.is_object() {
            return self.cast(value, &ty);
        }
        let read = self.call_by_name("cast_or_null", vec![value, Expr::null(ty.without_modifiers())])?;
        self.cast(read, &ty)
    }

    fn now_as(&mut self, ty: PgType, precision: Option<&Expr>) -> Result<Expr> {
        let limits = match precision.map(Expr::as_constant) {
            None => TimeLimits::default(),
            Some(Some(Constant::Integer(digits @ 0..))) => TimeLimits::precision(digits.cast_unsigned()),
            Some(_) => return Err(errors::syntax("the precision of the current time must be a whole number")),
        };
        let now = self.call_by_name("now", Vec::new())?;
        self.cast(now, &ty.limited(limits))
    }

    /// Puts `statement_timestamp()` in the place of `clock_timestamp()`, for a condition that is computed several times.
    pub(crate) fn stop_clock(&mut self, expr: &mut Expr) -> Result<()> {
        expr.rewrite(&mut |part| {
            if matches!(&part.kind, ExprKind::Call(call) if call.function.implementation == "clock_timestamp") {
                *part = self.call_by_name("statement_timestamp", Vec::new())?;
            }
            Ok(true)
        })
    }

    /// `array_fill(x, ARRAY[2, 3])` is `array_fill(array_fill(x, ARRAY[3]), ARRAY[2])`, since dimensions are part of a type.
    fn filled(&mut self, value: Expr, lengths: Expr) -> Result<Expr> {
        let ExprKind::Array(each) = lengths.kind else { unreachable!("it was looked at") };
        each.into_iter().rev().try_fold(value, |value, length| {
            let length = Expr::new(lengths.ty.clone(), ExprKind::Array(vec![length]));
            let mut bound =
                self.builtin_call("array_fill", vec![Expr::null(value.ty.innermost().0.clone()), length])?;
            let ty = PgType::Array(Box::new(value.ty.without_modifiers()));
            bound.call.args[0] = value;
            Ok(Expr::new(ty, ExprKind::Call(bound.call)))
        })
    }
}

/// Whether PostgreSQL compares the two without converting the first.
fn has_mixed_operators(first: &PgType, second: &PgType) -> bool {
    use PgType::{Date, Float4, Int2, Int4, Int8, Name, Timestamp, Timestamptz};
    matches!(
        (first.unlimited(), second.unlimited()),
        (Int2 | Int4, Int4 | Int8) | (Float4 | Name, _) | (Date | Timestamp, Timestamp | Timestamptz)
    )
}
