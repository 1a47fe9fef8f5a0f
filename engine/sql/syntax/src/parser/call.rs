//! Calls of functions and procedures, with their arguments and windows.

use super::{Parser, Precedence, former};
use crate::ast::{
    Const, Expr, ExprKind, FrameBound, FrameClause, FrameExclusion, FrameUnits, FuncArg, FuncCall, Ident, Location,
    NullTreatment, Over, QualifiedName, WindowDef,
};
use crate::lexer::{Kind, Token};
use proto::Result;

const NORMAL_FORMS: [&str; 4] = ["NFC", "NFD", "NFKC", "NFKD"];

/// The call that a form of SQL stands for. No function of a user can take its place.
pub(super) fn builtin_call(name: &str, args: Vec<Expr>, location: Location) -> ExprKind {
    Expr::call(QualifiedName(["pg_catalog", name].map(|part| Ident { location, ..Ident::new(part) }).into()), args).kind
}

impl<'a> Parser<'a> {
    /// A call in an expression, where some functions have keywords between their arguments.
    pub(super) fn function(&mut self) -> Result<ExprKind> {
        self.keyword_call()?.map_or_else(|| Ok(ExprKind::FuncCall(Box::new(self.func_call()?))), Ok)
    }

    /// Reads the call of such a function, if one comes next.
    pub(super) fn keyword_call(&mut self) -> Result<Option<ExprKind>> {
        let location = self.location();
        let has = |parser: &Self, name, word| parser.sees(name) && parser.argument_tokens().any(|token| token.is(word));
        let (name, args) = if has(self, "EXTRACT (", "FROM") {
            ("extract", self.expect("EXTRACT (", Self::extract_arguments)?)
        } else if has(self, "POSITION (", "IN") {
            let part = self.expect("POSITION (", |parser| parser.expr_above(Precedence::Like))?;
            ("position", vec![self.expect("IN", Self::expr)?, part])
        } else if has(self, "OVERLAY (", "PLACING") {
            let args = ["OVERLAY (", "PLACING", "FROM"].iter().map(|phrase| self.expect(phrase, Self::expr));
            ("overlay", args.collect::<Result<Vec<_>>>()?.into_iter().chain(self.expr_after("FOR")?).collect())
        } else if NORMAL_FORMS.into_iter().any(|form| has(self, "NORMALIZE (", form)) && has(self, "NORMALIZE (", ",") {
            let text = self.expect("NORMALIZE (", Self::expr)?;
            ("normalize", vec![text, self.expect(",", Self::normal_form)?])
        } else if self.eat("TRIM (") {
            let name = self.choose([("BOTH", "btrim"), ("LEADING", "ltrim"), ("TRAILING", "rtrim")]);
            (name.unwrap_or("btrim"), self.trim_arguments()?)
        } else if let Some(name) = self.substring_name() {
            return self.substring(name, location).map(Some);
        } else if self.sees_json_constructor() {
            return self.json_constructor().map(Some);
        } else if self.sees("XMLPARSE (") {
            return self.stop();
        } else {
            return Ok(None);
        };
        self.require(")").map(|()| Some(builtin_call(name, args, location)))
    }

    /// The tokens within the parentheses after the next word, without those in further brackets.
    pub(super) fn argument_tokens(&self) -> impl Iterator<Item = &'a Token<'a>> {
        let depths = self.tokens[self.next..].iter().skip(1).scan(0, |depth, token| {
            *depth += i32::from(matches!(token.text, "(" | "[")) - i32::from(matches!(token.text, ")" | "]"));
            (*depth > 0).then_some((*depth, token))
        });
        depths.filter(|(depth, _)| *depth == 1).map(|(_, token)| token)
    }

    fn extract_arguments(&mut self) -> Result<Vec<Expr>> {
        let field = self.ident()?;
        let field = Expr::new(ExprKind::Const(Const::String(field.value.to_ascii_lowercase())), field.location);
        Ok(vec![field, self.expect("FROM", Self::expr)?])
    }

    fn normal_form(&mut self) -> Result<Expr> {
        let (location, form) = (self.location(), self.one_of(NORMAL_FORMS.map(|form| (form, form)))?);
        Ok(Expr::new(ExprKind::Const(Const::String(form.to_owned())), location))
    }

    /// What follows `IS [NOT]` in a test for a normal form of Unicode.
    pub(super) fn normal_test(&mut self, text: Expr, negated: bool) -> Result<ExprKind> {
        let (location, mut args) = (text.location, vec![text]);
        if !self.sees("NORMALIZED") {
            args.push(self.normal_form()?);
        }
        self.require("NORMALIZED")?;
        let test = builtin_call("is_normalized", args, location);
        Ok(if negated { ExprKind::Not(Box::new(Expr::new(test, location))) } else { test })
    }

    fn trim_arguments(&mut self) -> Result<Vec<Expr>> {
        self.eat("FROM");
        let first = self.expr()?;
        Ok(self.expr_after("FROM")?.into_iter().chain([first]).chain(self.list_after(",", Self::expr)?).collect())
    }

