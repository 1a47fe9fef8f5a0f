//! The collation that a call passes to a user's routine. It is that of its arguments, and the routine's texts take it.
//!
//! A bound call marks one argument by turning it into a key and back, which changes no value and is not printed. Inlining replaces
//! the mark by one more argument with the collation's name, which the session gets if it runs the routine.

use super::derivation::Derivation;
use crate::Binder;
use proto::Result;
use tree::{Body, COLLATION_KEY, COLLATION_TEXT, Constant, Expr, Query};
use types::{Collation, PgType};

/// `derivations` are those of the arguments.
///
/// # Errors
/// `42P21` for different explicit collations.
pub(super) fn mark<'e>(args: impl IntoIterator<Item = &'e mut Expr>, derivations: &[Derivation]) -> Result<()> {
    let (mut texts, mut operands) = (Vec::new(), Vec::new());
    for (arg, own) in args.into_iter().zip(derivations).filter(|(arg, _)| arg.ty.is_collatable()) {
        texts.push(arg);
        operands.push(own.clone());
    }
    if let Some(collation) = common(operands)?
        && let Some(first) = texts.into_iter().next()
        && as_marked(first).is_none()
    {
        first.apply_collation(COLLATION_KEY, collation.name());
        first.apply_collation(COLLATION_TEXT, collation.name());
    }
    Ok(())
}

/// The collation with which one of the arguments is marked.
pub(crate) fn marked<'e>(args: impl IntoIterator<Item = &'e Expr>) -> Option<Collation> {
    args.into_iter().find_map(as_marked).map(|(_, collation)| collation)
}

/// Replaces the mark by one more argument.
pub(crate) fn name_marked(args: &mut Vec<Expr>) {
    let found = args.iter().enumerate().find_map(|(at, arg)| Some((at, as_marked(arg)?)));
    if let Some((at, (value, collation))) = found {
        let value = value.clone();
        args[at] = value;
        args.push(name_of(collation));
    }
}

/// The collation that [`name_marked`] has added to the arguments of a routine.
pub(crate) fn named_after(parameters_count: usize, args: &[Expr]) -> Option<Collation> {
    let Constant::Text(name) = args.get(parameters_count)?.as_constant()? else { return None };
    Collation::named(name)
}

fn as_marked(arg: &Expr) -> Option<(&Expr, Collation)> {
    let (key, _) = arg.as_collation_call(COLLATION_TEXT)?;
    let (value, name) = key.as_collation_call(COLLATION_KEY)?;
    Some((value, Collation::named(name)?))
}

fn name_of(collation: Collation) -> Expr {
    Expr::constant(PgType::Text, collation.name())
}

/// Only that of a language is passed. As in PostgreSQL, a conflict passes none.
fn common(operands: Vec<Derivation>) -> Result<Option<Collation>> {
    Ok(Derivation::common(operands, &PgType::Text)?.stored().filter(|own| own.is_linguistic()))
}

impl Binder<'_> {
    /// Adds the name of their collation to the query that selects the arguments of a procedure.
    pub(crate) fn pass_collation(&mut self, arguments: &mut Query) -> Result<()> {
        self.collate_query(arguments)?;
        let operands = arguments.columns.iter().map(|column| self.collations.of(column.id)).collect();
        if let (Some(collation), Body::Select(select)) = (common(operands)?, &mut arguments.body) {
            let output = self.computed("collation", name_of(collation));
            arguments.columns.push(output.column.clone());
            select.outputs.push(output);
        }
        Ok(())
    }

    /// For the program of an aggregate or an operator, whose inputs have the collation that its call is [`marked`] with.
    pub(crate) fn collate_program(&mut self, value: &mut Expr, passed: Option<Collation>) -> Result<()> {
        if passed.is_none() {
            return Ok(());
        }
        (self.collations.are_used, self.collations.of_inputs) = (true, passed);
        self.collate_expression(value)
    }
}
