//! Names, types and expressions as SQL. Quotes and parentheses stay where they were written.

use super::{around, clause, display, list, literal, separated, word};
use crate::ast::*;
use crate::lexer::{Kind, Lexer};
use crate::parser::Precedence;
use std::fmt::{self, Display, Formatter};

display!(Ident, |name, f| match name.is_quoted {
    true => write!(f, "\"{}\"", name.value.replace('"', "\"\"")),
    false => f.write_str(&types::quote_ident(&name.value)),
});

display!(QualifiedName, |name, f| separated(&name.0, ".").fmt(f));

/// The name of a type or a function. It gets no further quotes, which would change the meaning of `char` or `coalesce`.
fn as_written(name: &QualifiedName) -> impl Display {
    separated(name.0.iter().map(|part| if part.is_quoted { part as &dyn Display } else { &part.value }), ".")
}

/// What follows the name of a type.
fn type_suffix(ty: &TypeName) -> impl Display {
    let fields =
        INTERVAL_FIELDS.iter().find(|(_, fields)| Some(*fields) == ty.interval_fields).map(|(phrase, _)| phrase);
    let is_number = |text: &str| {
        let digits = text.strip_prefix('-').unwrap_or(text);
        Lexer::new(digits).next().is_some_and(|token| token.kind == Kind::Number && token.text == digits)
    };
    let modifiers = ty.modifiers.iter().map(move |text| if is_number(text) { text.clone() } else { literal(text) });
    let of_column = if ty.is_of_column { "%TYPE" } else { "" };
    format!("{of_column}{}{}{}", clause(" ", fields), around("(", modifiers, ")"), "[]".repeat(ty.dimensions))
}

display!(TypeName, |ty, f| write!(f, "{}{}", as_written(&ty.name), type_suffix(ty)));

display!(Const, |constant, f| match constant {
    Const::Null => f.write_str("NULL"),
    Const::Boolean(value) => value.fmt(f),
    Const::Number(text) | Const::BitString(text) => f.write_str(text),
    Const::String(text) => f.write_str(&literal(text)),
    Const::National(text) => write!(f, "N{}", literal(text)),
});

fn precedence(kind: &ExprKind) -> Precedence {
    use ExprKind::*;
    match kind {
        BoolExpr { op: BoolOp::Or, .. } => Precedence::Or,
        BoolExpr { op: BoolOp::And, .. } => Precedence::And,
        Not(_) => Precedence::Not,
        NullTest { .. } | BooleanTest { .. } | Distinct { .. } => Precedence::Is,
        Between { .. } | In { .. } | Like { .. } | Overlaps { .. } => Precedence::Like,
        SubLink { kind: SubLinkKind::Quantified(test), .. } if test.is_not_in => Precedence::Like,
        OpQuantified { test, .. } | SubLink { kind: SubLinkKind::Quantified(test), .. } if test.schema.is_some() => {
            Precedence::Or
        }
        OpQuantified { test, .. } | SubLink { kind: SubLinkKind::Quantified(test), .. } => {
            like_phrase(&test.op).map_or(Precedence::of_infix(&test.op), |_| Precedence::Like)
        }
        Op { schema: Some(_), .. } | PrefixOp { schema: Some(_), .. } => Precedence::Or,
        Op { op, .. } => Precedence::of_infix(op),
        PrefixOp { op, .. } => Precedence::of_prefix(op),
        Const(crate::ast::Const::Number(digits)) if digits.starts_with('-') => Precedence::of_prefix("-"),
        CollateClause { .. } => Precedence::Collate,
        TypeCast { form: CastForm::Cast, .. } => Precedence::Cast,
        _ => Precedence::Operand,
    }
}

fn like_phrase(op: &str) -> Option<String> {
    let mut forms = [LikeKind::Like, LikeKind::ILike].into_iter().flat_map(|kind| [(kind, false), (kind, true)]);
    forms.find(|(kind, negated)| kind.operator(*negated) == op).map(|(kind, negated)| format!("{}{kind}", not(negated)))
}

fn not(negated: bool) -> &'static str {
    word(negated, "NOT ")
}

