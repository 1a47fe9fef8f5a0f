//! Operators and their precedence. `operand` has what stands between them.

use super::call::builtin_call;
use super::{Parser, former};
use crate::ast::{
    BoolOp, CastForm, Const, Expr, ExprKind, Ident, LikeKind, Quantified, SelectClause, SortBy, SortByDir, SubLinkKind,
    Truth,
};
use crate::lexer::{Kind, PREFIX_OPERATORS};
use proto::Result;

/// From the loosest to the tightest. All operators associate to the left, even those that PostgreSQL does not allow in a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precedence {
    Lowest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// Also BETWEEN, IN and OVERLAPS.
    Like,
    /// Also any operator within `OPERATOR(…)`.
    Other,
    Sum,
    Product,
    Power,
    /// Also signs.
    AtTimeZone,
    Collate,
    Cast,
    Operand,
}

impl Precedence {
    pub fn of_infix(symbol: &str) -> Precedence {
        match symbol {
            "=" | "<" | ">" | "<=" | ">=" | "<>" | "!=" | "<=>" => Precedence::Comparison,
            "+" | "-" => Precedence::Sum,
            "*" | "/" | "%" => Precedence::Product,
            "^" => Precedence::Power,
            _ => Precedence::Other,
        }
    }

    pub fn of_prefix(symbol: &str) -> Precedence {
        if matches!(symbol, "+" | "-") { Precedence::AtTimeZone } else { Precedence::Other }
    }
}

const WORD_OPERATORS: &[(Precedence, &[&str])] = &[
    (Precedence::And, &["AND"]),
    (Precedence::Or, &["OR"]),
    (Precedence::Is, &["IS", "NOT NULL"]),
    (Precedence::Like, &["IN", "BETWEEN", "LIKE", "ILIKE", "SIMILAR TO", "OVERLAPS"]),
    (Precedence::Like, &["NOT IN", "NOT BETWEEN", "NOT LIKE", "NOT ILIKE", "NOT SIMILAR TO"]),
    (Precedence::AtTimeZone, &["AT TIME ZONE"]),
    (Precedence::Collate, &["COLLATE"]),
];

