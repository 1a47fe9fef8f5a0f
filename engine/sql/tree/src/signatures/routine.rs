//! Users' functions and procedures: as candidates for a call, and as what a call names.

use super::casts::{Leniency, array_of};
use super::pattern::{Bindings, Family, Pattern, Shape};
use super::{Builtin, Coercion, Kind, Parameter, Place, Returns, Signature, Volatility};
use crate::Program;
use crate::derived::Fold;
use serde::{Deserialize, Serialize};
use std::ops::Deref;
use std::sync::{Arc, LazyLock};
use types::{DomainRef, PgType, Polymorphic};

/// What a [`Call`](crate::Call) calls. As a [`Signature`], a routine has its kind, volatility, strictness and place, but no name
/// and no parameters. So no rule about a built-in function applies to a routine of the same name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Function {
    Builtin(Builtin),
    Routine(Arc<Routine>),
}

/// A user's function, as it was when the call was bound. Only its oid is sure to stay the same in a stored tree.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Routine {
    pub oid: u32,
    pub name: String,
    pub volatility: Volatility,
    pub strict: bool,
    pub returns_set: bool,
    /// Its body, if any node can compute that. Without one the session runs it. A stored tree has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<Arc<Program>>,
    /// `None` for a function that is called by its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub form: Option<RoutineForm>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum RoutineForm {
    /// A stored tree has no `fold`.
    Aggregate {
        is_variadic: bool,
        #[serde(default)]
        is_ordered_set: bool,
        fold: Option<Arc<Fold>>,
    },
    /// The function is called through this operator.
    Operator { oid: u32, symbol: String },
    /// The routine is an operator, and the call is `value op ANY (array)` or `value op ALL (array)`.
    Quantified { all: bool },
    /// The routine is a cast, which the call applies to each element of an array.
    Elements(Coercion),
}

impl Routine {
    pub fn fold(&self) -> Option<&Arc<Fold>> {
        if let Some(RoutineForm::Aggregate { fold, .. }) = &self.form { fold.as_ref() } else { None }
    }
}

/// The parameters of a routine, for [`resolve_call`](super::resolve_call).
#[derive(Debug)]
pub struct Overload {
    pub(super) signature: Signature,
    pub(super) names: Vec<String>,
    pub(super) domains: Vec<Option<DomainRef>>,
    /// The position of its schema in the search path.
    pub(super) rank: usize,
}

const VOLATILITIES: [Volatility; 3] = [Volatility::Immutable, Volatility::Stable, Volatility::Volatile];

/// One for each combination of what a routine's signature tells.
static SIGNATURES: LazyLock<Vec<Signature>> = LazyLock::new(|| {
    let signature = |number: usize| Signature {
        kind: [Kind::Scalar, Kind::Rows, Kind::Aggregate, Kind::OrderedSet][number & 3],
        strict: number & 4 != 0,
        place: if number & 8 == 0 { Place::Session } else { Place::Anywhere },
        volatility: VOLATILITIES[number >> 4],
        ..nameless()
    };
    (0..VOLATILITIES.len() << 4).map(signature).collect()
});

fn nameless() -> Signature {
    Signature {
        name: "",
        kind: Kind::Scalar,
        implementation: "",
        volatility: Volatility::Volatile,
        strict: false,
        place: Place::Session,
        is_swapped: false,
        is_procedure: false,
        is_unlisted: false,
        extension: None,
        is_fallback: false,
        is_new: false,
        parameters: Vec::new(),
        variadic: None,
        ordered_count: 0,
        returns: Returns::Value(Pattern::Any),
    }
}

impl Function {
    pub fn builtin(&self) -> Option<Builtin> {
        if let Function::Builtin(function) = self { Some(*function) } else { None }
    }

    pub fn routine(&self) -> Option<&Routine> {
        if let Function::Routine(routine) = self { Some(routine) } else { None }
    }

    /// Whether it is a user's ordered-set aggregate. Its direct arguments are computed for each group, and read the group's keys.
    pub fn is_own_ordered_set(&self) -> bool {
        self.kind == Kind::OrderedSet && self.routine().is_some()
    }