fn operand(expr: &Expr, needs_parentheses: bool) -> impl Display {
    let is_enclosed = needs_parentheses || expr.is_parenthesized;
    fmt::from_fn(move |f| if is_enclosed { write!(f, "({})", expr.kind) } else { expr.kind.fmt(f) })
}

display!(Expr, |expr, f| operand(expr, false).fmt(f));
display!(ExprKind, expression);

fn expression<'a>(kind: &'a ExprKind, f: &mut Formatter) -> fmt::Result {
    use ExprKind::*;
    let first = |expr: &'a Expr| operand(expr, precedence(&expr.kind) < precedence(kind));
    let later = |expr: &'a Expr| operand(expr, precedence(&expr.kind) <= precedence(kind));
    let quantified =
        |f: &mut Formatter, Quantified { left, schema, op, all, .. }: &'a Quantified, right: &dyn Display| {
            let quantifier = if *all { "ALL" } else { "ANY" };
            match schema {
                Some(schema) => write!(f, "({left}) OPERATOR({schema}.{op}) {quantifier} ({right})"),
                None => write!(f, "{} {} {quantifier} ({right})", first(left), like_phrase(op).as_ref().unwrap_or(op)),
            }
        };
    match kind {
        Const(constant) => constant.fmt(f),
        ParamRef(number) => write!(f, "${number}"),
        ColumnRef(name) => name.fmt(f),
        Star(relation) => write!(f, "{}*", around("", relation, ".")),
        Indirection { arg, path } => {
            write!(f, "{}{}", first(arg), separated(path, ""))
        }
        Op { schema: Some(schema), left, op, right } => write!(f, "({left}) OPERATOR({schema}.{op}) ({right})"),
        PrefixOp { schema: Some(schema), op, arg } => write!(f, "OPERATOR({schema}.{op}) ({arg})"),
        Op { left, op, right, .. } => write!(f, "{} {op} {}", first(left), later(right)),
        PrefixOp { op, arg, .. } => write!(f, "{op} {}", later(arg)),
        OpQuantified { test, array } => quantified(f, test, array),
        BoolExpr { op, args } => separated(args.iter().map(later), &format!(" {op} ")).fmt(f),
        Not(arg) => write!(f, "NOT {}", first(arg)),
        NullTest { arg, negated } => write!(f, "{} IS {}NULL", first(arg), not(*negated)),
        BooleanTest { arg, test, negated } => write!(f, "{} IS {}{test}", first(arg), not(*negated)),
        Distinct { left, right, negated } => {
            write!(f, "{} IS {}DISTINCT FROM {}", first(left), not(*negated), later(right))
        }
        Between { arg, low, high, symmetric, negated } => {
            let (not, symmetric) = (not(*negated), word(*symmetric, "SYMMETRIC "));
            write!(f, "{} {not}BETWEEN {symmetric}{} AND {}", first(arg), later(low), later(high))
        }
        In { arg, list: items, negated } => write!(f, "{} {}IN ({})", first(arg), not(*negated), list(items)),
        Like { arg, kind, pattern, escape, negated } => {
            let escape = clause(" ESCAPE ", escape.iter().map(|escape| later(escape)));
            write!(f, "{} {}{kind} {}{escape}", first(arg), not(*negated), later(pattern))
        }
        Overlaps { left, right } => write!(f, "{} OVERLAPS {}", first(left), later(right)),
        TypeCast { arg, type_name, form } => match form {
            CastForm::Cast => write!(f, "{}::{type_name}", first(arg)),
            CastForm::Try => write!(f, "TRY_CAST({arg} AS {type_name})"),
            CastForm::Literal if type_name.interval_fields.is_some() => {
                write!(f, "interval {arg}{}", type_suffix(type_name))
            }
            CastForm::Literal => write!(f, "{type_name} {arg}"),
        },
        CollateClause { arg, collation } => write!(f, "{} COLLATE {collation}", first(arg)),
        CaseExpr { arg, whens, otherwise } => {
            write!(f, "CASE{} {}{} END", clause(" ", arg), separated(whens, " "), clause(" ELSE ", otherwise))
        }
        ArrayExpr(elements) => write!(f, "ARRAY[{}]", list(elements)),
        RowExpr { fields, has_keyword } => write!(f, "{}({})", word(*has_keyword, "ROW"), list(fields)),
        FuncCall(call) => call.fmt(f),
        SqlValueFunction(name) => f.write_str(name),
        SubLink { kind: SubLinkKind::Scalar, query } => write!(f, "({query})"),
        SubLink { kind: SubLinkKind::Exists, query } => write!(f, "EXISTS ({query})"),
        SubLink { kind: SubLinkKind::Array, query } => write!(f, "ARRAY({query})"),
        SubLink { kind: SubLinkKind::Quantified(test), query } if test.is_not_in => {
            write!(f, "{} NOT IN ({query})", first(&test.left))
        }
        SubLink { kind: SubLinkKind::Quantified(test), query } => quantified(f, test, query),
        SetToDefault => f.write_str("DEFAULT"),
        CurrentOfExpr(cursor) => write!(f, "CURRENT OF {cursor}"),
    }
}