impl Parser<'_> {
    pub fn expr(&mut self) -> Result<Expr> {
        self.whole_expr(false)
    }

    /// The expression after the DEFAULT of a column. It ends before NOT NULL and COLLATE.
    pub fn default_expr(&mut self) -> Result<Expr> {
        self.whole_expr(true)
    }

    fn whole_expr(&mut self, is_default: bool) -> Result<Expr> {
        let outer = std::mem::replace(&mut self.is_in_default, is_default);
        let expr = self.expr_above(Precedence::Lowest);
        self.is_in_default = outer;
        expr
    }

    /// The expression after the phrase, if that comes next.
    pub fn expr_after(&mut self, phrase: &str) -> Result<Option<Expr>> {
        self.after(phrase, Self::expr)
    }

    pub fn sort_by(&mut self) -> Result<SortBy> {
        let expr = self.expr()?;
        let using = self.after("USING", Self::operator)?.map(SortByDir::Using);
        let direction = using.or_else(|| self.choose([("ASC", SortByDir::Asc), ("DESC", SortByDir::Desc)]));
        Ok(SortBy { expr, direction, nulls_first: self.choose([("NULLS FIRST", true), ("NULLS LAST", false)]) })
    }

    /// Reads up to the first operator that binds no more tightly than `floor`.
    pub(super) fn expr_above(&mut self, floor: Precedence) -> Result<Expr> {
        self.expr_while(|_, next| next > floor)
    }

    /// Reads up to the first operator that `continues` declines.
    pub fn expr_while(&mut self, continues: impl Fn(&Self, Precedence) -> bool) -> Result<Expr> {
        self.nested(|parser| {
            let mut left = parser.prefixed()?;
            loop {
                let Some(precedence) = parser.next_precedence().filter(|next| continues(parser, *next)) else {
                    if parser.sees("XOR") && !parser.sees_last_word() {
                        return parser.stop().map_err(|error| error.hint("Write # for integers, or <> for booleans."));
                    }
                    return Ok(left);
                };
                parser.grow()?;
                let location = parser.location();
                left = Expr::new(parser.infix(left, precedence)?, location);
            }
        })
    }

    fn boxed_above(&mut self, floor: Precedence) -> Result<Box<Expr>> {
        self.expr_above(floor).map(Box::new)
    }

    fn prefixed(&mut self) -> Result<Expr> {
        let location = self.location();
        if self.sees("NOT") && self.may_begin_operand(1) {
            self.advance();
            return Ok(Expr::new(ExprKind::Not(self.boxed_above(Precedence::Not)?), location));
        }
        if !self.sees_prefix_operator() {
            return self.operand();
        }
        let (schema, op) = self.qualified_operator()?;
        let arg = self.expr_above(if schema.is_some() { Precedence::Other } else { Precedence::of_prefix(&op) })?;
        let kind = match &arg.kind {
            ExprKind::Const(Const::Number(digits)) if op == "-" && schema.is_none() && !digits.starts_with('-') => {
                ExprKind::Const(Const::Number(op + digits))
            }
            _ => ExprKind::PrefixOp { schema, op, arg: Box::new(arg) },
        };
        Ok(Expr::new(kind, location))
    }

    fn sees_prefix_operator(&self) -> bool {
        match self.peek().kind {
            Kind::Operator if self.sees_any(PREFIX_OPERATORS) => true,
            Kind::Operator => Precedence::of_infix(self.peek().text) == Precedence::Other && self.may_begin_operand(1),
            Kind::Word => self.sees("OPERATOR (") && self.sees_at(3, ".") && self.peek_at(4).kind == Kind::Operator,
            _ => false,
        }
    }

    /// `None` if no operator comes next.
    pub fn next_precedence(&self) -> Option<Precedence> {
        match self.peek().kind {
            Kind::Operator => Some(Precedence::of_infix(self.peek().text)),
            Kind::Word if self.sees_any(&["ISNULL", "NOTNULL"]) => Some(Precedence::Is),
            Kind::Word if self.is_in_default && self.sees_any(&["NOT NULL", "COLLATE"]) => None,
            Kind::Word if self.sees("OPERATOR (") => Some(Precedence::Other),
            Kind::Word => {
                let (precedence, _) = WORD_OPERATORS.iter().find(|(_, phrases)| self.sees_any(phrases))?;
                (!self.sees_last_word()).then_some(*precedence)
            }
            _ => self.sees("::").then_some(Precedence::Cast),
        }
    }

    fn infix(&mut self, left: Expr, precedence: Precedence) -> Result<ExprKind> {
        if self.peek().kind == Kind::Operator || self.sees("OPERATOR") {
            return self.symbolic(left, precedence);
        }
        if let Some(op) = self.choose(BoolOp::PHRASES) {
            let mut args = match left.kind {
                ExprKind::BoolExpr { op: own, args } if own == op => args,
                _ => vec![left],
            };
            args.push(self.expr_above(precedence)?);
            return Ok(ExprKind::BoolExpr { op, args });
        }
        let (arg, location) = (Box::new(left), self.location());
        Ok(if self.eat("::") {
            ExprKind::TypeCast { arg, type_name: Box::new(self.bare_type_name()?), form: CastForm::Cast }
        } else if self.eat("COLLATE") {
            ExprKind::CollateClause { arg, collation: self.qualified_name()? }
        } else if self.eat("AT TIME ZONE") {
            builtin_call("timezone", vec![self.expr_above(precedence)?, *arg], location)
        } else if self.eat("OVERLAPS") {
            ExprKind::Overlaps { left: arg, right: self.boxed_above(precedence)? }
        } else if precedence == Precedence::Is {
            self.test(arg)?
        } else {
            self.predicate(arg)?
        })
    }

    fn symbolic(&mut self, left: Expr, precedence: Precedence) -> Result<ExprKind> {
        let (schema, op) = self.qualified_operator()?;
        if self.sees_quantifier() {
            return self.quantified(left, schema, op, false);
        }
        Ok(ExprKind::Op { schema, left: Box::new(left), op, right: self.boxed_above(precedence)? })
    }

    /// IS, and its short forms.
    fn test(&mut self, arg: Box<Expr>) -> Result<ExprKind> {
        if let Some(negated) = self.choose([("ISNULL", false), ("NOTNULL", true), ("NOT NULL", true)]) {
            return Ok(ExprKind::NullTest { arg, negated });
        }
        self.require("IS")?;
        let negated = self.eat("NOT");
        if self.eat("NULL") {
            Ok(ExprKind::NullTest { arg, negated })
        } else if let Some(test) = self.choose(Truth::PHRASES) {
            Ok(ExprKind::BooleanTest { arg, test, negated })
        } else if self.eat("DISTINCT FROM") {
            Ok(ExprKind::Distinct { left: arg, right: self.boxed_above(Precedence::Is)?, negated })
        } else if self.eat("JSON") {
            Ok(self.json_test(*arg, negated))
        } else {
            self.normal_test(*arg, negated)
        }
    }

    /// IN, BETWEEN, LIKE, ILIKE and SIMILAR TO.
    fn predicate(&mut self, arg: Box<Expr>) -> Result<ExprKind> {
        let (negated, operand) = (self.eat("NOT"), |parser: &mut Self| parser.boxed_above(Precedence::Like));
        if self.eat("IN") {
            if !self.sees_subquery() {
                return Ok(ExprKind::In { arg, list: self.enclosed(Self::expr)?, negated });
            }
            let op = if negated { "<>" } else { "=" }.to_owned();
            let test = Quantified { left: *arg, schema: None, op, all: negated, is_not_in: negated };
            return Ok(ExprKind::SubLink { kind: SubLinkKind::Quantified(Box::new(test)), query: self.subquery()? });
        }
        if self.eat("BETWEEN") {
            let symmetric = !self.eat("ASYMMETRIC") && self.eat_any(&["SYMMETRIC", former::SYMMETRIC]);
            // AND ends the lower bound, so that may be a comparison.
            let low = self.expr_while(|parser, next| {
                next > Precedence::Like
                    || next == Precedence::Comparison
                    || parser.sees_any(&["IS DISTINCT FROM", "IS NOT DISTINCT FROM"])
            })?;
            let (low, high) = (Box::new(low), self.expect("AND", operand)?);
            return Ok(ExprKind::Between { arg, low, high, symmetric, negated });
        }
        let Some(kind) = self.choose(LikeKind::PHRASES) else { return self.stop() };
        if kind != LikeKind::Similar && (self.sees_quantifier() || self.sees("ANY")) {
            return self.quantified(*arg, None, kind.operator(negated).to_owned(), true);
        }
        Ok(ExprKind::Like { arg, kind, pattern: operand(self)?, escape: self.after("ESCAPE", operand)?, negated })
    }

    pub fn sees_quantifier(&self) -> bool {
        self.sees_any(&["ANY (", "ALL (", "SOME ("])
    }

    /// As extensions, the array of LIKE ANY needs no parentheses, and a SELECT in two pairs of them gives the array.
    fn quantified(&mut self, left: Expr, schema: Option<Box<Ident>>, op: String, is_like: bool) -> Result<ExprKind> {
        let test = Box::new(Quantified { left, schema, op, all: self.advance().is("ALL"), is_not_in: false });
        let array = if self.sees_subquery() {
            let (is_doubled, location, query) = (self.sees("( ("), self.location(), self.subquery()?);
            if !(is_like && is_doubled && matches!(query.body, SelectClause::Select(_))) {
                return Ok(ExprKind::SubLink { kind: SubLinkKind::Quantified(test), query });
            }
            Expr::new(ExprKind::SubLink { kind: SubLinkKind::Scalar, query }, location)
        } else if self.sees("(") {
            self.parenthesized(Self::expr)?
        } else {
            self.expr_above(Precedence::Like)?
        };
        Ok(ExprKind::OpQuantified { test, array: Box::new(array) })
    }
}