    /// The name for messages and for columns.
    pub fn label(&self) -> &str {
        self.routine().map_or(self.name, |routine| &routine.name)
    }
}

impl From<Builtin> for Function {
    fn from(function: Builtin) -> Function {
        Function::Builtin(function)
    }
}

impl Deref for Function {
    type Target = Signature;

    fn deref(&self) -> &Signature {
        match self {
            Function::Builtin(function) => function,
            Function::Routine(own) => {
                let is_aggregate = matches!(own.form, Some(RoutineForm::Aggregate { .. }));
                let is_ordered_set = matches!(own.form, Some(RoutineForm::Aggregate { is_ordered_set: true, .. }));
                let is_compiled = own.program.is_some()
                    || own.fold().is_some_and(|fold| !fold.steps_need_session && !fold.finish_needs_session);
                let flags = [is_compiled, own.strict, is_aggregate, own.returns_set || is_ordered_set].map(usize::from);
                &SIGNATURES[flags.into_iter().fold(own.volatility as usize, |number, flag| number << 1 | flag)]
            }
        }
    }
}

impl Overload {
    /// Each parameter comes with its name and its domain, and whether it has a default. A variadic one is the last, and an array.
    pub fn new<'a>(
        parameters: impl IntoIterator<Item = (&'a str, &'a PgType, Option<DomainRef>, bool)>,
        is_variadic: bool,
        rank: usize,
    ) -> Overload {
        let (mut signature, mut names, mut domains) = (nameless(), Vec::new(), Vec::new());
        for (name, ty, domain, has_default) in parameters {
            let (pattern, default) = (pattern(ty), has_default.then_some(None));
            signature.parameters.push(Parameter { name: None, written: "", pattern, default });
            names.push(name.to_owned());
            domains.push(domain);
        }
        if let Some(last) = signature.parameters.last_mut().filter(|_| is_variadic)
            && let Some((each, array)) = last.pattern.variadic()
        {
            (last.pattern, signature.variadic) = (each, Some(array));
        }
        Overload { signature, names, domains, rank }
    }
}

fn pattern(declared: &PgType) -> Pattern {
    let PgType::Polymorphic(kind) = declared else { return Pattern::Type(declared.clone()) };
    match kind {
        Polymorphic::Element => Pattern::Element(Family::Same, Shape::Any),
        Polymorphic::NonArray => Pattern::Element(Family::Same, Shape::NonArray),
        Polymorphic::Enum => Pattern::Element(Family::Same, Shape::Enum),
        Polymorphic::Array => Pattern::Array(Family::Same),
        Polymorphic::Range => Pattern::Range,
        Polymorphic::Multirange => Pattern::Multirange,
        Polymorphic::Compatible => Pattern::Element(Family::Compatible, Shape::Any),
        Polymorphic::CompatibleNonArray => Pattern::Element(Family::Compatible, Shape::NonArray),
        Polymorphic::CompatibleArray => Pattern::Array(Family::Compatible),
    }
}

/// Gives the polymorphic parameters and results of a routine the types of one call, whose arguments are converted already.
/// An array result may come with its number of dimensions. Returns `None` if the arguments do not determine a result.
pub fn instantiate(
    parameters: Vec<&mut PgType>,
    results: Vec<(&mut PgType, Option<usize>)>,
    given: &[PgType],
) -> Option<()> {
    let patterns = parameters.iter().map(|ty| pattern(ty)).collect::<Vec<_>>();
    let bindings = Bindings::of(&patterns.iter().zip(given).collect::<Vec<_>>(), Leniency::None)?;
    for (ty, given) in parameters.into_iter().zip(given).filter(|(ty, _)| ty.is_polymorphic()) {
        *ty = given.without_modifiers();
    }
    for (ty, dimensions) in results.into_iter().filter(|(ty, _)| ty.is_polymorphic()) {
        let bound = bindings.result(&pattern(ty))?.without_modifiers();
        let (element, deepest) = bound.innermost();
        *ty = array_of(element.clone(), dimensions.unwrap_or(deepest).min(deepest));
    }
    Some(())
}