display!(CaseWhen, |when, f| write!(f, "WHEN {} THEN {}", when.condition, when.result));

display!(Selector, |selector, f| match selector {
    Selector::Field(name) => write!(f, ".{name}"),
    Selector::Star => f.write_str(".*"),
    Selector::Indices(indices) => indices.fmt(f),
});

display!(Indices, |indices, f| match indices {
    Indices::Index(index) => write!(f, "[{index}]"),
    Indices::Slice(lower, upper) => write!(f, "[{}:{}]", list(lower), list(upper)),
});

display!(FuncCall, |call, f| {
    write!(f, "{}({}{}", as_written(&call.name), word(call.distinct, "DISTINCT "), word(call.has_star, "*"))?;
    write!(f, "{}{})", list(&call.args), clause(" ORDER BY ", &call.order_by))?;
    around(" WITHIN GROUP (ORDER BY ", &call.within_group, ")").fmt(f)?;
    around(" FILTER (WHERE ", &call.filter, ")").fmt(f)?;
    write!(f, "{}{}", clause(" ", call.null_treatment), clause(" OVER ", &call.over))
});

display!(FuncArg, |arg, f| write!(
    f,
    "{}{}{}",
    word(arg.is_variadic, "VARIADIC "),
    around("", &arg.name, " => "),
    arg.value
));

display!(SortBy, |key, f| {
    let nulls = key.nulls_first.map(|is_first| if is_first { "FIRST" } else { "LAST" });
    write!(f, "{}{}{}", key.expr, clause(" ", &key.direction), clause(" NULLS ", nulls))
});

display!(SortByDir, |direction, f| match direction {
    SortByDir::Asc => f.write_str("ASC"),
    SortByDir::Desc => f.write_str("DESC"),
    SortByDir::Using(op) => write!(f, "USING {op}"),
});

display!(Over, |over, f| match over {
    Over::Name(name) => name.fmt(f),
    Over::Window(window) => window.fmt(f),
});

display!(WindowDef, |WindowDef { base, partition_by, order_by, frame, .. }, f| {
    let (partition_by, order_by) = (clause(" PARTITION BY ", partition_by), clause(" ORDER BY ", order_by));
    write!(f, "({})", format!("{}{partition_by}{order_by}{}", list(base), clause(" ", frame)).trim_start())
});

display!(FrameClause, |FrameClause { units, start, end, exclusion }, f| {
    write!(f, "{units} {}{start}{}{}", word(end.is_some(), "BETWEEN "), clause(" AND ", end), clause(" ", exclusion))
});

display!(FrameBound, |bound, f| match bound {
    FrameBound::CurrentRow => f.write_str("CURRENT ROW"),
    FrameBound::Preceding(offset) => write!(f, "{}{} PRECEDING", word(offset.is_none(), "UNBOUNDED"), list(offset)),
    FrameBound::Following(offset) => write!(f, "{}{} FOLLOWING", word(offset.is_none(), "UNBOUNDED"), list(offset)),
});