    /// Reads the start of a call of `substring` or `substr` that may have keywords between its arguments, of which there are
    /// up to three without names.
    fn substring_name(&mut self) -> Option<&'static str> {
        let count = |wanted| self.argument_tokens().filter(|token| token.is_any(wanted)).count();
        let has_keyword =
            self.sees_any(&["SUBSTRING (", "SUBSTR ("]) && count(&["FROM", "FOR", "SIMILAR", "ESCAPE"]) > 0;
        (has_keyword && count(&["=>", ":="]) == 0 && count(&[","]) < 3).then_some(())?;
        self.choose([("SUBSTRING (", "substring"), ("SUBSTR (", "substr")])
    }

    /// The rest of that call. A keyword may belong to an argument, as in `IS DISTINCT FROM`. With only commas between the
    /// arguments it is an ordinary call, which may mean a user's function.
    fn substring(&mut self, name: &str, location: Location) -> Result<ExprKind> {
        let (text, mut start, mut length, mut is_builtin) = (self.expr()?, None, None, false);
        while !self.sees(")") {
            is_builtin |= !self.sees(",");
            if start.is_none() && self.eat_any(&[",", "FROM", "SIMILAR"]) {
                start = Some(self.expr()?);
            } else if length.is_none() && self.eat_any(&[",", "FOR", "ESCAPE"]) {
                length = Some(self.expr()?);
            } else {
                break;
            }
        }
        self.require(")")?;
        let one = |length: &Expr| Expr::new(ExprKind::Const(Const::Number("1".to_owned())), length.location);
        let start = start.or_else(|| length.as_ref().map(one));
        let args = [text].into_iter().chain(start).chain(length).collect();
        Ok(match is_builtin {
            true => builtin_call(name, args, location),
            false => Expr::call(QualifiedName([Ident { location, ..Ident::new(name) }].into()), args).kind,
        })
    }

    /// `name(arguments)`, with the clauses of aggregates and window functions.
    pub fn func_call(&mut self) -> Result<FuncCall> {
        let mut call = FuncCall::new(self.qualified_name()?, Vec::new());
        self.require("(")?;
        call.distinct = !self.eat("ALL") && self.eat("DISTINCT");
        self.arguments(&mut call)?;
        call.order_by = self.list_after("ORDER BY", Self::sort_by)?;
        self.require(")")?;
        if self.eat("WITHIN GROUP ( ORDER BY") {
            call.within_group = self.list(Self::sort_by)?;
            self.require(")")?;
        }
        if self.eat("FILTER ( WHERE") {
            call.filter = Some(self.expr()?);
            self.require(")")?;
        }
        call.null_treatment = self.choose(NullTreatment::PHRASES);
        call.over = self.after("OVER", |parser| match parser.sees("(") {
            true => parser.window().map(|window| Over::Window(Box::new(window))),
            false => parser.ident().map(Over::Name),
        })?;
        Ok(call)
    }

    pub(super) fn arguments(&mut self, call: &mut FuncCall) -> Result<()> {
        call.has_star = self.eat_any(&["*", "( * )"]);
        let mut has_more = !call.has_star && !self.sees(")");
        while has_more {
            let argument = self.argument()?;
            has_more = !argument.is_variadic && self.eat(",");
            call.args.push(argument);
        }
        Ok(())
    }

    /// `name: a` and `name VALUE a` are extensions.
    fn argument(&mut self) -> Result<FuncArg> {
        if let Some(value) = self.expr_after("VARIADIC")? {
            return Ok(FuncArg { name: None, value, is_variadic: true });
        }
        let has_arrow = self.peek_at(1).is_any(&["=>", ":=", ":"]);
        if !self.peek().is_name() || !(has_arrow || self.sees_at(1, "VALUE") && !self.sees_any(&["NOT", "CASE"])) {
            return self.expr().map(FuncArg::positional);
        }
        let name = Some(self.ident()?);
        self.advance();
        Ok(former::named_argument(FuncArg { name, ..FuncArg::positional(self.expr()?) }))
    }

    pub(super) fn window(&mut self) -> Result<WindowDef> {
        let location = self.location();
        self.require("(")?;
        let has_base = !self.sees_any(&["PARTITION", "ORDER", "ROWS", "RANGE", "GROUPS", ")"]);
        let base = has_base.then(|| self.ident()).transpose()?;
        let partition_by = self.list_after("PARTITION BY", Self::expr)?;
        let order_by = self.list_after("ORDER BY", Self::sort_by)?;
        let frame = self.choose(FrameUnits::PHRASES).map(|units| self.frame(units)).transpose()?;
        self.require(")").map(|()| former::window(WindowDef { base, partition_by, order_by, frame, location }))
    }

    fn frame(&mut self, units: FrameUnits) -> Result<FrameClause> {
        let (has_end, start) = (self.eat("BETWEEN"), self.frame_bound()?);
        let end = has_end.then(|| self.expect("AND", Self::frame_bound)).transpose()?;
        let exclusion = if self.eat("EXCLUDE NO OTHERS") { None } else { self.choose(FrameExclusion::PHRASES) };
        Ok(FrameClause { units, start, end, exclusion })
    }

    fn frame_bound(&mut self) -> Result<FrameBound> {
        if self.eat("CURRENT ROW") {
            return Ok(FrameBound::CurrentRow);
        }
        let (location, is_last) = (self.location(), self.peek_at(1).is_any(&["PRECEDING", "FOLLOWING"]));
        let offset = match (self.peek().kind, self.peek_at(1).kind) {
            _ if is_last && self.eat("UNBOUNDED") => None,
            // `'1' day PRECEDING` is an extension.
            (Kind::String, Kind::Word) if !is_last => Some(Expr::new(self.interval()?, location)),
            _ => Some(self.expr()?),
        };
        match self.eat("PRECEDING") {
            true => Ok(FrameBound::Preceding(offset)),
            false => self.require("FOLLOWING").map(|()| FrameBound::Following(offset)),
        }
    }
}
